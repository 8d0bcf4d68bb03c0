//! Baselines let an application save a summary of the data from time to time, and bring it up to
//! date after a crash by reading only what has changed.

use core::ops::{Range, RangeBounds};

use super::page::{Page, PageOptions};
use super::read;
use crate::db::{Builder, Db};
use crate::error::{Error, Result};
use crate::iter::Edges;
use crate::key::Sequence;

impl Builder {
    /// Continues [baselines](Db::add_baseline) of the previous opening. The database does not store
    /// them, so pass only those that were not released, or their old values may be wrong.
    pub fn baselines(mut self, baselines: impl IntoIterator<Item = Sequence>) -> Self {
        self.opening.baselines.extend(baselines);
        self
    }
}

impl Db {
    /// Makes the current sequence number a *baseline*, and returns it. Compaction keeps the values
    /// that all keys have now. Unlike with a snapshot, compaction filters still apply to them, and
    /// the space of older garbage is still reclaimed.
    pub fn add_baseline(&self) -> Sequence {
        let mut baselines = self.engine().snapshots.baselines();
        // Under the lock: a compaction sees this baseline, or keeps a number that is no higher.
        let sequence = self.sequence();
        baselines.insert(sequence);
        sequence
    }

    /// Releases all baselines but these.
    pub fn retain_baselines(&self, kept: &[Sequence]) {
        self.engine().snapshots.baselines().retain(|baseline| kept.contains(baseline));
    }

    /// Visits one page of the keys that were written or deleted between two baselines, with their
    /// value at each. The old values count towards `limit_bytes` too.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt, and with [`Error::Invalid`] if either number is no
    /// baseline.
    pub fn visit_changes<K: AsRef<[u8]> + ?Sized>(
        &self,
        range: impl RangeBounds<K>,
        between: Range<Sequence>,
        limit_bytes: usize,
        mut visit: impl FnMut(&[u8], Option<&[u8]>, Option<&[u8]>),
    ) -> Result<Page> {
        // The view comes first, so that it predates any compaction without these baselines.
        let view = self.engine().views.load();
        let is_kept = |sequence| self.engine().snapshots.baselines().contains(&sequence);
        if !is_kept(between.start) || !is_kept(between.end) {
            return Err(Error::Invalid("changes can only be read between two baselines"));
        }
        let mut old_bytes = 0;
        let mut result = Ok(());
        let options = PageOptions::new(limit_bytes).since(between.start);
        let mut page =
            view.visit_page(between.end, &Edges::new(&range), options, None, |key, new| {
                result = read(&view, key, between.start).map(|old| {
                    old_bytes += old.as_ref().map_or(0, |old| old.len());
                    visit(key, old.as_deref(), new);
                });
                result.is_ok() && old_bytes < limit_bytes
            })?;
        page.examined_bytes += old_bytes as u64;
        result.map(|()| page)
    }
}
