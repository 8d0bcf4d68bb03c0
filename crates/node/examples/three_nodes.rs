//! Three nodes in one process: a minimal I/O layer, with maps for disks and a queue for the
//! network.
//!
//! It also measures the cost of a request in instructions, excluding disk and network I/O: run
//! `valgrind --tool=callgrind target/release/examples/three_nodes put 20000`, then again with
//! 40000, and take the difference. Append `alone` to disable anti-entropy.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kvorum_cluster::*;
use kvorum_gossip::State;
use kvorum_node::*;
use kvorum_record::*;
use kvorum_ring::{Partitions, Replication};
use kvorum_vclock::Timestamp;

struct Node {
    shard: Shard,
    store: BTreeMap<StoredKey, Record>,
}

struct Cluster {
    nodes: Vec<Node>,
    now: Now,
    /// Pending inputs, each with the index of its node.
    inputs: VecDeque<(usize, ShardInput)>,
    replies: Vec<ClientResponse>,
}

fn main() {
    let mut args = std::env::args().skip(1);
    let verb = args.next().unwrap_or_else(|| "put".into());
    let count = args.next().map_or(10_000, |count| count.parse().expect("a number of requests"));
    let anti_entropy = args.next().is_none_or(|argument| argument != "alone");
    let mut cluster = Cluster::new(anti_entropy);
    for number in 0..count {
        let key = format!("key{:02}", number % 64).into();
        let operation = match &verb[..] {
            "put" => put(key),
            "get" if number < 64 => put(key),
            "get" => ClientOperation::Get { key, level: None, consistency: None },
            _ => panic!("usage: three_nodes put|get [COUNT] [alone]"),
        };
        cluster.ask(operation);
    }
    println!("{count} responses, the last: {:?}", cluster.replies.last());
}

fn put(key: bytes::Bytes) -> ClientOperation {
    ClientOperation::Put {
        key,
        value: vec![b'v'; 100].into(),
        ttl_ms: None,
        expires_at_ms: None,
        level: None,
        consistency: None,
        attempt: None,
        context: bytes::Bytes::new(),
        copy: None,
    }
}

impl Cluster {
    fn new(anti_entropy: bool) -> Cluster {
        let nodes = (1..=3).map(|number| Node::new(number, anti_entropy)).collect();
        let now = Now { elapsed: Duration::from_secs(1), unix_ms: 1_700_000_000_000 };
        let inputs = (0..3).map(|at| (at, ShardInput::Started)).collect();
        Cluster { nodes, now, inputs, replies: Vec::new() }
    }

    /// Sends a request to the first node and processes all resulting inputs, without delays.
    fn ask(&mut self, operation: ClientOperation) {
        self.now.elapsed += Duration::from_micros(100);
        let from = ClientRef { session: 1, request: 0 };
        let request = ClientRequest::new(DEFAULT_KEYSPACE, Duration::from_secs(1), operation);
        self.inputs.push_back((0, ShardInput::Client { from, request }));
        let mut effects = Vec::new();
        while let Some((at, input)) = self.inputs.pop_front() {
            self.nodes[at].shard.step(self.now, input, &mut effects);
            self.perform(at, &mut effects);
        }
        for at in 0..self.nodes.len() {
            if self.nodes[at].shard.next_timeout().is_some_and(|next| next <= self.now.elapsed) {
                self.nodes[at].shard.step(self.now, ShardInput::Timeout, &mut effects);
                self.perform(at, &mut effects);
            }
        }
    }

    fn perform(&mut self, at: usize, effects: &mut Vec<ShardEffect>) {
        let store = &mut self.nodes[at].store;
        let mut durable = None;
        for effect in effects.drain(..) {
            match effect {
                ShardEffect::Reply { response, .. } => self.replies.push(response),
                ShardEffect::Send { to, row, until, message, .. } => {
                    let from = PeerShard { node: id(at), shard: ShardIndex(0) };
                    let input = ShardInput::Peer { from, row, until, message };
                    self.inputs.push_back((to.node.0 as usize - 1, input));
                }
                ShardEffect::Append { seq, key, record, .. } => {
                    store.insert(key, record);
                    durable = Some(seq);
                }
                ShardEffect::Erase { seq, key, .. } => {
                    store.remove(&key);
                    durable = Some(seq);
                }
                ShardEffect::Load { op, key, .. } => {
                    let result = Ok(store.get(&key).cloned());
                    self.inputs.push_back((at, ShardInput::Loaded { op, result }));
                }
                ShardEffect::Scan { op, range, .. } => {
                    let rows = store.iter().filter(|(key, _)| range.contains(key.as_bytes()));
                    let rows = rows.map(|(key, record)| (key.clone(), record.clone())).collect();
                    let result = Ok(Page { rows, more: false });
                    self.inputs.push_back((at, ShardInput::Scanned { op, result }));
                }
                // There is no control plane to report to, and no partition moves away.
                _ => {}
            }
        }
        if let Some(seq) = durable {
            self.inputs.push_back((at, ShardInput::Durable(seq)));
        }
    }
}

impl Node {
    fn new(number: usize, anti_entropy: bool) -> Node {
        let members = (0..3).map(|at| {
            let name = format!("n{}", at + 1).into();
            LayoutMember { id: id(at), name, dc: "dc1".into(), rack: "r".into(), weight: 1 }
        });
        let partitions = Partitions::new(1).expect("1 is a valid partition count");
        let (members, rows) = (members.collect(), vec![vec![0, 1, 2]]);
        let layout = Layout::from_parts(
            1,
            Replication::PerCentre(3),
            members,
            partitions,
            rows,
            vec![vec![]],
        );
        let member = |at: usize| ViewMember {
            name: format!("n{}", at + 1).into(),
            peer: "peer".into(),
            client: "client".into(),
            actor: ActorId(at as u64 + 1),
            dc: "dc1".into(),
            state: State::Up,
            catalog: 0,
        };
        let layout = Some(Arc::new(layout.expect("the layout is valid")));
        let members: BTreeMap<_, _> = (0..3).map(|at| (id(at), member(at))).collect();
        let me = id(number - 1);
        let catalog = Arc::new(Catalog::found(Secret([7; 32])));
        let view = View::new(me, None, layout, catalog, members, "dc1", None);
        let limits = Limits::default();
        let config = ShardConfig {
            index: ShardIndex(0),
            shards: 1,
            clock_floor: Timestamp::MIN,
            max_drift_ms: 500,
            hedge_after: Duration::from_secs(1),
            limits: Limits { repair_every: limits.repair_every.filter(|_| anti_entropy), ..limits },
            ..ShardConfig::new(ActorId(number as u64), number as u64)
        };
        let shard = Shard::new(config, Arc::new(view));
        Node { shard, store: BTreeMap::new() }
    }
}

fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}
