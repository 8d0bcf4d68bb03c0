//! Tracks store failures, and whether reopening the store can help. After a failed write or sync
//! the state on disk is unknown, so the store rejects further writes. Reopening it recovers the
//! acknowledged ones. If the cause is transient, such as a full disk, the node reopens the store
//! automatically instead of waiting for a restart.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use kvorum_node::StoreError;
use rustix::io::Errno;
use tokio::sync::watch;

use crate::storage::disk_space::{DiskSpace, Level};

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Healthy,
    /// Failed for a transient reason.
    Transient,
    /// Failed, and needs an operator.
    Permanent,
}

impl Default for StoreFailure {
    fn default() -> Self {
        Self { state: watch::Sender::new(State::Healthy) }
    }
}

impl StoreFailure {
    /// Records a failure, and returns the error with a remedy appended.
    pub(crate) fn note(&self, error: &StoreError) -> StoreError {
        let is_transient = is_transient(error);
        self.state.send_if_modified(|state| {
            let is_first = *state == State::Healthy;
            if is_first {
                *state = if is_transient { State::Transient } else { State::Permanent };
            }
            is_first
        });
        let advice = if is_transient {
            "the store is reopened automatically once that is resolved"
        } else if error.to_string().contains(" at byte ") {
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

    pub(crate) fn has_failed(&self) -> bool {
        *self.state.borrow() != State::Healthy
    }

    /// Completes when the store has failed.
    pub(crate) async fn failed(&self) {
        // Cannot fail: `self` owns the sender.
        let _ = self.state.subscribe().wait_for(|state| *state != State::Healthy).await;
    }

    /// Completes when the store has failed and can be reopened.
    pub(crate) async fn reopenable(&self, disk_space: &DiskSpace, backoff: &Mutex<ReopenBackoff>) {
        let mut state = self.state.subscribe();
        // Cannot fail: `self` owns the sender.
        let _ = state.wait_for(|state| *state == State::Transient).await;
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

/// Whether an error is transient. Store errors include the OS error text, so match on that.
fn is_transient(error: &StoreError) -> bool {
    let StoreError::Io(why) = error else { return false };
    TRANSIENT_ERRORS.iter().any(|errno| why.contains(&io::Error::from(*errno).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn io_error(errno: Errno) -> StoreError {
        StoreError::Io(format!("cannot write /data/lsm/000007.log: {}", io::Error::from(errno)))
    }

    #[test]
    fn only_transient_failures_reopen_automatically() {
        for (error, advice) in [
            (io_error(Errno::NOSPC), "reopened automatically"),
            (io_error(Errno::MFILE), "reopened automatically"),
            (io_error(Errno::IO), "restart the node"),
            (StoreError::Corruption("bad block".to_owned()), "restart the node"),
        ] {
            let failure = StoreFailure::default();
            assert!(!failure.has_failed());
            let message = failure.note(&error).to_string();
            assert!(failure.has_failed() && message.contains(advice), "{message}");
        }
    }

    #[tokio::test]
    async fn the_first_failure_decides_and_clears_with_free_space() {
        let disk_space = DiskSpace::for_store(&crate::memory::Shares::of(0));
        let backoff = Mutex::new(ReopenBackoff(Some(Duration::ZERO)));
        let full =
            crate::storage::disk_space::Reading { free: 0, total: 1 << 40, free_files: None };
        disk_space.update(full);
        let failure = StoreFailure::default();
        failure.note(&io_error(Errno::NOSPC));
        failure.note(&io_error(Errno::IO));
        let brief = Duration::from_millis(50);
        assert!(
            tokio::time::timeout(brief, failure.reopenable(&disk_space, &backoff)).await.is_err()
        );
        disk_space.update(crate::storage::disk_space::Reading { free: 1 << 39, ..full });
        failure.reopenable(&disk_space, &backoff).await;

        let permanent = StoreFailure::default();
        permanent.note(&io_error(Errno::IO));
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
