//! Schedules background jobs on worker threads, or one at a time on the caller's thread. A free
//! worker picks the most urgent job. The jobs themselves are implemented in `db`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::compaction::busy::Busy;
use crate::compaction::pick::Pick;
use crate::iter::Skipped;
use crate::version::File;

mod threads;

pub(crate) use threads::{Threads, lower_priority};

/// Idle workers poll at this interval, because values expire, and readers release obsolete
/// tables, without waking them.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How background work is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// One WAL thread and [`Options::workers`](crate::Options::workers) worker threads.
    Threads,
    /// The caller runs it with [`Db::run_one`](crate::Db::run_one). The engine starts no threads
    /// and reads no clock, so the caller controls the order of all events. A write that would stall
    /// runs the background work itself.
    Manual,
}

/// A background job.
pub(crate) enum Job {
    /// Flush the oldest sealed memtable.
    Flush,
    /// Run a compaction, then release the reservation with this id.
    Compact(Box<Pick>, u64),
    /// Delete the files of obsolete tables.
    Clean,
    /// Seal the active memtable if it holds garbage.
    Inspect,
    /// Estimate the garbage that this table of this level holds or creates.
    Survey(usize, Arc<File>),
    /// Estimate the dead share of these tables of these levels.
    Estimate(Vec<(usize, Arc<File>)>),
    /// Remove the deleted entries that ranges keep stepping over.
    Sweep(Skipped),
    /// Save the profiles of the tables.
    SaveProfiles,
}

/// The running jobs, and the threads that wait for them.
#[derive(Default)]
pub(crate) struct Jobs {
    state: Mutex<State>,
    /// Signalled when there may be a new job.
    work: Condvar,
    /// Signalled when a job finishes.
    progress: Condvar,
    /// Whether a sealed memtable is waiting and its flush has not started.
    flush_waits: AtomicBool,
    closing: AtomicBool,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) busy: Busy,
    pub(crate) flushing: bool,
    /// Whether a [`Job::Survey`] is running.
    pub(crate) surveying: bool,
    /// Whether a [`Job::Estimate`] is running.
    pub(crate) estimating: bool,
    /// Whether a regular compaction has started since reclamation last had a turn.
    pub(crate) has_compacted: bool,
    /// Whether a flush has started since the estimates of dead values last had a turn.
    pub(crate) has_flushed: bool,
    finished: u64,
}

impl State {
    /// Returns the number of finished jobs.
    pub(crate) fn finished(&self) -> u64 {
        self.finished
    }
}

impl Jobs {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes the workers to look for a job.
    pub(crate) fn wake(&self) {
        drop(self.state());
        self.work.notify_all();
    }

    /// Wakes stalled writers. The caller must hold the state lock.
    pub(crate) fn wake_writers(&self) {
        self.progress.notify_all();
    }

    /// Requests a flush.
    pub(crate) fn want_flush(&self) {
        self.flush_waits.store(true, Ordering::Relaxed);
        self.wake();
    }

    /// Returns whether a long job should yield to a flush.
    pub(crate) fn flush_waits(&self) -> bool {
        self.flush_waits.load(Ordering::Relaxed)
    }

    pub(crate) fn on_flush_started(&self) {
        self.flush_waits.store(false, Ordering::Relaxed);
    }

    /// Records a finished job, applying `change` under the lock, and wakes all waiters.
    pub(crate) fn finish(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        state.finished += 1;
        drop(state);
        self.work.notify_all();
        self.progress.notify_all();
    }

    /// Waits until `ready` returns `true`, rechecking after each finished job.
    pub(crate) fn wait_until(&self, mut ready: impl FnMut() -> bool) {
        let mut state = self.state();
        while !ready() && !self.is_closing() {
            state = self.progress.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits until the number of finished jobs exceeds `finished`.
    pub(crate) fn wait_for_more(&self, finished: u64) {
        let mut state = self.state();
        while state.finished == finished && !self.is_closing() {
            state = self.progress.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits until no job is running, or until `is_unknown` reports that the job state is
    /// unreliable. No job may start in the meantime.
    pub(crate) fn wait_until_idle(&self, is_unknown: impl Fn() -> bool) {
        let mut state = self.state();
        while (state.flushing || !state.busy.is_empty()) && !is_unknown() {
            state = self.progress.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Stops starting jobs, and asks long ones to abort.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Release);
        drop(self.state());
        self.work.notify_all();
        self.progress.notify_all();
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// The worker loop: runs the jobs that `next` returns until shutdown.
    pub(crate) fn serve(
        self: &Arc<Self>,
        next: impl Fn(&mut State) -> Option<Job>,
        mut perform: impl FnMut(Job),
    ) {
        while !self.is_closing() {
            let mut state = self.state();
            let job = loop {
                if self.is_closing() {
                    return;
                }
                match next(&mut state) {
                    Some(job) => break job,
                    None => {
                        let waited = self.work.wait_timeout(state, POLL_INTERVAL);
                        state = waited.unwrap_or_else(PoisonError::into_inner).0;
                    }
                }
            };
            drop(state);
            perform(job);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_waits_for_jobs_on_caller_threads() {
        let jobs = Arc::new(Jobs::default());
        jobs.state().flushing = true;
        jobs.close();
        let other = Arc::clone(&jobs);
        let closing = std::thread::spawn(move || other.wait_until_idle(|| false));
        std::thread::sleep(Duration::from_millis(50));
        assert!(!closing.is_finished());
        jobs.finish(|state| state.flushing = false);
        closing.join().unwrap();
    }
}
