//! *Gaps* are spans of registers in which scans have found many tombstones, and no row. Later scans
//! skip them. A tombstone stays for minutes, and each scan would otherwise read it again.
//!
//! A gap describes only the stored registers, which nothing but this leader's flushes can change.
//! Newer rows are in the unflushed tables, which every scan overlays.

use bytes::Bytes;

use crate::format::Kind;
use crate::range::successor;
use crate::table::Table;
use crate::{Config, Found, Range};

/// The most gaps that a journal remembers.
pub(crate) const MAX_GAPS: usize = 32;

/// A bounded set of gaps. Kvorum's replicas also keep one for the keyspaces without a journal.
#[doc(hidden)]
#[derive(Debug)]
pub struct Gaps {
    /// In key order. They neither overlap nor touch.
    sorted: Vec<Gap>,
    /// Beyond this many gaps, the one with the fewest tombstones is forgotten.
    capacity: usize,
}

/// The registers with `start <= register < end`.
#[derive(Debug)]
struct Gap {
    start: Bytes,
    end: Bytes,
    /// An estimate, which decides only whether the gap is worth keeping.
    tombstones: usize,
}

/// A range of registers, divided at its first gap.
#[derive(Debug, PartialEq)]
pub(crate) struct Division {
    /// The registers to read first. It is empty if a gap covers the whole range.
    pub(crate) first: Range,
    /// The registers behind the gap at which `first` ends, if there are any.
    pub(crate) rest: Option<Range>,
}

impl Gaps {
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self { sorted: Vec::new(), capacity }
    }

    #[must_use]
    pub fn is_full(&self) -> bool {
        self.sorted.len() >= self.capacity
    }

    /// The gaps that overlap or touch the keys from `start` to `end`, in key order.
    pub fn near<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = core::ops::Range<Bytes>> + use<'a> {
        let first = self.sorted.partition_point(|gap| gap.end[..] < *start);
        let count = self.sorted[first..].partition_point(|gap| gap.start[..] <= *end);
        self.sorted[first..][..count].iter().map(|gap| gap.start.clone()..gap.end.clone())
    }

    /// Divides a range in its direction. A gap at its beginning is in neither part.
    pub(crate) fn divide(&self, range: Range) -> Division {
        let mut first = range;
        let mut gaps = first.in_direction(self.sorted.iter());
        while let Some(gap) = gaps.find(|gap| gap.overlaps(&first)) {
            let mut below = first.clone();
            below.end = Some(gap.start.clone());
            let mut above = first.clone();
            above.start = gap.end.clone();
            let (near, far) = if first.reverse { (above, below) } else { (below, above) };
            if !near.is_empty() {
                return Division { first: near, rest: Some(far).filter(|far| !far.is_empty()) };
            }
            first = far;
        }
        if first.is_empty() {
            first.end = Some(first.start.clone());
        }
        Division { first, rest: None }
    }

    /// Notes the runs of tombstones that a read of `range` has found. No flush may have ended since
    /// the read began. `flushing` has the rows of the one that is running.
    pub(crate) fn learn(
        &mut self,
        range: &Range,
        found: &Found,
        flushing: &Table,
        config: &Config,
    ) {
        if found.tombstones.is_empty() || !Kind::Row.holds(&range.start) {
            return;
        }
        let mut covered = range.clone();
        if let Some(last) = &found.resume_after {
            covered.stop_after(last);
        }
        let rows: Vec<_> = range.in_direction(found.records.iter().map(|(key, _)| key)).collect();
        let tombstones: Vec<_> = range.in_direction(found.tombstones.iter()).collect();
        let rows_below = |key: &Bytes| rows.partition_point(|row| *row < key);
        for run in tombstones.chunk_by(|left, right| rows_below(left) == rows_below(right)) {
            // A run at an edge of the read continues the gap that touches that edge.
            let lower = self.sorted.iter().find(|gap| gap.end == covered.start);
            let lower = lower.filter(|_| rows_below(run[0]) == 0);
            let upper = self.sorted.iter().find(|gap| Some(&gap.start) == covered.end.as_ref());
            let upper = upper.filter(|_| rows_below(run[0]) == rows.len());
            if run.len() < config.min_gap_tombstones && lower.is_none() && upper.is_none() {
                continue;
            }
            // The keys are copied, because they may share a buffer with the values of their read.
            let start = lower.map_or_else(|| Bytes::copy_from_slice(run[0]), |gap| gap.end.clone());
            let end = upper.map_or_else(|| successor(run[run.len() - 1]), |gap| gap.start.clone());
            // The running flush may have sent a row for this span that the read has not seen yet.
            // It does not report that row to `fill` again, so the gap would hide it.
            let span = Range { start: start.clone(), end: Some(end.clone()), ..Range::default() };
            if flushing.in_order(&span).all(|(_, row)| row.is_none()) {
                self.insert(start..end, run.len());
            }
        }
    }

    /// Takes a register out of its gap, because a value is about to be written there. The two
    /// remaining parts are kept if each is likely to have `min_tombstones`.
    pub fn fill(&mut self, register: &[u8], min_tombstones: usize) {
        let index = self.sorted.partition_point(|gap| gap.end[..] <= *register);
        if self.sorted.get(index).is_none_or(|gap| gap.start[..] > *register) {
            return;
        }
        let Gap { start, end, tombstones } = self.sorted.remove(index);
        let tombstones = tombstones / 2;
        if tombstones >= min_tombstones {
            for (start, end) in
                [(start, Bytes::copy_from_slice(register)), (successor(register), end)]
            {
                if start < end {
                    self.insert(start..end, tombstones);
                }
            }
        }
    }

    /// Adds a gap, and joins it with those that it overlaps or touches.
    pub fn insert(&mut self, span: core::ops::Range<Bytes>, tombstones: usize) {
        let mut new = Gap { start: span.start, end: span.end, tombstones };
        let first = self.sorted.partition_point(|gap| gap.end < new.start);
        let end = self.sorted.partition_point(|gap| gap.start <= new.end);
        for joined in self.sorted.drain(first..end) {
            new.start = new.start.min(joined.start);
            new.end = new.end.max(joined.end);
            new.tombstones = new.tombstones.saturating_add(joined.tombstones);
        }
        self.sorted.insert(first, new);
        if self.sorted.len() > self.capacity
            && let Some(least) = (0..self.sorted.len()).min_by_key(|at| self.sorted[*at].tombstones)
        {
            self.sorted.remove(least);
        }
    }
}

impl Gap {
    fn overlaps(&self, range: &Range) -> bool {
        let first = core::cmp::max(&self.start, &range.start);
        *first < self.end && range.contains(first)
    }
}
