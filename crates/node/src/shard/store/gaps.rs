//! The *gaps* of `lww` and `causal` keyspaces: spans of keys in which scans have found many
//! tombstones or expired values, and no live value. Later scans skip them. A tombstone stays for
//! minutes, and each scan would otherwise read and send it again.
//!
//! A gap says only that this replica has no live value there. Its tombstones may still be needed to
//! hide another replica's value. The coordinator detects that, and then reads without skipping.

use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use kvorum_journal::Gaps;
use kvorum_record::{KeyRange, Record, StoredKey};

use crate::shard::context::Context;
use crate::{LogSeq, Page, PlacementMutant, ScanSince};

/// The most gaps of a shard. A keyspace with placement `key` can need one in each partition.
const MAX_GAPS: usize = 1024;
/// A full set keeps its longest gaps, even after their tombstones are purged. So it is cleared
/// once it is this old, which is about the time for which a tombstone stays.
const MAX_AGE_WHEN_FULL: Duration = Duration::from_mins(10);
/// The most gaps that one page skips. Each costs a read of the engine.
const MAX_SKIPPED: usize = 32;
/// The longest key at which a gap may start or end, so that all gaps take about 2 MiB at most.
const MAX_BOUND_BYTES: usize = 1100;
/// The memory for the keys of recent writes.
const RECENT_BYTES: usize = 128 << 10;
/// The keys of writes are no longer recorded once this many have passed without a scan that needed
/// them, so that a shard without such scans does not copy each key.
const MAX_UNNEEDED_WRITES: usize = 1 << 16;
/// A value enters a gap this long after its expiry. A coordinator whose clock lags by less does not
/// make the replica forget its gaps. Safety does not depend on it.
const EXPIRY_MARGIN_MS: u64 = 1000;

#[derive(Debug)]
pub(super) struct StoredGaps {
    gaps: Gaps,
    /// When a full set was last cleared.
    cleared_at: Duration,
    /// All values in the gaps have expired by this time.
    expired_by_ms: u64,
    /// Set while scans meet long runs of tombstones.
    recent: Option<RecentWrites>,
    /// The number of backfills so far. They store values without the log.
    backfills: u64,
}

/// The keys that have recently got a value. A scan that ran at the same time may have missed them.
#[derive(Debug)]
struct RecentWrites {
    /// `keys` has every append of a value after this position of the log.
    complete_after: LogSeq,
    keys: VecDeque<(LogSeq, StoredKey)>,
    bytes: usize,
    /// The number of writes since a scan last needed `keys`.
    unneeded: usize,
}

/// One read of the engine that may skip gaps, and the state of the store when it began.
#[derive(Debug)]
pub(crate) struct SkippingRead {
    /// Whether the read leaves out a part of its range.
    pub(crate) skips: bool,
    range: KeyRange,
    reverse: bool,
    as_of_ms: u64,
    /// The read sees all appends up to here.
    durable: LogSeq,
    backfills: u64,
    /// The value of [`StoredGaps::expired_by_ms`] that holds for the skipped gaps.
    expired_by_ms: u64,
}

impl Default for StoredGaps {
    fn default() -> Self {
        Self {
            gaps: Gaps::new(MAX_GAPS),
            cleared_at: Duration::ZERO,
            expired_by_ms: 0,
            recent: None,
            backfills: 0,
        }
    }
}

impl StoredGaps {
    /// Accounts for an append.
    pub(super) fn appended(&mut self, cx: &Context, key: &StoredKey, record: &Record, seq: LogSeq) {
        // A value that seems expired counts too, because a coordinator may have an earlier time.
        if record.is_strong() || !record.is_live(0) {
            return;
        }
        if !cx.omits_placement(PlacementMutant::WritesLeaveGaps) {
            self.gaps.fill(key.as_bytes(), cx.limits().min_gap_tombstones);
        }
        if let Some(recent) = &mut self.recent {
            recent.push(seq, key);
            if recent.unneeded > MAX_UNNEEDED_WRITES {
                self.recent = None;
            }
        }
    }

    /// Accounts for a backfill, whose values may lie in any gap, or in the range of a running read.
    pub(super) fn backfilled(&mut self) {
        self.backfills += 1;
        self.forget();
    }

    fn forget(&mut self) {
        self.gaps = Gaps::new(MAX_GAPS);
        self.expired_by_ms = 0;
    }

    /// Makes a scan skip the gaps in its range. `as_of_ms` is the time of its coordinator.
    pub(super) fn begin_read(
        &mut self,
        scan: &mut ScanSince,
        as_of_ms: u64,
        durable: LogSeq,
    ) -> SkippingRead {
        // For this coordinator, a value in a gap may not have expired yet.
        if as_of_ms < self.expired_by_ms {
            self.forget();
        }
        if let Some(keys) = half_open(&scan.range) {
            let gaps = self.gaps.near(&keys.start, &keys.end);
            let gaps = gaps.filter(|gap| gap.start < keys.end && keys.start < gap.end);
            scan.gaps = if scan.reverse {
                gaps.rev().take(MAX_SKIPPED).collect()
            } else {
                gaps.take(MAX_SKIPPED).collect()
            };
        }
        SkippingRead {
            skips: !scan.gaps.is_empty(),
            range: scan.range.clone(),
            reverse: scan.reverse,
            as_of_ms,
            durable,
            backfills: self.backfills,
            expired_by_ms: self.expired_by_ms,
        }
    }

    /// Notes the runs without a live value in the engine's page. `appended` is the end of the log.
    pub(super) fn learn(
        &mut self,
        cx: &Context,
        read: &SkippingRead,
        page: &Page,
        appended: LogSeq,
    ) {
        let min_tombstones = cx.limits().min_gap_tombstones;
        let expired_by_ms = read.as_of_ms.min(cx.unix_ms()).saturating_sub(EXPIRY_MARGIN_MS);
        if page.rows.iter().all(|(_, record)| record.is_live(expired_by_ms)) {
            return;
        }
        let Some(covered) = read.covered_by(page) else { return };
        let (mut live, mut dead) = (Vec::new(), Vec::new());
        for (key, record) in &page.rows {
            let keys = if record.is_live(expired_by_ms) { &mut live } else { &mut dead };
            keys.push(key.as_bytes());
        }
        if dead.len() < min_tombstones && !self.is_near_gap(&covered) {
            return;
        }
        if self.gaps.is_full() && cx.now().elapsed >= self.cleared_at + MAX_AGE_WHEN_FULL {
            self.forget();
            self.cleared_at = cx.now().elapsed;
        }

        // The read may have missed any write that was not durable when it began. That write has
        // split the gaps of its time, but would not split a new one, which would then hide it.
        let recent = self.recent.get_or_insert_with(|| RecentWrites::after(appended));
        recent.unneeded = 0;
        if recent.complete_after > read.durable || read.backfills != self.backfills {
            return;
        }
        let missed = recent.keys.iter().filter(|(seq, _)| *seq > read.durable);
        live.extend(missed.map(|(_, key)| key.as_bytes()).filter(|key| covered.contains(*key)));
        live.sort_unstable();
        dead.sort_unstable();

        for run in dead.chunk_by(|left, right| rank(&live, left) == rank(&live, right)) {
            let next = rank(&live, run[0]);
            let start = match next.checked_sub(1) {
                Some(previous) => successor(live[previous]),
                None => covered.start.clone(),
            };
            let end = live.get(next).copied().unwrap_or(&covered.end);
            let is_worthwhile =
                run.len() >= min_tombstones || self.gaps.near(&start, end).next().is_some();
            if is_worthwhile && start < *end && start.len().max(end.len()) <= MAX_BOUND_BYTES {
                // The keys are copied, because they may share a buffer with a whole message.
                let span = Bytes::copy_from_slice(&start)..Bytes::copy_from_slice(end);
                self.gaps.insert(span, run.len());
            }
        }

        // The new gaps include those that the read has skipped, even if they are forgotten by now.
        self.expired_by_ms = self.expired_by_ms.max(read.expired_by_ms);
        let has_expired = |record: &Record| record.is_live(0) && !record.is_live(expired_by_ms);
        if page.rows.iter().any(|(_, record)| has_expired(record)) {
            self.expired_by_ms = self.expired_by_ms.max(expired_by_ms);
        }
    }

    fn is_near_gap(&self, keys: &Range<Bytes>) -> bool {
        self.gaps.near(&keys.start, &keys.end).next().is_some()
    }
}

impl RecentWrites {
    fn after(appended: LogSeq) -> Self {
        Self { complete_after: appended, keys: VecDeque::new(), bytes: 0, unneeded: 0 }
    }

    fn push(&mut self, seq: LogSeq, key: &StoredKey) {
        let weight = |key: &StoredKey| key.as_bytes().len() + size_of::<(LogSeq, StoredKey)>();
        self.unneeded += 1;
        self.bytes += weight(key);
        self.keys.push_back((seq, key.detached()));
        while self.bytes > RECENT_BYTES
            && let Some((oldest_seq, oldest)) = self.keys.pop_front()
        {
            self.bytes -= weight(&oldest);
            self.complete_after = oldest_seq;
        }
    }
}

impl SkippingRead {
    /// The keys for which the page has every record, except for those in the skipped gaps.
    fn covered_by(&self, page: &Page) -> Option<Range<Bytes>> {
        let mut keys = half_open(&self.range)?;
        if page.more {
            let (last, _) = page.rows.last()?;
            if self.reverse {
                keys.start = last.as_bytes().clone();
            } else {
                keys.end = successor(last.as_bytes());
            }
        }
        Some(keys)
    }
}

/// The number of keys in `sorted` that are below `key`.
fn rank(sorted: &[&Bytes], key: &Bytes) -> usize {
    sorted.partition_point(|other| *other < key)
}

/// The lowest key above `key`.
fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The same keys, with an inclusive start. `None` if the range has no end.
fn half_open(range: &KeyRange) -> Option<Range<Bytes>> {
    let start = if range.after_start { successor(&range.start) } else { range.start.clone() };
    Some(start..range.end.clone()?)
}
