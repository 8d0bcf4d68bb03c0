//! The event that a queued writer waits for: its batch is committed, or it becomes the leader.

use std::hint::spin_loop;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{ThreadId, yield_now};

use crate::error::Result;
use crate::key::Sequence;

/// A callback that receives the result of a write.
pub(crate) type Callback = Box<dyn FnOnce(Result<Sequence>) + Send>;

/// A waiting thread spins `SPINS` times and then yields `YIELDS` times before it sleeps. An
/// unsynced group takes a few microseconds, less than a sleep and wakeup. A synced group takes so
/// long that neither helps.
const SPINS: usize = 64;
const YIELDS: usize = 32;

/// The state of a batch in the queue.
pub(crate) struct Completion {
    stage: Mutex<Stage>,
    changed: Condvar,
    /// Set when `stage` has a result or a promotion for the waiter.
    settled: AtomicBool,
}

pub(super) struct Stage {
    result: Option<Result<Sequence>>,
    callback: Option<Callback>,
    /// The waiting thread, which can be promoted to leader.
    pub(super) waiter: Option<ThreadId>,
    /// Whether that thread has been promoted to leader.
    leads: bool,
}

impl Completion {
    pub(super) fn new(callback: Option<Callback>) -> Self {
        let stage = Stage { result: None, callback, waiter: None, leads: false };
        Self { stage: Mutex::new(stage), changed: Condvar::new(), settled: AtomicBool::new(false) }
    }

    pub(super) fn stage(&self) -> MutexGuard<'_, Stage> {
        self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the result, if the write has completed.
    pub(crate) fn result(&self) -> Option<Result<Sequence>> {
        self.stage().result.clone()
    }

    pub(super) fn is_done(&self) -> bool {
        self.stage().result.is_some()
    }

    pub(super) fn complete(&self, result: Result<Sequence>) {
        let mut stage = self.stage();
        let callback = stage.callback.take();
        stage.result = Some(result.clone());
        let waiter = stage.waiter.is_some();
        self.settled.store(true, Ordering::Release);
        drop(stage);
        if waiter {
            self.changed.notify_all();
        }
        if let Some(callback) = callback {
            callback(result);
        }
    }

    /// Promotes the waiting thread to leader, if there is one, and returns its id.
    pub(super) fn promote(&self) -> Option<ThreadId> {
        let mut stage = self.stage();
        let waiting = stage.waiter.filter(|_| !stage.leads)?;
        stage.leads = true;
        self.settled.store(true, Ordering::Release);
        self.changed.notify_all();
        Some(waiting)
    }

    /// Waits for the result (`false`) or for a promotion to leader (`true`), which the caller must
    /// then accept. With `soon`, it spins briefly before sleeping.
    pub(super) fn wait_or_lead(&self, soon: bool) -> bool {
        if soon {
            self.watch();
        }
        let mut stage = self.stage();
        loop {
            if stage.leads {
                return true;
            }
            if stage.result.is_some() {
                return false;
            }
            stage = self.changed.wait(stage).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Spins for a few microseconds, until the completion is settled.
    fn watch(&self) {
        for turn in 0..SPINS + YIELDS {
            if self.settled.load(Ordering::Acquire) {
                return;
            }
            if turn < SPINS { spin_loop() } else { yield_now() }
        }
    }
}
