//! Savepoints, the changes since one, and the backfills that end it.

use core::ops::Range;

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_node::{ChangePage, Rows};
use kvorum_record::{KeyRange, Savepoint};

use super::{Store, bounds};

/// A shard's saved state, with the sequence numbers of the changes that it lacks after a crash.
pub(crate) type SavedShard = (Bytes, Option<Range<u64>>);

impl Store {
    /// Replaces the savepoint. No append may be queued.
    pub(crate) fn save(&mut self, states: Vec<Vec<u8>>) {
        let baseline = self.db().add_baseline();
        let states = states.into_iter().map(|state| (baseline, state.into())).collect();
        self.savepoint = self.openings.as_ref().map(|openings| Savepoint::new(openings, states));
        self.db().retain_baselines(&[baseline]);
    }

    /// The states of the last savepoint or clean stop, unless they are stale.
    pub(crate) fn take_saved(&mut self) -> Option<Vec<SavedShard>> {
        let Some(savepoint) = self.savepoint.take() else {
            return Some(self.saved_states()?.into_iter().map(|state| (state, None)).collect());
        };
        let states = savepoint.into_states(self.openings.as_ref()?)?;
        let now = self.db().add_baseline();
        Some(states.into_iter().map(|(then, state)| (state, Some(then..now))).collect())
    }

    pub(crate) fn scan_changes(
        &mut self,
        range: &KeyRange,
        between: Range<u64>,
        limit_bytes: usize,
    ) -> Result<ChangePage, StoreError> {
        let mut changes = Vec::new();
        let found = self.db().visit_changes::<[u8]>(
            bounds(range),
            between,
            limit_bytes,
            |key, old, new| {
                changes.push((key.to_vec(), [old, new].map(|value| value.map(<[u8]>::to_vec))));
            },
        );
        let found = found.map_err(|error| self.failure(&error))?;
        let mut page = ChangePage::default();
        for (key, values) in changes {
            let [old, new] = values.map(|value| value.map(|value| self.record(&key, &value)));
            page.changes.push((self.key(key)?, old.transpose()?, new.transpose()?));
        }
        page.resume_after = found.resume_after.map(|key| self.key(key)).transpose()?;
        page.examined_bytes = found.examined_bytes;
        Ok(page)
    }

    pub(crate) fn backfill(
        &mut self,
        rows: &Rows,
        overwrites: bool,
    ) -> Result<Vec<usize>, StoreError> {
        self.savepoint = None;
        let entries =
            rows.iter().map(|(key, record)| (&key.as_bytes()[..], &record.as_bytes()[..]));
        let entries: Vec<_> = entries.collect();
        let mut left_out = self.db().backfill(&entries).map_err(|error| self.failure(&error))?;
        while overwrites && let Some(position) = left_out.pop() {
            let (key, value) = entries[position];
            self.db().put(key, value).map_err(|error| self.failure(&error))?;
        }
        Ok(left_out)
    }
}
