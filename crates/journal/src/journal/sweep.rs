//! A *sweep* deletes expired rows, and frees pages that have no owner. It finds them in the *expiry
//! index*, which has one *item* for each row with an expiry, sorted by time.
//!
//! Expiry is a committed write, so that a successor with a slower clock cannot bring a row back.
//! Requests wait while a sweep runs, so each sweep is small, and a backlog takes many.

use core::time::Duration;

use bytes::Bytes;

use super::{BatchJob, Chore, Journal, Pending};
use crate::extent::page_key;
use crate::format::{Change, Kind, due_item, due_time};
use crate::range::successor;
use crate::scan::Scan;
use crate::transaction::lookup;
use crate::writes::disown;
use crate::{Extent, Mutant, Notice, Page, Range, Row};

const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// A sweep grows to keep up with transactions, but handles at most as many rows as this many loads
/// can fetch.
const MAX_LOADS: usize = 16;
/// Freeing this many pages costs about as much as expiring a row.
const PAGES_PER_ROW: usize = 4;
/// A sweep frees at least this many pages of each extent that it meets, even if it has used up its
/// budget of pages.
const MIN_FREED: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The item at which the next sweep starts. Before it, the index has only tombstones.
    pub(super) start: Bytes,
    /// No item of the index is due before this time.
    pub(super) due_ms: u64,
    /// The earliest time for the next sweep; [`Duration::MAX`] while a sweep is running.
    not_before: Duration,
    /// Whether the last sweep has left expired rows or unowned pages for the next.
    pub(super) is_behind: bool,
    /// The number of items that were added to the index since the last sweep began.
    pub(super) added_items: usize,
    /// The number of pages that were written since then.
    pub(super) added_pages: usize,
    /// How many more pages the running sweep may free.
    pages_left: usize,
}

impl<C> Journal<C> {
    pub(super) fn start_sweep(&mut self) {
        let Some(expired_ms) = self.conditions.expired_ms else { return };
        if expired_ms < self.state.swept_ms {
            self.rewind_sweep(expired_ms);
        }
        let sweep = &mut self.sweep;
        if self.state.expiring + self.state.unowned == 0 {
            sweep.is_behind = false;
            return;
        }
        if sweep.due_ms > expired_ms || sweep.not_before > self.conditions.now {
            return;
        }
        let mut rows = self.config.load_keys.div_ceil(8);
        if sweep.is_behind {
            // A backlog must shrink however fast transactions add to it. So a sweep handles twice
            // as much as they have added since the last one, even if that delays them.
            let owed = 2 * (sweep.added_items + sweep.added_pages / PAGES_PER_ROW);
            if owed < rows && !self.conditions.may_sweep_backlog {
                return;
            }
            rows = owed.clamp(rows, MAX_LOADS * self.config.load_keys);
        }
        sweep.added_items = 0;
        sweep.added_pages = 0;
        sweep.pages_left = PAGES_PER_ROW * rows;
        sweep.not_before = Duration::MAX;
        let start = sweep.start.clone();
        let range = Range { start, limit: Some(rows as u32), ..Range::default() };
        self.start_scan(BatchJob::of_chore(Chore::Sweep), Scan::new(Kind::Due, range));
    }

    /// Moves the sweep's position back, after the clock was set back. New items go after that
    /// position, so their rows would otherwise not be swept until the clock reached it again.
    fn rewind_sweep(&mut self, now_ms: u64) {
        self.state.swept_ms = now_ms;
        self.sweep.start = due_item(now_ms, &[]);
        // Cancel any sweep in progress. It has scanned from the old position, and would advance
        // past the items that are now added before that.
        self.sweep.not_before = Duration::ZERO;
        self.queue.retain(|job| job.chore != Some(Chore::Sweep));
        self.deferred.retain(|job| job.chore != Some(Chore::Sweep));
        self.pending.retain(|_, pending| {
            !matches!(pending, Pending::Page(BatchJob { chore: Some(Chore::Sweep), .. }))
        });
    }

    pub(super) fn run_sweep(&mut self, mut job: BatchJob<C>) -> Option<BatchJob<C>> {
        let expired_ms = self.conditions.expired_ms;
        let is_due = |item: &Bytes| Some(due_time(item)) <= expired_ms;
        let Page { rows, resume_after, .. } = self.page(&job);
        let (due, later) = rows.split_at(rows.partition_point(|item| is_due(&item.key)));
        job.keys = due.iter().map(|item| item.key.slice(item.key.len().min(8)..)).collect();
        let loaded = job.keys.iter().filter(|key| lookup(self.layers(), key).is_some()).count();
        if loaded < job.keys.len() {
            if loaded == 0 || self.batch.loaded_bytes < self.config.entry_bytes {
                return Some(job);
            }
            // The batch has no room for all due rows. Expire the loaded ones, and keep the
            // position, so that the next sweep finds the others.
            self.sweep.is_behind = true;
            self.expire_loaded(job.keys);
            return None;
        }
        let next = later.first().map(|item| &item.key).or(resume_after.as_ref());
        self.sweep.due_ms = next.map_or(u64::MAX, |item| due_time(item));
        let unfinished = next.filter(|item| is_due(item));
        self.sweep.is_behind = unfinished.is_some();
        if let Some(last) = unfinished.or(due.last().map(|item| &item.key)) {
            self.sweep.start = successor(last);
            self.state.swept_ms = due_time(last);
        } else if let Some(now_ms) = expired_ms.filter(|now_ms| *now_ms > self.state.swept_ms) {
            self.sweep.start = due_item(now_ms, &[]);
            self.state.swept_ms = now_ms;
        }
        self.expire_loaded(job.keys);
        None
    }

    /// Handles those of the due registers `keys` whose rows are loaded: expires or reschedules
    /// each, or passes it to `sweep_stray`. Then sets the earliest time for the next sweep.
    fn expire_loaded(&mut self, keys: Vec<Bytes>) {
        let expired_ms = self.conditions.expired_ms;
        for key in keys {
            if let Some(row) = lookup(self.layers(), &key).flatten().cloned() {
                if self.is_stray(&key) {
                    self.sweep_stray(key, row);
                } else if row.is_expired(expired_ms)
                    && !self.is_locked(&key)
                    && !self.is_locked_copy(&key, &row)
                {
                    self.expire(key, row);
                } else {
                    // The row's expiry was extended, or a transaction has locked the row and seen
                    // its value. Move its item, so that a later sweep looks at it again.
                    self.reschedule(key, row.due_ms, Some(row));
                }
            }
        }
        let pause = if self.sweep.is_behind { Duration::ZERO } else { SWEEP_INTERVAL };
        self.sweep.not_before = self.conditions.now + pause;
    }

    pub(super) fn expire(&mut self, key: Bytes, row: Row) {
        if Kind::Unowned.holds(&key) {
            let rest = row.extent.and_then(|extent| self.free(extent));
            return self.reschedule(key, row.due_ms, rest);
        }
        if self.conditions.announces_expiry {
            let notice = Notice { bytes: key.slice(1..), is_expiry: true, is_eviction: false };
            self.batch.commit.notices.push(notice);
        }
        self.state.expired_keys += 1;
        if !self.config.omits(Mutant::UncountedExpiry) {
            self.tally(&key, Some(self.weigh(&key, &row)), None);
        }
        self.reschedule(key, row.due_ms, None);
        row.pages().into_iter().for_each(|extent| self.record(false, disown(extent)));
    }

    /// Deletes pages from the end of an extent, as many as the sweep may. Returns the hidden row
    /// for the remaining pages, if there are any.
    fn free(&mut self, mut extent: Extent) -> Option<Row> {
        for number in (0..extent.count).rev().take(self.sweep.pages_left.max(MIN_FREED)) {
            self.record(true, Change { key: page_key(extent.id(), number), ..Change::default() });
            extent.count = number;
            self.sweep.pages_left = self.sweep.pages_left.saturating_sub(1);
        }
        self.sweep.is_behind |= extent.count > 0;
        (extent.count > 0).then(|| extent.into_garbage())
    }

    /// Gives `row` a new item in the expiry index. With `None`, deletes the row and its item.
    fn reschedule(&mut self, key: Bytes, old_due_ms: Option<u64>, row: Option<Row>) {
        self.state.version = self.next_version();
        let row = row.map(Box::new);
        self.record(true, Change { key, row, old_due_ms, is_expiry: true, ..Change::default() });
    }
}
