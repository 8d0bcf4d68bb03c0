//! Reads the CPU time of this process.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// CPU time of all threads of this process, in user and kernel mode.
pub(crate) fn used() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other tests run in the same process, so only lower bounds hold.
    #[test]
    fn work_on_another_thread_is_counted() {
        const WORK: Duration = Duration::from_millis(20);
        let thread_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let before = used();
        let worker = std::thread::spawn(move || {
            // Each reading costs CPU time, far more than a nanosecond.
            (0..WORK.as_nanos()).any(|_| thread_time() >= WORK)
        });
        assert!(worker.join().unwrap(), "the thread's CPU clock did not advance");
        let spent = used().saturating_sub(before);
        assert!(spent >= WORK, "{spent:?} counted for {WORK:?} of work");
    }
}
