//! A small simulated cluster, with message reordering, loss and duplication, clock skew and slow
//! disks. Optionally, nodes become unreachable or crash, and fallbacks substitute for them.

use std::collections::{BTreeMap, VecDeque};

use kvorum_cluster::Now;
use kvorum_quorum::Level;
use kvorum_record::{
    ActorId, HINTS_KEYSPACE, KeyRange, NodeId, PeerShard, Record, ShardIndex, StoredKey,
};
use kvorum_vclock::Timestamp;

use super::super::super::*;
use super::super::bench::{
    ROW, ViewSpec, catalog, get, layout, ms, options, put, request, strict, with_fallbacks,
};
use super::faults::{Faults, Random};
use crate::{Body, ClientOperation, ClientResponse, Op, PeerMessage};

pub(super) struct Node {
    pub(super) shard: Shard,
    skew_ms: u64,
    pub(super) view_spec: ViewSpec,
    pub(super) is_down: bool,
    pub(super) store: BTreeMap<StoredKey, Record>,
    pub(super) log: VecDeque<(LogSeq, StoredKey, Option<Record>)>,
    pub(super) loads: Vec<(Op, StoredKey)>,
    pub(super) scans: Vec<(Op, KeyRange, u32)>,
}

/// A request and its response, with the steps at which they happened.
pub(super) struct Call {
    pub(super) key: usize,
    pub(super) node: usize,
    pub(super) is_strict: bool,
    pub(super) value: Option<String>,
    pub(super) invoked: u64,
    pub(super) completed: Option<(u64, ClientResponse)>,
    /// Whether the receiving node has crashed since.
    pub(super) is_lost: bool,
}

/// Nodes 1 to 3 hold every key. The others forward requests or act as fallbacks.
pub(super) struct World {
    pub(super) random: Random,
    pub(super) faults: Faults,
    step: u64,
    elapsed: Duration,
    /// Number of processes started so far.
    processes: u64,
    pub(super) nodes: Vec<Node>,
    /// Messages in flight, with sender and recipient.
    bag: Vec<(PeerShard, NodeId, PeerMessage)>,
    pub(super) calls: Vec<Call>,
    /// Peak number of hint rows.
    pub(super) most_hints: usize,
}

pub(super) const KEYS: usize = 3;

impl World {
    pub(super) fn new(seed: u64, faults: Faults) -> Self {
        let count = if faults.absence { 5 } else { 4 };
        let mut world = Self {
            random: Random::new(seed),
            faults,
            step: 0,
            elapsed: Duration::ZERO,
            processes: 0,
            nodes: Vec::new(),
            bag: Vec::new(),
            calls: Vec::new(),
            most_hints: 0,
        };
        for me in 1..=count {
            let layout = Some(layout(3, faults.absence));
            let down = if faults.absence { Vec::new() } else { vec![5] };
            let view_spec = ViewSpec {
                me,
                layout,
                catalog: catalog(),
                newest_catalog: 0,
                down,
                recovering: Vec::new(),
                row: ROW,
            };
            let (shard, skew_ms) =
                (world.process(&view_spec, Timestamp::MIN), world.random.next() % 400);
            let (store, log, loads, scans) =
                (BTreeMap::new(), VecDeque::new(), Vec::new(), Vec::new());
            world.nodes.push(Node {
                shard,
                skew_ms,
                view_spec,
                is_down: false,
                store,
                log,
                loads,
                scans,
            });
        }
        if faults.absence {
            (0..world.nodes.len()).for_each(|node| world.handle(node, ShardInput::Started));
        }
        world
    }

    /// Starts a new process of a node, with its own actor id.
    pub(super) fn process(&mut self, view_spec: &ViewSpec, clock_floor: Timestamp) -> Shard {
        self.processes += 1;
        let config = ShardConfig {
            index: ShardIndex(0),
            shards: 1,
            clock_floor,
            max_drift_ms: if self.faults.crashes { 5000 } else { 500 },
            hedge_after: ms(50),
            limits: Limits { repair_every: None, ..Limits::default() },
            ..ShardConfig::new(ActorId(self.processes), self.random.next())
        };
        Shard::new(options(config), view_spec.view())
    }

    pub(super) fn now(&self, node: usize) -> Now {
        let unix_ms =
            1_000_000 + self.nodes[node].skew_ms + u64::try_from(self.elapsed.as_millis()).unwrap();
        Now { elapsed: self.elapsed, unix_ms }
    }

    pub(super) fn handle(&mut self, node: usize, input: ShardInput) {
        let (now, mut effects) = (self.now(node), Vec::new());
        self.nodes[node].shard.step(now, input, &mut effects);
        self.nodes[node].shard.flush(&mut effects);
        self.perform(node, effects);
    }

    fn perform(&mut self, node: usize, effects: Vec<ShardEffect>) {
        let me = PeerShard { node: NodeId(node as u64 + 1), shard: ShardIndex(0) };
        for effect in effects {
            match effect {
                ShardEffect::Reply { to, response } => {
                    let call = &mut self.calls[to.request as usize];
                    assert!(call.completed.is_none(), "request {} gets only one reply", to.request);
                    call.completed = Some((self.step, response));
                }
                ShardEffect::Send { to, message, .. } => self.bag.push((me, to.node, message)),
                ShardEffect::Append { seq, key, record } => {
                    self.nodes[node].log.push_back((seq, key, Some(record)));
                }
                ShardEffect::Erase { seq, key } => self.nodes[node].log.push_back((seq, key, None)),
                ShardEffect::Load { op, key, .. } => {
                    self.nodes[node].loads.push((op, key));
                    self.handle(node, ShardInput::Loading { op });
                }
                ShardEffect::Scan { op, range, limit_bytes, .. } => {
                    self.nodes[node].scans.push((op, range, limit_bytes));
                }
                ShardEffect::Report(_) | ShardEffect::GcReport(_) => {}
                ShardEffect::DeleteRanges(_) => unreachable!("no partition moves here"),
                other => unreachable!("{other:?} needs openings"),
            }
        }
    }

    fn call(&mut self) {
        let (key, node) = (self.random.below(KEYS), self.random.below(self.nodes.len()));
        let name = format!("k{key}");
        let value = (!self.random.one_in(3)).then(|| format!("v{}", self.calls.len()));
        let operation = value
            .as_ref()
            .map_or_else(|| get(&name, Level::Quorum), |value| put(&name, value, Level::Quorum));
        let is_strict = self.faults.absence && self.random.one_in(2);
        let operation = if is_strict { strict(operation) } else { with_fallbacks(operation) };
        self.invoke(key, node, is_strict, value, operation);
        if self.random.one_in(4) {
            self.invoke(key, node, false, None, ClientOperation::Why { key: name.into() });
        }
    }

    fn invoke(
        &mut self,
        key: usize,
        node: usize,
        is_strict: bool,
        value: Option<String>,
        operation: ClientOperation,
    ) {
        let from = ClientRef { session: 0, request: self.calls.len() as u64 };
        self.calls.push(Call {
            key,
            node,
            is_strict,
            value,
            invoked: self.step,
            completed: None,
            is_lost: false,
        });
        self.handle(node, ShardInput::Client { from, request: request(operation, ms(500)) });
    }

    /// Delivers, drops or duplicates a message in flight.
    fn deliver(&mut self) {
        if self.bag.is_empty() {
            return;
        }
        let at = self.random.below(self.bag.len());
        let (from, to, message) = self.bag.swap_remove(at);
        let (sender, receiver) = (from.node.0 as usize - 1, to.0 as usize - 1);
        // Forwarded requests are not idempotent, and real streams never duplicate them.
        let may_repeat = !matches!(*message.0, Body::Forward { .. });
        if self.faults.repetition && may_repeat && self.random.one_in(8) {
            self.bag.push((from, to, message.clone()));
        }
        let is_cut = self.nodes[sender].is_down || self.nodes[receiver].is_down;
        if is_cut || self.faults.loss && self.random.one_in(12) {
            if message.is_request() && self.random.one_in(2) {
                self.handle(sender, ShardInput::Unsent { to, op: message.op() });
            }
            return;
        }
        self.handle(receiver, ShardInput::Peer { from, row: ROW, until: Duration::MAX, message });
    }

    fn sync(&mut self, node: usize) {
        let some = self.random.below(self.nodes[node].log.len() + 1);
        if let Some(seq) = self.store(node, some) {
            self.handle(node, ShardInput::Durable(seq));
        }
    }

    /// Makes the oldest `some` appends durable without notifying the shard.
    pub(super) fn store(&mut self, node: usize, some: usize) -> Option<LogSeq> {
        let Node { log, store, .. } = &mut self.nodes[node];
        let seq = log[some.checked_sub(1)?].0;
        for (_, key, record) in log.drain(..some) {
            match record {
                Some(record) => store.insert(key, record),
                None => store.remove(&key),
            };
        }
        Some(seq)
    }

    fn load(&mut self, node: usize) {
        let Node { loads, scans, store, .. } = &mut self.nodes[node];
        let at = self.random.below((loads.len() + scans.len()).max(1));
        let input = if at < loads.len() {
            let (op, key) = loads.swap_remove(at);
            ShardInput::Loaded { op, result: Ok(store.get(&key).cloned()) }
        } else if !scans.is_empty() {
            let (op, range, limit_bytes) = scans.swap_remove(at - loads.len());
            ShardInput::Scanned {
                op,
                result: Ok(super::super::bench::page(store, &range, limit_bytes)),
            }
        } else {
            return;
        };
        self.handle(node, input);
    }

    fn pass_time(&mut self, span: Duration) {
        self.elapsed += span;
        for node in 0..self.nodes.len() {
            if self.nodes[node].shard.next_timeout().is_some_and(|at| at <= self.elapsed) {
                self.handle(node, ShardInput::Timeout);
            }
        }
        self.most_hints = self.most_hints.max(self.hints());
    }

    fn step(&mut self, calls: bool) {
        self.step += 1;
        let node = self.random.below(self.nodes.len());
        match self.random.below(20) {
            0 if calls => self.call(),
            0..=9 => self.deliver(),
            10..=13 => self.load(node),
            14..=17 => self.sync(node),
            18 => self.pass_time(ms(2)),
            _ if self.faults.loss && self.random.one_in(40) => {
                let lost = NodeId(self.random.next() % 3 + 1);
                if lost.0 as usize != node + 1 {
                    self.handle(node, ShardInput::PeerLost(lost));
                }
            }
            _ if calls && self.faults.absence => match self.random.below(12) {
                0 => self.toggle_outage(),
                1..=3 => self.look(node),
                _ => {}
            },
            _ => {}
        }
    }

    pub(super) fn run(&mut self, steps: usize) {
        (0..steps).for_each(|_| self.step(true));
        if self.faults.absence {
            self.nodes.iter_mut().for_each(|node| node.is_down = false);
            (0..self.nodes.len()).for_each(|node| self.look(node));
        }
        // Let messages arrive or time out, and let hints be delivered.
        self.settle();
        for round in 0..200 {
            if round >= 3 && self.hints() == 0 {
                break;
            }
            // Repeated failures cause long backoffs, so eventually stop dropping messages.
            self.faults.loss &= round < 20;
            self.pass_time(ms(600));
            (0..2000).for_each(|_| self.step(false));
        }
        self.settle();
    }

    /// Total number of hint rows.
    fn hints(&self) -> usize {
        let hints =
            |node: &Node| node.store.keys().filter(|key| key.keyspace() == HINTS_KEYSPACE).count();
        self.nodes.iter().map(hints).sum()
    }

    fn settle(&mut self) {
        let is_busy =
            |node: &Node| !(node.log.is_empty() && node.loads.is_empty() && node.scans.is_empty());
        while !self.bag.is_empty() || self.nodes.iter().any(is_busy) {
            self.step(false);
        }
    }

    /// Disables message loss and reads every key at level `all`, which repairs all replicas.
    pub(super) fn read_all(&mut self) {
        self.faults.loss = false;
        let from = self.calls.len();
        for key in 0..KEYS {
            let client = ClientRef { session: 0, request: self.calls.len() as u64 };
            let (invoked, is_strict) = (self.step, false);
            self.calls.push(Call {
                key,
                node: 0,
                is_strict,
                value: None,
                invoked,
                completed: None,
                is_lost: false,
            });
            let operation = get(&format!("k{key}"), Level::All);
            self.handle(
                0,
                ShardInput::Client { from: client, request: request(operation, ms(60_000)) },
            );
        }
        self.settle();
        let is_read =
            |call: &Call| matches!(call.completed, Some((_, ClientResponse::Value { .. })));
        assert!(self.calls[from..].iter().all(is_read), "every replica can be read");
    }
}
