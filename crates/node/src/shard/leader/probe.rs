//! Probes, which notice within a fraction of a second that a node does not respond. Gossip takes
//! seconds, and a partition accepts no writes until its leader is replaced. Only an operation that
//! has waited unusually long sends a probe.
//!
//! A node that answers late is busy, and its next probes get more time. Otherwise each new leader
//! would be deposed while it catches up, and the elections would keep all replicas busy.
//!
//! A leader also announces the stall that a large transaction may cause. If it were deposed for
//! that, the transaction would start again on each successor, and never end.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::{Replica, View};
use kvorum_record::NodeId;
use kvorum_register::Term;
use kvorum_ring::PartitionId;

use super::conditions::allowance_for;
use super::election::decide_campaign;
use super::{Env, Leader};
use crate::message::strong::{Leadership, Reply};
use crate::shard::context::NoResponse;
use crate::shard::operation::InFlight;
use crate::strong::StrongMutant;
use crate::{Body, FailureKind, Op};

/// How long an operation waits for a node before it probes it. Also the interval between probes.
pub(super) const PROBE_AFTER: Duration = Duration::from_millis(100);
/// The timeout of a probe on a LAN.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// A suspicion ends after this long, unless another probe fails.
const SUSPICION: Duration = Duration::from_secs(1);
/// The longest probe timeout for a busy node, and for how long a slow answer extends the timeout.
const MAX_PATIENCE: Duration = Duration::from_secs(4);
const PATIENCE_LASTS: Duration = Duration::from_secs(30);
/// The longest stall that a leader may announce. If the process really hangs, gossip reports it as
/// down sooner than this.
const MAX_STALL: Duration = Duration::from_secs(30);

/// Estimates for how long committing a procedure may stall its shard, from the time `work` for
/// which the procedure has run. That time bounds the number of writes that it can have made.
pub(super) fn stall_after(work: Duration) -> Duration {
    if work < PROBE_AFTER { Duration::ZERO } else { MAX_STALL.min(3 * work) }
}

#[derive(Debug, Default)]
pub(super) struct Suspects(BTreeMap<NodeId, Contact>);

#[derive(Debug, Default)]
struct Contact {
    suspected_until: Duration,
    heard_at: Duration,
    next_probe: Duration,
    /// The probe timeout that the node has earned by answering slowly: twice its slowest recent
    /// response time. It applies until `patient_until`.
    patience: Duration,
    patient_until: Duration,
    /// The end of the stall that the node has announced in an answer to a probe.
    busy_until: Duration,
    /// Until this time, a probe that has timed out keeps waiting, to measure how late the answer
    /// is. Only one probe of a node does so at a time.
    overdue_until: Duration,
}

impl Contact {
    fn patience_at(&self, time: Duration) -> Duration {
        if time < self.patient_until { self.patience } else { Duration::ZERO }
    }

    /// The extended timeout of a probe that is sent at `time`: the node's patience, or the rest of
    /// its announced stall if that is longer.
    fn timeout_at(&self, time: Duration) -> Duration {
        self.patience_at(time).max(self.busy_until.saturating_sub(time))
    }

    fn record_answer(&mut self, sent_at: Duration, now: Duration) {
        self.suspected_until = Duration::ZERO;
        self.heard_at = now;
        let patience = MAX_PATIENCE.min(2 * now.saturating_sub(sent_at));
        if patience >= self.patience_at(now) {
            self.patience = patience;
            self.patient_until = now + PATIENCE_LASTS;
        }
    }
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

/// Probes a node, unless it was probed within the last [`PROBE_AFTER`].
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
    /// The term of a candidate that waits for this probe. This replica promises the term unless the
    /// probed node answers that it is a working leader.
    campaign: Option<Term>,
    sent_at: Duration,
    has_restarted: bool,
    /// Whether the probe has timed out, and only waits to measure how late the answer is.
    is_overdue: bool,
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
            is_overdue: false,
        }
    }

    fn deadline(&self, env: &Env<'_>) -> Duration {
        let patience = match env.state.suspects.0.get(&self.node) {
            _ if self.is_overdue => MAX_PATIENCE,
            Some(contact) => contact.timeout_at(self.sent_at),
            None => Duration::ZERO,
        };
        self.deadline_with(env, patience)
    }

    fn deadline_with(&self, env: &Env<'_>, mut patience: Duration) -> Duration {
        if env.cx.omits(StrongMutant::FixedTimeouts) {
            patience = Duration::ZERO;
        }
        self.sent_at.saturating_add(patience.max(PROBE_TIMEOUT + allowance_for(env.cx, self.node)))
    }

    fn on_alive(&mut self, env: &mut Env<'_>, is_working_leader: bool) {
        let contact = env.state.suspects.0.entry(self.node).or_default();
        contact.record_answer(self.sent_at, env.cx.now().elapsed);
        if self.is_overdue {
            contact.overdue_until = Duration::ZERO;
        }
        self.decide(env, is_working_leader);
        env.cx.end();
    }

    fn on_silence(&mut self, env: &mut Env<'_>) {
        // Do not suspect a node that has answered another probe since this one was sent.
        let contact = env.state.suspects.0.get(&self.node);
        if contact.is_none_or(|contact| contact.heard_at <= self.sent_at) {
            suspect(env, self.node);
        }
        self.decide(env, false);
    }

    fn decide(&mut self, env: &mut Env<'_>, is_working_leader: bool) {
        if let Some(term) = self.campaign.take() {
            decide_campaign(env, self.partition, term, is_working_leader);
        }
    }

    fn wait_for_late_answer(&mut self, env: &mut Env<'_>) {
        self.is_overdue = true;
        let now = env.cx.now().elapsed;
        let until = self.deadline(env);
        let contact = env.state.suspects.0.entry(self.node).or_default();
        if now < contact.overdue_until || now >= until {
            return env.cx.end();
        }
        contact.overdue_until = until;
        env.cx.wake_at(until, self.op);
    }
}

impl InFlight<Leader> for Probe {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.sent_at = env.cx.now().elapsed;
        let until = self.deadline(env);
        env.cx.wake_at(until, op);
        let message =
            Body::Leadership { op, partition: self.partition, request: Leadership::Probe };
        let expires_at = self.deadline_with(env, MAX_PATIENCE).max(until);
        env.cx.ask(self.node, env.cx.view().row_version(self.partition), expires_at, message);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.node == node
    }

    fn on_response(&mut self, env: &mut Env<'_>, _: NodeId, response: Body) {
        let is_working_leader = match response.into_strong_reply() {
            Some(Reply::Standing { is_working_leader }) => is_working_leader,
            Some(Reply::Busy { for_ms }) => {
                let stall = MAX_STALL.min(Duration::from_millis(for_ms.into()));
                let contact = env.state.suspects.0.entry(self.node).or_default();
                contact.busy_until = contact.busy_until.max(env.cx.now().elapsed + stall);
                true
            }
            _ => false,
        };
        self.on_alive(env, is_working_leader);
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, why: NoResponse) {
        match why {
            // An overloaded node counts as a working leader, because a successor would get the same
            // load.
            NoResponse::Rejected(error) => {
                self.on_alive(env, error.kind == FailureKind::Overloaded);
            }
            NoResponse::Unsent | NoResponse::Lost => {
                self.on_silence(env);
                env.cx.end();
            }
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let until = self.deadline(env);
        if env.cx.now().elapsed < until {
            env.cx.wake_at(until, self.op);
        } else if self.is_overdue {
            env.cx.end();
        } else if env.cx.now().elapsed > until + PROBE_TIMEOUT && !self.has_restarted {
            // The timer has fired far too late, so this shard was itself stalled, and the response
            // may be waiting unread. Probe once more before suspecting the node.
            self.has_restarted = true;
            env.cx.restart();
        } else {
            self.on_silence(env);
            self.wait_for_late_answer(env);
        }
    }
}
