//! A store that has failed, and whether it helps to open it again. After a write or a sync has
//! failed nobody knows what is on the disk, so the store takes nothing more; but what it has
//! acknowledged is found again when it is opened. If the system had run out of something that
//! comes back, such as room, the node does that itself instead of waiting for somebody to restart
//! it.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use kvorum_node::StoreError;
use rustix::io::Errno;
use tokio::sync::watch;

use crate::storage::disk_space::Room;

/// What the system runs out of for a while: room, somebody's share of it, descriptors of the
/// process or of the machine.
const PASSING: [Errno; 4] = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE];
/// How long a store that has failed stays closed at least. Twice as long each time, up to the
/// last.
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
    /// For a reason that passes.
    Passing,
    /// Somebody must look after it.
    Lasting,
}

impl Default for StoreFailure {
    fn default() -> Self {
        Self { state: watch::Sender::new(State::Well) }
    }
}

impl StoreFailure {
    /// Notes a failure; gives it back with what is done about it, or should be.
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
            "it is opened again when that has passed"
        } else if error.to_string().contains("is damaged at byte") {
            "the log says what comes of the damage"
        } else {
            "mend the cause and restart the node"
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
        // The sender is here.
        let _ = self.state.subscribe().wait_for(|state| *state != State::Well).await;
    }

    /// Completes when the store has failed and can be opened again.
    pub(crate) async fn passed(&self, room: &Room, pauses: &Mutex<Pauses>) {
        let mut state = self.state.subscribe();
        // The sender is here.
        let _ = state.wait_for(|state| *state == State::Passing).await;
        let pause = pauses.lock().unwrap_or_else(std::sync::PoisonError::into_inner).next();
        tokio::time::sleep(pause).await;
        while room.is_low() {
            tokio::time::sleep(FIRST_PAUSE / 4).await;
        }
    }
}

/// How long a store that fails again and again stays closed.
#[derive(Debug, Default)]
pub(crate) struct Pauses(Option<Duration>);

impl Pauses {
    pub(crate) fn next(&mut self) -> Duration {
        let pause = self.0.unwrap_or(FIRST_PAUSE);
        self.0 = Some((pause * 2).min(LAST_PAUSE));
        pause
    }
}

/// A store tells what went wrong in the system's own words.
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
            (io_error(Errno::NOSPC), "opened again"),
            (io_error(Errno::MFILE), "opened again"),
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
        assert!(waited.is_err(), "nobody knows when that is over");
    }

    #[test]
    fn a_store_that_fails_at_once_again_is_given_more_time() {
        let mut pauses = Pauses::default();
        let seconds: Vec<u64> = (0..8).map(|_| pauses.next().as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 32, 60, 60]);
    }
}
