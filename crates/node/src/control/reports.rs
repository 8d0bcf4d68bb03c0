//! What the shards report to the control part, and how it is applied.
//!
//! A shard may report once per request. Reports are therefore merged rather than queued: none is
//! dropped, and neither their memory nor the work of applying them grows with the request rate.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_gossip as gossip;
use kvorum_ring::PartitionId;

use super::{Control, ControlEffect, Note, PATIENCE, due, note};
use crate::{
    Agreement, HintQueue, NodeId, Now, PullProgress, RepairProgress, Report, RowVersion,
    ShardIndex, StoreError,
};

/// Any number of [`Report`]s, merged for [`Control::handle_reports`]: events are counted or kept
/// as sets, and a shard's state replaces its previous one. The size is bounded by the numbers of
/// shards, nodes and partitions.
#[derive(Debug, Default)]
pub struct MergedReports {
    store_failure: Option<StoreError>,
    writes_refused: u64,
    clock_drifts: u64,
    /// The coordinator of the latest write from the future, and its lead in milliseconds.
    latest_drift: Option<(NodeId, u64)>,
    pruned: u64,
    hints_dropped: u64,
    /// Replicas that missed a write for which no hint is kept.
    dirty: BTreeSet<(NodeId, PartitionId)>,
    failed_peers: BTreeSet<NodeId>,
    /// Peers that know a newer layout.
    newer_peers: BTreeSet<NodeId>,
    hints: BTreeMap<ShardIndex, Vec<HintQueue>>,
    pulls: BTreeMap<ShardIndex, (PullProgress, Vec<(PartitionId, RowVersion)>)>,
    repairs: BTreeMap<ShardIndex, (RepairProgress, Vec<Agreement>)>,
}

impl MergedReports {
    /// Merges a report that is newer than all before it.
    pub fn add(&mut self, report: Report) {
        match report {
            Report::StoreFailed(error) => self.store_failure = Some(error),
            Report::WriteRefused => self.writes_refused += 1,
            Report::ClockDrift { from, ahead_ms } => {
                self.clock_drifts += 1;
                self.latest_drift = Some((from, ahead_ms));
            }
            Report::Pruned { discards, .. } => self.pruned += discards.len() as u64,
            Report::HintDropped { target, partition } => {
                self.hints_dropped += 1;
                self.dirty.insert((target, partition));
            }
            Report::PeerFailed(id) => {
                self.failed_peers.insert(id);
            }
            Report::RowChanged { known_by } => {
                self.newer_peers.insert(known_by);
            }
            Report::Hints { shard, queues } => {
                self.hints.insert(shard, queues);
            }
            Report::Pull { shard, progress, filled } => {
                self.pulls.insert(shard, (progress, filled));
            }
            Report::Repair { shard, progress, agreements } => {
                self.repairs.insert(shard, (progress, agreements));
            }
        }
    }
}

impl From<Report> for MergedReports {
    fn from(report: Report) -> Self {
        let mut reports = Self::default();
        reports.add(report);
        reports
    }
}

impl Control {
    /// Applies many reports in one step; see
    /// [`ControlInput::Reported`](super::ControlInput::Reported) for a single one.
    pub fn handle_reports(
        &mut self,
        now: Now,
        reports: MergedReports,
        out: &mut impl Extend<ControlEffect>,
    ) {
        self.now = now;
        if let Some(error) = reports.store_failure {
            self.store_failed = Some(error.clone());
            self.meta.store_failed = true;
            self.tell_meta();
            note(out, Note::StoreFailed { error });
        }
        self.clock_refusals += reports.writes_refused;
        self.clock_drifts += reports.clock_drifts;
        if let Some((from, ahead_ms)) = reports.latest_drift
            && due(&mut self.last_drift, now.elapsed, PATIENCE)
        {
            note(out, Note::ClockDrift { name: self.name_of(from), ahead_ms });
        }
        self.pruned = self.pruned.saturating_add(reports.pruned);
        self.hints_dropped += reports.hints_dropped;
        self.dirty.extend(reports.dirty.into_iter().map(|replica| (replica, now.unix_ms)));
        self.hints.extend(reports.hints);
        for (shard, (progress, filled)) in reports.pulls {
            self.transfer.record(now.elapsed, shard, progress);
            self.pulled(shard, progress, filled);
        }
        for (shard, (progress, agreements)) in reports.repairs {
            self.repaired(shard, progress, agreements);
        }
        for id in reports.newer_peers {
            self.fetch_cluster_from(id, out);
        }
        for id in reports.failed_peers {
            self.gossips(gossip::Input::Evidence { id, evidence: gossip::Evidence::Failed }, out);
        }
        self.settle(now, out);
    }

    fn repaired(
        &mut self,
        shard: ShardIndex,
        progress: RepairProgress,
        agreements: Vec<Agreement>,
    ) {
        for agreement in &agreements {
            let replica = (agreement.node, agreement.partition);
            if self.dirty.get(&replica).is_some_and(|missed| *missed < agreement.same_ms) {
                self.dirty.remove(&replica);
            }
        }
        self.repairs.insert(shard, (progress, agreements));
        self.judge_agreements();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_reports_is_counted_in_bounded_space_and_hides_no_other_report() {
        let mut reports = MergedReports::default();
        let pull = |pulled| Report::Pull {
            shard: ShardIndex(0),
            progress: PullProgress { pulled, of: 100_000, bytes: 0 },
            filled: Vec::new(),
        };
        reports.add(Report::RowChanged { known_by: NodeId(2) });
        for n in 0..100_000 {
            let partition = PartitionId((n % 8) as u16);
            reports.add(Report::HintDropped { target: NodeId(3), partition });
            reports.add(Report::PeerFailed(NodeId(3)));
            reports.add(pull(n));
        }
        assert_eq!((reports.hints_dropped, reports.dirty.len()), (100_000, 8));
        assert_eq!((reports.failed_peers.len(), reports.newer_peers.len()), (1, 1));
        assert_eq!(reports.pulls[&ShardIndex(0)].0.pulled, 99_999);
    }
}
