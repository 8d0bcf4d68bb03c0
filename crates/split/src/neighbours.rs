//! The rules for one merge: the move of a whole range to the journal of another range.
//!
//! Each rule keeps a margin to the rule that would split the result, so that no boundary comes and
//! goes while the data and the load stay the same.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::{Range, RangeReport};

use crate::nodes::Nodes;
use crate::planner::MIN_BUSY_CALLS;
use crate::survey::{Move, Survey};

/// A range with fewer calls a second is *quiet*. A split by load moves at least this many.
const QUIET_CALLS: u64 = MIN_BUSY_CALLS / 4;
/// Two ranges are used together if one in this many calls of their journals needs both. A split
/// allows one in a hundred.
const CROSSING_ONE_IN: u64 = 10;
/// Fewer such calls a second do no harm.
pub(crate) const MIN_CROSSING_CALLS: u64 = 5;
/// Fewer samples prove nothing.
const MIN_SAMPLES: usize = 32;
/// Ranges that are used together may make a journal this many times as large as its limit.
pub(crate) const TOGETHER_FACTOR: u64 = 2;
/// A range is a *sliver* up to this part of the limit.
pub(crate) const SLIVER_DIVISOR: u64 = 16;

/// A range whose neighbours both belong to other journals.
#[derive(Debug)]
pub(crate) struct Span {
    pub(crate) range: Range,
    pub(crate) journal: u32,
    /// Whether an operator has chosen the boundary at its start.
    is_pinned: bool,
}

/// The ranges of a keyspace, and all that decides whether two of them may merge.
pub(crate) struct Neighbours<'a> {
    pub(crate) survey: &'a Survey,
    pub(crate) nodes: &'a Nodes,
    pub(crate) spans: &'a [Span],
    /// The size above which a journal splits.
    pub(crate) limit_bytes: u64,
    /// Whether a journal is too large, and cannot split until another one is free.
    pub(crate) is_blocked: bool,
}

/// How the sampled calls of one journal use the spans, which are named by their indices.
#[derive(Default)]
pub(crate) struct Usage {
    samples: u64,
    calls_per_second: u64,
    /// The samples that use each of the journal's spans.
    used: BTreeMap<usize, u64>,
    /// Those of them that also use another of its spans.
    tied: BTreeMap<usize, u64>,
    /// The samples that use one of its spans together with one of another journal.
    crossing: BTreeMap<(usize, usize), u64>,
}

/// Joins the adjacent ranges of one journal, which a map may keep apart.
pub(crate) fn spans(survey: &Survey, pins: &BTreeSet<Bytes>) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for (range, journal) in survey.ranges.ranges() {
        match spans.last_mut() {
            Some(last) if last.journal == journal => last.range.end = range.end,
            _ => spans.push(Span { is_pinned: pins.contains(&range.start), range, journal }),
        }
    }
    spans
}

impl Neighbours<'_> {
    pub(crate) fn spans_of(&self, journal: u32) -> Vec<usize> {
        (0..self.spans.len()).filter(|index| self.spans[*index].journal == journal).collect()
    }

    /// The adjacent spans that a span may join.
    pub(crate) fn joinable(&self, index: usize) -> Vec<usize> {
        let adjacent = index.checked_sub(1).into_iter().chain([index + 1]);
        adjacent.filter(|other| *other < self.spans.len() && self.may_join(index, *other)).collect()
    }

    /// The merges of a span that has at most `bytes`, if that is small. The best comes first.
    pub(crate) fn of_small(&self, index: usize, bytes: u64, calls_per_second: u64) -> Vec<Move> {
        let source = self.spans[index].journal;
        let mut moves = Vec::new();
        for other in self.joinable(index) {
            let target = self.spans[other].journal;
            let Some(target_bytes) = self.survey.bytes_of(target) else { continue };
            let has_busy_thread =
                self.nodes.is_on_busy_thread(source) || self.nodes.is_on_busy_thread(target);
            let is_quiet = calls_per_second < QUIET_CALLS || self.is_blocked && !has_busy_thread;
            // The smaller of two moves, unless it has too many calls for that.
            let is_cheaper = bytes <= target_bytes || self.survey.calls_of(target) >= QUIET_CALLS;
            if is_quiet && is_cheaper && self.fits(bytes, target_bytes) {
                moves.push(self.merge(index, other, bytes));
            }
        }
        moves.sort_by_key(|planned| self.survey.bytes_of(planned.target));
        moves
    }

    /// The merges of the two spans that a journal's calls most often use together, if they often
    /// do. The best comes first.
    pub(crate) fn of_crossed(&self, usage: &Usage) -> Vec<Move> {
        let allowed = usage
            .crossing
            .iter()
            .filter(|((own, other), _)| self.may_join(*own, *other) || self.may_join(*other, *own));
        let Some((&(own, other), &crossing)) = allowed.max_by_key(|(_, count)| **count) else {
            return Vec::new();
        };
        let journal = self.spans[own].journal;
        let partner = self.spans[other].journal;
        let (Some(bytes), Some(partner_bytes)) =
            (self.survey.bytes_of(journal), self.survey.bytes_of(partner))
        else {
            return Vec::new();
        };
        // The calls of both count, because a split would judge the merged journal by all of them.
        let all_calls = usage.calls_per_second + self.survey.calls_of(partner);
        let crossing_calls = usage.rate_of(crossing);
        if usage.samples < MIN_SAMPLES as u64
            || crossing_calls < MIN_CROSSING_CALLS.max(all_calls / CROSSING_ONE_IN)
            || bytes + partner_bytes > self.limit_bytes.saturating_mul(TOGETHER_FACTOR)
        {
            return Vec::new();
        }
        // A span does not leave other spans of its journal that it is used with about as often.
        // For the partner's span that is unknown, unless it is the only one.
        let mut moves = Vec::new();
        if self.may_join(own, other) && crossing > 2 * usage.tied.get(&own).unwrap_or(&0) {
            moves.push(self.merge(own, other, bytes));
        }
        if self.may_join(other, own) && self.spans_of(partner).len() == 1 {
            moves.push(self.merge(other, own, partner_bytes));
        }
        moves.sort_by_key(|planned| planned.bytes);
        moves
    }

    pub(crate) fn usage(&self, journal: u32, report: &RangeReport) -> Usage {
        let mut usage = Usage {
            samples: report.samples.len() as u64,
            calls_per_second: report.calls_per_second,
            ..Usage::default()
        };
        for sample in &report.samples {
            let used: BTreeSet<usize> = sample.keys.iter().map(|key| self.index_of(key)).collect();
            let (own, foreign): (Vec<usize>, Vec<usize>) =
                used.into_iter().partition(|index| self.spans[*index].journal == journal);
            for index in &own {
                *usage.used.entry(*index).or_default() += 1;
                if own.len() > 1 {
                    *usage.tied.entry(*index).or_default() += 1;
                }
                for other in &foreign {
                    *usage.crossing.entry((*index, *other)).or_default() += 1;
                }
            }
        }
        usage
    }

    /// Whether a journal with `target_bytes` stays clearly below the limit if it gets `bytes` more.
    fn fits(&self, bytes: u64, target_bytes: u64) -> bool {
        let eighths =
            if self.is_blocked || bytes <= self.limit_bytes / SLIVER_DIVISOR { 7 } else { 4 };
        bytes == 0 || bytes + target_bytes <= self.limit_bytes / 8 * eighths
    }

    /// Whether the span `index` may move to the journal of the span `other`. No pinned boundary may
    /// lie between them, or go by that move.
    fn may_join(&self, index: usize, other: usize) -> bool {
        let target = self.spans[other].journal;
        let between = &self.spans[index.min(other) + 1..=index.max(other)];
        let before = index.checked_sub(1).map(|before| &self.spans[before]);
        let after = self.spans.get(index + 1);
        let removes_pin = between.iter().any(|span| span.is_pinned)
            || before.is_some_and(|span| span.journal == target && self.spans[index].is_pinned)
            || after.is_some_and(|span| span.journal == target && span.is_pinned);
        !removes_pin && self.nodes.can_receive(target)
    }

    fn merge(&self, index: usize, other: usize, bytes: u64) -> Move {
        let Span { range, journal, .. } = &self.spans[index];
        Move { bytes, ..Move::new(range.clone(), *journal, self.spans[other].journal) }
    }

    fn index_of(&self, key: &Bytes) -> usize {
        self.spans.partition_point(|span| span.range.start <= *key) - 1
    }
}

impl Usage {
    /// The calls a second that use a span.
    pub(crate) fn calls_of(&self, index: usize) -> u64 {
        self.rate_of(self.used.get(&index).copied().unwrap_or(0))
    }

    /// Whether a span is used together with another span of its journal.
    pub(crate) fn is_tied(&self, index: usize) -> bool {
        self.tied.contains_key(&index)
    }

    fn rate_of(&self, samples: u64) -> u64 {
        self.calls_per_second * samples / self.samples.max(1)
    }
}
