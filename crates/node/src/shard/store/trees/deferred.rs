//! Which trees are left to verification, which reads at its own, lower rate. Cursors stand in for
//! them meanwhile.

use std::collections::BTreeSet;

use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::{TreeName, Trees};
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

    /// Defers the partitions that lack a tree of these keyspaces.
    pub(crate) fn defer_missing(&mut self, keyspaces: &[KeyspaceId]) {
        let missing = self.partitions.iter().filter(|id| !self.has_all(keyspaces, **id));
        self.deferred.partitions = missing.copied().collect();
        self.deferred.keyspaces = keyspaces.iter().copied().collect();
    }

    pub(crate) fn has_all(&self, keyspaces: &[KeyspaceId], partition: PartitionId) -> bool {
        self.partitions.binary_search(&partition).is_ok()
            && keyspaces.iter().all(|keyspace| self.tree((*keyspace, partition)).is_some())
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
        // The new tree of a pass that was given up would collect appends forever.
        let index = self.index(partition);
        for slots in self.slots.values_mut() {
            slots.keep_old(index);
        }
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
