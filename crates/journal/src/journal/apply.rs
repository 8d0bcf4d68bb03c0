//! *Applies* a commit to the journal's memory, once a quorum has accepted it or a replay has found
//! it. A large commit takes several [slices](crate::log::slice).

use std::sync::Arc;

use bytes::Bytes;

use super::{Journal, Stage};
use crate::log::Logged;
use crate::log::slice::Slice;
use crate::table::Table;
use crate::{Corrupt, Mutant};

/// A commit of which `dirty` may have only a part. No job may run and no flush may start meanwhile.
#[derive(Debug)]
pub(super) struct Applying {
    logged: Logged,
    /// A table that replaces `dirty` once it has all its rows, and before the first change.
    copy: Option<Table>,
    /// The index of the next change to apply.
    next: usize,
}

impl Applying {
    pub(super) fn is_copying(&self) -> bool {
        self.copy.is_some()
    }
}

impl<C> Journal<C> {
    pub(super) fn begin_apply(&mut self, logged: Logged) -> Applying {
        let skips = self.stage == Stage::Recovering && self.config.omits(Mutant::NoReplay);
        if logged.last <= self.head.flushed.position || skips {
            return Applying { next: logged.commit.changes.len(), logged, copy: None };
        }
        // Three things take time in proportion to the whole table: copying it because a snapshot
        // shares it, growing it, and sorting it for its first scan. Do them in slices, by filling
        // a new table. After small commits only the first matters, as the others are spread out.
        let is_shared = Arc::strong_count(&self.dirty) > 1;
        self.flush.has_copied_table |= is_shared;
        let rows = self.dirty.rows().len();
        let mut copy = None;
        if logged.most_rows > self.config.slice_rows {
            if is_shared || !self.dirty.is_ready_for(logged.most_rows) {
                copy = Some(Table::sorted_with_capacity(rows + logged.most_rows.max(rows)));
            }
        } else if is_shared {
            copy = Some(self.dirty.empty_like());
        }
        Applying { logged, copy, next: 0 }
    }

    /// Returns the rest of the work, if the slice is over before the commit is applied.
    pub(super) fn apply_slice(
        &mut self,
        mut applying: Applying,
        slice: &mut Slice,
    ) -> Result<Option<Applying>, Corrupt> {
        if let Some(copy) = &mut applying.copy {
            copy.discard = self.config.discard_for(self.dirty.rows().len());
            if !copy.copy_from(&self.dirty, slice) {
                return Ok(Some(applying));
            }
        }
        if let Some(copy) = applying.copy.take() {
            self.dirty = Arc::new(copy);
        }
        if applying.logged.last > self.head.flushed.position {
            if !self.announcer.copy_slice(&applying.logged, slice, &self.config) {
                return Ok(Some(applying));
            }
            self.apply_rows(&mut applying, slice)?;
        }
        if applying.next < applying.logged.commit.changes.len() {
            return Ok(Some(applying));
        }
        let logged = applying.logged;
        self.applied.position = logged.last;
        self.applied.bytes += logged.bytes;
        self.applied.state = logged.commit.state;
        self.census.committed_key = Bytes::copy_from_slice(&logged.commit.census_key);
        self.flush.note_commit(self.applied, &self.config);
        self.tail.push(logged);
        Ok(None)
    }

    fn apply_rows(&mut self, applying: &mut Applying, slice: &mut Slice) -> Result<(), Corrupt> {
        let Applying { logged, next, .. } = applying;
        let dirty = Arc::get_mut(&mut self.dirty).expect("no snapshot is taken during a commit");
        // Rows are copied, because one that shared the buffer of its entry would keep the whole
        // entry in memory. Only the rows of a commit with several entries share it, since copying
        // would double a large amount of memory.
        let shares_buffer = logged.last > logged.first;
        while !slice.is_over()
            && let Some(change) = logged.commit.changes.get(*next)
        {
            *next += 1;
            slice.spend_row(0);
            if change.key.is_empty()
                || self.config.omits(Mutant::SkipEqualRow)
                    && change.row.is_none()
                    && dirty.remove(&change.key)
            {
                continue;
            }
            if shares_buffer && change.splice.is_none() {
                dirty.apply(change);
            } else {
                slice.spend(change.row.as_deref().map_or(0, |row| row.value.len()));
                slice.spend(change.splice.as_ref().map_or(0, |splice| splice.kept_bytes()));
                dirty.apply_copy(change)?;
            }
            if self.stage == Stage::Recovering {
                // An earlier leader may have begun to flush this commit, so its items of the expiry
                // index may be in the registers. Removing one later must write a tombstone.
                dirty.unwritten.clear();
            }
        }
        dirty.discard = self.config.discard_for(dirty.rows().len());
        if *next == logged.commit.changes.len() {
            dirty.replay_cost += logged.replay_cost();
            if shares_buffer {
                dirty.shared_bytes += logged.bytes;
            }
        }
        Ok(())
    }
}
