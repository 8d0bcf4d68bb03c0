//! Brings trees that were saved before a crash up to date. Their sums are XORs, so the missing
//! changes can be applied after later appends.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_merkle::{Part, Tree};
use kvorum_ring::PartitionId;

use super::{TreeName, Trees};
use crate::{ChangePage, Rows};

impl Trees {
    /// Hides all trees until their changes are replayed.
    pub(crate) fn fall_behind(&mut self) {
        self.behind = self.names().filter(|name| self.tree(*name).is_some()).collect();
    }

    pub(crate) fn next_behind(&self) -> Option<TreeName> {
        self.behind.first().copied()
    }

    pub(crate) fn is_behind(&self, partition: PartitionId) -> bool {
        !self.behind.is_empty()
            && self.slots.keys().any(|keyspace| self.behind.contains(&(*keyspace, partition)))
    }

    pub(crate) fn stop_replay(&mut self, name: TreeName, now: Duration) {
        if self.behind.contains(&name) {
            self.give_up(name, now);
        }
    }

    pub(crate) fn replay(&mut self, name: TreeName, page: &ChangePage) {
        // The partition may have moved away and back, and then its tree is built from the disk.
        if !self.behind.contains(&name) {
            return;
        }
        for (key, old, new) in &page.changes {
            let before = old.as_ref().and_then(|record| self.item(key, record));
            let after = new.as_ref().and_then(|record| self.expect(key, record));
            self.update(name, |slot| {
                slot.replace(key, before, after);
                after.is_some()
            });
        }
        if page.resume_after.is_none() {
            self.behind.remove(&name);
        }
    }

    /// A tree that claims to be right, but does not have exactly its share of `rows`.
    pub(crate) fn find_wrong(&self, rows: &Rows) -> Option<TreeName> {
        let mut expected = BTreeMap::<TreeName, Tree>::new();
        for (key, record) in rows {
            if let Some(item) = self.item(key, record) {
                expected.entry((key.keyspace(), key.partition())).or_default().insert(item);
            }
        }
        let is_excused = |name: &TreeName| {
            self.outdated.contains(name) || self.awaiting_loads().any(|other| other == *name)
        };
        self.names().filter(|name| !is_excused(name)).find(|name| {
            let sum = expected.get(name).unwrap_or(&self.empty).sum(Part::WHOLE);
            self.tree(*name).is_some_and(|tree| tree.sum(Part::WHOLE) != sum)
        })
    }

    fn names(&self) -> impl Iterator<Item = TreeName> {
        let of_keyspace = |id| self.partitions.iter().map(move |partition| (id, *partition));
        self.slots.keys().copied().flat_map(of_keyspace)
    }

    /// Returns whether all trees can be saved now. If loads are in the way, it holds back new ones.
    pub(crate) fn prepare_save(&mut self) -> bool {
        self.overwrites.is_paused =
            self.behind.is_empty() && self.awaiting_loads().next().is_some();
        self.are_kept() && self.behind.is_empty() && !self.overwrites.is_paused
    }

    /// Admits the loads again that [`Self::prepare_save`] has held back.
    pub(crate) fn cancel_save(&mut self) {
        self.overwrites.is_paused = false;
    }
}
