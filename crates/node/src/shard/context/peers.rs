//! Per-peer state of a shard: read latencies, and when failures were last reported.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_quorum::{Hedge, HedgeBudget, Latency};

use crate::{NodeId, View};

/// Minimum interval between failure reports about one node: about one gossip round.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// Initial latency estimate for a node. It is low, so that the node gets tried.
const FIRST_LATENCY: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(crate) struct Peers {
    latencies: BTreeMap<NodeId, Latency>,
    /// The budget for hedged reads.
    pub(crate) hedges: HedgeBudget,
    hedge_after: Duration,
    /// When each node was last reported as failed.
    reported: BTreeMap<NodeId, Duration>,
}

impl Peers {
    pub(crate) fn new(hedge_after: Duration) -> Self {
        let hedges = HedgeBudget::default();
        Self { latencies: BTreeMap::new(), hedges, hedge_after, reported: BTreeMap::new() }
    }

    /// Drops the state of former members.
    pub(crate) fn retain_members(&mut self, view: &View) {
        self.latencies.retain(|id, _| view.members.contains_key(id));
        self.reported.retain(|id, _| view.members.contains_key(id));
    }

    /// The log2 of a node's p95 latency, so that small differences do not affect the ranking.
    pub(crate) fn slowness(&self, node: NodeId) -> u32 {
        self.latencies.get(&node).map_or(0, |latency| latency.p95().as_millis().max(1).ilog2())
    }

    pub(crate) fn latency_of(&mut self, node: NodeId) -> &mut Latency {
        self.latencies.entry(node).or_insert_with(|| Latency::new(FIRST_LATENCY))
    }

    /// The hedging delays for a read that first queries the nodes in `asked`.
    pub(crate) fn hedge(&self, asked: impl Iterator<Item = NodeId>) -> Hedge {
        let slowest = asked.filter_map(|node| self.latencies.get(&node)).map(Latency::p95).max();
        let early = slowest.unwrap_or(self.hedge_after).min(self.hedge_after);
        Hedge { early, late: self.hedge_after }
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
