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

use crate::storage::disk_space::Room;

/// Transient errors: out of disk space, over quota, or out of process or system file descriptors.
const PASSING: [Errno; 4] = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE];
/// The initial delay before a failed store is reopened. It doubles each time, up to the maximum.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(60);

/// Whether the store of one run of a node has failed, and how.
#[derive(Debug)]
pub(crate) struct StoreFailure {
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Well,
    /// Failed for a transient reason.
    Passing,
    /// Failed, and needs an operator.
    Lasting,
}

impl Default for StoreFailure {
    fn default() -> Self {
        Self { state: watch::Sender::new(State::Well) }
    }
}

impl StoreFailure {
    /// Records a failure, and returns the error with a remedy appended.
    pub(crate) fn note(&self, error: &StoreError) -> StoreError {
        let passes = passes(error);
        self.state.send_if_modified(|state| {
            let is_first = *state == State::Well;
            if is_first {
                *state = if passes { State::Passing } else { State::Lasting };
            }
            is_first
        });
        let advice = if passes {
            "the store is reopened automatically once that is resolved"
        } else if error.to_string().contains("is damaged at byte") {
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
        *self.state.borrow() != State::Well
    }

    /// Completes when the store has failed.
    pub(crate) async fn failed(&self) {
        // Cannot fail: `self` owns the sender.
        let _ = self.state.subscribe().wait_for(|state| *state != State::Well).await;
    }

    /// Completes when the store has failed and can be reopened.
    pub(crate) async fn passed(&self, room: &Room, pauses: &Mutex<Pauses>) {
        let mut state = self.state.subscribe();
        // Cannot fail: `self` owns the sender.
        let _ = state.wait_for(|state| *state == State::Passing).await;
        let pause = pauses.lock().unwrap_or_else(std::sync::PoisonError::into_inner).next();
        tokio::time::sleep(pause).await;
        while room.is_low() {
            tokio::time::sleep(FIRST_PAUSE / 4).await;
        }
    }
}

/// Exponential backoff for reopening a store that keeps failing.
#[derive(Debug, Default)]
pub(crate) struct Pauses(Option<Duration>);

impl Pauses {
    pub(crate) fn next(&mut self) -> Duration {
        let pause = self.0.unwrap_or(FIRST_PAUSE);
        self.0 = Some((pause * 2).min(LAST_PAUSE));
        pause
    }
}

/// Whether an error is transient. Store errors include the OS error text, so match on that.
fn passes(error: &StoreError) -> bool {
    let StoreError::Io(why) = error else { return false };
    PASSING.iter().any(|errno| why.contains(&io::Error::from(*errno).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn io_error(errno: Errno) -> StoreError {
        StoreError::Io(format!("cannot write /data/lsm/000007.log: {}", io::Error::from(errno)))
    }

    #[test]
    fn what_comes_back_is_waited_for_and_the_rest_is_somebodys_work() {
        for (error, advice) in [
            (io_error(Errno::NOSPC), "reopened automatically"),
            (io_error(Errno::MFILE), "reopened automatically"),
            (io_error(Errno::IO), "restart the node"),
            (StoreError::Corruption("bad block".to_owned()), "restart the node"),
        ] {
            let failure = StoreFailure::default();
            assert!(!failure.has_failed());
            let told = failure.note(&error).to_string();
            assert!(failure.has_failed() && told.contains(advice), "{told}");
        }
    }

    #[tokio::test]
    async fn the_first_failure_decides_and_it_has_passed_when_there_is_room() {
        let room = Room::for_store(&crate::memory::Shares::of(0));
        let pauses = Mutex::new(Pauses(Some(Duration::ZERO)));
        let full =
            crate::storage::disk_space::Reading { free: 0, total: 1 << 40, free_files: None };
        room.judge(full);
        let failure = StoreFailure::default();
        failure.note(&io_error(Errno::NOSPC));
        failure.note(&io_error(Errno::IO));
        let brief = Duration::from_millis(50);
        assert!(tokio::time::timeout(brief, failure.passed(&room, &pauses)).await.is_err());
        room.judge(crate::storage::disk_space::Reading { free: 1 << 39, ..full });
        failure.passed(&room, &pauses).await;

        let lasting = StoreFailure::default();
        lasting.note(&io_error(Errno::IO));
        let waited = tokio::time::timeout(brief, lasting.passed(&room, &pauses)).await;
        assert!(waited.is_err(), "a permanent failure never clears");
    }

    #[test]
    fn a_store_that_fails_at_once_again_is_given_more_time() {
        let mut pauses = Pauses::default();
        let seconds: Vec<u64> = (0..8).map(|_| pauses.next().as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 32, 60, 60]);
    }
}
