//! Scans that are bounded by what they examine: since a sequence number, or in either direction.

use core::time::Duration;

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
        }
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
            } => ShardEffect::Scan { op, range, limit_bytes, until },
            scan => ShardEffect::ScanSince { op, scan: Box::new(scan), until },
        }
    }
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
