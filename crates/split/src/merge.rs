//! Decides when the merges that `neighbours` allows are due. One must have been possible for a
//! while, and must not undo a recent move.
//!
//! A survey is enough to judge a journal with one range. To find the small ranges of other
//! journals, and the boundaries that calls cross, each journal gets a *look* from time to time: its
//! samples are read, and perhaps the sizes of some ranges.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_journal::{Range, RangeReport, Sizes};

use crate::neighbours::{MIN_CROSSING_CALLS, Neighbours, SLIVER_DIVISOR, Usage};
use crate::survey::{Measurement, Move};

/// A split by load, and a merge of ranges that are used together, stand for this many times the
/// patience. A load that comes in bursts would otherwise move the same keys with each burst.
const HOLD_FACTOR: u32 = 120;
/// A look reads at most this much of a range, and measures at most this many ranges.
const MAX_MEASURED_BYTES: u64 = 1 << 20;
const MAX_MEASURED_RANGES: usize = 8;

/// What is remembered of the journals of one keyspace.
pub(crate) struct Merger {
    patience: Duration,
    journals: BTreeMap<u32, Memory>,
}

#[derive(Default)]
struct Memory {
    /// Since when the journal's only range could have merged.
    small_since: Option<Duration>,
    look_at: Option<Duration>,
    /// Whether the last look has found a boundary that many calls cross.
    was_crossed: bool,
    /// The number of ranges that looks have measured, so that the next one takes others.
    measured_ranges: usize,
    /// A split by load has given or taken a range here. No data merges until this time.
    apart_until: Duration,
    /// The journal has got a range that is used with its own. It keeps all until this time.
    together_until: Duration,
}

/// The result of a look so far.
pub(crate) enum Finding {
    /// Any one of these merges is due. The best comes first.
    Small(Vec<Move>),
    /// The same, for ranges that are used together.
    Crossed(Vec<Move>),
    /// The look needs the sizes of this range.
    Measuring(Box<Look>, Range),
    Nothing,
}

/// The search for a small range in a large journal.
pub(crate) struct Look {
    usage: Usage,
    /// The spans that are left. The last is being measured.
    spans: Vec<usize>,
    measurement: Measurement,
}

impl Merger {
    pub(crate) fn new(patience: Duration) -> Self {
        Self { patience, journals: BTreeMap::new() }
    }

    /// Forgets the other journals, whose partitions may get unrelated ranges next.
    pub(crate) fn retain(&mut self, is_in_use: impl Fn(u32) -> bool) {
        self.journals.retain(|journal, _| is_in_use(*journal));
    }

    pub(crate) fn keep_apart(&mut self, now: Duration, split: &Move) {
        let until = now + self.patience * HOLD_FACTOR;
        self.memory(split.source).apart_until = until;
        self.memory(split.target).apart_until = until;
    }

    pub(crate) fn keep_together(&mut self, now: Duration, merge: &Move) {
        let until = now + self.patience * HOLD_FACTOR;
        self.memory(merge.target).together_until = until;
    }

    pub(crate) fn is_kept_together(&self, now: Duration, journal: u32) -> bool {
        self.journals.get(&journal).is_some_and(|memory| now < memory.together_until)
    }

    /// The merges that are due for a journal with one range. Call it with each survey.
    pub(crate) fn of_whole_journal(
        &mut self,
        now: Duration,
        neighbours: &Neighbours<'_>,
        journal: u32,
    ) -> Vec<Move> {
        let survey = neighbours.survey;
        let moves = match (&neighbours.spans_of(journal)[..], survey.bytes_of(journal)) {
            (&[only], Some(bytes)) => {
                self.of_small(now, neighbours, only, bytes, survey.calls_of(journal))
            }
            _ => Vec::new(),
        };
        // There is no time to wait when the journals are about to run out.
        let patience = if neighbours.nodes.is_crowded() { Duration::ZERO } else { self.patience };
        let small_since = &mut self.memory(journal).small_since;
        if moves.is_empty() {
            *small_since = None;
        } else if now >= *small_since.get_or_insert(now) + patience {
            return moves;
        }
        Vec::new()
    }

    /// Whether a journal should get a look now. The first is due a while after the first call.
    pub(crate) fn wants_look(
        &mut self,
        now: Duration,
        neighbours: &Neighbours<'_>,
        journal: u32,
    ) -> bool {
        let first_at = now + self.patience;
        let memory = self.memory(journal);
        if now < *memory.look_at.get_or_insert(first_at) {
            return false;
        }
        let spans = neighbours.spans_of(journal);
        let has_calls = neighbours.survey.calls_of(journal) >= MIN_CROSSING_CALLS;
        memory.was_crossed &= has_calls;
        (has_calls || spans.len() > 1)
            && spans.iter().any(|index| !neighbours.joinable(*index).is_empty())
    }

    /// Sets the time of a journal's next look, which is at least `rest` away.
    pub(crate) fn postpone_look(&mut self, now: Duration, journal: u32, rest: Duration) {
        let at = now + rest.max(self.patience);
        self.memory(journal).look_at = Some(at);
    }

    /// Starts a look with a report that has samples.
    pub(crate) fn on_samples(
        &mut self,
        now: Duration,
        neighbours: &Neighbours<'_>,
        journal: u32,
        report: &RangeReport,
    ) -> Finding {
        let usage = neighbours.usage(journal, report);
        let mut crossed = neighbours.of_crossed(&usage);
        crossed.retain(|merge| !self.is_kept_together(now, merge.source));
        // One burst of calls is no reason, so two looks in a row must agree.
        let was_crossed = self.memory(journal).was_crossed;
        self.memory(journal).was_crossed = !crossed.is_empty();
        if was_crossed && !crossed.is_empty() {
            return Finding::Crossed(crossed);
        }

        let mut spans = neighbours.spans_of(journal);
        let Some(bytes) = report.bytes.filter(|_| spans.len() > 1) else { return Finding::Nothing };
        spans.retain(|index| !usage.is_tied(*index));
        // No range is larger than its journal, so those of a small journal need no measuring.
        let mut moves = Vec::new();
        for index in &spans {
            moves.extend(self.of_small(now, neighbours, *index, bytes, usage.calls_of(*index)));
        }
        if !moves.is_empty() {
            return Finding::Small(moves);
        }
        spans.retain(|index| !neighbours.of_small(*index, 0, usage.calls_of(*index)).is_empty());
        let memory = self.memory(journal);
        let first = memory.measured_ranges.checked_rem(spans.len()).unwrap_or(0);
        spans.rotate_left(first);
        spans.truncate(MAX_MEASURED_RANGES);
        memory.measured_ranges = first + spans.len();
        measure_last(neighbours, usage, spans)
    }

    /// Goes on with the sizes that [`Finding::Measuring`] has asked for.
    pub(crate) fn on_sizes(
        &self,
        now: Duration,
        neighbours: &Neighbours<'_>,
        mut look: Box<Look>,
        page: Sizes,
    ) -> Finding {
        look.measurement.add(page);
        if let Some(rest) = look.measurement.rest().cloned() {
            return Finding::Measuring(look, rest);
        }
        let Look { usage, mut spans, measurement } = *look;
        let index = spans.pop().expect("a look measures its last span");
        let sizes = measurement.into_sizes();
        if sizes.resume_after.is_none() {
            let bytes = sizes.buckets.iter().map(|bucket| bucket.bytes).sum();
            let moves = self.of_small(now, neighbours, index, bytes, usage.calls_of(index));
            if !moves.is_empty() {
                return Finding::Small(moves);
            }
        }
        measure_last(neighbours, usage, spans)
    }

    fn of_small(
        &self,
        now: Duration,
        neighbours: &Neighbours<'_>,
        index: usize,
        bytes: u64,
        calls_per_second: u64,
    ) -> Vec<Move> {
        let is_held = |journal: u32| {
            self.journals.get(&journal).is_some_and(|memory| now < memory.apart_until)
        };
        let mut moves = neighbours.of_small(index, bytes, calls_per_second);
        if bytes > 0 && !neighbours.is_blocked {
            moves.retain(|merge| !(is_held(merge.source) && is_held(merge.target)));
        }
        moves
    }

    fn memory(&mut self, journal: u32) -> &mut Memory {
        self.journals.entry(journal).or_default()
    }
}

fn measure_last(neighbours: &Neighbours<'_>, usage: Usage, spans: Vec<usize>) -> Finding {
    let Some(index) = spans.last() else { return Finding::Nothing };
    let range = neighbours.spans[*index].range.clone();
    let read_bytes = (neighbours.limit_bytes / SLIVER_DIVISOR).clamp(1, MAX_MEASURED_BYTES);
    let measurement = Measurement::new(range.clone(), read_bytes);
    Finding::Measuring(Box::new(Look { usage, spans, measurement }), range)
}
