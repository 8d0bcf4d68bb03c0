//! A *changeset*: all that one transaction adds to a commit, with the totals that decide whether it
//! may. It depends on no state of the journal, so another thread can build it.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Impact;
use crate::capacity::{Ledger, Weighed};
use crate::format::{Change, Kind};
use crate::table::weight;
use crate::transaction::across::ForeignWrites;
use crate::{Fill, Row};

#[derive(Debug, Default)]
pub(crate) struct Changeset {
    pub(crate) changes: VecDeque<(Impact, Change)>,
    pub(crate) messages: VecDeque<Bytes>,
    pub(crate) written_bytes: usize,
    pub(crate) message_bytes: usize,
    /// Set if it was computed beforehand, on another thread.
    pub(crate) growth: Option<Growth>,
    /// The writes to other journals, if they were prepared on another thread too.
    pub(crate) foreign: ForeignWrites,
}

/// How a changeset changes the size of a journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    pub(crate) added: Fill,
    pub(crate) removed: Fill,
    /// The size of the largest new row that can be evicted.
    pub(crate) largest_evictable: u64,
    pub(crate) staged_bytes: u64,
}

impl Changeset {
    pub(crate) fn new(changes: Vec<(Impact, Change)>, messages: Vec<Bytes>) -> Self {
        let written = changes.iter().map(|(_, change)| weight(&change.key, change.row.as_deref()));
        Self {
            written_bytes: written.sum(),
            message_bytes: messages.iter().map(|message| weight(message, None)).sum(),
            changes: changes.into(),
            messages: messages.into(),
            growth: None,
            foreign: ForeignWrites::default(),
        }
    }

    /// The number of changes and messages.
    pub(crate) fn rows(&self) -> usize {
        self.changes.len() + self.messages.len()
    }

    /// Weighs the changes. Only the eviction policy of `ledger` matters.
    pub(crate) fn weigh(&self, ledger: &Ledger, paged_bytes: fn(&Row) -> u64) -> Growth {
        let mut added = *ledger;
        added.fill = Fill::default();
        let mut removed = added;
        let mut largest_evictable = 0;
        let mut staged_bytes = 0;
        let mut has_rows = false;
        for (impact, change) in &self.changes {
            let Impact::Final { old } = *impact else { continue };
            if Kind::Row.holds(&change.key) {
                has_rows = true;
                if let Some(old) = old {
                    removed.add(old);
                }
                if let Some(row) = &change.row {
                    let new = Weighed::of(&change.key[1..], row, paged_bytes);
                    added.add(new);
                    if added.is_evictable(new) {
                        largest_evictable = largest_evictable.max(new.bytes);
                    }
                }
            } else if Kind::Page.holds(&change.key) {
                staged_bytes += change.row.as_ref().map_or(0, |page| page.value.len() as u64);
            }
        }
        // Pages count towards the size through their root. Pages without a changed row are being
        // staged, and count here by themselves. Otherwise an upload could fill the disk with a
        // value that the journal has no room for.
        if has_rows {
            staged_bytes = 0;
        }
        Growth { added: added.fill, removed: removed.fill, largest_evictable, staged_bytes }
    }
}
