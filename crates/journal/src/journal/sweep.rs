//! Deletes expired rows and unowned pages, which the expiry index lists.
//!
//! Expiry is a write, so that a successor with a slower clock cannot undo it.

use core::time::Duration;

use bytes::Bytes;

use super::evaluate::disown;
use super::{Job, Journal};
use crate::extent::page_key;
use crate::format::{Change, Kind, due_item, due_time};
use crate::range::successor;
use crate::table::{Scan, weight};
use crate::transaction::lookup;
use crate::{Extent, Notice, Page, Range, Row};

const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// How many loads a sweep covers once it has fallen behind.
const CATCH_UP_LOADS: u32 = 16;
/// The pages of an extent that a sweep frees even if its batch is full.
const MIN_FREED: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// Before this item, the index has only tombstones.
    pub(super) start: Bytes,
    /// No item is due earlier.
    pub(super) due_ms: u64,
    not_before: Duration,
}

impl<C> Journal<C> {
    pub(super) fn start_sweep(&mut self) {
        if self.state.expiring + self.state.unowned > 0
            && Some(self.sweep.due_ms) <= self.conditions.expired_ms
            && self.sweep.not_before <= self.conditions.now
        {
            let loads = if self.sweep.not_before.is_zero() { CATCH_UP_LOADS } else { 1 };
            self.sweep.not_before = Duration::MAX;
            let range = Range {
                start: self.sweep.start.clone(),
                limit: Some(loads * self.config.load_keys as u32),
                ..Range::default()
            };
            self.start_scan(Job::new(None), Scan::new(Kind::Due, range));
        }
    }

    pub(super) fn run_sweep(&mut self, mut job: Job<C>) -> Option<Job<C>> {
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
            // The next sweep starts at the same item, and finds the others.
            self.sweep.not_before = Duration::ZERO;
            self.expire_loaded(job.keys);
            return None;
        }
        let next = later.first().map(|item| &item.key).or(resume_after.as_ref());
        self.sweep.due_ms = next.map_or(u64::MAX, |item| due_time(item));
        let unfinished = next.filter(|item| is_due(item));
        self.sweep.not_before = if unfinished.is_some() {
            Duration::ZERO
        } else {
            self.conditions.now + SWEEP_INTERVAL
        };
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

    fn expire_loaded(&mut self, keys: Vec<Bytes>) {
        let expired_ms = self.conditions.expired_ms;
        for key in keys {
            if let Some(row) = lookup(self.layers(), &key).flatten().cloned() {
                if row.is_expired(expired_ms) {
                    self.expire(key, row);
                } else {
                    self.reschedule(key, row.due_ms, Some(row));
                }
            }
        }
    }

    pub(super) fn expire(&mut self, key: Bytes, row: Row) {
        if Kind::Unowned.holds(&key) {
            let rest = row.extent.and_then(|extent| self.free(extent));
            return self.reschedule(key, row.due_ms, rest);
        }
        if self.conditions.announces_expiry {
            self.batch.commit.notices.push(Notice { bytes: key.slice(1..), is_expiry: true });
        }
        self.reschedule(key, row.due_ms, None);
        row.pages().into_iter().for_each(|extent| self.record(false, disown(extent)));
    }

    /// Deletes as many of the last pages as fit in the batch, and returns the row for the others.
    fn free(&mut self, mut extent: Extent) -> Option<Row> {
        let room = self.config.entry_bytes.saturating_sub(self.batch.bytes)
            / weight(&page_key(0, 0), None);
        for number in (0..extent.count).rev().take(room.max(MIN_FREED)) {
            self.record(true, Change { key: page_key(extent.id(), number), ..Change::default() });
            extent.count = number;
        }
        (extent.count > 0).then(|| extent.into_garbage())
    }

    /// Moves a row in the index, or deletes it.
    fn reschedule(&mut self, key: Bytes, old_due_ms: Option<u64>, row: Option<Row>) {
        self.state.version = self.next_version();
        self.record(true, Change { key, row, old_due_ms, is_expiry: true, ..Change::default() });
    }
}
