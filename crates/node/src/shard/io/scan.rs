//! Scans that skip what was stored up to a sequence number.

use core::time::Duration;

use crate::{KeyRange, Op, Page, Rows, ShardEffect, StoredKey, row_weight};

/// A request for one [`ScanPage`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScanSince {
    /// The range.
    pub range: KeyRange,
    /// Only entries with a higher sequence number are returned.
    pub since: u64,
    /// The page ends once entries of this size have been examined, whether returned or not.
    pub limit_bytes: u32,
    /// Whether to read from the files instead of the caches, and to check their metadata too.
    pub verify: bool,
}

impl ScanSince {
    /// A scan that may use the caches.
    #[must_use]
    pub fn new(range: KeyRange, since: u64, limit_bytes: u32) -> Self {
        Self { range, since, limit_bytes, verify: false }
    }

    /// A plain scan where that suffices, because every store has it.
    pub(crate) fn effect(self, op: Op, until: Duration) -> ShardEffect {
        match self {
            Self { range, since: 0, limit_bytes, verify: false } => {
                ShardEffect::Scan { op, range, limit_bytes, until }
            }
            scan => ShardEffect::ScanSince { op, scan: Box::new(scan), until },
        }
    }
}

/// The result of a [`ScanSince`]. It can be empty although the range continues.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ScanPage {
    /// The entries, in key order.
    pub rows: Rows,
    /// The last key examined; `None` if the range is finished.
    pub resume_after: Option<StoredKey>,
    /// The size of all entries examined.
    pub examined_bytes: u64,
}

impl ScanPage {
    pub(crate) fn of(Page { rows, more }: Page) -> Self {
        let resume_after = rows.last().filter(|_| more).map(|(key, _)| key.clone());
        let examined_bytes = rows.iter().map(|(key, record)| row_weight(key, record) as u64).sum();
        Self { rows, resume_after, examined_bytes }
    }
}
