//! The statistics that a journal reports to the component that decides on splits and moves.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use prost::{Enumeration, Message};

use crate::capacity::Weighed;
use crate::format::peer::{Body, ReportRequest};
use crate::range::map::Assignment;
use crate::{Page, PeerRequest, Range, RangeMap, Row, Transaction};

/// A journal keeps this many samples of its calls, and takes at most one per [`SAMPLE_INTERVAL`] on
/// average.
const MAX_SAMPLES: usize = 1024;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(4);
/// A sample has at most this many keys, each shortened to [`SAMPLE_KEY_BYTES`].
const SAMPLE_KEYS: usize = 6;
const SAMPLE_KEY_BYTES: usize = 128;
const RATE_INTERVAL: Duration = Duration::from_secs(2);
const BUCKETS_PER_PAGE: usize = 16;

/// The state of a journal that shares its key space. A quorum has confirmed that the leader which
/// reports it was current.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct RangeReport {
    #[prost(message, repeated, tag = "1")]
    pub(crate) ranges: Vec<Assignment>,
    /// The number of the journal's keys.
    #[prost(uint64, tag = "2")]
    pub keys: u64,
    /// The [size](crate::Fill::bytes) of its rows; `None` without a size limit, and while the
    /// journal is counting them.
    #[prost(uint64, optional, tag = "3")]
    pub bytes: Option<u64>,
    /// The recent rate of its [calls](Transaction::note_call).
    #[prost(uint64, tag = "4")]
    pub calls_per_second: u64,
    /// The range that the journal is taking over, if any.
    #[prost(message, optional, tag = "5")]
    pub incoming: Option<IncomingMove>,
    /// Whether the journal has yet to delete the rows of a range that it does not own.
    #[prost(bool, tag = "6")]
    pub has_leftovers: bool,
    /// Some recent calls, if they were asked for.
    #[prost(message, repeated, tag = "7")]
    pub samples: Vec<Sample>,
    /// The journals that have lately copied rows from this one. They may be in no map yet, because
    /// a new journal owns nothing before its first handover.
    #[prost(uint32, repeated, tag = "8")]
    pub targets: Vec<u32>,
    /// Whether the journal has a [loss](crate::Journal::has_loss).
    #[prost(bool, tag = "9")]
    pub has_loss: bool,
    /// Whether the journal may still find one, because some others have yet to respond to it.
    #[prost(bool, tag = "10")]
    pub is_comparing: bool,
    /// The move into the journal that was [cancelled](PeerRequest::cancel) in the last ten minutes,
    /// unless another has begun since, or the leader has changed.
    #[prost(message, optional, tag = "21")]
    pub cancelled: Option<IncomingMove>,
}

/// A move in progress.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct IncomingMove {
    /// The range that is moving.
    #[prost(message, required, tag = "1")]
    pub range: Range,
    /// The journal that still owns it.
    #[prost(uint32, tag = "2")]
    pub source: u32,
    /// The number of keys that have been copied so far.
    #[prost(uint64, tag = "3")]
    pub keys: u64,
    /// The size of the copied rows.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// Why the move has made no progress for some seconds.
    #[prost(enumeration = "MoveWait", tag = "17")]
    pub wait: i32,
}

/// What a move waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum MoveWait {
    /// It makes progress.
    Nothing = 0,
    /// The source does not respond.
    Source = 1,
    /// The target does not respond. Only its caller can find that out.
    Target = 2,
    /// The target's caller [does not let it go on](crate::Conditions::may_move), as on a full disk.
    Space = 3,
    /// That caller [grants it no rows](crate::Conditions::move_rows).
    Rate = 4,
    /// The target is still deleting an older copy of the range.
    Leftovers = 5,
    /// Transactions hold locks that the handover needs.
    Locks = 6,
    /// The source has yet to deliver earlier notices.
    Notices = 7,
    /// The source changes faster than the target reads its feed.
    Changes = 8,
}

/// Keys that one call has used together.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Sample {
    /// Some of the keys, sorted. They include the lowest and the highest, and long ones are
    /// shortened.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub keys: Vec<Bytes>,
}

/// The sizes of the rows at the start of a range.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Sizes {
    /// The keys in groups of neighbours, in key order.
    #[prost(message, repeated, tag = "1")]
    pub buckets: Vec<Bucket>,
    /// The last key that the buckets cover; `None` if they reach the end of the range.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub resume_after: Option<Bytes>,
}

/// A group of consecutive keys: how many they are, and the total size of their rows.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Bucket {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    /// The number of keys.
    #[prost(uint64, tag = "2")]
    pub keys: u64,
    /// The [size](crate::Fill::bytes) of their rows.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}

impl PeerRequest {
    /// Asks for a [`RangeReport`].
    #[must_use]
    pub fn report(wants_samples: bool) -> Self {
        let request = ReportRequest { wants_samples, ..ReportRequest::default() };
        Self { body: Some(Body::Report(Box::new(request))) }
    }

    /// Like [`report`](Self::report), and also has the receiving journal take `range` over from
    /// `owner`, unless it is already taking a range over, or owns some of the keys. The move
    /// survives failovers. It is given up if the owner loses some of those keys, or has trimmed
    /// changes that the move needs.
    #[must_use]
    pub fn pull(range: &Range, owner: u32) -> Self {
        let bounds =
            Range { start: range.start.clone(), end: range.end.clone(), ..Range::default() };
        let request =
            ReportRequest { pull: Some(bounds), source: owner, ..ReportRequest::default() };
        Self { body: Some(Body::Report(Box::new(request))) }
    }

    /// Like [`report`](Self::report), and also has the receiving journal give up its move of
    /// exactly this range, and delete its copy. The report's map tells whether that came too late.
    #[must_use]
    pub fn cancel(range: &Range) -> Self {
        let request = ReportRequest { cancel: Some(range.clone()), ..ReportRequest::default() };
        Self { body: Some(Body::Report(Box::new(request))) }
    }

    /// Asks for the [`Sizes`] of a range that the journal owns.
    #[must_use]
    pub fn measure(range: Range) -> Self {
        Self { body: Some(Body::Measure(range)) }
    }
}

impl RangeReport {
    /// The journal's map, which is exact for its own ranges. `None` if the report is malformed.
    #[must_use]
    pub fn ranges(&self) -> Option<RangeMap> {
        RangeMap::from_assignments(self.ranges.clone())
    }
}

impl Sizes {
    pub(crate) fn of(page: Page, paged_bytes: fn(&Row) -> u64) -> Self {
        let mut buckets = Vec::new();
        for rows in page.rows.chunks(page.rows.len().div_ceil(BUCKETS_PER_PAGE).max(1)) {
            let sizes = rows.iter().map(|found| Weighed::of(&found.key, &found.row, paged_bytes));
            let bytes = sizes.map(|weighed| weighed.bytes).sum();
            buckets.push(Bucket { start: rows[0].key.clone(), keys: rows.len() as u64, bytes });
        }
        Self { buckets, resume_after: page.resume_after }
    }
}

/// The calls that one evaluation has [noted](Transaction::note_call).
#[derive(Debug, Default)]
pub(crate) struct Calls {
    count: u64,
    /// `None` unless the evaluation is sampled.
    samples: Option<Vec<Sample>>,
}

/// Measures the rate of a journal's calls, and keeps samples of their keys.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    /// The number of calls since `counted_from`. `rate` is that of the interval before.
    calls: u64,
    counted_from: Duration,
    rate: u64,
    pub(crate) samples: VecDeque<Sample>,
    next_at: Duration,
}

impl Transaction<'_> {
    /// Notes the keys that one command or transaction uses together, so that splits can keep them
    /// in one journal. An evaluation that runs several independent commands should note each.
    pub fn note_call<'k>(&mut self, keys: impl IntoIterator<Item = &'k Bytes>) {
        self.calls.count += 1;
        let Some(samples) = &mut self.calls.samples else { return };
        let mut keys: Vec<_> = keys.into_iter().collect();
        keys.sort_unstable();
        keys.dedup();
        let Some(last) = keys.pop() else { return };
        let some = keys.iter().step_by(keys.len().div_ceil(SAMPLE_KEYS - 1).max(1));
        let cut = |key: &&Bytes| Bytes::copy_from_slice(&key[..key.len().min(SAMPLE_KEY_BYTES)]);
        samples.push(Sample { keys: some.chain([&last]).map(cut).collect() });
    }
}

impl Sampler {
    pub(crate) fn begin(&self, now: Duration) -> Calls {
        Calls { count: 0, samples: if now >= self.next_at { Some(Vec::new()) } else { None } }
    }

    pub(crate) fn calls_per_second(&mut self, now: Duration) -> u64 {
        let elapsed = now.saturating_sub(self.counted_from);
        if elapsed >= RATE_INTERVAL {
            self.rate = core::mem::take(&mut self.calls) * 1000 / elapsed.as_millis() as u64;
            self.counted_from = now;
        }
        self.rate
    }

    pub(crate) fn add(&mut self, calls: Calls, now: Duration) {
        self.calls_per_second(now);
        self.calls += calls.count;
        let Some(mut samples) = calls.samples else { return };
        // Limit the samples of one evaluation, so that a long pipeline does not displace all
        // others.
        samples.truncate(MAX_SAMPLES / 32);
        self.next_at = now + SAMPLE_INTERVAL * samples.len() as u32;
        self.samples.extend(samples);
        self.samples.drain(..self.samples.len().saturating_sub(MAX_SAMPLES));
    }
}
