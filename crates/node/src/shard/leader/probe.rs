//! Probes, which notice within a fraction of a second that a node does not respond. Gossip takes
//! seconds, and a partition accepts no writes until its leader is replaced. Only an operation that
//! has waited unusually long sends a probe.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_register::Term;
use kvorum_ring::PartitionId;

use super::conditions::allowance_for;
use super::election::decide_campaign;
use super::{Env, Leader};
use crate::compat::peer::strong_reply;
use crate::message::strong::{Leadership, Reply};
use crate::shard::context::{Context, NoResponse};
use crate::shard::operation::InFlight;
use crate::{Body, FailureKind, NodeId, Op, Replica, View};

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

/// Whether a replica is up and not suspected.
pub(super) fn responds(env: &Env<'_>, replica: &Replica) -> bool {
    replica.up && !is_suspected(env, replica.id)
}

pub(super) fn is_suspected(env: &Env<'_>, node: NodeId) -> bool {
    let contact = env.state.suspects.0.get(&node);
    contact.is_some_and(|contact| env.cx.now().elapsed < contact.suspected_until)
}

pub(crate) fn suspect(env: &mut Env<'_>, node: NodeId) {
    if env.cx.view().catalog.has_strong() && node != env.cx.me().node {
        let until = env.cx.now().elapsed.saturating_add(SUSPICION + allowance_for(env.cx, node));
        env.state.suspects.0.entry(node).or_default().suspected_until = until;
    }
}

/// Probes a node, unless that was just done.
pub(super) fn probe(env: &mut Env<'_>, node: NodeId, partition: PartitionId) {
    let now = env.cx.now().elapsed;
    let contact = env.state.suspects.0.entry(node).or_default();
    if now >= contact.next_probe && node != env.cx.me().node {
        contact.next_probe = now.saturating_add(PROBE_AFTER);
        env.spawn(Probe::new(node, partition, None));
    }
}

/// Checks whether the suspected replicas of a partition are back.
pub(super) fn probe_suspects(env: &mut Env<'_>, partition: PartitionId) {
    let suspects = env.cx.view().replicas(partition).filter(|peer| peer.up && !responds(env, peer));
    for node in suspects.map(|peer| peer.id).collect::<Vec<_>>() {
        probe(env, node, partition);
    }
}

#[derive(Debug)]
pub(crate) struct Probe {
    op: Op,
    node: NodeId,
    partition: PartitionId,
    /// The campaign that succeeds unless the node is a working leader.
    campaign: Option<Term>,
    sent_at: Duration,
    has_restarted: bool,
}

impl Probe {
    pub(super) fn new(node: NodeId, partition: PartitionId, campaign: Option<Term>) -> Self {
        Self {
            op: Op::UNNAMED,
            node,
            partition,
            campaign,
            sent_at: Duration::ZERO,
            has_restarted: false,
        }
    }

    fn deadline(&self, cx: &Context) -> Duration {
        self.sent_at.saturating_add(PROBE_TIMEOUT + allowance_for(cx, self.node))
    }

    fn on_alive(&self, env: &mut Env<'_>, is_working_leader: bool) {
        let contact = env.state.suspects.0.entry(self.node).or_default();
        contact.suspected_until = Duration::ZERO;
        contact.heard_at = env.cx.now().elapsed;
        self.end(env, is_working_leader);
    }

    fn on_silence(&self, env: &mut Env<'_>) {
        // A later probe may have succeeded.
        let contact = env.state.suspects.0.get(&self.node);
        if contact.is_none_or(|contact| contact.heard_at <= self.sent_at) {
            suspect(env, self.node);
        }
        self.end(env, false);
    }

    fn end(&self, env: &mut Env<'_>, is_working_leader: bool) {
        if let Some(term) = self.campaign {
            decide_campaign(env, self.partition, term, is_working_leader);
        }
        env.cx.end();
    }
}

impl InFlight<Leader> for Probe {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.sent_at = env.cx.now().elapsed;
        let until = self.deadline(env.cx);
        env.cx.wake_at(until, op);
        let message =
            Body::Leadership { op, partition: self.partition, request: Leadership::Probe };
        env.cx.ask(self.node, env.cx.view().row_version(self.partition), until, message);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.node == node
    }

    fn on_response(&mut self, env: &mut Env<'_>, _: NodeId, response: Body) {
        let working = Reply::Standing { is_working_leader: true };
        self.on_alive(env, strong_reply(response) == Some(working));
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, why: NoResponse) {
        match why {
            // Another leader would be just as busy.
            NoResponse::Rejected(error) => {
                self.on_alive(env, error.kind == FailureKind::Overloaded);
            }
            NoResponse::Unsent | NoResponse::Lost => self.on_silence(env),
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let until = self.deadline(env.cx);
        if env.cx.now().elapsed < until {
            env.cx.wake_at(until, self.op);
        } else if env.cx.now().elapsed > until + PROBE_TIMEOUT && !self.has_restarted {
            // This shard was too busy to notice the timeout, so the response may be unread too.
            self.has_restarted = true;
            env.cx.restart();
        } else {
            self.on_silence(env);
        }
    }
}
