//! Deletes *leftovers*: the rows of ranges that a journal has given away, and the copies from a
//! move that has failed. These rows are *stray*: the journal stores them, but does not own their
//! keys, so no request and no feed sees them.

use bytes::Bytes;

use super::Across;
use crate::format::{Change, Kind};
use crate::journal::{BatchJob, Chore, Journal};
use crate::range::successor;
use crate::scan::Scan;
use crate::writes::disown;
use crate::{Mutant, PageRow, Range, Row};

/// The version at which a leftover is deleted. It is below that of any transaction, so a search for
/// recent deletes, as by `WATCH`, does not take this cleanup for a client's delete.
pub(super) const UNNOTICED_VERSION: u64 = 1;

#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// The ranges whose rows have to be deleted, the last one first. The progress within a range is
    /// rarely stored, so a new leader repeats some of the work.
    pub(super) ranges: Vec<Range>,
    is_running: bool,
}

impl<C> Across<C> {
    /// Whether the incoming move has to wait, because old rows in its range are not deleted yet.
    pub(super) fn is_move_waiting_for_leftovers(&self) -> bool {
        let Some(incoming) = &self.incoming else { return false };
        self.leftovers.ranges.iter().any(|range| range.overlaps(&incoming.progress.range))
    }
}

impl<C> Journal<C> {
    pub(in crate::journal) fn has_leftovers(&self) -> bool {
        self.across.as_ref().is_some_and(|across| !across.leftovers.ranges.is_empty())
    }

    /// Schedules the deletion of a range's rows. The caller must then call `store_ownership`.
    pub(super) fn add_leftovers(&mut self, range: Range) {
        if !self.config.omits(Mutant::KeepLeftovers) {
            self.across().leftovers.ranges.push(range);
        }
    }

    pub(super) fn start_deleting_leftovers(&mut self) {
        let may_start = self.conditions.may_sweep_backlog;
        let limit = Some(self.config.load_keys as u32);
        let leftovers = &mut self.across().leftovers;
        let Some(range) = leftovers.ranges.last().filter(|_| may_start && !leftovers.is_running)
        else {
            return;
        };
        let scan = Scan::new(Kind::Row, Range { limit, ..range.clone() });
        leftovers.is_running = true;
        self.start_scan(BatchJob::of_chore(Chore::Leftovers), scan);
    }

    pub(in crate::journal) fn delete_leftovers(&mut self, job: &BatchJob<C>) {
        let scanned = &job.scan.as_ref().expect("this chore has a scan").range;
        let leftovers = &mut self.across().leftovers;
        leftovers.is_running = false;
        let is_scanned = |range: &Range| range.start == scanned.start && range.end == scanned.end;
        let index = leftovers.ranges.iter().rposition(is_scanned).expect("only this removes one");
        let page = self.page(job);
        for PageRow { key, row } in page.rows {
            if !self.owns(&key) {
                self.delete_stray(Row::register(&key), &row, UNNOTICED_VERSION);
            }
        }
        let was_waiting = self.across().is_move_waiting_for_leftovers();
        let ranges = &mut self.across().leftovers.ranges;
        let Some(last) = page.resume_after else {
            ranges.remove(index);
            return self.store_ownership();
        };
        ranges[index].start = successor(&last);
        // The incoming range is now clean, so the move begins to store rows. Record that first.
        // Otherwise a new leader would resume the cleanup from the older record, and delete copied
        // rows that the move never reads again.
        if was_waiting && !self.across().is_move_waiting_for_leftovers() {
            self.store_ownership();
        }
    }

    /// Handles a stray row whose item in the expiry index is due. A row that the incoming move has
    /// copied is rescheduled. A leftover is deleted, even if it is in the incoming range.
    pub(in crate::journal) fn sweep_stray(&mut self, register: Bytes, row: Row) {
        // A copy for an incoming move never expires here: only the source, which owns the key,
        // decides that. Its clock may be slower, and a command there may still extend the expiry.
        // The feed would then bring the new root, but not the pages that this journal had freed.
        if self.is_staged(&register[1..]) && !self.config.omits(Mutant::ExpireStaged) {
            self.begin_chore();
            let change = Change {
                key: register,
                old_due_ms: row.due_ms,
                row: Some(Box::new(row)),
                is_expiry: true,
                is_stray: true,
                ..Change::default()
            };
            return self.record(true, change);
        }
        self.delete_stray(register, &row, UNNOTICED_VERSION);
    }

    pub(super) fn delete_stray(&mut self, register: Bytes, row: &Row, version: u64) {
        self.begin_chore();
        // A search for recent deletes skips each commit whose highest version is too low. So the
        // commit's version must be at least that of this delete, which may come from the source.
        self.state.version = self.state.version.max(version);
        let old_due_ms = row.due_ms;
        self.record(
            true,
            Change { key: register, version, old_due_ms, is_stray: true, ..Change::default() },
        );
        if let Some(extent) = row.pages() {
            self.record(false, disown(extent));
        }
    }
}
