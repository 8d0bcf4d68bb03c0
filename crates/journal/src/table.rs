//! A *table* holds changed rows in memory until they are flushed, like an LSM tree's memtable.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use bytes::Bytes;
use indexmap::IndexMap;

use crate::format::{Change, Kind, due_item};
use crate::log::slice::{Discard, Slice};
use crate::{Corrupt, Range, Row};

/// The bytes that a row counts towards the size of a batch or a scan's page, in addition to its key
/// and value.
const ROW_BYTES: usize = 64;
/// The memory of a row in a table, besides its [`weight`].
const INDEXED_ROW_BYTES: usize = 176;

/// Rows by register. `None` is a delete, or a row that is known to be absent.
///
/// Rows are boxed here and in a [`Change`], so that `None` is small. A transaction that deletes a
/// million keys then takes a third of the memory.
pub(crate) type Rows = IndexMap<Bytes, Option<Box<Row>>, foldhash::fast::RandomState>;

pub(crate) fn weight(key: &[u8], row: Option<&Row>) -> usize {
    ROW_BYTES + key.len() + row.map_or(0, |row| row.value.len())
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    rows: Rows,
    /// For each [`Kind`], its registers in key order. Each set is built by the first scan that
    /// needs it, since most tables are never scanned.
    sorted: [OnceLock<BTreeSet<Bytes>>; Kind::COUNT],
    /// Items of the expiry index that this leader has added since the last flush began, and that
    /// are in no register. Removing one needs no tombstone.
    pub(crate) unwritten: BTreeSet<Bytes>,
    /// The total [`weight`] of the rows.
    weight: usize,
    /// The size of the encoded commits that stay in memory because rows here share their buffers.
    pub(crate) shared_bytes: u64,
    /// The [cost](crate::log::Logged::replay_cost) for a new leader of replaying this table's
    /// commits.
    pub(crate) replay_cost: u64,
    /// Set if the table has too many rows to free them on the journal's thread.
    pub(crate) discard: Option<Discard>,
}

impl Drop for Table {
    fn drop(&mut self) {
        if let Some(discard) = self.discard.take() {
            discard(Box::new(core::mem::take(self)));
        }
    }
}

impl Table {
    /// An empty table that takes `rows` rows without growing, and sorts them as they arrive.
    pub(crate) fn sorted_with_capacity(rows: usize) -> Self {
        let mut table = Self::default();
        table.rows.reserve(rows);
        table.sorted = core::array::from_fn(|_| BTreeSet::new().into());
        table
    }

    /// An empty table with the same capacity, that keeps the same kinds of registers sorted.
    pub(crate) fn empty_like(&self) -> Self {
        let mut table = Self::default();
        table.rows.reserve(self.rows.capacity());
        for (sorted, original) in table.sorted.iter_mut().zip(&self.sorted) {
            if original.get().is_some() {
                *sorted = BTreeSet::new().into();
            }
        }
        table
    }

    /// Whether the table takes `rows` more rows without growing, and no scan has to sort it.
    pub(crate) fn is_ready_for(&self, rows: usize) -> bool {
        self.rows.len() + rows <= self.rows.capacity()
            && self.sorted.iter().all(|sorted| sorted.get().is_some())
    }

    /// Adds the next rows of `original`, which must not change until this returns true: then this
    /// table, which was empty at first, equals it.
    pub(crate) fn copy_from(&mut self, original: &Self, slice: &mut Slice) -> bool {
        while let Some((register, row)) = original.rows.get_index(self.rows.len()) {
            if slice.is_over() {
                return false;
            }
            slice.spend_row(0);
            self.insert(register.clone(), row.clone());
            if Kind::Due.holds(register) && original.unwritten.contains(register) {
                self.unwritten.insert(register.clone());
            }
        }
        assert_eq!(self.weight, original.weight, "a table is unchanged while it is copied");
        self.shared_bytes = original.shared_bytes;
        self.replay_cost = original.replay_cost;
        true
    }

    pub(crate) fn rows(&self) -> &Rows {
        &self.rows
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        (self.weight + INDEXED_ROW_BYTES * self.rows.len()) as u64 + self.shared_bytes
    }

    /// Applies a change that is not a splice. The table shares the change's buffers.
    pub(crate) fn apply(&mut self, change: &Change) {
        assert!(change.splice.is_none(), "a splice is applied to a copy of its page");
        self.index_expiry(change);
        self.insert(change.key.clone(), change.row.clone());
    }

    /// Applies any change, including a splice. The table copies the bytes, so that it does not keep
    /// the buffer of the whole entry alive.
    pub(crate) fn apply_copy(&mut self, change: &Change) -> Result<(), Corrupt> {
        self.index_expiry(change);
        let old = self.rows.get_mut(&change.key);
        let mut row = None;
        if let Some(logged) = change.row.as_deref() {
            let value = match &change.splice {
                Some(splice) => {
                    splice.apply(old.as_deref().and_then(Option::as_deref), &logged.value)?
                }
                None => Bytes::copy_from_slice(&logged.value),
            };
            row = Some(Box::new(Row { value, ..*logged }));
        }
        if let Some(old) = old {
            self.weight += weight(&[], row.as_deref());
            self.weight -= weight(&[], old.as_deref());
            *old = row;
        } else {
            self.insert(Bytes::copy_from_slice(&change.key), row);
        }
        Ok(())
    }

    /// Returns whether the register is new to the table.
    pub(crate) fn insert(&mut self, register: Bytes, row: Option<Box<Row>>) -> bool {
        if let Some(sorted) = self.sorted_beside(&register) {
            sorted.insert(register.clone());
        }
        let key_bytes = register.len();
        self.weight += weight(&register, row.as_deref());
        let Some(old) = self.rows.insert(register, row) else { return true };
        self.weight -= key_bytes + weight(&[], old.as_deref());
        false
    }

    /// Returns whether the table had the register.
    pub(crate) fn remove(&mut self, register: &Bytes) -> bool {
        let Some(old) = self.rows.swap_remove(register) else { return false };
        self.weight -= weight(register, old.as_deref());
        if let Some(sorted) = self.sorted_beside(register) {
            sorted.remove(register);
        }
        true
    }

    /// The rows in a range of registers of one kind.
    pub(crate) fn in_order<'a>(
        &'a self,
        range: &Range,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Option<Box<Row>>)> + use<'a> {
        let kind = range.start[0];
        let sorted = self.sorted[usize::from(kind)].get_or_init(|| {
            self.rows.keys().filter(|register| register.starts_with(&[kind])).cloned().collect()
        });
        let registers = range.in_direction(sorted.range::<[u8], _>(range.bounds()));
        registers.map(|register| (register, &self.rows[register]))
    }

    /// The sorted set for this register's kind, if a scan has built one. It must be kept up to
    /// date.
    fn sorted_beside(&mut self, register: &[u8]) -> Option<&mut BTreeSet<Bytes>> {
        self.sorted.get_mut(usize::from(*register.first()?))?.get_mut()
    }

    fn index_expiry(&mut self, Change { key, row, old_due_ms, .. }: &Change) {
        let due_ms = row.as_deref().and_then(|row| row.due_ms);
        if due_ms == *old_due_ms {
            return;
        }
        let item_at = |time_ms| Kind::Due.key(&due_item(time_ms, key));
        if let Some(item) = old_due_ms.map(item_at) {
            if self.unwritten.remove(&item) {
                self.remove(&item);
            } else {
                self.insert(item, None);
            }
        }
        if let Some(item) = due_ms.map(item_at)
            && self.insert(item.clone(), Some(Box::default()))
        {
            self.unwritten.insert(item);
        }
    }
}
