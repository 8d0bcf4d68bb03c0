//! State shared by a shard's operations: the cluster view, the store, the clock and peer
//! statistics. An operation can access only this and itself. It queues all other work as a
//! [`Next`], which the shard runs as soon as the operation's handler returns.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kvorum_quorum::{self as quorum, Outcome, ReplicaSet};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::clock::{Clock, Minted};
use super::coordinator::scan::PAGE_BYTES;
use super::coordinator::started_writes::StartedWrites;
use super::deadlines::Deadlines;
use super::gc::{self, Purged};
use super::hints::Missed;
use super::in_flight::{BaseLoad, ChildResult, Pending};
use super::peers::Peers;
use super::repair;
use super::repair::trees::Trees;
use super::store::log::{AfterDurable, Log};
use super::store::overlay::Overlay;
use super::store::versions::Versions;
use super::strong::Strong;
use super::trace::{TraceEvent, Traces};
use super::{ClientRef, Effect, Page, Preference, Report, ShardConfig, StoreError};
use crate::data::record::Pruned;
use crate::{
    ActorId, ClockFault, Consistency, Failure, FailureKind, KeyspaceId, Limits, Message, Mode,
    NodeId, Now, Op, PeerShard, Phases, Request, RequestPhase, Response, RowVersion, Settings,
    StoredKey, View,
};

#[derive(Debug)]
pub(super) struct Common {
    /// The time of the current input.
    pub(super) now: Now,
    pub(super) me: PeerShard,
    /// Number of shards on this node.
    pub(super) shards: usize,
    /// The actor id of this process, used in its dots.
    pub(super) actor: ActorId,
    pub(super) limits: Limits,
    pub(super) view: Arc<View>,
    /// Replacement actor ids for partitions that this process once replicated and then lost. It no
    /// longer knows its earlier writes there, so it must write as a different actor.
    pub(super) left: BTreeMap<PartitionId, ActorId>,
    /// When a peer's newer replica set version was last reported to the control plane.
    pub(super) newer_set_reported_at: Duration,
    pub(super) peers: Peers,
    pub(super) deadlines: Deadlines,
    pub(super) started_writes: StartedWrites,
    /// Number of writes that have responded and still wait to learn which replicas need a hint.
    pub(super) settling: usize,
    /// Total size of the settling writes' records.
    pub(super) settling_bytes: usize,
    /// Whether the disk is almost full, in which case only deletes are stored.
    pub(super) disk_is_low: bool,
    /// Whether it is so full that deletes are rejected too.
    pub(super) disk_is_critical: bool,
    pub(super) range_deletes: repair::RangeDeletes,
    pub(super) clock: Clock,
    /// `store.rs` keeps `overlay`, `log` and `versions` in sync.
    pub(super) overlay: Overlay,
    pub(super) log: Log,
    pub(super) versions: Versions,
    pub(super) trees: Trees,
    pub(super) gc: gc::Partitions,
    pub(super) strong: Strong,
    /// Number of requests received from clients and other coordinators.
    pub(super) served: u64,
    /// Latencies of the request phases.
    pub(super) phases: Phases,
    pub(super) traces: Traces,
    /// Number of bytes fetched by one repair step.
    pub(super) repair_page: u32,
    /// PRNG state.
    random: u64,
    /// Reusable buffer for quorum decisions, to avoid an allocation.
    decisions: Vec<quorum::Effect>,
    disposition: Disposition,
    next: VecDeque<Next>,
    out: Vec<Effect>,
}

/// What happens to the current operation once its handler returns.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Disposition {
    #[default]
    Continue,
    Restart,
    End,
}

/// A task that an operation has queued for the shard.
#[derive(Debug)]
pub(super) enum Next {
    /// Deliver a message from this shard to itself, for example as a fallback.
    Message { until: Duration, message: Box<Message> },
    /// Start another operation.
    Spawn(Box<Pending>),
    /// Load a stored record on behalf of its waiters.
    Load(BaseLoad),
    /// Coordinate a request here, although this node is not a replica.
    Coordinate(Box<Coordinated>),
    /// Pass a notification from one operation to another.
    Notify(Op, ChildResult),
    /// Run an action whose append has become durable.
    Due(AfterDurable),
    /// Store a hint for a replica that missed a write.
    KeepHint(Missed),
    /// Pass an event to the hint store.
    Hints(kvorum_hints::Input<NodeId, PartitionId>),
    /// Handle the result of reading a page of an earlier process's hints.
    HintsRecovered(Result<Page, StoreError>),
    /// Handle a completed repair step or a request for repair.
    Repair(repair::Outcome),
    /// Notify an operation that its write was rejected as too old.
    NotStored(Op),
    /// Look for garbage collection work soon, because a partition's marks have changed.
    WakeCollector,
    /// Handle a completed purge step.
    Purged(Purged),
}

/// A request that is ready to be coordinated.
#[derive(Debug)]
pub(super) struct Coordinated {
    pub(super) origin: Origin,
    pub(super) preference: Preference,
    pub(super) request: Request,
    pub(super) deadline: Duration,
}

/// The recipient of an operation's result.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Origin {
    Client(ClientRef),
    /// A node that forwarded its client's request.
    Peer(Requester),
    /// An operation on this shard, such as a write that needs a pre-read.
    Parent(Op),
}

/// An operation that awaits a response. It may belong to this shard.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Requester {
    pub(super) shard: PeerShard,
    pub(super) op: Op,
    /// The replica set version under which the request is handled.
    pub(super) row: RowVersion,
}

/// The reason why a node will not respond.
#[derive(Clone, Debug)]
pub(super) enum NoResponse {
    Rejected(Failure),
    /// The request never left this node.
    Unsent,
    /// The connection broke after the request was sent.
    Lost,
}

impl Common {
    pub(super) fn new(config: &ShardConfig, view: Arc<View>) -> Self {
        let me = PeerShard { node: view.me, shard: config.index };
        let tree_bytes = config.limits.repair_every.map_or(0, |_| config.limits.tree_bytes);
        Self {
            now: Now { elapsed: Duration::ZERO, unix_ms: 0 },
            me,
            shards: config.shards,
            actor: config.actor,
            limits: config.limits,
            view,
            left: BTreeMap::new(),
            newer_set_reported_at: Duration::ZERO,
            peers: Peers::new(config.hedge_after),
            deadlines: Deadlines::default(),
            started_writes: StartedWrites::default(),
            settling: 0,
            settling_bytes: 0,
            disk_is_low: false,
            disk_is_critical: false,
            range_deletes: repair::RangeDeletes::default(),
            clock: Clock::new(config.actor, config.max_drift_ms, config.seed),
            overlay: Overlay::new(config.seed, me.node),
            log: Log::new(me.node),
            versions: Versions::default(),
            trees: Trees::new(tree_bytes, config.shards),
            gc: gc::Partitions::default(),
            strong: Strong::default(),
            served: 0,
            phases: Phases::default(),
            traces: Traces::default(),
            repair_page: PAGE_BYTES,
            random: config.seed,
            decisions: Vec::new(),
            disposition: Disposition::default(),
            next: VecDeque::new(),
            out: Vec::new(),
        }
    }

    /// Returns a pseudo-random number. Not cryptographically secure.
    pub(super) fn draw(&mut self) -> u64 {
        // An LCG with Knuth's constants. Its low bits have a short period, hence the rotation.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.random.rotate_left(32)
    }

    /// Ends the current operation once its handler returns.
    pub(super) fn end(&mut self) {
        self.disposition = Disposition::End;
    }

    /// Restarts the current operation under a new id, so that late responses to the old id are
    /// ignored.
    pub(super) fn restart(&mut self) {
        self.disposition = Disposition::Restart;
    }

    /// Whether the current operation has neither ended nor asked to restart.
    pub(super) fn continues(&self) -> bool {
        self.disposition == Disposition::Continue
    }

    pub(super) fn take_disposition(&mut self) -> Disposition {
        core::mem::take(&mut self.disposition)
    }

    pub(super) fn then(&mut self, next: Next) {
        self.next.push_back(next);
    }

    pub(super) fn spawn(&mut self, pending: Pending) {
        self.then(Next::Spawn(Box::new(pending)));
    }

    pub(super) fn next(&mut self) -> Option<Next> {
        self.next.pop_front()
    }

    pub(super) fn emit(&mut self, effect: Effect) {
        self.out.push(effect);
    }

    pub(super) fn report(&mut self, report: Report) {
        self.emit(Effect::Report(report));
    }

    /// Drains the effects for the I/O layer.
    pub(super) fn effects(&mut self) -> std::vec::Drain<'_, Effect> {
        self.out.drain(..)
    }

    /// Takes the empty decision buffer. Return it with `keep_decisions`.
    pub(super) fn decisions(&mut self) -> Vec<quorum::Effect> {
        core::mem::take(&mut self.decisions)
    }

    pub(super) fn keep_decisions(&mut self, empty: Vec<quorum::Effect>) {
        self.decisions = empty;
    }

    pub(super) fn respond(&mut self, origin: Origin, response: Response) {
        self.trace(Some(origin), TraceEvent::Done, self.me.node);
        match origin {
            Origin::Client(to) => self.emit(Effect::Reply { to, response }),
            Origin::Peer(Requester { shard, op, .. }) => {
                self.send(shard, Message::ForwardReply { op, response });
            }
            Origin::Parent(_) => unreachable!("a child operation notifies its parent"),
        }
    }

    /// Sends a response.
    pub(super) fn send(&mut self, to: PeerShard, message: Message) {
        debug_assert!(!message.is_request());
        self.route(to, RowVersion::default(), Duration::MAX, message);
    }

    /// Sends a request, tagged with the replica set version that selected `node`. The receiver
    /// picks the shard by key. `until` is the deadline. Writes have none, because a replica that
    /// misses a write needs it later anyway.
    pub(super) fn ask(&mut self, node: NodeId, row: RowVersion, until: Duration, message: Message) {
        let to = PeerShard { node, shard: self.me.shard };
        self.route(to, row, until, message);
    }

    fn route(&mut self, to: PeerShard, row: RowVersion, until: Duration, message: Message) {
        if to.node == self.me.node {
            self.then(Next::Message { until, message: Box::new(message) });
        } else {
            self.emit(Effect::Send { to, lane: message.lane(), row, until, message });
        }
    }

    pub(super) fn reject_request(&mut self, requester: Requester, kind: FailureKind, why: &str) {
        let failure = Failure::new(kind, format!("{}: {why}", self.my_name()));
        self.send(requester.shard, Message::Refused { op: requester.op, failure });
    }

    /// Reports the causal context entries that were pruned from a key's record, if any.
    pub(super) fn report_pruned(&mut self, key: &StoredKey, discards: Pruned) {
        if !discards.is_empty() {
            self.report(Report::Pruned { key: key.detached(), discards });
        }
    }

    /// Reports to the control plane that a request to `node` failed. Rate-limited, because repeats
    /// add no information.
    pub(super) fn report_failed(&mut self, node: NodeId) {
        if self.peers.should_report(self.now.elapsed, node) {
            self.report(Report::PeerFailed(node));
        }
    }

    /// After a timeout, reports the unresponsive replicas to the control plane.
    pub(super) fn report_unresponsive(
        &mut self,
        preference: &Preference,
        silent: ReplicaSet,
        outcome: Outcome,
    ) {
        if outcome == Outcome::TimedOut {
            for position in silent.iter().filter(|position| !preference.is_me(*position)) {
                self.report_failed(preference.replica(position).id);
            }
        }
    }

    /// Records the latency of a request phase that started at `since`.
    pub(super) fn time(&mut self, phase: RequestPhase, since: Duration) {
        self.phases.add(phase, self.now.elapsed.saturating_sub(since));
    }

    pub(super) fn my_name(&self) -> String {
        self.view.name_of(self.me.node)
    }

    pub(super) fn holds(&self, partition: PartitionId) -> bool {
        self.view.holds(partition)
    }

    /// Whether a partition maps to this shard, whether or not this node replicates it.
    pub(super) fn owns(&self, partition: PartitionId) -> bool {
        usize::from(partition.0) % self.shards == usize::from(self.me.shard.0)
    }

    /// The settings of a keyspace, given its id or its storage id.
    pub(super) fn settings(&self, id: KeyspaceId) -> Settings {
        let keyspace = self.view.keyspace(id).or_else(|| self.view.catalog.by_storage_id(id));
        keyspace.map(|keyspace| keyspace.settings).unwrap_or_default()
    }

    /// The request's consistency mode, or else the keyspace's default.
    pub(super) fn consistency_of(
        &self,
        keyspace: KeyspaceId,
        asked: Option<Consistency>,
    ) -> Consistency {
        asked.unwrap_or_else(|| self.settings(keyspace).consistency)
    }

    /// The wall-clock time, corrected for any known offset from the majority of nodes.
    pub(super) fn unix_ms(&self) -> u64 {
        let ahead_ms = match self.view.fitness().clock {
            Some(ClockFault::Off { by_ms }) => by_ms,
            None => 0,
        };
        self.now.unix_ms.saturating_add_signed(ahead_ms.saturating_neg())
    }

    /// Issues the timestamp of a new version, which is never in a closed period.
    ///
    /// # Errors
    /// The reason why no timestamp can be issued now.
    pub(super) fn mint(
        &mut self,
        partition: PartitionId,
        above: Timestamp,
        mode: Mode,
    ) -> Result<Minted, String> {
        let closed = match self.closed_ms(partition) {
            0 => Timestamp::MIN,
            closed_ms => Timestamp::from_parts(closed_ms, u16::MAX),
        };
        self.clock.mint(self.now, self.view.fitness().wall_at_zero_ms, (above, closed), mode)
    }
}
