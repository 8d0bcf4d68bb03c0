//! Per-peer state of a shard: which nodes are late, and when failures were last reported.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::View;
use kvorum_quorum::{HedgeBudget, Latency, Lateness};
use kvorum_record::NodeId;

use super::Context;
use super::deadlines::TICK;

/// Minimum interval between failure reports about one node: about one gossip round.
const REPORT_EVERY: Duration = Duration::from_millis(100);

/// The kinds of request whose response times are comparable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Exchange {
    ReplicaRead,
    ForwardedRead,
    ForwardedWrite,
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// By [`Exchange`].
    latencies: [Latency; 3],
    /// Only the nodes that have ever been late. This node stands for its own disk.
    lateness: BTreeMap<NodeId, Lateness>,
    /// The budget for hedged reads.
    pub(crate) hedges: HedgeBudget,
    /// When each node was last reported as failed.
    reported: BTreeMap<NodeId, Duration>,
}

/// The rule for leaving a late node, which `kvorum-quorum` defines.
impl Context {
    pub(crate) fn is_late(&self, node: NodeId) -> bool {
        let lateness = self.peers().lateness.get(&node);
        lateness.is_some_and(|lateness| lateness.is_late(self.now().elapsed))
    }

    /// The time after which a response over this round trip is overdue.
    pub(crate) fn patience(&self, exchange: Exchange, round_trip: Duration) -> Duration {
        let latency = self.peers().latencies[exchange as usize];
        if self.mutants().awaits_late_nodes {
            return Duration::MAX;
        }
        if matches!(exchange, Exchange::ReplicaRead) {
            // A replica's read is never awaited for longer than the setting says.
            let longest = self.config().hedge_after + round_trip;
            return latency.median().map_or(longest, |_| latency.patience(round_trip).min(longest));
        }
        latency.patience(round_trip)
    }

    /// Records the response time of a request from the time `sent`.
    pub(crate) fn sample(&mut self, exchange: Exchange, node: NodeId, sent: Duration) {
        let took = self.now().elapsed.saturating_sub(sent + self.view().round_trip(node));
        self.peers_mut().latencies[exchange as usize].sample(took);
    }

    /// Notes that a request is unanswered at a wake-up, and returns whether its node is to blame.
    pub(crate) fn note_wait(&mut self, node: NodeId, sent: Duration, patience: Duration) -> bool {
        let now = self.now().elapsed;
        // After a late wake-up, this shard was busy or paused, and the response may only be unread.
        let excess = now.checked_sub(sent.saturating_add(patience));
        let is_overdue = excess.is_some_and(|excess| excess <= TICK + patience / 2);
        if is_overdue {
            self.peers_mut().lateness.entry(node).or_default().on_overdue(sent, now, patience);
        }
        is_overdue
    }

    pub(crate) fn note_answer(&mut self, node: NodeId) {
        let now = self.now().elapsed;
        if let Some(lateness) = self.peers_mut().lateness.get_mut(&node) {
            lateness.on_answer(now);
        }
    }

    /// Notes that a node is not ready for requests.
    pub(crate) fn note_refusal(&mut self, node: NodeId) {
        let now = self.now().elapsed;
        self.peers_mut().lateness.entry(node).or_default().on_refusal(now);
    }
}

impl Peers {
    /// Drops the state of former members.
    pub(crate) fn retain_members(&mut self, view: &View) {
        self.lateness.retain(|id, _| view.members.contains_key(id));
        self.reported.retain(|id, _| view.members.contains_key(id));
    }

    /// Returns whether a failure of `node` should be reported now, and if so records the time.
    pub(crate) fn should_report(&mut self, now: Duration, node: NodeId) -> bool {
        let last = self.reported.get(&node);
        let should_report = last.is_none_or(|last| now.saturating_sub(*last) >= REPORT_EVERY);
        if should_report {
            self.reported.insert(node, now);
        }
        should_report
    }
}
