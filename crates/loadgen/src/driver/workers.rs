//! The loop of one client: choose an operation, execute it, record the result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_client::{Error, Placement};

use crate::driver::caller::{Caller, Problem};
#[cfg(feature = "redis")]
use crate::driver::consumers::Consumers;
use crate::driver::pacer::Pacer;
use crate::driver::run_state::RunState;
use crate::driver::watchers::Watchers;
use crate::report::history_file::Events;
use crate::target::store::RequestOptions;
use crate::workload::keys::Keys;
use crate::workload::random::Random;
use crate::workload::records::Records;
use crate::workload::values::{Finding, Values};
use crate::workload::versions::Versions;
use crate::workload::{KeyPrefix, Operation, Workload};

/// How long a closed-loop client waits after an error, so that it does not flood a cluster that
/// rejects requests immediately.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(10);

/// State shared by all clients of a run.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) workload: Workload,
    pub(crate) placement: Placement,
    pub(crate) key_prefix: KeyPrefix,
    pub(crate) records: Records,
    pub(crate) values: Values,
    /// Empty unless the workload has compare-and-sets.
    pub(crate) versions: Versions,
    pub(crate) request_options: RequestOptions,
    pub(crate) run_state: RunState,
    /// `None` in a closed loop.
    pub(crate) pacer: Option<Pacer>,
    /// Receives all invocations and results, if a history is being recorded.
    pub(crate) history: Option<Events>,
    /// `None` unless the workload is `watch`.
    pub(crate) watchers: Option<Arc<Watchers>>,
    /// `None` unless the workload is `queue`.
    #[cfg(feature = "redis")]
    pub(crate) consumers: Option<Arc<Consumers>>,
}

impl Job {
    pub(crate) fn keys(&self) -> Keys {
        Keys::new(self.placement, self.key_prefix)
    }

    /// Records as failed the scheduled operations before number `end` that no client has taken, and
    /// returns their count. Without them, a stall at the end of a run would hardly show.
    pub(crate) fn fail_unstarted(&self, end: u64) -> u64 {
        // A backlog can have billions of operations, so neighbours are recorded together.
        const MOST_GROUPS: u64 = 10_000;
        let Some(pacer) = &self.pacer else { return 0 };
        let (first, now) = (pacer.close(), Instant::now());
        let unstarted = end.saturating_sub(first);
        let group = unstarted.div_ceil(MOST_GROUPS).max(1);
        let mut random = Random::new(first, 0);
        self.run_state.recorded(|recorder| {
            for number in (first..end).step_by(group as usize) {
                let waited = now.saturating_duration_since(pacer.schedule.intended(number));
                let operation = self.workload.draw(&mut random);
                recorder.never_started(operation, group.min(end - number), waited);
            }
        });
        unstarted
    }
}

/// Runs one client until the run ends.
pub(crate) async fn work(caller: Caller, mut random: Random) {
    let job = &caller.job;
    let mut keys = job.keys();
    let mut start = Instant::now();
    loop {
        if let Some(pacer) = &job.pacer {
            let Some(intended) = pacer.next().await else { return };
            start = intended;
        }
        let Some(turn) = job.run_state.begin(start) else { return };
        if let (true, Some(pacer)) = (turn.is_last, &job.pacer) {
            pacer.close();
        }
        let operation = job.workload.draw(&mut random);
        let choice = job.records.choose(operation, &mut random);
        let run_state = turn.counts.then_some(&job.run_state);
        let in_flight = InFlight { run_state, operation, start, started: Instant::now() };
        let measured = turn.counts.then_some(start);
        let outcome =
            caller.perform(operation, choice.record, measured, &mut keys, &mut random).await;
        let end = Instant::now();
        job.records.end(choice);
        let failed = outcome.is_err();
        if !failed {
            job.run_state.success(end);
        }
        in_flight.end(outcome, end);
        start = end;
        if failed && job.pacer.is_none() {
            tokio::time::sleep(RETRY_DELAY).await;
            start = Instant::now();
        }
    }
}

/// An operation in flight. If dropped before it completes, it is recorded as failed.
struct InFlight<'a> {
    /// Receives the result. `None` if the operation is not measured.
    run_state: Option<&'a RunState>,
    operation: Operation,
    /// The scheduled start, from which latency is measured.
    start: Instant,
    started: Instant,
}

impl InFlight<'_> {
    fn end(mut self, outcome: Result<Finding, Problem>, end: Instant) {
        self.record(outcome, end);
    }

    fn record(&mut self, outcome: Result<Finding, Problem>, end: Instant) {
        let Some(run_state) = self.run_state.take() else { return };
        let InFlight { operation, start, started, .. } = *self;
        run_state.recorded(|recorder| match outcome {
            Ok(finding) => {
                recorder.succeeded(operation, start, end);
                recorder.found(finding);
            }
            Err(problem @ Problem::Error(Error::Overloaded { .. } | Error::RateLimited { .. })) => {
                let after = end.saturating_duration_since(started);
                recorder.rejected(operation, (start, end), after, || describe(operation, &problem));
            }
            Err(problem) => {
                recorder.failed(operation, start, end, || describe(operation, &problem));
            }
        });
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.record(Err(Problem::Abandoned), Instant::now());
    }
}

/// Formats an error. Request errors omit the key, because many operations fail for the same reason.
fn describe(operation: Operation, problem: &Problem) -> String {
    match problem {
        Problem::Error(error) => format!("{} failed: {error}", operation.name()),
        Problem::Corrupt(key) => {
            format!("the value of {} is corrupt; see kvctl why {0}", String::from_utf8_lossy(key))
        }
        Problem::Undelivered => "a watcher did not receive a put within --timeout".into(),
        #[cfg(feature = "redis")]
        Problem::Unacknowledged => "no consumer acknowledged a job within --timeout".into(),
        Problem::Abandoned => {
            format!("{} failed: no response by the end of the run", operation.name())
        }
    }
}
