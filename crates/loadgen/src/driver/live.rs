//! Owns how far a run is: what counts, when it is over, and what has been recorded. The clients ask
//! it before and tell it after each operation.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::stats::outage::{Silence, Stretch};
use crate::stats::recorder::Recorder;

/// The state of a run.
#[derive(Debug)]
pub(crate) struct Live(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Absent while warming up.
    counting: Option<Counting>,
    /// How many operations may still begin and count, where there is a number of them.
    left: Option<u64>,
    stopped: bool,
    /// Since the last tick.
    interval: Recorder,
}

#[derive(Debug)]
struct Counting {
    since: Instant,
    silence: Silence,
}

/// An operation may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Turn {
    /// It was to begin after the warm-up.
    pub(crate) counts: bool,
    /// None begins after it.
    pub(crate) is_last: bool,
}

impl Live {
    pub(crate) fn new(ops: Option<u64>) -> Live {
        let state = State { counting: None, left: ops, stopped: false, interval: Recorder::new() };
        Live(Mutex::new(state))
    }

    /// The warm-up is over: operations that begin from now on count.
    pub(crate) fn start_counting(&self, now: Instant) {
        let mut state = self.lock();
        state.counting = Some(Counting { since: now, silence: Silence::new(now) });
        state.interval.lateness = crate::stats::latencies::Latencies::new();
    }

    pub(crate) fn stop(&self) {
        self.lock().stopped = true;
    }

    /// For an operation that was to begin at `start`; nothing if it is not to begin any more.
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

    /// An operation has succeeded. One that began while warming up shows as well that the cluster
    /// answers.
    pub(crate) fn success(&self, at: Instant) {
        if let Some(counting) = &mut self.lock().counting {
            counting.silence.success(at);
        }
    }

    /// The longest time without a success, up to now.
    pub(crate) fn silence(&self, now: Instant) -> Option<Stretch> {
        self.lock().counting.as_ref().map(|counting| counting.silence.until(now))
    }

    /// Hands out what has been recorded in this interval: to add to it, or to take it all.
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
        assert_eq!(live.begin(start), turn(false, false), "it was to begin before");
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
