//! Reports from the shards to the control plane, and the state derived from them.
//!
//! A shard may report once per request. Reports are therefore merged rather than queued: none is
//! dropped, and neither their memory nor the work of applying them grows with the request rate.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_cluster::{
    Agreement, BacklogReport, ClearedPools, Conversion, ConversionReport, HighestVersion,
    HintQueue, JournalCopy, Progress, PullProgress, RepairProgress, Report, StoreError,
};
use kvorum_record::{NodeId, RowVersion, ShardIndex};
use kvorum_ring::PartitionId;

use super::context::{Context, REPEAT_INTERVAL, due};
use super::membership::Membership;
use super::{Figures, Note};

/// Any number of [`Report`]s, merged for
/// [`ControlInput::Reported`](crate::ControlInput::Reported): events are counted or kept as sets,
/// and a shard's state replaces its previous one. The size is bounded by the numbers of shards,
/// nodes and partitions.
#[derive(Clone, Debug, Default)]
pub struct MergedReports {
    store_failure: Option<StoreError>,
    writes_rejected: u64,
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
    backlogs: BTreeMap<ShardIndex, BacklogReport>,
}

impl MergedReports {
    /// Whether a shard has reported the progress of streaming. Only for simulations.
    #[doc(hidden)]
    #[must_use]
    pub fn has_pulls(&self) -> bool {
        !self.pulls.is_empty()
    }

    /// Merges a report that is newer than all before it.
    pub fn add(&mut self, report: Report) {
        match report {
            Report::StoreFailed(error) => self.store_failure = Some(error),
            Report::WriteRefused => self.writes_rejected += 1,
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
            Report::Backlog { shard, report } => {
                self.backlogs.insert(shard, report);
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

/// The latest state and the counters of this node's shards.
#[derive(Debug, Default)]
pub(super) struct ShardReports {
    shards: usize,
    store_failure: Option<StoreError>,
    /// The hint queues of each shard.
    hints: BTreeMap<ShardIndex, Vec<HintQueue>>,
    /// The anti-entropy results of each shard.
    repairs: BTreeMap<ShardIndex, (RepairProgress, Vec<Agreement>)>,
    /// Since when each partition has been in sync with all other replicas.
    in_step: Arc<[(PartitionId, Option<u64>)]>,
    /// Replicas that missed a write for which no hint is kept, with the Unix time in milliseconds.
    dirty: BTreeMap<(NodeId, PartitionId), u64>,
    backlogs: BTreeMap<ShardIndex, BacklogReport>,
    conversions: BTreeMap<ShardIndex, ConversionReport>,
    copies: BTreeMap<ShardIndex, Vec<JournalCopy>>,
    last_drift_warning: Option<Duration>,
    hints_dropped: u64,
    clock_refusals: u64,
    clock_drifts: u64,
    pruned: u64,
}

/// The parts of [`MergedReports`] that other components act on.
#[derive(Debug)]
pub(super) struct FollowUp {
    pub(super) pulls: BTreeMap<ShardIndex, (PullProgress, Vec<(PartitionId, RowVersion)>)>,
    pub(super) newer_peers: BTreeSet<NodeId>,
    pub(super) failed_peers: BTreeSet<NodeId>,
}

impl ShardReports {
    pub(super) fn new(shards: usize) -> Self {
        Self { shards, ..Self::default() }
    }

    /// Records the shards' state and counters, and returns the rest.
    pub(super) fn record(
        &mut self,
        reports: MergedReports,
        members: &mut Membership,
        cx: &mut Context,
    ) -> FollowUp {
        let now = cx.now();
        if let Some(error) = reports.store_failure {
            self.store_failure = Some(error.clone());
            members.update(cx, |own| own.store_failed = true);
            cx.note(Note::StoreFailed { error });
        }
        self.clock_refusals += reports.writes_rejected;
        self.clock_drifts += reports.clock_drifts;
        if let Some((from, ahead_ms)) = reports.latest_drift
            && due(&mut self.last_drift_warning, now.elapsed, REPEAT_INTERVAL)
        {
            cx.note(Note::ClockDrift { name: members.name_of(from), ahead_ms });
        }
        self.pruned = self.pruned.saturating_add(reports.pruned);
        self.hints_dropped += reports.hints_dropped;
        self.dirty.extend(reports.dirty.into_iter().map(|replica| (replica, now.unix_ms)));
        self.hints.extend(reports.hints);
        for (shard, (progress, agreements)) in reports.repairs {
            self.repaired(shard, progress, agreements);
        }
        if !reports.backlogs.is_empty() {
            self.backlogs.extend(reports.backlogs);
            members.announce_backlog(self.backlogs.values());
            cx.invalidate_view();
        }
        FollowUp {
            pulls: reports.pulls,
            newer_peers: reports.newer_peers,
            failed_peers: reports.failed_peers,
        }
    }

    pub(super) fn set_conversion(&mut self, report: ConversionReport) {
        self.conversions.insert(report.shard, report);
    }

    /// This node's highest version, once all shards have reported theirs for the same state.
    pub(super) fn highest_version(&self) -> Option<HighestVersion> {
        if self.conversions.len() < self.shards {
            return None;
        }
        let mut reports = self.conversions.values();
        let first = reports.next()?.highest?;
        reports.try_fold(first, |all, report| all.try_merge(report.highest?))
    }

    /// The pools that all shards have cleared, once all have reported on a relocation.
    pub(super) fn cleared_pools(&self) -> Option<ClearedPools> {
        if self.conversions.len() < self.shards {
            return None;
        }
        let mut reports = self.conversions.values();
        let first = reports.next()?.cleared?;
        reports.try_fold(first, |all, report| Some(all.merge(report.cleared?)))
    }

    /// This node's progress in a conversion and phase.
    pub(super) fn converted(&self, running: &Conversion) -> Progress {
        let all = (self.conversions.values())
            .filter(|report| report.of.is_some_and(|of| of.since == running.since));
        let done = all.clone().filter(|other| other.of == Some(*running) && other.progress.is_done);
        Progress {
            is_done: done.count() == self.shards,
            has_failed: all.clone().any(|other| other.progress.has_failed),
            keys: all.clone().map(|other| other.progress.keys).sum(),
            version: all.clone().map(|other| other.progress.version).fold(0, u64::max),
            expired_ms: all.clone().map(|other| other.progress.expired_ms).fold(0, u64::max),
            bytes: all.map(|other| other.progress.bytes).sum(),
        }
    }

    /// Records a shard's copies of journals, and returns those of all shards.
    pub(super) fn set_copies(
        &mut self,
        shard: ShardIndex,
        copies: Vec<JournalCopy>,
    ) -> Vec<JournalCopy> {
        self.copies.insert(shard, copies);
        self.copies.values().flatten().cloned().collect()
    }

    pub(super) fn store_failure(&self) -> Option<&StoreError> {
        self.store_failure.as_ref()
    }

    /// The number of pruned context entries.
    pub(super) fn pruned(&self) -> u64 {
        self.pruned
    }

    /// The number of hints that counted towards W.
    pub(super) fn owed_hints(&self) -> u64 {
        self.hints.values().flatten().map(|queue| queue.owed).sum()
    }

    /// The replicas that missed a write for which no hint is kept.
    pub(super) fn dirty(&self) -> impl Iterator<Item = &(NodeId, PartitionId)> {
        self.dirty.keys()
    }

    /// The metrics that come from the shards; the others have their defaults.
    pub(super) fn figures(&self) -> Figures {
        let queues = || self.hints.values().flatten();
        Figures {
            clock_refusals: self.clock_refusals,
            clock_drifts: self.clock_drifts,
            hints: queues().map(|queue| queue.count).sum(),
            hint_bytes: queues().map(|queue| queue.bytes).sum(),
            owed_hints: self.owed_hints(),
            dropped_hints: self.hints_dropped,
            repair: self.repairs_progress(),
            ..Figures::default()
        }
    }

    /// The hint queues, one per target node, and the number of hints rejected or dropped.
    pub(super) fn hints(&self) -> (Vec<HintQueue>, u64) {
        let mut queues: BTreeMap<NodeId, HintQueue> = BTreeMap::new();
        for queue in self.hints.values().flatten() {
            queues
                .entry(queue.target)
                .and_modify(|sum| {
                    let oldest_unix_ms = sum.oldest_unix_ms.min(queue.oldest_unix_ms);
                    let (count, bytes, owed) =
                        (sum.count + queue.count, sum.bytes + queue.bytes, sum.owed + queue.owed);
                    *sum = HintQueue { target: sum.target, count, bytes, owed, oldest_unix_ms };
                })
                .or_insert(*queue);
        }
        (queues.into_values().collect(), self.hints_dropped)
    }

    /// See [`Control::repairs`](crate::Control::repairs).
    pub(super) fn repairs(&self) -> (RepairProgress, Vec<Agreement>) {
        let mut agreements: Vec<Agreement> =
            self.repairs.values().flat_map(|(_, agreements)| agreements).copied().collect();
        agreements.sort_unstable_by_key(|it| (it.partition, it.node));
        (self.repairs_progress(), agreements)
    }

    /// See [`Control::in_step`](crate::Control::in_step).
    pub(super) fn in_step(&self) -> Arc<[(PartitionId, Option<u64>)]> {
        Arc::clone(&self.in_step)
    }

    fn repairs_progress(&self) -> RepairProgress {
        let runs = self.repairs.values().map(|(progress, _)| progress.run);
        let run = runs.min().filter(|_| self.repairs.len() == self.shards).unwrap_or(0);
        let mut sum = RepairProgress { run, ..RepairProgress::default() };
        for (progress, _) in self.repairs.values() {
            sum.waiting += progress.waiting;
            sum.compared += progress.compared;
            sum.rows += progress.rows;
            sum.bytes += progress.bytes;
            sum.trees += progress.trees;
            sum.tree_bytes += progress.tree_bytes;
        }
        sum
    }

    /// Recomputes since when each partition has been in sync, from the shards' reports.
    fn update_in_sync(&mut self) {
        let mut in_step: BTreeMap<PartitionId, Option<u64>> = BTreeMap::new();
        for agreement in self.repairs.values().flat_map(|(_, agreements)| agreements) {
            let since = in_step.entry(agreement.partition).or_insert(agreement.since_ms);
            // A partition is in sync only since its last replica matched.
            *since = since.zip(agreement.since_ms).map(|(one, other)| one.max(other));
        }
        self.in_step = in_step.into_iter().collect();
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
        self.update_in_sync();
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
