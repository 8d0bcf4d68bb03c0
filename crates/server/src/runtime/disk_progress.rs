//! Records since when work has waited for the disk without progress. The control thread reads this
//! without the help of the threads that wait, and the control plane decides what is a stall.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct DiskProgress {
    /// The shards that have appends which are not durable yet.
    pub(crate) log: Backlog,
    /// Point reads. A scan may take long on a good disk, so it only counts as progress.
    pub(crate) reads: Backlog,
    /// The control plane's saves, which reveal a stall on an idle node too.
    pub(crate) saves: Backlog,
}

impl DiskProgress {
    pub(crate) fn waiting_since(&self) -> Option<Duration> {
        // A save may queue behind much unsynced data, so it counts only while the log stands still.
        let saves = self.saves.waiting_since().map(|since| since.max(self.log.advanced_at()));
        [self.log.waiting_since(), self.reads.waiting_since(), saves].into_iter().flatten().min()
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
        disk.log.start(at(1));
        disk.log.start(at(2));
        disk.saves.start(at(2));
        disk.reads.advance(at(3));
        assert_eq!(disk.waiting_since(), Some(at(1)));
        for second in [4, 5] {
            disk.log.finish(at(second));
            assert_eq!(disk.waiting_since(), Some(at(second)));
        }
        disk.saves.finish(at(6));
        assert_eq!(disk.waiting_since(), None);
    }
}
