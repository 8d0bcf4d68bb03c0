//! Which trees are left to verification, which reads at its own, lower rate. Cursors stand in for
//! them meanwhile.

use std::collections::BTreeSet;

use kvorum_ring::PartitionId;

use super::{TreeName, Trees};
use crate::KeyspaceId;
use crate::message::repair::TreeNeed;

#[derive(Debug, Default)]
pub(super) struct Deferred {
    partitions: BTreeSet<PartitionId>,
    /// Those for which a checkpoint waits.
    wanted: BTreeSet<PartitionId>,
    /// The one that is being read, and whether repair waits for it.
    reading: Option<(PartitionId, bool)>,
    /// The trees of a new keyspace cost nothing, so they do not wait.
    keyspaces: BTreeSet<KeyspaceId>,
}

impl Deferred {
    pub(super) fn contains(&self, (keyspace, partition): TreeName) -> bool {
        self.partitions.contains(&partition) && self.keyspaces.contains(&keyspace)
    }
}

impl Trees {
    /// The partitions whose trees only verification builds.
    pub(crate) fn deferred(&self) -> &BTreeSet<PartitionId> {
        &self.deferred.partitions
    }

    pub(crate) fn is_wanted(&self, partition: PartitionId) -> bool {
        self.deferred.wanted.contains(&partition)
    }

    /// Whether verification must finish its partition at the rate of repair.
    pub(crate) fn is_urgent(&self) -> bool {
        matches!(self.deferred.reading, Some((_, true)))
    }

    pub(crate) fn defer_missing(&mut self) {
        let missing = self.partitions.iter().filter(|partition| self.sum(**partition).is_none());
        self.deferred.partitions = missing.copied().collect();
        self.deferred.keyspaces = self.slots.keys().copied().collect();
    }

    pub(crate) fn defer(&mut self, partition: PartitionId) {
        self.deferred.partitions.insert(partition);
        self.deferred.reading = Some((partition, false));
        self.deferred.keyspaces = self.slots.keys().copied().collect();
    }

    /// Lets repair build a partition's missing trees at its own rate.
    pub(crate) fn release(&mut self, partition: PartitionId) {
        self.deferred.wanted.remove(&partition);
        self.deferred.reading.take_if(|(reading, _)| *reading == partition);
        if self.deferred.partitions.remove(&partition) && self.sum(partition).is_none() {
            self.unread_from = Some((KeyspaceId(0), PartitionId(0)));
        }
    }

    pub(crate) fn want(&mut self, partition: PartitionId, need: TreeNeed) {
        match need {
            _ if !self.deferred.partitions.contains(&partition) => {}
            TreeNeed::Soon => drop(self.deferred.wanted.insert(partition)),
            TreeNeed::Now if self.sum(partition).is_none() => match &mut self.deferred.reading {
                Some((reading, is_urgent)) if *reading == partition => *is_urgent = true,
                _ => self.release(partition),
            },
            TreeNeed::Now | TreeNeed::No => {}
        }
    }
}
