//! What a running backup has finished, and how much of that is stored.

use std::collections::BTreeSet;

use super::partition::Finished;
use crate::format::keyspace::Keyspace;
use crate::format::manifest::{Checkpoint, Partition};
use crate::id::PackId;
use crate::run::packs::PackWriter;

pub(super) struct State {
    /// Refers only to packs that are stored.
    pub(super) checkpoint: Checkpoint,
    /// Partitions that may need a pack which is not stored yet, with their keyspace id and number.
    pub(super) unsaved: Vec<(u32, u32, Partition)>,
    /// The keyspaces that were dropped meanwhile.
    pub(super) dropped: BTreeSet<u32>,
    /// The number of partitions that are finished.
    pub(super) finished: u64,
    /// The number of partitions whose base is unusable.
    pub(super) redone: u64,
    pub(super) changed_keys: u64,
    pub(super) deleted_keys: u64,
}

impl State {
    pub(super) fn new(checkpoint: Checkpoint, redone: u64) -> State {
        State {
            checkpoint,
            unsaved: Vec::new(),
            dropped: BTreeSet::new(),
            finished: 0,
            redone,
            changed_keys: 0,
            deleted_keys: 0,
        }
    }

    /// A partition as the checkpoint has it; `None` if its keyspace was dropped.
    pub(super) fn saved(&self, keyspace: u32, number: u32) -> Option<Partition> {
        let keyspace = self.keyspaces().find(|it| it.id == keyspace)?;
        Some(keyspace.partitions.get(&number).cloned().unwrap_or_default())
    }

    /// The keyspace ids and numbers of the saved partitions that need one of `packs`.
    pub(super) fn users_of(&self, packs: &BTreeSet<PackId>) -> Vec<(u32, u32)> {
        let mut users = Vec::new();
        for keyspace in self.keyspaces() {
            for (number, partition) in &keyspace.partitions {
                if partition.blocks().any(|block| packs.contains(&block.pack)) {
                    users.push((keyspace.id, *number));
                }
            }
        }
        users
    }

    /// Offers an unfinished partition to the next checkpoint, unless an earlier state is waiting.
    pub(super) fn offer(&mut self, keyspace: u32, number: u32, partial: Partition) {
        if self.unsaved.iter().all(|(id, other, _)| (*id, *other) != (keyspace, number)) {
            self.unsaved.push((keyspace, number, partial));
        }
    }

    pub(super) fn finish(&mut self, keyspace: u32, number: u32, finished: Finished) {
        self.unsaved.retain(|(id, other, _)| (*id, *other) != (keyspace, number));
        self.finished += 1;
        self.changed_keys += finished.changed;
        self.deleted_keys += finished.deleted;
        let mut keyspaces = self.checkpoint.manifest.keyspaces.iter_mut();
        let Some(it) = keyspaces.find(|it| it.id == keyspace) else { return };
        if it.mode == "strong" {
            it.highest_version = it.highest_version.max(finished.highest_timestamp);
        }
        if finished.partition.runs.is_empty() {
            it.partitions.remove(&number);
        } else if it.partitions.get(&number) != Some(&finished.partition) {
            self.unsaved.push((keyspace, number, finished.partition));
        }
    }

    /// Moves the partitions whose packs are all stored into the checkpoint.
    pub(super) fn save_stored(&mut self, packs: &PackWriter) -> &Checkpoint {
        let is_stored =
            |partition: &Partition| partition.blocks().all(|it| packs.is_stored(it.pack));
        for (id, number, partition) in self.unsaved.extract_if(.., |(.., it)| is_stored(it)) {
            let mut keyspaces = self.checkpoint.manifest.keyspaces.iter_mut();
            if let Some(keyspace) = keyspaces.find(|keyspace| keyspace.id == id) {
                keyspace.partitions.insert(number, partition);
            }
        }
        &self.checkpoint
    }

    fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        self.checkpoint.manifest.keyspaces.iter().filter(|it| !self.dropped.contains(&it.id))
    }
}
