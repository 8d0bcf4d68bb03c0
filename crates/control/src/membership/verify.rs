//! Sums up the shards' reports on background verification, and gossips the result so that any node
//! can show it. Counters and keys stay on this node.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::{Divergence, VerifyReport};
use kvorum_gossip::Reader;
use kvorum_record::{NodeId, ShardIndex};
use kvorum_ring::PartitionId;

use super::Membership;
use crate::context::due;

pub(super) const KEY: &str = "verify";
/// The minimum time between two changes of the entry. Small partitions finish many times a second.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);

/// The state of background verification on one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerifyProgress {
    /// Number of partitions that the member holds.
    pub partitions: u32,
    /// Number of those that await verification.
    pub due: u32,
    /// The partition that has gone longest without, and since when, in Unix milliseconds.
    pub oldest: Option<(PartitionId, u64)>,
    /// A lower bound on the keys for which other replicas have values that repair may not copy.
    pub diverged_keys: u64,
}

/// The latest report of each shard.
#[derive(Debug, Default)]
pub(crate) struct Verification {
    shards: BTreeMap<ShardIndex, VerifyReport>,
    announced_at: Option<Duration>,
}

impl Verification {
    /// Returns the divergences that the shard's previous report did not have.
    pub(crate) fn record(&mut self, report: VerifyReport) -> Vec<Divergence> {
        let mut found = report.divergences.clone();
        let known = self.shards.insert(report.shard, report).unwrap_or_default().divergences;
        found.retain(|new| !known.iter().any(|old| old.peer == new.peer && old.first == new.first));
        found
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &VerifyReport> {
        self.shards.values()
    }

    /// `None` until a shard has reported.
    pub(crate) fn progress(&self) -> Option<VerifyProgress> {
        if self.shards.is_empty() {
            return None;
        }
        // The peers of a partition usually have the same keys, which must count once.
        let mut diverged: BTreeMap<_, u64> = BTreeMap::new();
        for found in self.reports().flat_map(|report| &report.divergences) {
            let keys =
                diverged.entry((found.first.keyspace(), found.first.partition())).or_default();
            *keys = found.keys.max(*keys);
        }
        let oldest = self.reports().filter_map(|report| report.oldest);
        Some(VerifyProgress {
            partitions: self.reports().map(|report| report.partitions).sum(),
            due: self.reports().map(|report| report.due).sum(),
            oldest: oldest.min_by_key(|(_, since_ms)| *since_ms),
            diverged_keys: diverged.values().sum(),
        })
    }

    /// Updates this node's gossip entry, unless it has just done so.
    pub(crate) fn announce(&mut self, now: Duration, members: &mut Membership) {
        let Some(progress) = self.progress() else { return };
        if members.verify_progress(members.me) == Some(progress)
            || !due(&mut self.announced_at, now, ANNOUNCE_INTERVAL)
        {
            return;
        }
        let counts =
            [u64::from(progress.partitions), u64::from(progress.due), progress.diverged_keys];
        let oldest =
            progress.oldest.map(|(partition, since_ms)| [u64::from(partition.0), since_ms]);
        members.announce_numbers(KEY, counts.into_iter().chain(oldest.unwrap_or_default()));
    }
}

impl Membership {
    /// The progress that a member has announced, if any.
    pub(crate) fn verify_progress(&self, id: NodeId) -> Option<VerifyProgress> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(KEY)?);
        let mut next = || reader.number().ok();
        let partitions = next()?.try_into().ok()?;
        let due = next()?.try_into().ok()?;
        let diverged_keys = next()?;
        let partition = PartitionId(next()?.try_into().ok()?);
        let since_ms = next()?;
        let oldest = (since_ms > 0).then_some((partition, since_ms));
        Some(VerifyProgress { partitions, due, oldest, diverged_keys })
    }
}
