//! Finds the leader of a partition, or has one elected. This affects only progress: whoever holds
//! the highest term is safe to use, and no other node can commit.
//!
//! Leaders are elected on demand. The first complete replica that responds is preferred. A replica
//! refuses a campaign while it reaches a working leader, and relays commands instead, so a partial
//! partition causes no duel.

use core::time::Duration;

use kvorum_register::{Message, Term};
use kvorum_ring::PartitionId;

use super::message::Request;
use super::partitions::{group, places};
use super::probe::Probe;
use crate::shard::Common;
use crate::shard::in_flight::Pending;
use crate::{NodeId, Op, Replica};

/// The least interval between the campaign requests of a replica. A random part of the same length
/// is added, so that rivals do not outbid each other forever.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(40);
/// How long commands go through a replica that has refused a campaign.
const RELAY_PERIOD: Duration = Duration::from_secs(1);
/// How long the preferred replica follows another leader before it takes the partition back.
const TAKE_BACK_AFTER: Duration = Duration::from_secs(30);
/// How long it tries to.
const TAKE_BACK_PERIOD: Duration = Duration::from_millis(500);

/// A replica's timers and hints for elections.
#[derive(Debug)]
pub(super) struct Election {
    /// The operations that wait for the result of a campaign.
    waiting: Vec<Op>,
    campaign_at: Duration,
    /// A replica that reaches the leader, and until when to rely on that.
    relay: Option<(NodeId, Duration)>,
    /// When the leader last changed, or was last challenged.
    pub(super) stable_since: Duration,
    /// Until when the campaign is meant to depose a working leader.
    takes_back_until: Duration,
}

/// Where a command goes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// This node leads.
    Here(Term),
    /// This node should lead.
    Campaign,
    Node(NodeId),
}

impl Election {
    pub(super) fn new(now: Duration) -> Self {
        let (waiting, campaign_at, takes_back_until) = (Vec::new(), Duration::ZERO, Duration::ZERO);
        Self { waiting, campaign_at, relay: None, stable_since: now, takes_back_until }
    }

    /// Notes a change of the leader, and returns the waiting operations.
    pub(super) fn on_change(&mut self, now: Duration) -> Vec<Op> {
        (self.stable_since, self.takes_back_until) = (now, Duration::ZERO);
        core::mem::take(&mut self.waiting)
    }
}

impl Common {
    /// Chooses the next step for a command, among the replicas that are not `excluded`. A node that
    /// another has chosen (`is_chosen`) campaigns itself if it knows no usable leader.
    pub(super) fn destination(
        &self,
        partition: PartitionId,
        is_chosen: bool,
        excluded: impl Fn(NodeId) -> bool,
    ) -> Option<Destination> {
        let (me, state) = (self.me.node, self.strong.partitions.get(partition));
        let is_usable = |it: &Replica| {
            let responds = match it.id == me {
                true => state.is_some() && self.reaches_quorum(partition),
                false => self.responds(it),
            };
            it.is_complete() && !excluded(it.id) && responds && !self.is_bypassed(partition, it.id)
        };
        let mut usable = self.view.replicas(partition).filter(is_usable).map(|it| it.id);
        let step = |node| if node == me { Destination::Campaign } else { Destination::Node(node) };
        let Some(state) = state.filter(|_| self.holds(partition)) else {
            return usable.next().map(step);
        };
        let has = |node: &NodeId| usable.clone().any(|it| it == *node);
        if let Some(term) = state.register.term().filter(|_| has(&me)) {
            return Some(Destination::Here(term));
        }
        // A command from its successor would make the deposed leader campaign again.
        if self.now.elapsed < state.election.takes_back_until && has(&me) {
            return Some(Destination::Campaign);
        }
        let presumed = state.register.presumed_leader().and_then(|it| self.node_at(partition, it));
        let presumed = presumed.map(|it| it.id).filter(has);
        let relay = state.election.relay.filter(|(_, until)| self.now.elapsed < *until);
        match (presumed, relay) {
            (Some(leader), _) if leader != me => Some(Destination::Node(leader)),
            (_, Some((relay, _))) => has(&relay).then_some(Destination::Node(relay)),
            (Some(_), None) => Some(Destination::Campaign),
            (None, None) if is_chosen && has(&me) => Some(Destination::Campaign),
            (None, None) => usable.next().map(step),
        }
    }

    /// Whether this node leads a partition, or would if a command arrived.
    pub(in crate::shard) fn would_lead(&self, partition: PartitionId) -> bool {
        let destination = self.destination(partition, false, |_| false);
        matches!(destination, Some(Destination::Here(_) | Destination::Campaign))
    }

    /// Whether enough replicas are up for a quorum, according to gossip.
    pub(super) fn has_quorum_up(&self, partition: PartitionId) -> bool {
        let up = places(&self.view, partition, |it| it.up);
        match self.register(partition) {
            Some(register) => register.group().is_quorum(up),
            None => group(&self.view, partition).is_quorum(up),
        }
    }

    fn reaches_quorum(&self, partition: PartitionId) -> bool {
        let responding = places(&self.view, partition, |it| self.responds(it));
        self.register(partition).is_some_and(|it| it.group().is_quorum(responding))
    }

    /// Why this node cannot lead, if there is a reason. `needs_space` is false for reads and
    /// deletes.
    pub(super) fn obstacle_to_leading(&self, needs_space: bool) -> Option<String> {
        let (fitness, name) = (self.view.fitness(), || self.my_name());
        let shortage = || self.disk_shortage(|| !needs_space);
        (fitness.clock.map(|fault| fault.account(&name())))
            .or_else(|| fitness.bar.map(|bar| format!("{} is not ready: {bar}", name())))
            .or_else(|| self.log.failure().map(|error| format!("{}: {error}", name())))
            .or_else(|| shortage().map(|why| format!("{}: {why}", name())))
    }

    /// Whether this node leads a partition, and can commit.
    pub(super) fn is_working_leader(&self, partition: PartitionId) -> bool {
        self.register(partition).is_some_and(|it| it.term().is_some())
            && self.is_fit_to_lead(partition)
    }

    /// Whether this node could commit any command, and do so promptly.
    fn is_fit_to_lead(&self, partition: PartitionId) -> bool {
        self.reaches_quorum(partition)
            && self.obstacle_to_leading(true).is_none()
            && !self.is_bypassed(partition, self.me.node)
            && self.is_clock_confirmed(partition)
    }

    /// Campaigns if it is time to. `waiter` is notified when the leader changes.
    pub(super) fn campaign(&mut self, partition: PartitionId, waiter: Option<Op>) {
        let (now, jitter) = (self.now.elapsed, (self.draw() % 256) as u32);
        let interval = CAMPAIGN_INTERVAL + self.allowance(partition) / 4;
        let Some(state) = self.strong.partitions.get_mut(partition) else { return };
        let election = &mut state.election;
        election.waiting.extend(waiter);
        if now >= election.campaign_at {
            election.campaign_at = now + interval + interval * jitter / 256;
            self.with_register(partition, kvorum_register::Replica::campaign);
        }
    }

    /// Removes an operation that no longer waits for a campaign.
    pub(super) fn stop_waiting(&mut self, partition: PartitionId, waiter: Op) {
        if let Some(state) = self.strong.partitions.get_mut(partition) {
            state.election.waiting.retain(|op| *op != waiter);
        }
    }

    /// On the preferred replica: takes the partition back from a leader that has stood in for long.
    pub(super) fn take_back(&mut self, partition: PartitionId) {
        let now = self.now.elapsed;
        let is_due = |it: &Election| now >= it.stable_since.saturating_add(TAKE_BACK_AFTER);
        let preferred = self.view.replicas(partition).find(|it| it.up && it.is_complete());
        if preferred.is_some_and(|it| it.id == self.me.node)
            && self.strong.partitions.get(partition).is_some_and(|state| is_due(&state.election))
            && self.is_fit_to_lead(partition)
        {
            let period = TAKE_BACK_PERIOD + self.allowance(partition);
            let Some(state) = self.strong.partitions.get_mut(partition) else { return };
            state.election.stable_since = now;
            state.election.takes_back_until = now.saturating_add(period);
            self.campaign(partition, None);
        }
    }

    /// Whether this node's requests for promises may be refused in favour of a working leader.
    pub(super) fn is_polite(&self, partition: PartitionId) -> bool {
        self.strong.partitions.get(partition).is_some_and(|it| {
            it.register.term().is_none() && self.now.elapsed >= it.election.takes_back_until
        })
    }

    /// Handles a campaign: promises the term, unless the presumed leader turns out to work.
    pub(super) fn on_campaign(&mut self, candidate: NodeId, partition: PartitionId, term: Term) {
        let Some(register) = self.register(partition) else { return };
        let leader = register.presumed_leader().filter(|_| term > register.promised());
        let leader = leader.and_then(|place| self.node_at(partition, place));
        let leader = leader.filter(|leader| !self.is_bypassed(partition, leader.id));
        match leader.filter(|it| it.id != candidate && self.responds(it)) {
            Some(leader) if leader.id != self.me.node => {
                self.spawn(Pending::Probe(Probe::new(leader.id, partition, Some(term))));
            }
            _ => self.decide_campaign(partition, term, self.is_working_leader(partition)),
        }
    }

    pub(super) fn decide_campaign(&mut self, partition: PartitionId, term: Term, has_leader: bool) {
        let is_current = self.register(partition).is_some_and(|it| it.group().epoch == term.epoch);
        let Some(candidate) = self.node_at(partition, term.place).filter(|_| is_current) else {
            return;
        };
        if has_leader {
            return self.notify(candidate.id, partition, Request::LeaderIsAlive(term));
        }
        let (prepare, schema) = (Message::Prepare(term), self.view.catalog.version());
        self.with_register(partition, |it, out| it.handle(term.place, prepare, schema, out));
    }

    /// Ends a campaign that `relay` has refused.
    pub(super) fn on_leader_alive(&mut self, relay: NodeId, partition: PartitionId, term: Term) {
        let until = self.now.elapsed.saturating_add(RELAY_PERIOD + self.allowance_for(relay));
        let Some(state) = self.strong.partitions.get_mut(partition) else { return };
        if state.register.term().is_none() {
            state.register.withdraw(term);
            state.election.relay = Some((relay, until));
            self.on_leader_changed(partition);
        }
    }

    /// Passes on a request for a checkpoint. Without a leader, it takes an election.
    pub(super) fn ask_leader_to_collect(&mut self, partition: PartitionId) {
        match self.destination(partition, false, |_| false) {
            Some(Destination::Node(leader)) => self.notify(leader, partition, Request::Collect),
            Some(Destination::Campaign) => self.campaign(partition, None),
            Some(Destination::Here(_)) | None => {}
        }
    }
}
