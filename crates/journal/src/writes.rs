//! The writes of a transaction, and the changes that they become in a commit.

mod changeset;

use core::convert::Infallible;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::capacity::Weighed;
use crate::extent::{id_of_page, page_key, unowned_key};
use crate::format::{Change, Kind};
use crate::snapshot::OldRow;
use crate::transaction::Need;
use crate::{Config, Extent, Miss, Mutant, Row, Transaction};

pub(crate) use changeset::{Changeset, Growth};

#[derive(Debug, Default)]
pub(crate) struct Writes {
    last: BTreeMap<Bytes, Write>,
    /// The writes that a later [step](Transaction::next_step) has replaced. They are logged only so
    /// that feeds show them.
    interim: Vec<(Bytes, Write)>,
    /// The number of the current step, from 0.
    pub(crate) step: u32,
}

#[derive(Debug)]
struct Write {
    row: Option<Box<Row>>,
    step: u32,
    /// Whether a delete is logged even if the row was absent before the transaction. It is the only
    /// trace of a row that the transaction has created and deleted again.
    is_always_logged: bool,
}

/// Whether a change is the transaction's last one of its register. A final change of a row has the
/// size of the row that it replaces.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Impact {
    Final {
        old: Option<Weighed>,
    },
    /// The change is logged only for feeds. A final change of the same row follows.
    Interim,
}

impl Writes {
    pub(crate) fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// The last write of a register: `Some(None)` for a delete, and `None` if it was not written.
    pub(crate) fn get(&self, register: &[u8]) -> Option<Option<&Row>> {
        self.last.get(register).map(|write| write.row.as_deref())
    }

    /// Whether the last write of a register is logged even if it changes nothing.
    pub(crate) fn is_always_logged(&self, register: &[u8]) -> bool {
        self.last.get(register).is_some_and(|write| write.is_always_logged)
    }

    /// The keys of the rows that are written.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        let rows = self.last.keys().take_while(|register| Kind::Row.holds(register));
        rows.map(|register| register.slice(1..)).collect()
    }

    /// The keys that get a row, with their rows.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (Bytes, &Row)> {
        let rows = self.last.iter().take_while(|(register, _)| Kind::Row.holds(register));
        rows.filter_map(|(register, write)| Some((register.slice(1..), write.row.as_deref()?)))
    }

    /// Removes all writes of a register, and returns the row of the last one.
    pub(crate) fn remove(&mut self, register: &Bytes) -> Option<Box<Row>> {
        self.interim.retain(|(other, _)| other != register);
        self.last.remove(register)?.row
    }

    /// Removes all writes of the pages of the extent `id`, and returns them.
    pub(crate) fn remove_pages(&mut self, id: u128) -> Vec<(Bytes, Option<Box<Row>>)> {
        let pages = self.last.extract_if(page_key(id, 0)..=page_key(id, u32::MAX), |_, _| true);
        pages.map(|(register, write)| (register, write.row)).collect()
    }

    pub(crate) fn insert(&mut self, register: Bytes, row: Option<Box<Row>>) {
        self.add(register, Write { row, step: self.step, is_always_logged: false });
    }

    /// Adds a delete that is logged even if the row is absent.
    pub(crate) fn insert_logged_delete(&mut self, register: Bytes) {
        self.add(register, Write { row: None, step: self.step, is_always_logged: true });
    }

    fn add(&mut self, register: Bytes, write: Write) {
        match self.last.entry(register) {
            Entry::Vacant(entry) => drop(entry.insert(write)),
            Entry::Occupied(mut entry) => {
                let old = entry.insert(write);
                let is_row = Kind::Row.holds(entry.key());
                let is_interim = old.step < self.step && is_row;
                entry.get_mut().is_always_logged |=
                    is_interim || is_row && old.row.is_some() || old.is_always_logged;
                // Do not keep a replaced root for feeds. Only the last image of each page is
                // logged, so that root would describe pages that no watcher gets.
                if is_interim && old.row.as_ref().is_none_or(|row| row.extent.is_none()) {
                    self.interim.push((entry.key().clone(), old));
                }
            }
        }
    }

    /// Converts the writes into changes, each with the version of its step. `version` is that of
    /// the last step, and `old_row` looks up what a write replaces.
    pub(crate) fn into_changes<E>(
        self,
        version: u64,
        config: &Config,
        mut old_row: impl FnMut(&Bytes) -> Result<Option<OldRow>, E>,
    ) -> Result<Vec<(Impact, Change)>, E> {
        let Self { last, interim, step } = self;
        let first_version = version - u64::from(step);
        let change_of = |key, Write { row, step, .. }| {
            let version = first_version + u64::from(step);
            Change { key, row, version, has_more: true, ..Change::default() }
        };
        let owned: BTreeSet<_> =
            last.values().filter_map(|write| Some(write.row.as_deref()?.extent?.id())).collect();
        let changes = Vec::with_capacity(last.len() + interim.len());
        let mut conversion = Conversion { changes, garbage: Vec::new() };
        for (key, write) in last {
            let old = if Kind::Page.holds(&key) { None } else { old_row(&key)? };
            if write.is_always_logged && write.row.is_none() && old.is_none() {
                conversion.add_delete_of_absent(change_of(key, write));
            } else {
                conversion.add(change_of(key, write), old, &owned, config);
            }
        }
        if step > 0 {
            let changes = &mut conversion.changes;
            changes.extend(
                interim.into_iter().map(|(key, write)| (Impact::Interim, change_of(key, write))),
            );
            changes.sort_by(|(_, left), (_, right)| {
                left.version.cmp(&right.version).then_with(|| left.key.cmp(&right.key))
            });
        }
        Ok(conversion.finish(config))
    }
}

/// The changes of one transaction, while its writes are added in the order of their registers.
#[derive(Debug, Default)]
pub(crate) struct Conversion {
    changes: Vec<(Impact, Change)>,
    /// The extents that have lost their owner.
    garbage: Vec<Extent>,
}

impl Conversion {
    /// Adds the last write of a register, which replaces `old`. `owned` has the ids of the extents
    /// that the transaction's rows own.
    pub(crate) fn add(
        &mut self,
        mut change: Change,
        old: Option<OldRow>,
        owned: &BTreeSet<u128>,
        config: &Config,
    ) {
        if Kind::Page.holds(&change.key) {
            // A page is stored only together with a row that owns it. A transaction that extends a
            // value and then deletes it would otherwise leak pages.
            if id_of_page(&change.key).is_some_and(|id| owned.contains(&id)) {
                self.changes.push((Impact::Final { old: None }, change));
            }
            return;
        }
        let is_moved = change.row.is_none() && config.omits(Mutant::FreeOwnedPages);
        if let Some(old) = &old {
            change.old_due_ms = old.due_ms;
            if let Some(extent) = &old.pages
                && (is_moved || !owned.contains(&extent.id()))
            {
                self.garbage.push(**extent);
            }
        }
        // Deleting an absent row is no change, and is dropped.
        if old.is_some() || change.row.is_some() {
            self.changes.push((Impact::Final { old: old.map(|old| old.weighed) }, change));
        }
    }

    /// Adds the delete of a row that the transaction has created itself. That changes nothing, but
    /// feeds may have shown the row, and a client that watches the absent key must notice it.
    pub(crate) fn add_delete_of_absent(&mut self, change: Change) {
        assert!(change.row.is_none(), "only a delete leaves an absent row as it is");
        self.changes.push((Impact::Final { old: None }, change));
    }

    pub(crate) fn finish(self, config: &Config) -> Vec<(Impact, Change)> {
        let Self { mut changes, garbage } = self;
        if let Some((_, last)) = changes.last_mut() {
            last.has_more = false;
        }
        // Pages that have lost their owner get a hidden row in the same commit. That row is in the
        // expiry index, so sweeps free the pages even after a failover.
        if !config.omits(Mutant::LeakPages) {
            for extent in garbage {
                changes.push((Impact::Final { old: None }, disown(extent)));
            }
        }
        changes
    }
}

/// Converts a transaction's writes into changes. Returns a miss if rows that they replace have to
/// be loaded first.
pub(crate) fn take_changes(
    transaction: &mut Transaction<'_>,
    config: &Config,
) -> Result<Vec<(Impact, Change)>, Miss> {
    if transaction.writes.is_empty() {
        return Ok(Vec::new());
    }
    let writes = core::mem::take(&mut transaction.writes);
    let mut missing = Vec::new();
    // Go on after a miss, so that all missing rows are loaded together.
    let Ok(changes) = writes.into_changes::<Infallible>(transaction.version, config, |register| {
        let old = transaction.old_row(register);
        if old.is_err() {
            missing.push(register.clone());
        }
        Ok(old.unwrap_or_default())
    });
    if missing.is_empty() { Ok(changes) } else { Err(Miss(Need::Rows(missing))) }
}

pub(crate) fn disown(extent: Extent) -> Change {
    Change {
        key: unowned_key(extent.id()),
        row: Some(Box::new(extent.into_garbage())),
        ..Change::default()
    }
}
