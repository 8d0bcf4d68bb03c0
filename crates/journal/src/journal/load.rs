//! Loads the rows and pages that the first job of the queue needs. No other job runs meanwhile.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::batch::Batch;
use super::{BatchJob, Journal, Pending};
use crate::extent::pages_around;
use crate::format::{Kind, decode};
use crate::transaction::lookup;
use crate::{Corrupt, Found, Io, Mutant};

/// A batch that has finished jobs waits for at most this many loads. It is then sent, so that their
/// replies are not delayed further.
pub(super) const MAX_LOADS: usize = 4;
/// Descending a tree takes about this many loads of one page. A job that needs more is probably
/// reading much of a value, so further loads read ahead.
const SINGLE_PAGE_LOADS: u32 = 3;

impl<C> Journal<C> {
    /// Starts to load a job's rows. If the batch has room, the same read also fetches the declared
    /// rows of later jobs.
    pub(super) fn load(&mut self, mut job: BatchJob<C>) {
        let Batch { has_jobs, loaded_bytes, loads, .. } = self.batch;
        let ready = job.ready.keys;
        let is_full = loaded_bytes >= self.config.entry_bytes;
        let ahead = self.read_ahead(&mut job);
        self.queue.push_front(job);
        if has_jobs && (loads >= MAX_LOADS || is_full) {
            self.batch.is_closed = true;
            return;
        }
        let jobs = if is_full { 1 } else { self.config.load_keys };
        let declared = self.queue.iter().take(jobs).flat_map(|job| &job.keys).skip(ready);
        // Never load a row that the batch in flight writes. The load could return the old value.
        // After the commit, that would hide the new one, because loaded rows take precedence over
        // committed ones.
        let is_missing = |key: &&Bytes| {
            lookup(self.layers(), key).is_none()
                || self.config.omits(Mutant::LoadSentRows)
                    && self.sent.written.rows().contains_key(*key)
        };
        let missing = declared.chain(&ahead).filter(is_missing);
        let keys: BTreeSet<_> = missing.take(self.config.load_keys).cloned().collect();
        let get = Io::Get(keys.iter().cloned().collect());
        self.start(get, Pending::Load(keys.into_iter().collect()));
        self.batch.is_loading = true;
        self.batch.loads += 1;
    }

    pub(super) fn on_load(&mut self, keys: Vec<Bytes>, found: Found) -> Result<(), Corrupt> {
        assert!(self.batch.is_loading, "a batch outlasts its loads");
        self.batch.is_loading = false;
        let last = found.resume_after.as_deref();
        let read = keys.into_iter().filter(|key| last.is_none_or(|last| key[..] <= *last));
        self.batch.loaded.extend(read.map(|key| (key, None)));
        for (key, value) in found.records {
            self.batch.loaded_bytes += value.len();
            self.batch.loaded.insert(key, Some(decode(value)?));
        }
        Ok(())
    }

    /// The neighbours of the page that a job needs, to be loaded with it: four times as many with
    /// each load. Without a cache, each page of a large value would otherwise take a round trip.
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
}
