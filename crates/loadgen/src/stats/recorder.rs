//! Records the results of operations: latencies by kind, failures, and unexpected values.

use std::time::{Duration, Instant};

use crate::stats::latencies::Latencies;
use crate::workload::Operation;
use crate::workload::values::Finding;

/// The maximum number of distinct error messages shown.
const MAX_SHOWN_ERRORS: usize = 5;

/// The results of one run, or of one interval.
#[derive(Debug)]
pub(crate) struct Recorder {
    kinds: [Latencies; Operation::ALL.len()],
    /// The time from an operation's scheduled start to its failure.
    pub(crate) failures: Latencies,
    /// The time from an operation's actual start to its rejection due to overload.
    pub(crate) refusals: Latencies,
    /// The time from a put's scheduled start to its delivery, for each watcher.
    pub(crate) deliveries: Latencies,
    /// The load generator's scheduling lag.
    pub(crate) lateness: Latencies,
    /// Reads that found nothing.
    pub(crate) misses: u64,
    /// Compare-and-sets that found another version.
    pub(crate) conflicts: u64,
    /// Counts of unexpected values.
    pub(crate) anomalies: ValueAnomalies,
    /// The first few distinct error messages. Only one overload rejection is kept, so that
    /// rejections do not hide other errors.
    pub(crate) shown: Vec<String>,
    rejection_is_shown: bool,
}

/// Counts of values read that differ from those that this run would write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ValueAnomalies {
    /// Values of an unexpected size.
    pub(crate) other_length: u64,
    /// Values without a checksum, whose content cannot be checked.
    pub(crate) unchecked: u64,
}

impl Recorder {
    pub(crate) fn new() -> Recorder {
        Recorder {
            kinds: std::array::from_fn(|_| Latencies::new()),
            failures: Latencies::new(),
            refusals: Latencies::new(),
            deliveries: Latencies::new(),
            lateness: Latencies::new(),
            misses: 0,
            conflicts: 0,
            anomalies: ValueAnomalies::default(),
            shown: Vec::new(),
            rejection_is_shown: false,
        }
    }

    /// Records the success of an operation scheduled for `start`.
    pub(crate) fn succeeded(&mut self, operation: Operation, start: Instant, end: Instant) {
        self.kinds[operation as usize].record(end.saturating_duration_since(start));
    }

    /// Records the outcome of validating a successful response.
    pub(crate) fn found(&mut self, finding: Finding) {
        match finding {
            Finding::Missing => self.misses += 1,
            Finding::Conflict => self.conflicts += 1,
            Finding::OtherLength => self.anomalies.other_length += 1,
            Finding::Unchecked => self.anomalies.unchecked += 1,
            Finding::Intact | Finding::Corrupt => {}
        }
    }

    /// Records the failure of an operation scheduled for `start`.
    pub(crate) fn failed(
        &mut self,
        operation: Operation,
        start: Instant,
        end: Instant,
        message: impl FnOnce() -> String,
    ) {
        self.count_failure(operation, start, end);
        if self.shown.len() < MAX_SHOWN_ERRORS {
            let message = message();
            if !self.shown.contains(&message) {
                self.shown.push(message);
            }
        }
    }

    /// Records an overload rejection, which came `after` the operation's actual start.
    pub(crate) fn rejected(
        &mut self,
        operation: Operation,
        (start, end): (Instant, Instant),
        after: Duration,
        message: impl FnOnce() -> String,
    ) {
        self.refusals.record(after);
        if self.rejection_is_shown {
            self.count_failure(operation, start, end);
        } else {
            self.rejection_is_shown = true;
            self.failed(operation, start, end, message);
        }
    }

    /// Records as failed `count` operations that have `waited` for a client until the end.
    pub(crate) fn never_started(&mut self, operation: Operation, count: u64, waited: Duration) {
        self.kinds[operation as usize].fail_many(count);
        self.failures.record_logged(u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX), count);
    }

    fn count_failure(&mut self, operation: Operation, start: Instant, end: Instant) {
        self.kinds[operation as usize].fail();
        self.failures.record(end.saturating_duration_since(start));
    }

    /// The kinds of operation that occurred.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = (Operation, &Latencies)> {
        let kinds = Operation::ALL.into_iter().zip(&self.kinds);
        kinds.filter(|(_, latencies)| latencies.count() + latencies.failed() > 0)
    }

    /// Operations that succeeded.
    pub(crate) fn ops(&self) -> u64 {
        self.kinds.iter().map(Latencies::count).sum()
    }

    /// Operations that failed.
    pub(crate) fn errors(&self) -> u64 {
        self.kinds.iter().map(Latencies::failed).sum()
    }

    /// Moves the contents of `interval` into `self`. `interval` keeps only its error messages.
    pub(crate) fn absorb(&mut self, interval: &mut Recorder) {
        self.kinds.iter_mut().zip(&mut interval.kinds).for_each(|(all, part)| all.absorb(part));
        self.failures.absorb(&mut interval.failures);
        self.refusals.absorb(&mut interval.refusals);
        self.deliveries.absorb(&mut interval.deliveries);
        self.lateness.absorb(&mut interval.lateness);
        self.misses += std::mem::take(&mut interval.misses);
        self.conflicts += std::mem::take(&mut interval.conflicts);
        let anomalies = std::mem::take(&mut interval.anomalies);
        self.anomalies.other_length += anomalies.other_length;
        self.anomalies.unchecked += anomalies.unchecked;
    }

    /// All kinds of operation together.
    pub(crate) fn all(&self) -> Latencies {
        let mut all = Latencies::new();
        self.kinds().for_each(|(_, latencies)| all.add(latencies));
        all
    }

    /// The time that each operation took to succeed or fail.
    pub(crate) fn durations(&self) -> Latencies {
        let mut all = self.failures.clone();
        self.kinds().for_each(|(_, latencies)| all.add(&latencies.without_failures()));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    fn fail(recorder: &mut Recorder, message: String) {
        let start = Instant::now();
        recorder.failed(Operation::Read, start, start + MILLI, || message);
    }

    #[test]
    fn absorbed_intervals_equal_a_single_histogram() {
        let (mut whole, mut total, mut interval) =
            (Recorder::new(), Recorder::new(), Recorder::new());
        let start = Instant::now();
        for part in 0..10 {
            let operation = if part % 2 == 0 { Operation::Read } else { Operation::Update };
            for micros in (0..1000).map(|i| 10 + (i * 7919 + part * 104_729) % 50_000) {
                let end = start + Duration::from_micros(micros);
                whole.succeeded(operation, start, end);
                interval.succeeded(operation, start, end);
            }
            (0..part).for_each(|_| interval.found(Finding::Missing));
            interval.found(Finding::OtherLength);
            fail(&mut interval, "refused".into());
            total.absorb(&mut interval);
            assert_eq!((interval.ops(), interval.errors(), interval.misses), (0, 0, 0));
        }
        assert_eq!((total.ops(), total.errors(), total.misses), (10_000, 10, 45));
        assert_eq!((total.failures.count(), total.anomalies.other_length), (10, 10));
        let updates = |recorder: &Recorder| {
            let found = recorder.kinds().find(|(operation, _)| *operation == Operation::Update);
            found.unwrap().1.percentiles()
        };
        assert_eq!(updates(&total), updates(&whole));
        assert_eq!((total.all().count(), total.all().failed()), (10_000, 10));
    }

    #[test]
    fn overload_rejections_do_not_hide_other_errors() {
        let mut recorder = Recorder::new();
        let start = Instant::now();
        for number in 0..100 {
            let times = (start, start + 2 * MILLI);
            recorder.rejected(Operation::Update, times, MILLI, || format!("overload {number}"));
        }
        fail(&mut recorder, "another".into());
        assert_eq!((recorder.errors(), recorder.refusals.count()), (101, 100));
        assert_eq!(recorder.shown, ["overload 0", "another"]);
    }

    #[test]
    fn only_the_first_few_different_errors_are_shown_and_all_are_counted() {
        let mut recorder = Recorder::new();
        (0..100).for_each(|number| fail(&mut recorder, format!("error {}", number / 3)));
        assert_eq!(recorder.errors(), 100);
        assert_eq!(recorder.shown, ["error 0", "error 1", "error 2", "error 3", "error 4"]);
    }
}
