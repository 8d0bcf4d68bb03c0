//! What the operations of a shard have in common: the cluster as they see it, the store, the clock,
//! what is known of the peers. An operation reaches this and itself. What concerns others it leaves
//! here as [`Next`], and the shard does that as soon as the operation is through.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kvorum_quorum::{self as quorum, Outcome, ReplicaSet};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::clock::{Clock, Minted};
use super::coordinator::scan::PAGE_BYTES;
use super::coordinator::started_writes::Begun;
use super::deadlines::Deadlines;
use super::hints::Missed;
use super::in_flight::{BaseLoad, Pending, Told};
use super::peers::Peers;
use super::repair;
use super::repair::trees::Trees;
use super::store::log::{AfterDurable, Log};
use super::store::overlay::Overlay;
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
    /// The moment of the input that is being handled.
    pub(super) now: Now,
    pub(super) me: PeerShard,
    /// How many shards this node has.
    pub(super) shards: usize,
    /// This process, in the timestamps it mints.
    pub(super) actor: ActorId,
    pub(super) limits: Limits,
    pub(super) view: Arc<View>,
    /// The partitions that this process held once, and then no more: what it wrote there it does
    /// not know any more, so it is another actor there from then on.
    pub(super) left: BTreeMap<PartitionId, ActorId>,
    /// When the control part was last told that others know a newer row.
    pub(super) row_told: Duration,
    pub(super) peers: Peers,
    pub(super) deadlines: Deadlines,
    pub(super) begun: Begun,
    /// Writes that are answered, and wait only to know who has missed them.
    pub(super) settling: usize,
    /// The bytes of their records.
    pub(super) settling_bytes: usize,
    /// Whether the disk is almost full: nothing is taken on that has to be stored.
    pub(super) disk_is_low: bool,
    pub(super) clock: Clock,
    /// Both belong to `store.rs`, which keeps them in step.
    pub(super) overlay: Overlay,
    pub(super) log: Log,
    pub(super) trees: Trees,
    /// How many requests have come, of clients and of other coordinators.
    pub(super) served: u64,
    /// How long they have taken.
    pub(super) phases: Phases,
    pub(super) traces: Traces,
    /// How much one step of repair fetches.
    pub(super) repair_page: u32,
    /// What is drawn next.
    random: u64,
    /// Where the decisions of a quorum are collected; kept to spare an allocation.
    decisions: Vec<quorum::Effect>,
    fate: Fate,
    next: VecDeque<Next>,
    out: Vec<Effect>,
}

/// What becomes of the operation that is being told something.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Fate {
    #[default]
    GoesOn,
    BeginsAnew,
    Ends,
}

/// What the shard does next, because an operation wants it.
#[derive(Debug)]
pub(super) enum Next {
    /// This shard says something to itself, as who stands in for others does.
    Message { until: Duration, message: Box<Message> },
    /// Another operation begins.
    Begin(Box<Pending>),
    /// A stored record is read that others wait for.
    Load(BaseLoad),
    /// A request is carried out here, though this node holds no replica.
    Coordinate(Box<Coordinated>),
    /// One operation tells another.
    Tell(Op, Told),
    /// What waited to be durable is.
    Due(AfterDurable),
    /// A write is kept for a replica that missed it.
    KeepHint(Missed),
    /// Something happened to hints that are kept.
    Hints(kvorum_hints::Input<NodeId, PartitionId>),
    /// A page of the hints that an earlier process kept is read, or cannot be.
    HintsRecovered(Result<Page, StoreError>),
    /// A step of repair is done, or something is to be repaired.
    Repair(repair::Outcome),
}

/// A request on its way to who carries it out.
#[derive(Debug)]
pub(super) struct Coordinated {
    pub(super) origin: Origin,
    pub(super) place: Preference,
    pub(super) request: Request,
    pub(super) deadline: Duration,
}

/// Who is to be answered.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Origin {
    Client(ClientRef),
    /// A node that forwarded its client's request.
    Peer(Asker),
    /// A write of this shard that reads first.
    Write(Op),
}

/// An operation of a shard, perhaps this one, that waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Asker {
    pub(super) shard: PeerShard,
    pub(super) op: Op,
    /// Under which version of the partition's row.
    pub(super) row: RowVersion,
}

/// Why a node will not answer.
#[derive(Clone, Debug)]
pub(super) enum NoAnswer {
    Refused(Failure),
    /// It was never asked: the question did not leave this node.
    Unsent,
    /// The connection broke after it was asked.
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
            row_told: Duration::ZERO,
            peers: Peers::new(config.hedge_after),
            deadlines: Deadlines::default(),
            begun: Begun::default(),
            settling: 0,
            settling_bytes: 0,
            disk_is_low: false,
            clock: Clock::new(config.actor, config.max_drift_ms, config.seed),
            overlay: Overlay::new(config.seed, me.node),
            log: Log::new(me.node),
            trees: Trees::new(tree_bytes, config.shards),
            served: 0,
            phases: Phases::default(),
            traces: Traces::default(),
            repair_page: PAGE_BYTES,
            random: config.seed,
            decisions: Vec::new(),
            fate: Fate::default(),
            next: VecDeque::new(),
            out: Vec::new(),
        }
    }

    /// A number that differs each time; nobody need be unable to foresee it.
    pub(super) fn draw(&mut self) -> u64 {
        // Knuth's constants; the lower bits of what they give repeat soon.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.random.rotate_left(32)
    }

    /// Ends the operation that is being told something, as soon as it is through.
    pub(super) fn end(&mut self) {
        self.fate = Fate::Ends;
    }

    /// Has that operation begin anew, under another name: what still answers the old one is
    /// ignored.
    pub(super) fn begin_anew(&mut self) {
        self.fate = Fate::BeginsAnew;
    }

    /// Whether that operation goes on as it was.
    pub(super) fn goes_on(&self) -> bool {
        self.fate == Fate::GoesOn
    }

    pub(super) fn take_fate(&mut self) -> Fate {
        core::mem::take(&mut self.fate)
    }

    pub(super) fn then(&mut self, next: Next) {
        self.next.push_back(next);
    }

    pub(super) fn begin(&mut self, pending: Pending) {
        self.then(Next::Begin(Box::new(pending)));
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

    /// Everything that is wanted of the shell.
    pub(super) fn effects(&mut self) -> std::vec::Drain<'_, Effect> {
        self.out.drain(..)
    }

    /// An empty list for the decisions of a quorum, to be given back.
    pub(super) fn decisions(&mut self) -> Vec<quorum::Effect> {
        core::mem::take(&mut self.decisions)
    }

    pub(super) fn keep_decisions(&mut self, empty: Vec<quorum::Effect>) {
        self.decisions = empty;
    }

    pub(super) fn answer(&mut self, origin: Origin, response: Response) {
        self.trace(Some(origin), TraceEvent::Done, self.me.node);
        match origin {
            Origin::Client(to) => self.emit(Effect::Reply { to, response }),
            Origin::Peer(Asker { shard, op, .. }) => {
                self.send(shard, Message::ForwardReply { op, response });
            }
            Origin::Write(_) => unreachable!("a write that reads first is told what was found"),
        }
    }

    /// Sends an answer.
    pub(super) fn send(&mut self, to: PeerShard, message: Message) {
        debug_assert!(!message.is_request());
        self.send_or_tell(to, RowVersion::default(), Duration::MAX, message);
    }

    /// Sends a request to a node, under the version of the row by which it was chosen; which of its
    /// shards takes it is decided there, by the key. Until then it is waited for: a write always,
    /// for what does not reach a replica now must later.
    pub(super) fn ask(&mut self, node: NodeId, row: RowVersion, until: Duration, message: Message) {
        let to = PeerShard { node, shard: self.me.shard };
        self.send_or_tell(to, row, until, message);
    }

    fn send_or_tell(&mut self, to: PeerShard, row: RowVersion, until: Duration, message: Message) {
        if to.node == self.me.node {
            self.then(Next::Message { until, message: Box::new(message) });
        } else {
            self.emit(Effect::Send { to, lane: message.lane(), row, until, message });
        }
    }

    pub(super) fn refuse(&mut self, asker: Asker, kind: FailureKind, why: &str) {
        let failure = Failure::new(kind, format!("{}: {why}", self.my_name()));
        self.send(asker.shard, Message::Refused { op: asker.op, failure });
    }

    /// Tells what the record of a key has forgotten, if it has.
    pub(super) fn report_pruned(&mut self, key: &StoredKey, discards: Pruned) {
        if !discards.is_empty() {
            self.report(Report::Pruned { key: key.detached(), discards });
        }
    }

    /// Tells the control part that a node failed a request; seldom, for one word about it says as
    /// much as many.
    pub(super) fn report_failed(&mut self, node: NodeId) {
        if self.peers.is_news(self.now.elapsed, node) {
            self.report(Report::PeerFailed(node));
        }
    }

    /// Tells the control part who was asked and stayed silent until a deadline.
    pub(super) fn report_silent(
        &mut self,
        place: &Preference,
        silent: ReplicaSet,
        outcome: Outcome,
    ) {
        if outcome == Outcome::TimedOut {
            for position in silent.iter().filter(|position| !place.is_me(*position)) {
                self.report_failed(place.replica(position).id);
            }
        }
    }

    /// Notes how long a part of a request took that began then.
    pub(super) fn time(&mut self, phase: RequestPhase, since: Duration) {
        self.phases.add(phase, self.now.elapsed.saturating_sub(since));
    }

    pub(super) fn my_name(&self) -> String {
        self.view.name_of(self.me.node)
    }

    pub(super) fn holds(&self, partition: PartitionId) -> bool {
        self.view.holds(partition)
    }

    /// Whether this shard owns a partition, of which its node may hold a replica.
    pub(super) fn owns(&self, partition: PartitionId) -> bool {
        usize::from(partition.0) % self.shards == usize::from(self.me.shard.0)
    }

    pub(super) fn settings(&self, keyspace: KeyspaceId) -> Settings {
        self.view.keyspace(keyspace).map(|keyspace| keyspace.settings).unwrap_or_default()
    }

    /// Whose answers count for a request.
    pub(super) fn consistency_of(
        &self,
        keyspace: KeyspaceId,
        asked: Option<Consistency>,
    ) -> Consistency {
        asked.unwrap_or_else(|| self.settings(keyspace).consistency)
    }

    /// The wall clock as most nodes have it, as far as that is known.
    pub(super) fn unix_ms(&self) -> u64 {
        let ahead_ms = match self.view.fitness().clock {
            Some(ClockFault::Off { by_ms }) => by_ms,
            None => 0,
        };
        self.now.unix_ms.saturating_add_signed(ahead_ms.saturating_neg())
    }

    /// The timestamp of a new version.
    ///
    /// # Errors
    /// Why there can be none now.
    pub(super) fn mint(&mut self, above: Timestamp, mode: Mode) -> Result<Minted, String> {
        self.clock.mint(self.now, self.view.fitness().wall_at_zero_ms, above, mode)
    }
}
