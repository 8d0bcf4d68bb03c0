//! Three shards at peer protocol 13, with instant disks and network, and a log of their effects.
//! Matches have no wildcard arm, so that a new variant of a released enum fails to compile.

use core::fmt::{self, Debug, Formatter};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_gossip::State;
use kvorum_node::strong::{CallInput, Evaluation, Updated, is_update};
use kvorum_node::*;
use kvorum_ring::{Partitions, Replication};
use kvorum_vclock::Timestamp;

const TICK_MS: u64 = 20;
const GRACE_MS: u64 = 10_000;

/// Prints the fields that the recorded commit had. The struct is open, and has gained others.
struct ReleasedFields<'a>(&'a Updated);

impl Debug for ReleasedFields<'_> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Updated")
            .field("is_applied", &self.0.is_applied)
            .field("version", &self.0.version)
            .field("expires_at_ms", &self.0.expires_at_ms)
            .field("output", &self.0.output)
            .field("current", &self.0.current)
            .field("replicas", &self.0.replicas)
            .finish()
    }
}

pub(super) struct Cluster {
    pub(super) shards: [Shard; 3],
    /// The keyspace of the next requests.
    pub(super) keyspace: KeyspaceId,
    /// The node that can neither send nor receive.
    pub(super) isolated: Option<usize>,
    pub(super) transcript: Vec<String>,
    disks: [BTreeMap<StoredKey, Record>; 3],
    now: Now,
    inputs: VecDeque<(usize, Input)>,
    response: Option<Response>,
    /// The number of effects of each kind in the current step.
    counts: BTreeMap<&'static str, usize>,
    hasher: blake3::Hasher,
}

impl Cluster {
    pub(super) fn start() -> Self {
        let mut cluster = Self {
            shards: [0, 1, 2].map(shard),
            keyspace: DEFAULT_KEYSPACE,
            isolated: None,
            transcript: Vec::new(),
            disks: Default::default(),
            now: Now { elapsed: Duration::from_secs(1), unix_ms: 1_700_000_000_000 },
            inputs: (0..3).map(|node| (node, Input::Started)).collect(),
            response: None,
            counts: BTreeMap::new(),
            hasher: blake3::Hasher::new(),
        };
        cluster.wait("start", 5);
        cluster
    }

    pub(super) fn use_strong_keyspace(&mut self) {
        self.keyspace = self.shards[0].view().catalog.by_name("strong").expect("it exists").id;
    }

    pub(super) fn advance_horizon(&mut self) {
        let horizon_ms = self.now.unix_ms - GRACE_MS;
        let times = GcTimes::new(Duration::from_millis(GRACE_MS), horizon_ms, horizon_ms);
        for node in 0..3 {
            self.handle(node, Input::View(Arc::new(view(node, 3).with_gc(Some(times)))));
        }
    }

    pub(super) fn remove_third_replica(&mut self) {
        for node in 0..3 {
            self.handle(node, Input::View(Arc::new(view(node, 2))));
        }
    }

    pub(super) fn ask(&mut self, step: &str, node: usize, operation: Operation) {
        let expects_outcome = match operation {
            Operation::Put { .. } => is_update(&operation),
            Operation::Get { .. }
            | Operation::Delete { .. }
            | Operation::Why { .. }
            | Operation::Scan(_) => false,
        };
        let request =
            Request { keyspace: self.keyspace, timeout: Duration::from_secs(5), operation };
        self.log(node, &(&request, partition_of_request(&request, self.shards[node].view())));
        self.handle(node, Input::Client { from: ClientRef { session: 1, request: 1 }, request });
        let response = (0..1000).find_map(|_| {
            self.tick();
            self.response.take()
        });
        let summary = match response.expect("every request gets a response") {
            response if expects_outcome => {
                let updated = Updated::from_response(response);
                self.log(node, &updated.as_ref().map(ReleasedFields));
                format!(
                    "{:?}",
                    updated.map(|updated| updated.is_applied).map_err(|error| error.kind)
                )
            }
            Response::Value { record, .. } => format!("found {}", record.is_some()),
            Response::Written { .. } => "written".to_owned(),
            Response::Page { rows, .. } => format!("rows {}", rows.len()),
            Response::Why(explanation) => format!("replicas {}", explanation.replicas.len()),
            Response::Failed(Failure { kind, message: _ }) => format!("{kind:?}"),
        };
        self.end_step(&format!("{step}: {summary}"));
    }

    pub(super) fn wait(&mut self, step: &str, seconds: u64) {
        for _ in 0..seconds * 1000 / TICK_MS {
            self.tick();
        }
        self.end_step(step);
    }

    pub(super) fn handle(&mut self, node: usize, input: Input) {
        let mut effects = Vec::new();
        self.shards[node].handle(self.now, input, &mut effects);
        self.perform(node, effects);
    }

    fn tick(&mut self) {
        while let Some((node, input)) = self.inputs.pop_front() {
            self.handle(node, input);
        }
        self.now.elapsed += Duration::from_millis(TICK_MS);
        self.now.unix_ms += TICK_MS;
        for node in 0..3 {
            if self.shards[node].next_timeout().is_some_and(|next| next <= self.now.elapsed) {
                let mut effects = Vec::new();
                self.shards[node].handle_timeout(self.now, &mut effects);
                self.perform(node, effects);
            }
        }
    }

    fn perform(&mut self, node: usize, effects: Vec<Effect>) {
        for effect in effects {
            self.log(node, &effect);
            match effect {
                Effect::Reply { to: _, response } => self.response = Some(response),
                Effect::Send { to, lane: _, row, until, message } => {
                    self.log_message(node, &message);
                    let receiver = to.node.0 as usize - 1;
                    if ![Some(node), Some(receiver)].contains(&self.isolated) {
                        let from = PeerShard { node: id(node), shard: ShardIndex(0) };
                        self.inputs
                            .push_back((receiver, Input::Peer { from, row, until, message }));
                    } else if message.is_request() {
                        let op = message.op();
                        self.inputs.push_back((node, Input::Unsent { to: to.node, op }));
                    }
                }
                Effect::Append { seq, key, record } => {
                    self.count("append");
                    self.log(node, record.as_bytes());
                    self.disks[node].insert(key, record);
                    self.inputs.push_back((node, Input::Durable(seq)));
                }
                Effect::Erase { seq, key } => {
                    self.count("erase");
                    self.disks[node].remove(&key);
                    self.inputs.push_back((node, Input::Durable(seq)));
                }
                Effect::Load { op, key, until: _ } => {
                    let result = Ok(self.disks[node].get(&key).cloned());
                    self.inputs.push_back((node, Input::Loaded { op, result }));
                }
                Effect::Scan { op, range, limit_bytes: _, until: _ } => {
                    let rows = self.disks[node].clone().into_iter();
                    let rows = rows.filter(|(key, _)| range.contains(key.as_bytes())).collect();
                    let result = Ok(Page { rows, more: false });
                    self.inputs.push_back((node, Input::Scanned { op, result }));
                }
                Effect::Report(_) => {}
            }
        }
        if let Some(delete) = self.shards[node].take_range_delete() {
            self.count("range delete");
            self.log(node, &(delete.op, &delete.ranges));
            for range in &delete.ranges {
                self.disks[node].retain(|key, _| !range.contains(key.as_bytes()));
            }
            let result = Ok(Page::default());
            self.inputs.push_back((node, Input::Scanned { op: delete.op, result }));
        }
        if let Some(report) = self.shards[node].take_gc_report() {
            self.log(node, &(report.tombstones, report.purged, report.checkpoints));
        }
    }

    fn log_message(&mut self, node: usize, message: &Message) {
        let partition = partition_of_message(message, self.shards[node].view());
        self.log(node, &(partition, message.weight()));
        match message {
            // `Debug` does not show all of a record.
            Message::Write { record, .. } | Message::Relayed { record, .. } => {
                self.count("write");
                self.log(node, record.as_bytes());
            }
            Message::ReadReply { op: _, record } => {
                self.log(node, &record.as_ref().map(Record::as_bytes));
            }
            Message::Read { .. } | Message::ReadHints { .. } | Message::Scan { .. } => {
                self.count("read");
            }
            Message::Compare { .. } | Message::Fetch { .. } => self.count("repair"),
            Message::Forward { .. } => self.count("forward"),
            Message::Refused { .. } | Message::RowChanged { .. } => self.count("refusal"),
            Message::WriteReply { .. }
            | Message::ReadSame { .. }
            | Message::HintsReply { .. }
            | Message::ScanReply { .. }
            | Message::CompareReply { .. }
            | Message::FetchReply { .. }
            | Message::ForwardReply { .. } => {}
        }
    }

    fn count(&mut self, kind: &'static str) {
        *self.counts.entry(kind).or_default() += 1;
    }

    fn log(&mut self, node: usize, event: &impl Debug) {
        let mut line = format!("{:?} n{} {event:?}", self.now.elapsed, node + 1);
        // Private fields may change, and with them the memory of trees.
        line = line.replace(", is_wide: false", "");
        if let Some((before, after)) = line.split_once("tree_bytes: ") {
            line = [before, after.trim_start_matches(char::is_numeric)].concat();
        }
        println!("{line}");
        self.hasher.update(line.as_bytes());
    }

    fn end_step(&mut self, summary: &str) {
        let hash = core::mem::take(&mut self.hasher).finalize().to_hex();
        let line = format!("| {} {summary} {:?}", &hash[..8], core::mem::take(&mut self.counts));
        println!("{line}");
        self.transcript.push(line);
    }
}

fn shard(node: usize) -> Shard {
    let config = ShardConfig {
        index: ShardIndex(0),
        shards: 1,
        actor: ActorId(id(node).0),
        clock_floor: Timestamp::MIN,
        max_drift_ms: 500,
        hedge_after: Duration::from_secs(1),
        limits: Limits { tree_bytes: 1 << 16, ..Limits::default() },
        seed: id(node).0,
    };
    let mut shard = Shard::new(config, Arc::new(view(node, 3)));
    shard.cache_versions(1 << 16);
    shard.use_range_deletes();
    shard.set_evaluator(replace_value);
    shard
}

fn replace_value(call: &Bytes, input: CallInput<'_>) -> Evaluation {
    let mut next = input.current.expect("the key exists").clone();
    next.tag = 0;
    let output = core::mem::replace(&mut next.value, call.clone());
    Evaluation::Change { next: Some(next), output, steps: 1 }
}

/// A view in which the first `replicas` nodes hold the only partition.
fn view(me: usize, replicas: u8) -> View {
    let mut placed = Vec::new();
    let mut members = BTreeMap::new();
    for node in 0..3 {
        let id = id(node);
        let name: Arc<str> = format!("n{}", id.0).into();
        let member = ViewMember {
            name: name.clone(),
            peer: "peer".into(),
            client: "client".into(),
            actor: ActorId(id.0),
            dc: "dc1".into(),
            state: State::Up,
            catalog: 0,
        };
        members.insert(id, member);
        placed.push(LayoutMember { id, name, dc: "dc1".into(), rack: "r".into(), weight: 1 });
    }
    let partitions = Partitions::new(1).expect("1 is a valid partition count");
    let rows = vec![(0..replicas.into()).collect()];
    let replication = Replication::PerCentre(replicas);
    let layout = Layout::from_parts(1, replication, placed, partitions, rows, vec![vec![]]);
    let layout = Arc::new(layout.expect("the layout is valid"));
    let create =
        KeyspaceChange::CreateStrong { name: "strong".into(), ttl_ms: None, pair_bytes: None };
    let (catalog, _) = Catalog::found(Secret([7; 32])).apply(&create).expect("the name is free");
    View::new(id(me), None, Some(layout), Arc::new(catalog), members, "dc1", None).with_protocol(13)
}

fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
