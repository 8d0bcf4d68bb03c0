//! The shared state of a run: whether warm-up is over, whether the run has stopped, and the results
//! of the current interval. Clients use it before and after each operation.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::stats::outage::{Silence, Stretch};
use crate::stats::recorder::Recorder;

/// The state of a run.
#[derive(Debug)]
pub(crate) struct Live(Mutex<State>);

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
    silence: Silence,
}

/// Permission to start one operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Turn {
    /// Whether the operation is measured: it was scheduled after the warm-up.
    pub(crate) counts: bool,
    /// Whether this is the last operation of the run.
    pub(crate) is_last: bool,
}

impl Live {
    pub(crate) fn new(ops: Option<u64>) -> Live {
        let state = State { counting: None, left: ops, stopped: false, interval: Recorder::new() };
        Live(Mutex::new(state))
    }

    /// Ends the warm-up. Operations scheduled from `now` on are measured.
    pub(crate) fn start_counting(&self, now: Instant) {
        let mut state = self.lock();
        state.counting = Some(Counting { since: now, silence: Silence::new(now) });
        state.interval.lateness = crate::stats::latencies::Latencies::new();
    }

    pub(crate) fn stop(&self) {
        self.lock().stopped = true;
    }

    /// Admits an operation scheduled for `start`. Returns `None` if the run has stopped.
    pub(crate) fn begin(&self, start: Instant) -> Option<Turn> {
        let mut state = self.lock();
        if state.stopped {
            return None;
        }
        let counts = state.counting.as_ref().is_some_and(|counting| start >= counting.since);
        if counts && let Some(left) = &mut state.left {
            *left -= 1;
            state.stopped = *left == 0;
        }
        Some(Turn { counts, is_last: state.stopped })
    }

    /// Records a success for outage tracking. Operations that started during warm-up count too,
    /// because they also show that the cluster is responding.
    pub(crate) fn success(&self, at: Instant) {
        if let Some(counting) = &mut self.lock().counting {
            counting.silence.success(at);
        }
    }

    /// The longest time without a success, up to now.
    pub(crate) fn silence(&self, now: Instant) -> Option<Stretch> {
        self.lock().counting.as_ref().map(|counting| counting.silence.until(now))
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

    const fn turn(counts: bool, is_last: bool) -> Option<Turn> {
        Some(Turn { counts, is_last })
    }

    #[test]
    fn what_began_while_warming_up_does_not_count() {
        let live = Live::new(None);
        let start = Instant::now();
        assert_eq!(live.begin(start), turn(false, false));
        live.start_counting(start + MILLI);
        assert_eq!(live.begin(start), turn(false, false), "scheduled during warm-up");
        assert_eq!(live.begin(start + MILLI), turn(true, false));
        live.success(start + 5 * MILLI);
        assert_eq!(live.silence(start + 6 * MILLI).unwrap().length, 4 * MILLI);
        live.stop();
        assert_eq!(live.begin(start + 2 * MILLI), None);
    }

    #[test]
    fn a_number_of_operations_is_kept_exactly() {
        let live = Live::new(Some(3));
        let now = Instant::now();
        assert_eq!(live.begin(now), turn(false, false));
        live.start_counting(now);
        let turns: Vec<_> = (0..10).map_while(|_| live.begin(now)).collect();
        assert_eq!(turns.iter().filter(|turn| turn.counts).count(), 3);
        assert_eq!(turns.iter().position(|turn| turn.is_last), Some(2));
    }
}
