//! The options of a benchmark, and their validation.

use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::{ChaosPlan, Rate};
use crate::Error;
use crate::target::{Connections, Target};
use crate::workload::values::TRAILER;
use crate::workload::versions::MAX_VERSIONED_RECORDS;
use crate::workload::{Dataset, Operation, Skew, Workload};

/// A later `start_at` is taken for a mistake.
const LONGEST_WAIT: Duration = Duration::from_hours(24);

/// The parameters and output files of a benchmark.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RunOptions {
    /// The system under test.
    pub target: Target,
    /// The records, which must have been loaded. Its value size overrides the workload's.
    pub dataset: Dataset,
    /// The mix of operations.
    pub workload: Workload,
    /// Number of clients, each with one outstanding operation.
    pub clients: NonZeroUsize,
    /// Number of watchers in the workload `watch`, each with its own connection.
    pub watchers: NonZeroUsize,
    /// Number of consumers in the workload `queue`, each with its own connection.
    pub consumers: NonZeroUsize,
    /// How the clients share connections.
    pub connections: Connections,
    /// How long to measure. Exactly one of `duration` and `ops` must be set.
    pub duration: Option<Duration>,
    /// How many operations to measure.
    pub ops: Option<NonZeroU64>,
    /// How long to run before measuring.
    pub warm_up: Duration,
    /// When the warm-up of the first run begins, so that several generators start together.
    pub start_at: Option<SystemTime>,
    /// The rate of an open loop; `None` is a closed loop. A ramp needs `duration`.
    pub rate: Option<Rate>,
    /// Whether the client of Kvorum or Cassandra retries failed requests.
    pub retries: bool,
    /// Faults to inject, timed from the end of the warm-up.
    pub chaos: Option<ChaosPlan>,
    /// Whether SIGINT and SIGTERM end the run early. The handlers stay installed afterwards.
    pub handle_signals: bool,
    /// File for the JSON report, which is updated every second.
    pub report: Option<PathBuf>,
    /// File for the HdrHistogram interval log of the first run.
    pub hdr_log: Option<PathBuf>,
    /// File for the history of all operations.
    pub history: Option<PathBuf>,
}

impl RunOptions {
    /// A closed loop of 64 clients for ten seconds, after one second of warm-up.
    pub fn new(target: Target, dataset: Dataset, workload: Workload) -> RunOptions {
        RunOptions {
            target,
            dataset,
            workload,
            clients: NonZeroUsize::new(64).expect("64 is not zero"),
            watchers: NonZeroUsize::MIN,
            consumers: NonZeroUsize::new(16).expect("16 is not zero"),
            connections: Connections::PerNode,
            duration: Some(Duration::from_secs(10)),
            ops: None,
            warm_up: Duration::from_secs(1),
            start_at: None,
            rate: None,
            retries: true,
            chaos: None,
            handle_signals: false,
            report: None,
            hdr_log: None,
            history: None,
        }
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        self.target.validate()?;
        self.dataset.validate()?;
        if self.workload.has(Operation::Cas) && self.dataset.records > MAX_VERSIONED_RECORDS {
            return Err(Error::Invalid(format!(
                "with cas, --records must not exceed {MAX_VERSIONED_RECORDS}, because the version \
                 of each record is kept in memory"
            )));
        }
        let has_length = self.duration.is_some_and(|duration| !duration.is_zero());
        let is_watched = self.workload.has(Operation::Watch);
        let is_queued = self.workload.has(Operation::Queue);
        let backend = self.target.backend;
        let message = if self.duration.is_some() == self.ops.is_some() {
            "specify either --duration or --ops"
        } else if !has_length && self.rate.is_some_and(Rate::is_ramp) {
            "a --rate ramp requires a --duration above zero"
        } else if self.connections == Connections::Shared(0) {
            "--connections must be at least 1"
        } else if self.history.is_some() && self.workload.ttl.is_some() {
            "cannot record a history of values that expire; omit either --record or the workload's \
             ttl"
        } else if self.history.is_some() && self.workload.is_atomic() {
            "--record does not support cas and incr; use kvbench verify --mode cas or --mode \
             counter"
        } else if self.history.is_some() && self.workload.needs_journals() {
            "--record does not support txn and watch; use kvbench verify --mode append or feed"
        } else if is_watched && self.dataset.value_size.shortest < TRAILER {
            "workload watch needs a --value-size of at least 16, to tell the puts apart"
        } else if !is_watched && self.watchers.get() > 1 {
            "--watchers requires --workload watch"
        } else if is_queued && !backend.speaks_redis() {
            "workload queue uses a Redis port; add --target redis, and name that port with -e"
        } else if is_queued && self.history.is_some() {
            "--record does not support workload queue"
        } else if is_queued && self.dataset.value_size.shortest < TRAILER {
            "workload queue needs a --value-size of at least 16, to tell the jobs apart"
        } else if is_queued
            && backend.has_independent_servers()
            && self.consumers.get() < self.target.endpoints.len()
        {
            "each endpoint may have its own queue, so --consumers must be at least their number"
        } else if self.workload.skew != Skew::default() && !self.workload.distribution.has_skew() {
            "a skew requires the distribution zipfian or latest"
        } else if self.start_at.is_some_and(|start| start > SystemTime::now() + LONGEST_WAIT) {
            "the time of --start-at is more than a day away; a number counts seconds since 1970"
        } else if self.start_at.is_some_and(|start| start < SystemTime::now()) {
            "the time of --start-at has passed; choose a later one, and check this machine's clock"
        } else {
            return Ok(());
        };
        Err(Error::Invalid(message.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_cannot_run_are_rejected() {
        let validate = |change: fn(&mut RunOptions)| {
            let workload = "a".parse().unwrap();
            let mut options = RunOptions::new(Target::new(["n1:7400"]), Dataset::new(1), workload);
            change(&mut options);
            options.validate().map_err(|error| error.to_string())
        };
        assert_eq!(validate(|_| {}), Ok(()));
        let ramp = |it: &mut RunOptions| {
            it.duration = Some(Duration::ZERO);
            it.rate = "1..5".parse().ok();
        };
        let recorded = |it: &mut RunOptions| {
            it.workload = "incr".parse().unwrap();
            it.history = Some("history.jsonl".into());
        };
        let huge = |it: &mut RunOptions| {
            it.workload = "cas".parse().unwrap();
            it.dataset.records = MAX_VERSIONED_RECORDS + 1;
        };
        for (result, expected) in [
            (validate(|it| it.target.endpoints.clear()), "endpoint"),
            (validate(|it| it.dataset.records = 0), "--records"),
            (validate(|it| it.dataset.records = u64::MAX), "--records"),
            (validate(|it| it.duration = None), "--ops"),
            (validate(|it| it.ops = NonZeroU64::new(1)), "--ops"),
            (validate(|it| it.connections = Connections::Shared(0)), "--connections"),
            (validate(|options| options.watchers = options.clients), "--watchers"),
            (validate(|options| options.workload = "queue".parse().unwrap()), "--target redis"),
            (validate(|options| options.start_at = Some(SystemTime::UNIX_EPOCH)), "has passed"),
            (validate(|options| options.target.speculate = Some(Duration::MAX)), "--speculate"),
            (validate(|options| options.target.endpoints[0] = ":s@n1:1".into()), "no password"),
            (validate(ramp), "--rate"),
            (validate(recorded), "--record does not support"),
            (validate(huge), "with cas, --records"),
        ] {
            assert!(result.as_ref().is_err_and(|error| error.contains(expected)), "{result:?}");
        }
    }
}
