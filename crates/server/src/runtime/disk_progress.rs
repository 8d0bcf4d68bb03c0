//! Records since when work has waited for the disk without progress. The control thread reads this
//! without the help of the threads that wait, and the control plane decides what is a stall.
//!
//! Only the threads that call the disk record anything. Time in a queue, or until a busy shard has
//! seen the result, says nothing about the disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct DiskProgress {
    /// Only its progress: the engine knows how long it has been waiting.
    pub(crate) log: Backlog,
    /// Point reads. A scan may take long on a good disk, so it only counts as progress.
    pub(crate) reads: Backlog,
    /// The control plane's saves, which reveal a stall on an idle node too.
    pub(crate) saves: Backlog,
}

impl DiskProgress {
    /// `log_call` is the start of the write or sync that the engine's log is waiting for.
    pub(crate) fn waiting_since(&self, log_call: Option<Duration>) -> Option<Duration> {
        // A save may queue behind much unsynced data, so it counts only while the log stands still.
        let saves = self.saves.waiting_since().map(|since| since.max(self.log.advanced_at()));
        [log_call, self.reads.waiting_since(), saves].into_iter().flatten().min()
    }
}

/// Unfinished work of one kind.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pending: AtomicU64,
    /// When the backlog last made progress, or ceased to be empty.
    advanced_at_us: AtomicU64,
}

impl Backlog {
    pub(crate) fn start(&self, now: Duration) {
        if self.pending.load(Ordering::Acquire) == 0 {
            self.advance(now);
        }
        self.pending.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn advance(&self, now: Duration) {
        self.advanced_at_us.store(now.as_micros() as u64, Ordering::Relaxed);
    }

    pub(crate) fn finish(&self, now: Duration) {
        self.advance(now);
        self.pending.fetch_sub(1, Ordering::Release);
    }

    fn advanced_at(&self) -> Duration {
        Duration::from_micros(self.advanced_at_us.load(Ordering::Relaxed))
    }

    fn waiting_since(&self) -> Option<Duration> {
        (self.pending.load(Ordering::Acquire) > 0).then(|| self.advanced_at())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_restarts_with_progress_but_not_with_more_work() {
        let at = Duration::from_secs;
        let disk = DiskProgress::default();
        disk.reads.start(at(1));
        disk.reads.start(at(2));
        disk.saves.start(at(2));
        assert_eq!(disk.waiting_since(Some(at(3))), Some(at(1)));
        disk.reads.finish(at(4));
        disk.log.advance(at(5));
        assert_eq!(disk.waiting_since(Some(at(3))), Some(at(3)));
        assert_eq!(disk.waiting_since(None), Some(at(4)));
        disk.reads.finish(at(6));
        assert_eq!(disk.waiting_since(None), Some(at(5)));
        disk.saves.finish(at(6));
        assert_eq!(disk.waiting_since(None), None);
    }
}
