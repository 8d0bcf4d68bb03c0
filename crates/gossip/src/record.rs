//! A member's versioned record, and how deltas are merged into it.
//!
//! A record is a list of *slots*. Each slot holds a metadata entry or a suspicion, with the version
//! at which it was written. Every update increments the record's version, so the changes since a
//! version are the slots with a higher one, and they can be sent in pieces, in version order.
//! Removing an entry leaves an empty slot for the next entry to reuse. There are no tombstones to
//! collect, and a record never has more slots than its peak number of entries.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::error::SetError;
use crate::member::Incarnation;
use crate::message::Delta;

/// Maximum length of a metadata key, in bytes.
pub const MAX_KEY_BYTES: usize = 128;
/// Maximum length of a metadata value, in bytes.
pub const MAX_VALUE_BYTES: usize = 512;
/// Maximum number of metadata entries per member.
pub const MAX_KEYS: usize = 64;
/// Maximum number of suspicions in a record.
pub(crate) const MAX_SUSPICIONS: usize = 128;
/// Maximum number of slots in a record. A slot number is encoded in one byte.
pub(crate) const MAX_SLOTS: usize = MAX_KEYS + MAX_SUSPICIONS;

/// The state that a member publishes: its address, metadata and suspicions. Only the member itself
/// updates its record; the others relay it.
#[derive(Clone, Debug, PartialEq)]
pub struct Record<I, A> {
    pub(crate) incarnation: Incarnation,
    pub(crate) version: u64,
    pub(crate) left: bool,
    pub(crate) address: A,
    pub(crate) address_version: u64,
    pub(crate) slots: Vec<Slot<I>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Slot<I> {
    /// The version at which the slot was last written, or 0 if it never was.
    pub(crate) version: u64,
    pub(crate) content: Content<I>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Content<I> {
    Empty,
    Meta { key: Arc<str>, value: Arc<[u8]> },
    Suspicion(Suspicion<I>),
}

/// A member's statement that it has directly observed another member time out.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Suspicion<I> {
    pub(crate) target: I,
    pub(crate) incarnation: Incarnation,
    /// The target's last known heartbeat. A heartbeat more than `SLACK` above it refutes the
    /// suspicion. `u64::MAX` marks a death certificate: the target was forgotten, and only a new
    /// incarnation refutes that.
    pub(crate) heartbeat: u64,
}

impl<I> Content<I> {
    fn key(&self) -> Option<&Arc<str>> {
        match self {
            Self::Meta { key, .. } => Some(key),
            Self::Empty | Self::Suspicion(_) => None,
        }
    }
}

impl<I, A> Record<I, A> {
    /// The incarnation that issued the record.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The record's version, which increases with every update.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The member's gossip address.
    pub fn address(&self) -> &A {
        &self.address
    }

    /// The value of a metadata entry.
    pub fn get(&self, key: &str) -> Option<&Arc<[u8]>> {
        self.entries()
            .filter(|(_, it, _)| &***it == key)
            .max_by_key(|(version, ..)| *version)
            .map(|(.., value)| value)
    }

    /// All metadata entries, in no particular order. Takes O(entries^2), with at most [`MAX_KEYS`]
    /// entries.
    pub fn metadata(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<[u8]>)> {
        // While a record arrives in pieces, a key can briefly be in two slots. The newer one wins.
        let is_newest = |version: u64, key: &Arc<str>| {
            !self.entries().any(|(other, it, _)| other > version && it == key)
        };
        self.entries()
            .filter(move |(version, key, _)| is_newest(*version, key))
            .map(|(_, key, value)| (key, value))
    }

    fn entries(&self) -> impl Iterator<Item = (u64, &Arc<str>, &Arc<[u8]>)> {
        self.slots.iter().filter_map(|slot| match &slot.content {
            Content::Meta { key, value } => Some((slot.version, key, value)),
            Content::Empty | Content::Suspicion(_) => None,
        })
    }

    pub(crate) fn suspicions(&self) -> impl Iterator<Item = &Suspicion<I>> {
        self.slots.iter().filter_map(|slot| match &slot.content {
            Content::Suspicion(suspicion) => Some(suspicion),
            Content::Empty | Content::Meta { .. } => None,
        })
    }

    /// Iterates over the slots that changed between two versions, with their slot numbers, in slot
    /// order.
    pub(crate) fn between(&self, after: u64, upto: u64) -> impl Iterator<Item = (usize, &Slot<I>)> {
        self.slots
            .iter()
            .enumerate()
            .filter(move |(_, slot)| slot.version > after && slot.version <= upto)
    }

    pub(crate) fn new(incarnation: Incarnation, address: A) -> Self {
        Self {
            incarnation,
            version: 1,
            left: false,
            address,
            address_version: 1,
            slots: Vec::new(),
        }
    }

    /// Writes a slot and increments the version.
    pub(crate) fn put(&mut self, slot: usize, content: Content<I>) {
        self.version = self.version.saturating_add(1);
        self.set_slot(slot, Slot { version: self.version, content });
    }

    pub(crate) fn set_slot(&mut self, number: usize, slot: Slot<I>) {
        while self.slots.len() <= number {
            self.slots.push(Slot { version: 0, content: Content::Empty });
        }
        self.slots[number] = slot;
    }

    /// Returns an unused slot, unless the record is full.
    pub(crate) fn free_slot(&self) -> Option<usize> {
        let empty = self.slots.iter().position(|slot| matches!(slot.content, Content::Empty));
        empty.or_else(|| (self.slots.len() < MAX_SLOTS).then_some(self.slots.len()))
    }

    /// Returns the slot in which to set `key`, or `None` if it already has this value.
    pub(crate) fn slot_for(&self, key: &str, value: &[u8]) -> Result<Option<usize>, SetError> {
        if key.len() > MAX_KEY_BYTES {
            return Err(SetError::KeyTooLong { len: key.len(), limit: MAX_KEY_BYTES });
        }
        if value.len() > MAX_VALUE_BYTES {
            return Err(SetError::ValueTooLong { len: value.len(), limit: MAX_VALUE_BYTES });
        }
        if let Some(slot) = self.slot_of(key) {
            let same = matches!(
                &self.slots[slot].content,
                Content::Meta { value: held, .. } if **held == *value
            );
            return Ok((!same).then_some(slot));
        }
        if self.entries().count() >= MAX_KEYS {
            return Err(SetError::TooManyKeys { limit: MAX_KEYS });
        }
        self.free_slot().map(Some).ok_or(SetError::TooManyKeys { limit: MAX_KEYS })
    }

    /// Finds the slot of `key` in this node's own record, where keys are unique.
    pub(crate) fn slot_of(&self, key: &str) -> Option<usize> {
        self.slots.iter().position(|slot| slot.content.key().is_some_and(|it| **it == *key))
    }
}

/// The effect of a delta on a record.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) keys: Vec<Arc<str>>,
    pub(crate) address: bool,
    pub(crate) left: bool,
}

impl<I: Clone + PartialEq, A: Clone + PartialEq> Record<I, A> {
    /// Merges a delta of the same incarnation that starts at or below this record's version.
    pub(crate) fn join(self: &mut Arc<Self>, delta: &Delta<I, A>) -> Changes {
        assert!(
            delta.record.incarnation == self.incarnation && delta.after <= self.version,
            "a delta must not leave a gap"
        );
        let mut changes = Changes { left: delta.record.left && !self.left, ..Changes::default() };
        let moved = delta.record.address_version > self.address_version;
        changes.address = moved && delta.record.address != self.address;
        let from = self.version;
        for (number, slot) in delta.record.between(from, delta.upto) {
            let before = self.slots.get(number).map(|slot| &slot.content);
            if before != Some(&slot.content) {
                changes.keys.extend(
                    before.into_iter().chain([&slot.content]).filter_map(Content::key).cloned(),
                );
            }
        }
        changes.keys.sort_unstable();
        changes.keys.dedup();
        if delta.upto <= from && !moved && !changes.left {
            return changes;
        }
        let takes_nothing_back =
            delta.record.left >= self.left && delta.record.address_version >= self.address_version;
        // The delta may be the first piece of a record that has changed since the last piece
        // arrived.
        let has_all = || {
            let delta_version =
                |number: usize| delta.record.slots.get(number).map(|slot| slot.version);
            self.slots
                .iter()
                .enumerate()
                .all(|(number, slot)| delta_version(number) >= Some(slot.version))
        };
        if delta.whole
            && has_all()
            && delta.upto >= delta.record.version
            && delta.upto >= from
            && takes_nothing_back
        {
            *self = Arc::clone(&delta.record);
            return changes;
        }
        let record = Arc::make_mut(self);
        record.left |= delta.record.left;
        if moved {
            record.address_version = delta.record.address_version;
            record.address = delta.record.address.clone();
        }
        for (number, slot) in delta.record.between(from, delta.upto) {
            record.set_slot(number, slot.clone());
        }
        record.version = from.max(delta.upto);
        changes
    }

    /// Creates the record of a new incarnation from a delta. Returns `None` unless the delta starts
    /// at version 0 and is not empty.
    pub(crate) fn begin(delta: &Delta<I, A>) -> Option<Arc<Self>> {
        if delta.after > 0 || delta.upto == 0 {
            return None;
        }
        if delta.whole && delta.upto >= delta.record.version {
            return Some(Arc::clone(&delta.record));
        }
        let Self { incarnation, left, ref address, address_version, .. } = *delta.record;
        let (version, address) = (delta.upto, address.clone());
        let mut record =
            Self { incarnation, version, left, address, address_version, slots: Vec::new() };
        for (number, slot) in delta.record.between(0, delta.upto) {
            record.set_slot(number, slot.clone());
        }
        Some(Arc::new(record))
    }
}
