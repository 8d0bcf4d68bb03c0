//! Changed rows that the registers do not have yet.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use bytes::Bytes;
use indexmap::IndexMap;

use crate::format::{Change, Kind, due_item};
use crate::{Corrupt, Range, Row};

/// What a row costs a page or a batch besides its key and value.
const ROW_BYTES: usize = 64;
/// The memory of a row in a table, besides its [`weight`].
const INDEXED_ROW_BYTES: usize = 176;

/// By register. `None` is a delete, or an absent row. Rows are boxed here and in a change, so
/// that a transaction which deletes a million keys takes a third of the memory.
pub(crate) type Rows = IndexMap<Bytes, Option<Box<Row>>, foldhash::fast::RandomState>;

pub(crate) fn weight(key: &[u8], row: Option<&Row>) -> usize {
    ROW_BYTES + key.len() + row.map_or(0, |row| row.value.len())
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    rows: Rows,
    /// The registers of each kind in order. Most tables are never scanned, and need none.
    sorted: [OnceLock<BTreeSet<Bytes>>; Kind::COUNT],
    /// The items of the expiry index that no register can have, and that so need no tombstone.
    pub(crate) unwritten: BTreeSet<Bytes>,
    weight: usize,
    /// The size of the commits whose buffers the rows share.
    pub(crate) shared_bytes: u64,
    /// The [work](crate::log::Logged::replay_cost) that a new leader would have to rebuild it.
    pub(crate) replay_cost: u64,
}

impl Table {
    pub(crate) fn rows(&self) -> &Rows {
        &self.rows
    }

    /// The total [`weight`] of the rows.
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        (self.weight + INDEXED_ROW_BYTES * self.rows.len()) as u64 + self.shared_bytes
    }

    /// Applies a change that is no splice, and shares its buffers.
    pub(crate) fn apply(&mut self, change: &Change) {
        assert!(change.splice.is_none(), "a splice is applied to a copy of its page");
        self.index_expiry(change);
        self.insert(change.key.clone(), change.row.clone());
    }

    /// Applies any change, without keeping the buffer of its entry alive.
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

    /// The sorted registers of the same kind, if a scan has needed them.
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
