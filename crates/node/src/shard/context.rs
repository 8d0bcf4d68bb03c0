//! The lowest layer: the time, this shard's identity, its view of the cluster and its limits, and
//! the way out for effects. It knows nothing of stored data.

pub(crate) mod background;
mod batches;
pub(crate) mod clock;
mod deadlines;
pub(crate) mod errors;
pub(crate) mod journals;
mod keyspaces;
mod overload;
pub(crate) mod peers;
pub(crate) mod queue;
pub(crate) mod trace;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{ClockFault, GcMutant, Now, Replica, Report, View};
use kvorum_record::{
    KeyspaceId, NodeId, Openings, PeerShard, Pruned, Record, RowVersion, ShardIndex, StoredKey,
};
use kvorum_register::Place;
use kvorum_ring::PartitionId;

use crate::broadcast::BroadcastMutant;
use crate::message::strong::Reply;
use crate::strong::StrongMutant;
use crate::{
    Body, ClientRef, ClientResponse, Limits, Op, PeerMessage, Phases, PlacementMutant,
    RepairMutant, RequestError, RequestPhase, ShardConfig, ShardEffect, Situations, TraceEvent,
    Work,
};
use background::Background;
use batches::Batches;
use clock::Clock;
use deadlines::Deadlines;
use peers::Peers;
use queue::{Queue, Ticket, Tickets};
use trace::Traces;

/// Minimum interval between reports of a newer version to the control plane.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Context {
    now: Now,
    me: PeerShard,
    config: ShardConfig,
    view: Arc<View>,
    clock: Clock,
    /// PRNG state.
    random: u64,
    peers: Peers,
    /// When a peer's newer replica set version was last reported to the control plane.
    newer_set_reported_at: Duration,
    deadlines: Deadlines,
    served: u64,
    background: Background,
    phases: Phases,
    traces: Traces,
    mutants: Mutants,
    pub(crate) situations: Situations,
    disposition: Disposition,
    tickets: Tickets,
    local: Queue<Local>,
    batches: Batches,
    out: Vec<ShardEffect>,
}

/// The rules that a simulation has switched off.
#[derive(Debug)]
pub(crate) struct Mutants {
    pub(crate) strong: Option<StrongMutant>,
    pub(crate) broadcast: Option<BroadcastMutant>,
    pub(crate) gc: Option<GcMutant>,
    pub(crate) repair: Option<RepairMutant>,
    pub(crate) placement: Option<PlacementMutant>,
    pub(crate) journal: Option<kvorum_journal::Config>,
    /// No response is ever overdue.
    pub(crate) awaits_late_nodes: bool,
    /// This work gets no slots while requests are late.
    pub(crate) starved: Option<Work>,
}

impl Mutants {
    const NONE: Self = Self {
        strong: None,
        broadcast: None,
        gc: None,
        repair: None,
        placement: None,
        journal: None,
        awaits_late_nodes: false,
        starved: None,
    };
}

/// What happens to the current operation once its handler returns.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Disposition {
    #[default]
    Continue,
    Restart,
    End,
}

/// A request or a response between two operations of this shard, in any layers.
#[derive(Debug)]
pub(crate) enum Local {
    /// A message to this shard itself, for example as a fallback.
    Message { until: Duration, message: PeerMessage },
    /// Reads a strong key through its leader, which deletes it if it has expired.
    Settle { parent: Op, key: StoredKey, deadline: Duration, is_background: bool },
    /// The key's live record, according to the leader.
    Settled { parent: Op, key: Bytes, found: Result<Option<Record>, RequestError> },
    /// Broadcasts the notices of a commit.
    Announce(Announcement),
    /// The live nodes have those of this operation.
    Announced(Op),
    /// A bulk request has freed its slots.
    BulkEnded,
}

#[derive(Debug)]
pub(crate) struct Announcement {
    pub(crate) parent: Op,
    pub(crate) storage_id: KeyspaceId,
    pub(crate) partition: PartitionId,
    pub(crate) number: u64,
    pub(crate) notices: Vec<kvorum_journal::Notice>,
}

/// The recipient of an operation's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    Client(ClientRef),
    /// A node that forwarded its client's request.
    Peer(Requester),
    /// An operation on this shard, such as a write that needs a pre-read.
    Parent(Op),
}

/// An operation that awaits a response. It may belong to this shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requester {
    pub(crate) shard: PeerShard,
    pub(crate) op: Op,
    /// The replica set version under which the request is handled.
    pub(crate) row: RowVersion,
}

/// The reason why a node will not respond.
#[derive(Clone, Debug)]
pub(crate) enum NoResponse {
    Rejected(RequestError),
    /// The request never left this node.
    Unsent,
    /// The connection broke after the request was sent.
    Lost,
}

impl Context {
    pub(crate) fn new(config: ShardConfig, view: Arc<View>) -> Self {
        Self {
            now: Now { elapsed: Duration::ZERO, unix_ms: 0 },
            me: PeerShard { node: view.me, shard: config.index },
            clock: Clock::new(config.actor, config.max_drift_ms, config.seed),
            random: config.seed,
            batches: Batches::new(config.seed),
            peers: Peers::default(),
            config,
            view,
            newer_set_reported_at: Duration::ZERO,
            deadlines: Deadlines::default(),
            served: 0,
            background: Background::default(),
            phases: Phases::default(),
            traces: Traces::default(),
            mutants: Mutants::NONE,
            situations: Situations::default(),
            disposition: Disposition::default(),
            tickets: Tickets::default(),
            local: Queue::default(),
            out: Vec::new(),
        }
    }

    pub(crate) fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// Adopts a view, and returns the previous one.
    pub(crate) fn set_view(&mut self, view: Arc<View>) -> Arc<View> {
        self.peers.retain_members(&view);
        core::mem::replace(&mut self.view, view)
    }

    /// The time of the current input.
    pub(crate) fn now(&self) -> Now {
        self.now
    }

    pub(crate) fn me(&self) -> PeerShard {
        self.me
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        &self.view
    }

    pub(crate) fn config(&self) -> &ShardConfig {
        &self.config
    }

    pub(crate) fn config_mut(&mut self) -> &mut ShardConfig {
        &mut self.config
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.config.limits
    }

    pub(crate) fn clock(&mut self) -> &mut Clock {
        &mut self.clock
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn peers_mut(&mut self) -> &mut Peers {
        &mut self.peers
    }

    pub(crate) fn batches(&self) -> &Batches {
        &self.batches
    }

    pub(crate) fn batches_mut(&mut self) -> &mut Batches {
        &mut self.batches
    }

    /// Whether requests are sent in batches.
    pub(crate) fn is_batching(&self) -> bool {
        self.config.batches
    }

    /// The store's openings, if repair uses cursors.
    pub(crate) fn openings(&self) -> Option<&Openings> {
        let has_trees = self.limits().repair_every.is_some() && self.limits().tree_bytes > 0;
        self.config.openings.as_ref().filter(|_| has_trees)
    }

    pub(crate) fn uses_cursors(&self) -> bool {
        self.openings().is_some()
    }

    /// Whether streams request several pages at once.
    pub(crate) fn uses_windows(&self) -> bool {
        self.config.window_bytes > 0 && self.uses_cursors()
    }

    pub(crate) fn phases(&mut self) -> &mut Phases {
        &mut self.phases
    }

    pub(crate) fn tickets(&mut self) -> &mut Tickets {
        &mut self.tickets
    }

    #[cfg(feature = "mutants")]
    pub(crate) fn mutants_mut(&mut self) -> &mut Mutants {
        &mut self.mutants
    }

    /// Without the feature, the compiler knows that no rule is switched off, and drops the bugs.
    pub(crate) fn mutants(&self) -> &Mutants {
        if cfg!(feature = "mutants") { &self.mutants } else { &Mutants::NONE }
    }

    /// Number of requests received from clients and other coordinators.
    pub(crate) fn served(&self) -> u64 {
        self.served
    }

    pub(crate) fn count_request(&mut self) {
        self.served += 1;
    }

    /// Whether a simulation has switched off this rule of strong keyspaces.
    pub(crate) fn omits(&self, rule: StrongMutant) -> bool {
        self.mutants().strong == Some(rule)
    }

    pub(crate) fn omits_gc(&self, rule: GcMutant) -> bool {
        self.mutants().gc == Some(rule)
    }

    pub(crate) fn omits_repair(&self, rule: RepairMutant) -> bool {
        self.mutants().repair == Some(rule)
    }

    pub(crate) fn journal_override(&self) -> Option<kvorum_journal::Config> {
        self.mutants().journal
    }

    pub(crate) fn omits_placement(&self, rule: PlacementMutant) -> bool {
        self.mutants().placement == Some(rule)
    }

    /// Wakes `op` at `at`, or earlier if that is far away.
    pub(crate) fn wake_at(&mut self, at: Duration, op: Op) {
        self.deadlines.add(self.now.elapsed, at, op);
    }

    /// Wakes `op` at `next`, unless the wake-up already recorded in `wake` is no later.
    pub(crate) fn watch(&mut self, next: Option<Duration>, wake: &mut Duration, op: Op) {
        if let Some(at) = next.filter(|at| at < wake) {
            *wake = at;
            self.wake_at(at, op);
        }
    }

    pub(crate) fn next_wake(&self) -> Option<Duration> {
        self.deadlines.next()
    }

    pub(crate) fn take_woken(&mut self) -> Vec<Op> {
        self.deadlines.due(self.now.elapsed)
    }

    pub(crate) fn send_local(&mut self, local: Local) {
        self.local.push(&mut self.tickets, local);
    }

    pub(crate) fn take_local(&mut self, ticket: Ticket) -> Option<Local> {
        self.local.take(ticket)
    }

    /// Returns a pseudo-random number. Not cryptographically secure.
    pub(crate) fn draw(&mut self) -> u64 {
        // An LCG with Knuth's constants. Its low bits have a short period, hence the rotation.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.random.rotate_left(32)
    }

    /// Ends the current operation once its handler returns.
    pub(crate) fn end(&mut self) {
        self.disposition = Disposition::End;
    }

    /// Restarts the current operation under a new id, so that late responses to the old id are
    /// ignored.
    pub(crate) fn restart(&mut self) {
        self.disposition = Disposition::Restart;
    }

    /// Whether the current operation has neither ended nor asked to restart.
    pub(crate) fn continues(&self) -> bool {
        self.disposition == Disposition::Continue
    }

    pub(crate) fn take_disposition(&mut self) -> Disposition {
        core::mem::take(&mut self.disposition)
    }

    pub(crate) fn emit(&mut self, effect: ShardEffect) {
        self.out.push(effect);
    }

    pub(crate) fn report(&mut self, report: Report) {
        self.emit(ShardEffect::Report(report));
    }

    /// Drains the effects for the I/O layer.
    pub(crate) fn effects(&mut self) -> std::vec::Drain<'_, ShardEffect> {
        self.out.drain(..)
    }

    pub(crate) fn respond(&mut self, origin: Origin, response: ClientResponse) {
        self.trace(Some(origin), TraceEvent::Done, self.me.node);
        self.note_response(origin);
        match origin {
            Origin::Client(to) => self.emit(ShardEffect::Reply { to, response }),
            Origin::Peer(Requester { shard, op, .. }) => {
                self.send(shard, Body::ForwardReply { op, response });
            }
            Origin::Parent(_) => unreachable!("a child operation notifies its parent"),
        }
    }

    /// Sends a response.
    pub(crate) fn send(&mut self, to: PeerShard, message: Body) {
        debug_assert!(!message.is_request());
        if !(self.config.batches && self.batches.add_response(to, &message)) {
            self.route(to, RowVersion::default(), Duration::MAX, message);
        }
    }

    pub(crate) fn reply(&mut self, requester: Requester, reply: Reply) {
        self.send(requester.shard, Body::StrongReply { op: requester.op, reply });
    }

    /// Sends a request, tagged with the replica set version that selected `node`. The receiver
    /// picks the shard by key. `until` is the deadline. Writes have none, because a replica that
    /// misses a write needs it later anyway.
    pub(crate) fn ask(&mut self, node: NodeId, row: RowVersion, until: Duration, message: Body) {
        let to = self.recipient(node, &message);
        self.route(to, row, until, message);
    }

    /// Like [`Self::ask`], for a request about a key of `partition`, which may join a batch.
    pub(crate) fn ask_batched(
        &mut self,
        (node, row): (NodeId, RowVersion),
        partition: PartitionId,
        until: Duration,
        message: Body,
    ) {
        let to = self.recipient(node, &message);
        if !(self.is_batching()
            && to != self.me
            && self.batches.add_request(to, (partition, row), until, &message))
        {
            self.route(to, row, until, message);
        }
    }

    /// A peer routes a request by its key. Within this node, the sender does.
    fn recipient(&self, node: NodeId, request: &Body) -> PeerShard {
        let local = (node == self.me.node).then(|| request.partition(&self.view)).flatten();
        PeerShard { node, shard: local.map_or(self.me.shard, |partition| self.owner(partition)) }
    }

    fn owner(&self, partition: PartitionId) -> ShardIndex {
        ShardIndex((usize::from(partition.0) % self.config.shards) as u16)
    }

    fn route(&mut self, to: PeerShard, row: RowVersion, until: Duration, message: Body) {
        let lane = message.lane();
        let message = PeerMessage::new(message);
        if to == self.me {
            self.send_local(Local::Message { until, message });
        } else {
            self.emit(ShardEffect::Send { to, lane, row, until, message });
        }
    }

    /// Reports the causal context entries that were pruned from a key's record, if any.
    pub(crate) fn report_pruned(&mut self, key: &StoredKey, discards: Pruned) {
        if !discards.is_empty() {
            self.report(Report::Pruned { key: key.detached(), discards });
        }
    }

    /// Reports to the control plane that a request to `node` failed. Rate-limited, because repeats
    /// add no information.
    pub(crate) fn report_failed(&mut self, node: NodeId) {
        if self.peers.should_report(self.now.elapsed, node) {
            self.report(Report::PeerFailed(node));
        }
    }

    /// Reports that `node` has a newer replica set version. Rate-limited.
    pub(crate) fn report_newer_replica_set(&mut self, node: NodeId) {
        let now = self.now.elapsed;
        if now >= self.newer_set_reported_at.saturating_add(REPORT_INTERVAL) {
            self.newer_set_reported_at = now;
            self.report(Report::RowChanged { known_by: node });
        }
    }

    /// Records the latency of a request phase that started at `since`.
    pub(crate) fn time(&mut self, phase: RequestPhase, since: Duration) {
        self.phases.add(phase, self.now.elapsed.saturating_sub(since));
    }

    pub(crate) fn my_name(&self) -> String {
        self.view.name_of(self.me.node)
    }

    pub(crate) fn holds(&self, partition: PartitionId) -> bool {
        self.view.holds(partition)
    }

    /// The partitions of this shard that this node replicates.
    pub(crate) fn held(&self) -> impl Iterator<Item = PartitionId> + '_ {
        let all = self.view.layout.iter().flat_map(|layout| layout.all_partitions());
        all.filter(|partition| self.owns(*partition) && self.holds(*partition))
    }

    /// Whether a node is a complete replica of a partition.
    pub(crate) fn is_complete(&self, partition: PartitionId, node: NodeId) -> bool {
        self.view.replicas(partition).any(|replica| replica.id == node && replica.is_complete())
    }

    /// The other replicas of a partition.
    pub(crate) fn peers_in(&self, partition: PartitionId) -> impl Iterator<Item = Replica> + '_ {
        self.view.replicas(partition).filter(|replica| replica.id != self.me.node)
    }

    pub(crate) fn place_of(&self, partition: PartitionId, node: NodeId) -> Option<Place> {
        let mut replicas = (0..).zip(self.view.replicas(partition));
        replicas.find(|(_, replica)| replica.id == node).map(|(at, _)| at)
    }

    pub(crate) fn node_at(&self, partition: PartitionId, place: Place) -> Option<Replica> {
        self.view.replica(partition, place.into())
    }

    /// Whether a partition maps to this shard, whether or not this node replicates it.
    pub(crate) fn owns(&self, partition: PartitionId) -> bool {
        self.owner(partition) == self.me.shard
    }

    /// The wall-clock time, corrected for any known offset from the majority of nodes.
    pub(crate) fn unix_ms(&self) -> u64 {
        let ahead_ms = match self.view.fitness().clock {
            Some(ClockFault::Off { by_ms }) => by_ms,
            None => 0,
        };
        self.now.unix_ms.saturating_add_signed(ahead_ms.saturating_neg())
    }
}
