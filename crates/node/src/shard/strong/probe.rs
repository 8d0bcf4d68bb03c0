//! Probes, which notice within a fraction of a second that a node does not respond. Gossip takes
//! seconds, and a partition accepts no writes until its leader is replaced. Only an operation that
//! has waited unusually long sends a probe.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_register::Term;
use kvorum_ring::PartitionId;

use super::message::{Reply, Request, partition_key};
use crate::shard::common::{Common, NoResponse};
use crate::shard::in_flight::{InFlight, Pending};
use crate::{FailureKind, Message, NodeId, Op, Replica, View};

/// How long an operation waits for a node before it probes it. Also the interval between probes.
pub(super) const PROBE_AFTER: Duration = Duration::from_millis(100);
/// The timeout on a LAN.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// A suspicion ends after this long, unless another probe fails.
const SUSPICION: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Suspects(BTreeMap<NodeId, Contact>);

#[derive(Debug, Default)]
struct Contact {
    suspected_until: Duration,
    heard_at: Duration,
    next_probe: Duration,
}

impl Suspects {
    pub(super) fn retain_members(&mut self, view: &View) {
        self.0.retain(|id, _| view.members.contains_key(id));
    }
}

impl Common {
    /// Whether a replica is up and not suspected.
    pub(super) fn responds(&self, replica: &Replica) -> bool {
        replica.up && !self.is_suspected(replica.id)
    }

    pub(super) fn is_suspected(&self, node: NodeId) -> bool {
        self.strong.suspects.0.get(&node).is_some_and(|it| self.now.elapsed < it.suspected_until)
    }

    pub(in crate::shard) fn suspect(&mut self, node: NodeId) {
        if self.view.catalog.has_strong() && node != self.me.node {
            let until = self.now.elapsed.saturating_add(SUSPICION + self.allowance_for(node));
            self.strong.suspects.0.entry(node).or_default().suspected_until = until;
        }
    }

    /// Probes a node, unless that was just done.
    pub(super) fn probe(&mut self, node: NodeId, partition: PartitionId) {
        let (now, contact) = (self.now.elapsed, self.strong.suspects.0.entry(node).or_default());
        if now >= contact.next_probe && node != self.me.node {
            contact.next_probe = now.saturating_add(PROBE_AFTER);
            self.spawn(Pending::Probe(Probe::new(node, partition, None)));
        }
    }

    /// Checks whether the suspected replicas of a partition are back.
    pub(super) fn probe_suspects(&mut self, partition: PartitionId) {
        let suspects = self.view.replicas(partition).filter(|it| it.up && !self.responds(it));
        for node in suspects.map(|it| it.id).collect::<Vec<_>>() {
            self.probe(node, partition);
        }
    }
}

#[derive(Debug)]
pub(in crate::shard) struct Probe {
    op: Op,
    node: NodeId,
    partition: PartitionId,
    /// The campaign that succeeds unless the node is a working leader.
    campaign: Option<Term>,
    sent_at: Duration,
}

impl Probe {
    pub(super) fn new(node: NodeId, partition: PartitionId, campaign: Option<Term>) -> Self {
        Self { op: Op::UNNAMED, node, partition, campaign, sent_at: Duration::ZERO }
    }

    fn deadline(&self, common: &Common) -> Duration {
        self.sent_at.saturating_add(PROBE_TIMEOUT + common.allowance_for(self.node))
    }

    fn on_alive(&self, common: &mut Common, is_working_leader: bool) {
        let contact = common.strong.suspects.0.entry(self.node).or_default();
        (contact.suspected_until, contact.heard_at) = (Duration::ZERO, common.now.elapsed);
        self.end(common, is_working_leader);
    }

    fn on_silence(&self, common: &mut Common) {
        // A later probe may have succeeded.
        if common.strong.suspects.0.get(&self.node).is_none_or(|it| it.heard_at <= self.sent_at) {
            common.suspect(self.node);
        }
        self.end(common, false);
    }

    fn end(&self, common: &mut Common, is_working_leader: bool) {
        if let Some(term) = self.campaign {
            common.decide_campaign(self.partition, term, is_working_leader);
        }
        common.end();
    }
}

impl InFlight for Probe {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        (self.op, self.sent_at) = (op, common.now.elapsed);
        let until = self.deadline(common);
        common.deadlines.add(self.sent_at, until, op);
        let message = Request::Probe.into_message(op, partition_key(self.partition));
        common.ask(self.node, common.view.row_version(self.partition), until, message);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.node == node
    }

    fn on_response(&mut self, common: &mut Common, _: NodeId, response: Message) {
        let working = Reply::Standing { is_working_leader: true };
        self.on_alive(common, Reply::from_message(response) == Some(working));
    }

    fn on_no_response(&mut self, common: &mut Common, _: NodeId, why: NoResponse) {
        match why {
            // Another leader would be just as busy.
            NoResponse::Rejected(it) => self.on_alive(common, it.kind == FailureKind::Overloaded),
            NoResponse::Unsent | NoResponse::Lost => self.on_silence(common),
        }
    }

    fn on_timeout(&mut self, common: &mut Common) {
        let until = self.deadline(common);
        match common.now.elapsed < until {
            true => common.deadlines.add(common.now.elapsed, until, self.op),
            false => self.on_silence(common),
        }
    }
}
