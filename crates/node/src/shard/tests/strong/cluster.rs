//! Several real shards with one partition, under a script. Unless a test interferes, messages
//! arrive, logs sync and loads complete at once, and time passes only on request.

mod client;
mod control;
mod network;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub(super) use crate::shard::tests::bench::{PARTITION, failure, ms};
use kvorum_cluster::{Conditions, Fitness, KeyspaceChange, Mode, Now, Report};
use kvorum_record::{ActorId, KeyspaceId, Record, RowVersion, StoredKey};
use kvorum_ring::Placement;

use crate::shard::tests::bench::{ROW, ViewSpec, WALL, catalog, layout, options, page};
use crate::shard::{Limits, LogSeq, Shard, ShardConfig, ShardEffect, ShardInput};
use crate::strong::ClientAnchor;
use crate::{ClientResponse, RangeDelete, ScanPage};

pub(super) use client::*;
pub(super) use control::*;
pub(super) use network::*;

/// The nodes. The first three are the replicas, and `A` is the preferred leader.
pub(super) const A: u64 = 1;
pub(super) const B: u64 = 2;
pub(super) const C: u64 = 3;
pub(super) const D: u64 = 4;
pub(super) const E: u64 = 5;
pub(super) const NODES: [u64; 5] = [A, B, C, D, E];

/// The strong keyspace `locks`.
pub(super) const LOCKS: KeyspaceId = KeyspaceId(5);

pub(super) struct Cluster {
    nodes: Vec<Node>,
    pub(super) elapsed: Duration,
    /// What the control plane has decided. Nodes learn it from [`Self::publish`].
    pub(super) spec: ViewSpec,
    pub(super) conditions: Conditions,
    pub(super) network: Network,
    /// The anchor of the next request.
    pub(super) anchor: Option<ClientAnchor>,
    replies: Vec<Option<ClientResponse>>,
    processes: u64,
    /// The limit of the processes that start from now on.
    pub(super) undurable_bytes: usize,
}

pub(super) struct Node {
    pub(super) shard: Shard,
    /// The durable records.
    pub(super) disk: BTreeMap<StoredKey, Record>,
    log: VecDeque<(LogSeq, StoredKey, Option<Record>)>,
    reads: VecDeque<ShardEffect>,
    /// The number of appends so far, including those of marks.
    pub(super) appends: usize,
    /// Whether appends stay undurable.
    pub(super) holds_log: bool,
    /// Whether loads and scans wait.
    pub(super) holds_reads: bool,
    /// Whether the process is frozen. Its messages wait, and its timers do not fire.
    pub(super) is_paused: bool,
    is_dead: bool,
    has_yielded: bool,
    /// The error of the wall clock.
    pub(super) skew_ms: i64,
    /// Takes effect with the next view.
    pub(super) fitness: Fitness,
    /// The replica set version under which the node has last streamed the partition.
    filled: Option<RowVersion>,
}

impl Node {
    fn new(shard: Shard) -> Self {
        Self {
            shard,
            disk: BTreeMap::new(),
            log: VecDeque::new(),
            reads: VecDeque::new(),
            appends: 0,
            holds_log: false,
            holds_reads: false,
            is_paused: false,
            is_dead: false,
            has_yielded: false,
            skew_ms: 0,
            fitness: Fitness::default(),
            filled: None,
        }
    }

    fn is_running(&self) -> bool {
        !(self.is_dead || self.is_paused)
    }
}

impl Cluster {
    /// Five started nodes without a leader. Garbage collection is off, so there are no checkpoints,
    /// and anti-entropy runs only on request.
    pub(super) fn new() -> Self {
        let create = KeyspaceChange::create("locks", Mode::Strong, Placement::Key);
        let spec = ViewSpec {
            me: A,
            layout: Some(layout(3, false)),
            catalog: Arc::new(catalog().apply(&create).unwrap().0),
            newest_catalog: 0,
            down: Vec::new(),
            recovering: Vec::new(),
            row: ROW,
        };
        let mut cluster = Self {
            nodes: Vec::new(),
            elapsed: Duration::from_secs(1),
            spec,
            conditions: Conditions::default(),
            network: Network::default(),
            anchor: None,
            replies: Vec::new(),
            processes: 0,
            undurable_bytes: Limits::default().undurable_bytes,
        };
        for me in NODES {
            let shard = cluster.process(me);
            cluster.nodes.push(Node::new(shard));
        }
        NODES.into_iter().for_each(|node| cluster.handle(node, ShardInput::Started));
        cluster.wait(ms(5000));
        cluster
    }

    /// A cluster that `A` leads, and has caught up with.
    pub(super) fn led() -> Self {
        let mut cluster = Self::new();
        cluster.put(A, "first", "write");
        cluster.wait(ms(2000));
        assert_eq!(cluster.leaders(), [A]);
        cluster
    }

    fn process(&mut self, me: u64) -> Shard {
        self.processes += 1;
        let repair_every = Some(Duration::from_secs(1_000_000));
        let config = ShardConfig {
            limits: Limits {
                repair_every,
                tree_bytes: 1 << 16,
                undurable_bytes: self.undurable_bytes,
                ..Limits::default()
            },
            ..ShardConfig::new(
                ActorId(self.processes),
                (1000 * self.processes) << 32 | self.processes,
            )
        };
        let mut options =
            ShardConfig { evaluator: Some(super::calls::evaluate), ..options(config) };
        super::interpreters::register(&mut options);
        Shard::new(options, ViewSpec { me, ..self.spec.clone() }.view())
    }

    pub(super) fn node(&mut self, node: u64) -> &mut Node {
        &mut self.nodes[node as usize - 1]
    }

    fn at(&self, node: u64) -> &Node {
        &self.nodes[node as usize - 1]
    }

    pub(super) fn now(&self, node: u64) -> Now {
        let unix_ms = WALL + kvorum_cluster::millis(self.elapsed);
        Now { elapsed: self.elapsed, unix_ms: unix_ms.saturating_add_signed(self.at(node).skew_ms) }
    }

    /// The live nodes that believe that they lead.
    pub(super) fn leaders(&self) -> Vec<u64> {
        let leads = |node: &u64| !self.at(*node).is_dead && self.register(*node).term().is_some();
        let has_register =
            |node: &u64| self.at(*node).shard.parts.store.register(PARTITION).is_some();
        NODES.into_iter().filter(has_register).filter(leads).collect()
    }

    pub(super) fn register(&self, node: u64) -> &kvorum_register::Replica {
        self.at(node).shard.parts.store.register(PARTITION).expect("the marks are loaded")
    }

    /// The number of appends of each node so far.
    pub(super) fn appends(&self) -> [usize; 5] {
        NODES.map(|node| self.at(node).appends)
    }

    /// A node's durable record of a key in `locks`.
    pub(super) fn stored(&self, node: u64, key: &str) -> Option<Record> {
        let storage_id = self.spec.catalog.storage_id(LOCKS).unwrap();
        self.at(node).disk.get(&StoredKey::new(storage_id, PARTITION, key.as_bytes())).cloned()
    }

    /// Gives a node an input. Nothing else happens until the cluster runs.
    pub(super) fn handle(&mut self, node: u64, input: ShardInput) {
        let (now, mut effects) = (self.now(node), Vec::new());
        if !self.at(node).is_dead {
            self.node(node).shard.step(now, input, &mut effects);
            self.perform(node, effects);
        }
    }

    fn perform(&mut self, me: u64, effects: Vec<ShardEffect>) {
        for effect in effects {
            let node = &mut self.nodes[me as usize - 1];
            match effect {
                ShardEffect::Reply { to, response } => {
                    let earlier = self.replies[to.request as usize].replace(response);
                    assert_eq!(earlier, None, "a request gets only one reply");
                }
                ShardEffect::Send { to, row, until, message, .. } => {
                    self.network.send(self.elapsed, (me, to.node.0), row, until, *message.0);
                }
                ShardEffect::Append { seq, key, record } => {
                    node.appends += 1;
                    node.log.push_back((seq, key, Some(record)));
                }
                ShardEffect::Erase { seq, key } => node.log.push_back((seq, key, None)),
                ShardEffect::Load { .. }
                | ShardEffect::Scan { .. }
                | ShardEffect::ScanSince { .. } => node.reads.push_back(effect),
                ShardEffect::Yield => node.has_yielded = true,
                ShardEffect::Report(Report::Pull { filled, .. }) => {
                    node.filled = filled.first().map(|(_, row)| *row).or(node.filled);
                }
                ShardEffect::Report(_)
                | ShardEffect::GcReport(_)
                | ShardEffect::ConversionReport(_) => {}
                ShardEffect::DeleteRanges(RangeDelete { op, ranges }) => {
                    let is_deleted =
                        |key: &StoredKey| ranges.iter().any(|range| range.contains(key.as_bytes()));
                    node.disk.retain(|key, _| !is_deleted(key));
                    self.handle(me, ShardInput::RangesDeleted { op, result: Ok(()) });
                }
                other => unreachable!("{other:?} needs openings"),
            }
        }
    }

    /// Makes a node's appends durable, even if it holds its log. Returns whether there were any.
    pub(super) fn sync(&mut self, me: u64) -> bool {
        let Node { log, disk, .. } = self.node(me);
        let Some(last) = log.back().map(|(seq, ..)| *seq) else { return false };
        for (_, key, record) in log.drain(..) {
            match record {
                Some(record) => disk.insert(key, record),
                None => disk.remove(&key),
            };
        }
        self.handle(me, ShardInput::Durable(last));
        true
    }

    /// Completes a node's oldest load or scan. Returns whether there was one.
    fn read(&mut self, me: u64) -> bool {
        let Node { reads, disk, .. } = self.node(me);
        let input = match reads.pop_front() {
            Some(ShardEffect::Load { op, key, .. }) => {
                ShardInput::Loaded { op, result: Ok(disk.get(&key).cloned()) }
            }
            Some(ShardEffect::Scan { op, range, limit_bytes, .. }) => {
                ShardInput::Scanned { op, result: Ok(page(disk, &range, limit_bytes)) }
            }
            // Only journals ask for this here, and theirs fit in one page.
            Some(ShardEffect::ScanSince { op, scan, .. }) => {
                let mut whole = page(disk, &scan.range, u32::MAX);
                if scan.reverse {
                    whole.rows.reverse();
                }
                ShardInput::ScannedSince { op, result: Ok(ScanPage::of(whole)) }
            }
            _ => return false,
        };
        self.handle(me, input);
        true
    }

    /// Does one thing that is due on a node. Returns whether there was any.
    fn work(&mut self, me: u64) -> bool {
        let Node { holds_log, holds_reads, .. } = *self.at(me);
        if !holds_reads && self.read(me) || !holds_log && self.sync(me) {
            return true;
        }
        if self.at(me).shard.needs_flush() {
            let mut effects = Vec::new();
            self.node(me).shard.flush(&mut effects);
            self.perform(me, effects);
            return true;
        }
        if core::mem::take(&mut self.node(me).has_yielded) {
            self.handle(me, ShardInput::Resume);
            return true;
        }
        let is_due = self.at(me).shard.next_timeout().is_some_and(|at| at <= self.elapsed);
        if is_due {
            self.handle(me, ShardInput::Timeout);
        }
        is_due
    }

    /// Does everything that needs no time to pass.
    pub(super) fn run(&mut self) {
        for _ in 0..100_000 {
            let worked = NODES.into_iter().any(|me| self.at(me).is_running() && self.work(me));
            if !worked && !self.deliver_next() {
                return;
            }
        }
        panic!("the cluster is busy forever: {:#?}", self.network.log.last_chunk::<8>());
    }

    /// Runs until `is_done` or for `limit`, and returns whether it is done.
    pub(super) fn run_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> bool {
        let end = self.elapsed + limit;
        self.run();
        while !is_done(self) && self.elapsed < end {
            let running = self.nodes.iter().filter(|node| node.is_running());
            let timers = running.filter_map(|node| node.shard.next_timeout());
            self.elapsed = timers.chain(self.network.next(self.elapsed)).fold(end, Duration::min);
            self.run();
        }
        is_done(self)
    }

    pub(super) fn wait(&mut self, span: Duration) {
        self.run_until(span, |_| false);
    }
}
