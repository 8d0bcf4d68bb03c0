//! The shared state of a run: whether warm-up is over, whether the run has stopped, and the results
//! of the current interval. Clients use it before and after each operation.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::stats::outage::{OutageTracker, Period};
use crate::stats::recorder::Recorder;

/// The state of a run.
#[derive(Debug)]
pub(crate) struct RunState(Mutex<State>);

#[derive(Debug)]
struct State {
    /// `None` during warm-up.
    counting: Option<Counting>,
    /// Number of measured operations that may still start, if the run has an operation limit.
    left: Option<u64>,
    stopped: bool,
    /// Results since the last tick.
    interval: Recorder,
}

#[derive(Debug)]
struct Counting {
    since: Instant,
    outage: OutageTracker,
}

/// Permission to start one operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permit {
    /// Whether the operation is measured: it was scheduled after the warm-up.
    pub(crate) counts: bool,
    /// Whether this is the last operation of the run.
    pub(crate) is_last: bool,
}

impl RunState {
    pub(crate) fn new(ops: Option<u64>) -> RunState {
        let state = State { counting: None, left: ops, stopped: false, interval: Recorder::new() };
        RunState(Mutex::new(state))
    }

    /// Ends the warm-up. Operations scheduled from `now` on are measured.
    pub(crate) fn start_counting(&self, now: Instant) {
        let mut state = self.lock();
        state.counting = Some(Counting { since: now, outage: OutageTracker::new(now) });
        state.interval.lateness = crate::stats::latencies::Latencies::new();
    }

    pub(crate) fn stop(&self) {
        self.lock().stopped = true;
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.lock().stopped
    }

    /// Admits an operation scheduled for `start`. Returns `None` if the run has stopped.
    pub(crate) fn begin(&self, start: Instant) -> Option<Permit> {
        let mut state = self.lock();
        if state.stopped {
            return None;
        }
        let counts = state.counting.as_ref().is_some_and(|counting| start >= counting.since);
        if counts && let Some(left) = &mut state.left {
            *left -= 1;
            state.stopped = *left == 0;
        }
        Some(Permit { counts, is_last: state.stopped })
    }

    /// Records a success for outage tracking. Operations that started during warm-up count too,
    /// because they also show that the cluster is responding.
    pub(crate) fn success(&self, at: Instant) {
        if let Some(counting) = &mut self.lock().counting {
            counting.outage.success(at);
        }
    }

    /// The longest time without a success, up to now.
    pub(crate) fn outage(&self, now: Instant) -> Option<Period> {
        self.lock().counting.as_ref().map(|counting| counting.outage.until(now))
    }

    /// Calls `with` on the current interval's recorder, to add results or to drain them.
    pub(crate) fn recorded<T>(&self, with: impl FnOnce(&mut Recorder) -> T) -> T {
        with(&mut self.lock().interval)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    const fn turn(counts: bool, is_last: bool) -> Option<Permit> {
        Some(Permit { counts, is_last })
    }

    #[test]
    fn warm_up_operations_are_not_measured() {
        let run_state = RunState::new(None);
        let start = Instant::now();
        assert_eq!(run_state.begin(start), turn(false, false));
        run_state.start_counting(start + MILLI);
        assert_eq!(run_state.begin(start), turn(false, false), "scheduled during warm-up");
        assert_eq!(run_state.begin(start + MILLI), turn(true, false));
        run_state.success(start + 5 * MILLI);
        assert_eq!(run_state.outage(start + 6 * MILLI).unwrap().length, 4 * MILLI);
        run_state.stop();
        assert_eq!(run_state.begin(start + 2 * MILLI), None);
    }

    #[test]
    fn the_operation_limit_is_exact() {
        let run_state = RunState::new(Some(3));
        let now = Instant::now();
        assert_eq!(run_state.begin(now), turn(false, false));
        run_state.start_counting(now);
        let turns: Vec<_> = (0..10).map_while(|_| run_state.begin(now)).collect();
        assert_eq!(turns.iter().filter(|turn| turn.counts).count(), 3);
        assert_eq!(turns.iter().position(|turn| turn.is_last), Some(2));
    }
}
