//! Loads the rows and pages that the first job of the queue lacks. No job overtakes it meanwhile.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::batch::Batch;
use super::{BatchJob, Journal, Pending};
use crate::extent::pages_around;
use crate::format::Kind;
use crate::table::Scan;
use crate::transaction::lookup;
use crate::{Io, Range};

/// A batch with results waits for no more loads than this.
const MAX_LOADS: usize = 4;
/// A job that needs more pages than this is doing more than to descend a tree.
const SINGLE_PAGE_LOADS: u32 = 3;

impl<C> Journal<C> {
    /// Loads the rows of a job, and those of the jobs behind it.
    pub(super) fn load(&mut self, mut job: BatchJob<C>) {
        let Batch { has_jobs, loaded_bytes, loads, .. } = self.batch;
        let ready = job.ready.keys;
        let is_full = loaded_bytes >= self.config.entry_bytes;
        let ahead = self.read_ahead(&mut job);
        self.queue.push_front(job);
        if has_jobs && (loads >= MAX_LOADS || is_full) {
            return self.close_batch();
        }
        let jobs = if is_full { 1 } else { self.config.load_keys };
        let declared = self.queue.iter().take(jobs).flat_map(|job| &job.keys).skip(ready);
        let missing = declared.chain(&ahead).filter(|key| lookup(self.layers(), key).is_none());
        let keys: BTreeSet<_> = missing.take(self.config.load_keys).cloned().collect();
        let get = Io::Get(keys.iter().cloned().collect());
        self.start(get, Pending::Load(keys.into_iter().collect()));
        self.batch.is_waiting = true;
        self.batch.loads += 1;
    }

    /// The neighbours of the page that a job lacks, four times as many with each load. Without a
    /// cache, every page of a large value would otherwise take a round trip.
    fn read_ahead(&self, job: &mut BatchJob<C>) -> Vec<Bytes> {
        let Some(page) = job.keys.get(job.ready.keys).filter(|key| Kind::Page.holds(key)) else {
            return Vec::new();
        };
        if self.cache.is_some() || self.batch.loaded_bytes >= self.limit_bytes(job) {
            return Vec::new();
        }
        job.page_loads += 1;
        let count = 4_u32.saturating_pow(job.page_loads.saturating_sub(SINGLE_PAGE_LOADS));
        pages_around(page, count.min(self.config.load_keys as u32))
    }

    pub(super) fn load_page(&mut self, job: BatchJob<C>, range: Range) {
        if self.batch.has_jobs && self.batch.loads >= MAX_LOADS {
            self.queue.push_front(job);
            return self.close_batch();
        }
        self.batch.loads += 1;
        let scan = Scan::new(range.kind(), range);
        self.start(Io::Scan(scan.registers([&self.flushing, &self.dirty])), Pending::PageOfQueued);
        self.queue.push_front(BatchJob {
            scan: Some(Box::new(scan)),
            ticket: Some(self.last_ticket),
            ..job
        });
        self.batch.is_waiting = true;
    }
}
