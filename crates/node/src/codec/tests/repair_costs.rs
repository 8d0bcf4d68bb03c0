//! Measures the network bytes that two replicas need to find their differences.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::*;
use kvorum_gossip::State;
use kvorum_record::*;
use kvorum_ring::{PartitionId, Partitions, Replication};
use kvorum_vclock::{Dot, Timestamp};
use prost::Message as _;

use crate::*;

const WALL: u64 = 1_700_000_000_000;

/// Two nodes that replicate a single partition.
struct Pair {
    nodes: Vec<(Shard, BTreeMap<StoredKey, Record>)>,
    now: Duration,
    inputs: VecDeque<(usize, ShardInput)>,
    /// Bytes sent, and bytes read from the stores.
    sent: usize,
    read: usize,
}

fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

fn key(n: usize) -> StoredKey {
    StoredKey::new(DEFAULT_KEYSPACE, PartitionId(0), format!("user{n:012}").as_bytes())
}

fn record(seconds_ago: u64) -> Record {
    let time = Timestamp::from_parts(WALL - 1000 * seconds_ago, 0);
    Record::lww(Dot { time, actor: ActorId(7) }, Some(&[b'v'; 100]), None)
}

/// `both`: whether the second node is up.
fn view(me: usize, both: bool) -> Arc<View> {
    let layout_member = |at: usize| LayoutMember {
        id: id(at),
        name: format!("n{at}").into(),
        dc: "dc1".into(),
        rack: "r".into(),
        weight: 1,
    };
    let member = |at: usize| ViewMember {
        name: format!("n{at}").into(),
        peer: "peer".into(),
        client: "client".into(),
        actor: ActorId(at as u64 + 1),
        dc: "dc1".into(),
        state: if at == 0 || both { State::Up } else { State::Down },
        catalog: 0,
    };
    let members = [0, 1].map(layout_member);
    let rows = vec![vec![0, 1]];
    let factor = Replication::PerCentre(2);
    let partitions = Partitions::new(1).unwrap();
    let layout =
        Layout::from_parts(1, factor, members.to_vec(), partitions, rows, vec![vec![]]).unwrap();
    let catalog = Arc::new(Catalog::found(Secret([7; 32])));
    let members = [0, 1].map(|at| (id(at), member(at))).into_iter().collect();
    let layout = Some(Arc::new(layout));
    Arc::new(View::new(id(me), None, layout, catalog, members, "dc1", None))
}

impl Pair {
    /// Both nodes hold `keys` keys. The second was down, and has older versions of `differences` of
    /// them.
    fn new(keys: usize, differences: usize) -> Self {
        let node = |me: usize| {
            let config = ShardConfig {
                index: ShardIndex(0),
                shards: 1,
                clock_floor: Timestamp::MIN,
                max_drift_ms: 500,
                hedge_after: Duration::from_secs(1),
                limits: Limits::default(),
                ..ShardConfig::new(ActorId(me as u64 + 1), me as u64)
            };
            let is_older =
                |n: usize| me == 1 && n.is_multiple_of((keys / differences.max(1)).max(1));
            let older = (0..keys).filter(|n| is_older(*n)).take(differences);
            let mut store: BTreeMap<_, _> = (0..keys).map(|n| (key(n), record(10))).collect();
            store.extend(older.map(|n| (key(n), record(20))));
            (Shard::new(config, view(me, me == 1)), store)
        };
        let nodes = vec![node(0), node(1)];
        let inputs = [(0, ShardInput::Started)].into();
        let now = Duration::from_secs(1);
        let mut pair = Self { nodes, now, inputs, sent: 0, read: 0 };
        pair.run(Duration::from_secs(1));
        pair.read = 0;
        pair.inputs.extend([(0, ShardInput::View(view(0, true))), (1, ShardInput::Started)]);
        pair.run(Duration::from_secs(10));
        pair
    }

    fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end {
            let now = Now { elapsed: self.now, unix_ms: WALL + self.now.as_millis() as u64 };
            let mut effects = Vec::new();
            while let Some((at, input)) = self.inputs.pop_front() {
                self.nodes[at].0.step(now, input, &mut effects);
                self.perform(at, &mut effects);
            }
            for at in 0..2 {
                if self.nodes[at].0.next_timeout().is_some_and(|next| next <= self.now) {
                    self.nodes[at].0.step(now, ShardInput::Timeout, &mut effects);
                    self.perform(at, &mut effects);
                }
            }
            if self.inputs.is_empty() {
                self.now += Duration::from_millis(10);
            }
        }
    }

    fn perform(&mut self, at: usize, effects: &mut Vec<ShardEffect>) {
        let store = &mut self.nodes[at].1;
        let mut durable = None;
        for effect in effects.drain(..) {
            match effect {
                ShardEffect::Send { to, row, until, message, .. } => {
                    let mut framed = message.clone().into_frame(to, row);
                    framed.timeout_ms = message.is_request().then_some(10_000);
                    let frames =
                        kvorum_wire::v1::Frames { frames: vec![framed], ..Default::default() };
                    self.sent += frames.encoded_len();
                    let from = PeerShard { node: id(at), shard: ShardIndex(0) };
                    let input = ShardInput::Peer { from, row, until, message };
                    self.inputs.push_back((to.node.0 as usize - 1, input));
                }
                ShardEffect::Append { seq, key, record } => {
                    store.insert(key, record);
                    durable = Some(seq);
                }
                ShardEffect::Load { op, key, .. } => {
                    let result = Ok(store.get(&key).cloned());
                    self.inputs.push_back((at, ShardInput::Loaded { op, result }));
                }
                ShardEffect::Scan { op, range, limit_bytes, .. } => {
                    let mut page = Page::default();
                    let from = StoredKey::parse(range.start.clone());
                    let from = from
                        .unwrap_or_else(|_| StoredKey::new(KeyspaceId(0), PartitionId(0), b"0"));
                    let mut bytes = 0;
                    for (key, record) in store.range(from..) {
                        if !range.contains(key.as_bytes()) {
                            continue;
                        }
                        if bytes >= limit_bytes as usize {
                            page.more = true;
                            break;
                        }
                        bytes += row_weight(key, record);
                        page.rows.push((key.clone(), record.clone()));
                    }
                    self.read += bytes;
                    self.inputs.push_back((at, ShardInput::Scanned { op, result: Ok(page) }));
                }
                ShardEffect::Erase { .. }
                | ShardEffect::Reply { .. }
                | ShardEffect::Report(_)
                | ShardEffect::DeleteRanges(_)
                | ShardEffect::GcReport(_) => {}
                other => unreachable!("{other:?} needs openings"),
            }
        }
        if let Some(seq) = durable {
            self.inputs.push_back((at, ShardInput::Durable(seq)));
        }
    }

    fn assert_equal(&self) {
        assert!(self.nodes[0].1 == self.nodes[1].1);
    }
}

/// Keys per partition, for a million keys in 256 partitions.
const KEYS: usize = 1_000_000 / 256;

#[test]
fn replicas_that_agree_exchange_at_most_64_bytes() {
    let pair = Pair::new(KEYS, 0);
    assert!((1..=64).contains(&pair.sent), "{} bytes", pair.sent);
}

#[test]
fn a_difference_among_a_million_keys_costs_at_most_600_bytes_besides_its_value() {
    let pair = Pair::new(KEYS, 1);
    pair.assert_equal();
    assert!(pair.sent <= 600 + 100, "{} bytes", pair.sent);
}

/// Prints the table for `benches/repair/RESULTS.md`.
#[test]
#[ignore = "prints a table"]
fn measure_repair_costs() {
    println!(
        "| keys | differences | bytes sent per difference, without its value | bytes read per \
         difference |"
    );
    println!("|---|---|---|---|");
    for keys in [10_000, 100_000, 1_000_000, 10_000_000] {
        for differences in [1, 100, 10_000] {
            let equal = Pair::new(keys / 256, 0);
            let different = differences.min(256);
            let pair = Pair::new(keys / 256, (differences / 256).max(1));
            pair.assert_equal();
            let each = |all: usize, agreeing: usize| {
                (all * different + agreeing * (256 - different)) / differences
            };
            println!(
                "| {keys} | {differences} | {} | {} |",
                each(pair.sent, equal.sent).saturating_sub(100),
                each(pair.read - equal.read, 0)
            );
        }
    }
}
