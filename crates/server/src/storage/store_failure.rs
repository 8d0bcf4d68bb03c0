//! Tracks store failures, and whether reopening the store can help. After a failed write or sync
//! the state on disk is unknown, so the store rejects further writes. Reopening it recovers the
//! acknowledged ones. If the cause is transient, such as a full disk, the node reopens the store
//! automatically instead of waiting for a restart.

use std::sync::Mutex;
use std::time::Duration;

use kvorum_cluster::StoreError;
use rustix::io::Errno;
use tokio::sync::watch;

use crate::storage::disk_space::{DiskSpace, Level};
use kvorum_engine::FailureCause;

/// Transient errors: out of disk space, over quota, or out of process or system file descriptors.
const TRANSIENT_ERRORS: [Errno; 4] = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE];
/// The initial delay before a failed store is reopened. It doubles each time, up to the maximum.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Whether the store of one run of a node has failed, and how.
#[derive(Debug)]
pub(crate) struct StoreFailure {
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    has_failed: bool,
    cause: Option<FailureCause>,
}

impl State {
    fn is_transient(self) -> bool {
        matches!(self.cause, Some(FailureCause::Os(errno)) if is_transient(errno))
    }
}

/// Whether the cause of an OS error can pass without a restart.
pub(crate) fn is_transient(errno: i32) -> bool {
    TRANSIENT_ERRORS.iter().any(|transient| transient.raw_os_error() == errno)
}

impl Default for StoreFailure {
    fn default() -> Self {
        Self { state: watch::Sender::new(State::default()) }
    }
}

impl StoreFailure {
    /// Records the first cause, which may arrive before or after the failure.
    pub(crate) fn note_cause(&self, cause: FailureCause) {
        self.state.send_modify(|state| state.cause = state.cause.or(Some(cause)));
    }

    /// Records a failure, and returns the error with a remedy appended.
    pub(crate) fn note(&self, error: &StoreError) -> StoreError {
        self.state.send_modify(|state| state.has_failed = true);
        let state = *self.state.borrow();
        let advice = if state.is_transient() {
            "the store is reopened automatically once that is resolved"
        } else if state.cause == Some(FailureCause::CorruptFile) {
            "see the log for how the corruption is handled"
        } else {
            "fix the cause and restart the node"
        };
        match error {
            StoreError::Io(why) => StoreError::Io(format!("{why}; {advice}")),
            StoreError::Corruption(why) => StoreError::Corruption(format!("{why}; {advice}")),
            other => other.clone(),
        }
    }

    pub(crate) fn is_transient(&self) -> bool {
        self.state.borrow().is_transient()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state.borrow().has_failed
    }

    /// Completes when the store has failed.
    pub(crate) async fn failed(&self) {
        // Cannot fail: `self` owns the sender.
        let _ = self.state.subscribe().wait_for(|state| state.has_failed).await;
    }

    /// Completes when the store has failed and can be reopened.
    pub(crate) async fn reopenable(&self, disk_space: &DiskSpace, backoff: &Mutex<ReopenBackoff>) {
        let mut state = self.state.subscribe();
        // Cannot fail: `self` owns the sender.
        let _ = state.wait_for(|state| state.has_failed && state.is_transient()).await;
        let pause = backoff.lock().unwrap_or_else(std::sync::PoisonError::into_inner).next();
        tokio::time::sleep(pause).await;
        // Only an open store can serve reads and give space back, so low space is enough.
        while disk_space.level() == Level::Critical {
            tokio::time::sleep(FIRST_BACKOFF / 4).await;
        }
    }
}

/// Exponential backoff for reopening a store that keeps failing.
#[derive(Debug, Default)]
pub(crate) struct ReopenBackoff(Option<Duration>);

impl ReopenBackoff {
    pub(crate) fn next(&mut self) -> Duration {
        let pause = self.0.unwrap_or(FIRST_BACKOFF);
        self.0 = Some((pause * 2).min(MAX_BACKOFF));
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn os(errno: Errno) -> FailureCause {
        FailureCause::Os(errno.raw_os_error())
    }

    fn error() -> StoreError {
        StoreError::Io("cannot write".to_owned())
    }

    #[test]
    fn only_transient_failures_reopen_automatically() {
        for (cause, advice) in [
            (Some(os(Errno::NOSPC)), "reopened automatically"),
            (Some(os(Errno::MFILE)), "reopened automatically"),
            (Some(os(Errno::IO)), "restart the node"),
            (Some(FailureCause::CorruptFile), "see the log"),
            (None, "restart the node"),
        ] {
            let failure = StoreFailure::default();
            if let Some(cause) = cause {
                failure.note_cause(cause);
            }
            assert!(!failure.has_failed());
            let message = failure.note(&error()).to_string();
            assert!(failure.has_failed() && message.contains(advice), "{message}");
        }
    }

    #[tokio::test]
    async fn the_first_failure_decides_and_clears_with_free_space() {
        let disk_space = DiskSpace::for_store(&kvorum_engine::Shares::of(0));
        let backoff = Mutex::new(ReopenBackoff(Some(Duration::ZERO)));
        let full =
            crate::storage::disk_space::Reading { free: 0, total: 1 << 40, free_files: None };
        disk_space.update(full);
        let failure = StoreFailure::default();
        failure.note(&error());
        failure.note_cause(os(Errno::NOSPC));
        failure.note_cause(os(Errno::IO));
        let brief = Duration::from_millis(50);
        assert!(
            tokio::time::timeout(brief, failure.reopenable(&disk_space, &backoff)).await.is_err()
        );
        disk_space.update(crate::storage::disk_space::Reading { free: 1 << 39, ..full });
        failure.reopenable(&disk_space, &backoff).await;

        let permanent = StoreFailure::default();
        permanent.note_cause(os(Errno::IO));
        permanent.note(&error());
        let waited = tokio::time::timeout(brief, permanent.reopenable(&disk_space, &backoff)).await;
        assert!(waited.is_err(), "a permanent failure never clears");
    }

    #[test]
    fn reopening_backs_off_exponentially() {
        let mut backoff = ReopenBackoff::default();
        let seconds: Vec<u64> = (0..8).map(|_| backoff.next().as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 32, 60, 60]);
    }
}
