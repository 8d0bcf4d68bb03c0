//! The trees of one keyspace, by partition index. There may be thousands of keyspaces, most with
//! data in few partitions, so an empty partition takes one bit.

use std::collections::BTreeMap;

use kvorum_merkle::{Item, Tree};
use kvorum_record::StoredKey;

use super::Unfinished;

#[derive(Debug, Default)]
pub(super) struct Slots {
    /// Bitmap of the partitions known to be empty.
    empty: Vec<u64>,
    held: BTreeMap<usize, Slot>,
}

#[derive(Debug)]
pub(super) enum Slot {
    Unfinished(Box<Unfinished>),
    Complete(Tree),
}

impl Slot {
    /// Replaces a key's item. Returns the tree under construction if it has yet to reach the key.
    pub(super) fn replace(
        &mut self,
        key: &StoredKey,
        before: Option<Item>,
        after: Option<Item>,
    ) -> Option<&mut Unfinished> {
        let replace_in = |tree: &mut Tree| {
            if let Some(item) = before {
                tree.remove(item);
            }
            if let Some(item) = after {
                tree.insert(item);
            }
        };
        if let Some(tree) = self.in_use() {
            replace_in(tree);
        }
        let Self::Unfinished(reading) = self else { return None };
        if reading.after.as_ref().is_none_or(|last| key > last) {
            return Some(reading);
        }
        replace_in(&mut reading.tree);
        None
    }

    pub(super) fn in_use(&mut self) -> Option<&mut Tree> {
        match self {
            Self::Complete(tree) => Some(tree),
            Self::Unfinished(reading) => reading.old.as_mut(),
        }
    }

    pub(super) fn newest(&self) -> &Tree {
        match self {
            Self::Complete(tree) => tree,
            Self::Unfinished(reading) => &reading.tree,
        }
    }
}

/// Overhead of a tree besides its buckets, including its map entry.
const SLOT_BYTES: usize = 2 * size_of::<(usize, Slot)>();

impl Slots {
    pub(super) fn is_empty(&self, index: usize) -> bool {
        self.empty.get(index / 64).is_some_and(|bits| bits >> (index % 64) & 1 == 1)
    }

    /// Marks a partition as empty.
    pub(super) fn set_empty(&mut self, index: usize) {
        self.forget(index);
        if self.empty.len() <= index / 64 {
            self.empty.resize(index / 64 + 1, 0);
        }
        self.empty[index / 64] |= 1 << (index % 64);
    }

    /// Resets a partition's state to unknown.
    pub(super) fn forget(&mut self, index: usize) {
        self.held.remove(&index);
        if let Some(bits) = self.empty.get_mut(index / 64) {
            *bits &= !(1 << (index % 64));
        }
    }

    /// The slot of a partition that has data or is being scanned.
    pub(super) fn get(&self, index: usize) -> Option<&Slot> {
        self.held.get(&index)
    }

    /// Like `get`, but creates an empty tree for an empty partition.
    pub(super) fn get_mut(&mut self, index: usize) -> Option<&mut Slot> {
        if self.is_empty(index) {
            self.set(index, Slot::Complete(Tree::default()));
        }
        self.held.get_mut(&index)
    }

    pub(super) fn set(&mut self, index: usize, slot: Slot) {
        self.forget(index);
        self.held.insert(index, slot);
    }

    /// Stops building a tree beside the one in use.
    pub(super) fn keep_old(&mut self, index: usize) {
        if let Some(Slot::Unfinished(reading)) = self.held.get_mut(&index)
            && let Some(old) = reading.old.take()
        {
            self.set(index, Slot::Complete(old));
        }
    }

    pub(super) fn is_known(&self, index: usize) -> bool {
        self.is_empty(index) || matches!(self.held.get(&index), Some(Slot::Complete(_)))
    }

    pub(super) fn complete(&mut self) -> impl Iterator<Item = &mut Tree> {
        self.held.values_mut().filter_map(Slot::in_use)
    }

    /// Number of complete trees.
    pub(super) fn count(&self) -> u64 {
        let complete = self.held.values().filter(|slot| matches!(slot, Slot::Complete(_))).count();
        let empty: u32 = self.empty.iter().map(|bits| bits.count_ones()).sum();
        complete as u64 + u64::from(empty)
    }

    /// Memory used besides the trees' buckets.
    pub(super) fn overhead_bytes(&self) -> usize {
        self.empty.capacity() * size_of::<u64>() + self.held.len() * SLOT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_keyspaces_use_little_memory() {
        let mut all: Vec<Slots> = (0..1000).map(|_| Slots::default()).collect();
        for slots in &mut all {
            (0..4096).for_each(|index| slots.set_empty(index));
            assert!(slots.is_known(4095) && !slots.is_known(4096));
        }
        assert!(all.iter().map(Slots::overhead_bytes).sum::<usize>() < 1 << 20);
        assert_eq!(all.iter().map(Slots::count).sum::<u64>(), 4_096_000);
    }

    #[test]
    fn a_slot_tracks_the_state_of_its_partition() {
        let mut slots = Slots::default();
        assert!(!slots.is_known(70) && slots.get_mut(70).is_none());
        slots.set_empty(70);
        assert!(slots.is_empty(70) && slots.get(70).is_none());
        let tree =
            slots.get_mut(70).map(|slot| matches!(slot, Slot::Complete(tree) if tree.is_empty()));
        assert_eq!((tree, slots.is_empty(70), slots.count()), (Some(true), false, 1));
        slots.forget(70);
        assert!(!slots.is_known(70) && slots.count() == 0);
    }
}
