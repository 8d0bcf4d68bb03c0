//! The loop of one client: choose an operation, execute it, record the result.

use std::time::{Duration, Instant};

use kvorum_client::Error;

use crate::driver::caller::{Caller, Problem};
use crate::driver::live::Live;
use crate::driver::turnstile::Turnstile;
use crate::report::history_file::Events;
use crate::target::store::Manner;
use crate::workload::keys::Keys;
use crate::workload::random::Random;
use crate::workload::records::Records;
use crate::workload::values::{Finding, Values};
use crate::workload::{Operation, Workload};

/// How long a closed-loop client waits after an error, so that it does not flood a cluster that
/// rejects requests immediately.
const PAUSE: Duration = Duration::from_millis(10);

/// State shared by all clients of a run.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) workload: Workload,
    pub(crate) records: Records,
    pub(crate) values: Values,
    pub(crate) manner: Manner,
    pub(crate) live: Live,
    /// `None` in a closed loop.
    pub(crate) turnstile: Option<Turnstile>,
    /// Receives all invocations and results, if a history is being recorded.
    pub(crate) history: Option<Events>,
}

/// Runs one client until the run ends.
pub(crate) async fn work(caller: Caller, mut random: Random) {
    let job = &caller.job;
    let mut keys = Keys::default();
    let mut start = Instant::now();
    loop {
        if let Some(turnstile) = &job.turnstile {
            let Some(intended) = turnstile.next().await else { return };
            start = intended;
        }
        let Some(turn) = job.live.begin(start) else { return };
        if let (true, Some(turnstile)) = (turn.is_last, &job.turnstile) {
            turnstile.close();
        }
        let operation = job.workload.draw(&mut random);
        let key = keys.key(job.records.choose(operation, &mut random));
        let live = turn.counts.then_some(&job.live);
        let under_way = UnderWay { live, operation, start, began: Instant::now() };
        let outcome = caller.perform(operation, key, &mut random).await;
        let end = Instant::now();
        let failed = outcome.is_err();
        if !failed {
            job.live.success(end);
        }
        under_way.end(outcome, end);
        start = end;
        if failed && job.turnstile.is_none() {
            tokio::time::sleep(PAUSE).await;
            start = Instant::now();
        }
    }
}

/// An operation in flight. If dropped before it completes, it is recorded as failed.
struct UnderWay<'a> {
    /// Receives the result. `None` if the operation is not measured.
    live: Option<&'a Live>,
    operation: Operation,
    /// The scheduled start, from which latency is measured.
    start: Instant,
    began: Instant,
}

impl UnderWay<'_> {
    fn end(mut self, outcome: Result<Finding, Problem>, end: Instant) {
        self.record(outcome, end);
    }

    fn record(&mut self, outcome: Result<Finding, Problem>, end: Instant) {
        let Some(live) = self.live.take() else { return };
        let UnderWay { operation, start, began, .. } = *self;
        live.recorded(|recorder| match outcome {
            Ok(finding) => {
                recorder.succeeded(operation, start, end);
                recorder.found(finding);
            }
            Err(problem @ Problem::Error(Error::Overloaded { .. })) => {
                let after = end.saturating_duration_since(began);
                recorder.refused(operation, (start, end), after, || describe(operation, &problem));
            }
            Err(problem) => {
                recorder.failed(operation, start, end, || describe(operation, &problem));
            }
        });
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.record(Err(Problem::GivenUp), Instant::now());
    }
}

/// Formats an error. Request errors omit the key, because many operations fail for the same reason.
fn describe(operation: Operation, problem: &Problem) -> String {
    match problem {
        Problem::Error(error) => format!("{} failed: {error}", operation.name()),
        Problem::Damaged(key) => {
            format!("the value of {} is corrupt; see kvctl why {0}", String::from_utf8_lossy(key))
        }
        Problem::GivenUp => {
            format!("{} failed: no response by the end of the run", operation.name())
        }
    }
}
