//! Scans that are bounded by what they examine: since a sequence number, or in either direction.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_record::{ActorId, KeyRange, Record, StoredKey};
use kvorum_vclock::{Dot, Timestamp};

use crate::message::RangeOrder;
use crate::{Op, Page, Rows, ShardEffect, row_weight};

/// A request for one [`ScanPage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanSince {
    /// The range.
    pub range: KeyRange,
    /// Only entries with a higher sequence number are returned.
    pub since: u64,
    /// The page ends once entries of this size have been examined, whether returned or not.
    pub limit_bytes: u32,
    /// Whether to read from the files instead of the caches, and to check their metadata too.
    pub verify: bool,
    /// Whether the page starts at the highest key.
    pub reverse: bool,
    /// The page also ends after this many records that are live at `as_of_ms`.
    pub limit_rows: u32,
    /// Milliseconds since the Unix epoch.
    pub as_of_ms: u64,
    /// Whether the rows of a journal may be replaced by their [summaries](Record::summary_of_row).
    pub allows_summaries: bool,
    /// Spans of stored keys that the page may leave out, in the order of the scan. Engines ignore
    /// them, and [`ScanSince::read_around_gaps`] skips them.
    pub gaps: Vec<Range<Bytes>>,
}

impl ScanSince {
    /// A scan that may use the caches.
    #[must_use]
    pub fn new(range: KeyRange, since: u64, limit_bytes: u32) -> Self {
        Self {
            range,
            since,
            limit_bytes,
            verify: false,
            reverse: false,
            limit_rows: u32::MAX,
            as_of_ms: 0,
            allows_summaries: false,
            gaps: Vec::new(),
        }
    }

    /// Reads the page, with one call of `read` for each part of the range between the gaps.
    ///
    /// # Errors
    /// A call of `read` has failed.
    pub fn read_around_gaps(
        mut self,
        mut read: impl FnMut(&Self) -> Result<ScanPage, StoreError>,
    ) -> Result<ScanPage, StoreError> {
        if self.gaps.is_empty() {
            return read(&self);
        }
        let mut page = ScanPage::default();
        for range in self.parts_between_gaps() {
            if self.limit_rows == 0 || self.limit_bytes == 0 {
                page.resume_after = page.rows.last().map(|(key, _)| key.clone());
                assert!(page.resume_after.is_some(), "only rows can use up the limits of a page");
                break;
            }
            self.range = range;
            let mut part = read(&self)?;
            if !part.rows.is_empty() {
                let live = part.rows.iter().filter(|(_, record)| record.is_live(self.as_of_ms));
                self.limit_rows = less(self.limit_rows, live.count() as u64);
                self.limit_bytes = less(self.limit_bytes, part.examined_bytes);
            }
            page.rows.append(&mut part.rows);
            page.examined_bytes += part.examined_bytes;
            if part.resume_after.is_some() {
                page.resume_after = part.resume_after;
                break;
            }
        }
        Ok(page)
    }

    /// Takes the gaps out of the range. Returns the parts that remain, in the order of the scan.
    fn parts_between_gaps(&mut self) -> Vec<KeyRange> {
        let mut gaps = core::mem::take(&mut self.gaps);
        if self.reverse {
            gaps.reverse();
        }
        let mut parts = Vec::new();
        let mut rest = self.range.clone();
        for gap in gaps {
            let end = rest.end.clone().into_iter().chain([gap.start]).min();
            parts.push(KeyRange { end, ..rest.clone() });
            if gap.end > rest.start {
                rest.start = gap.end;
                rest.after_start = false;
            }
        }
        parts.push(rest);
        // A gap can extend beyond either end of the range.
        parts.retain(|part| part.end.as_ref().is_none_or(|end| part.start < *end));
        if self.reverse {
            parts.reverse();
        }
        parts
    }

    /// Reads a replica's page for a coordinator.
    pub(crate) fn in_order(self, order: Option<RangeOrder>, as_of_ms: u64) -> Self {
        let Some(RangeOrder { reverse, limit_rows }) = order else { return self };
        Self { reverse, limit_rows: limit_rows.max(1), as_of_ms, ..self }
    }

    /// A plain scan where that suffices, because every store has it.
    pub(crate) fn effect(self, op: Op, until: Duration) -> ShardEffect {
        match self {
            Self {
                range,
                since: 0,
                limit_bytes,
                verify: false,
                reverse: false,
                limit_rows: u32::MAX,
                as_of_ms: 0,
                allows_summaries: false,
                gaps,
            } if gaps.is_empty() => ShardEffect::Scan { op, range, limit_bytes, until },
            scan => ShardEffect::ScanSince { op, scan: Box::new(scan), until },
        }
    }
}

/// What remains of a limit after `used` of it. `u32::MAX` stands for no limit, and stays.
fn less(limit: u32, used: u64) -> u32 {
    if limit == u32::MAX {
        return limit;
    }
    limit.saturating_sub(used.try_into().unwrap_or(u32::MAX))
}

/// The result of a [`ScanSince`]. It can be empty although the range continues.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScanPage {
    /// The entries, in the order of the scan.
    pub rows: Rows,
    /// The last key examined; `None` if the range is finished.
    pub resume_after: Option<StoredKey>,
    /// The size of all entries examined.
    pub examined_bytes: u64,
}

/// The result of a [`ShardEffect::ScanChanges`]. It can be empty although the range continues.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChangePage {
    /// Each key, with its old and its new record.
    pub changes: Vec<(StoredKey, Option<Record>, Option<Record>)>,
    /// The last key examined; `None` if the range is finished.
    pub resume_after: Option<StoredKey>,
    /// The size of all entries examined.
    pub examined_bytes: u64,
}

/// Stands for a key without a record to show, at which a page may end. Any record supersedes it.
pub(crate) fn oldest_tombstone() -> Record {
    Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(0) }, None, None)
}

impl ScanPage {
    pub(crate) fn into_page(self) -> Page {
        let Self { mut rows, resume_after, .. } = self;
        let more = resume_after.is_some();
        let end = resume_after.filter(|end| rows.last().is_none_or(|(last, _)| last != end));
        rows.extend(end.map(|key| (key, oldest_tombstone())));
        Page { rows, more }
    }

    pub(crate) fn of(Page { rows, more }: Page) -> Self {
        let resume_after = rows.last().filter(|_| more).map(|(key, _)| key.clone());
        let examined_bytes = rows.iter().map(|(key, record)| row_weight(key, record) as u64).sum();
        Self { rows, resume_after, examined_bytes }
    }
}
