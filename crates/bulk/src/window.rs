//! AIMD limit on concurrent attempts: halved when a node reports overload or a rate limit, and
//! increased by one after each successful round. Failed attempts are retried with backoff.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use kvorum_client::Error;
use tokio::sync::Semaphore;

use crate::in_flight::MAX_IN_FLIGHT;
use crate::rate_limit::waited_out;

/// Initial and maximum delay before a retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Once the cluster has taken a write, later ones are retried for this many timeouts, up to a
/// limit. That outlasts a stalled disk or a failover.
const PATIENCE_FACTOR: u32 = 12;
const MAX_PATIENCE: Duration = Duration::from_secs(60);

/// The concurrency limit that all writes of a bulk operation share. It admits attempts in FIFO
/// order, and fewer of them while the cluster is overloaded.
#[derive(Debug)]
pub struct WriteWindow {
    free: Semaphore,
    state: Mutex<State>,
    max_width: usize,
}

#[derive(Debug)]
struct State {
    width: usize,
    /// Total permits, free or taken. Exceeds the width until enough attempts have finished.
    permits: usize,
    /// Successes since the width last changed.
    successes: usize,
    /// Number of times the width was halved.
    halvings: u64,
    has_succeeded: bool,
}

impl Default for WriteWindow {
    fn default() -> WriteWindow {
        WriteWindow::new(MAX_IN_FLIGHT)
    }
}

impl WriteWindow {
    fn new(max_width: usize) -> WriteWindow {
        let state = State {
            width: max_width,
            permits: max_width,
            successes: 0,
            halvings: 0,
            has_succeeded: false,
        };
        WriteWindow { free: Semaphore::new(max_width), state: Mutex::new(state), max_width }
    }

    /// Runs an idempotent write, retrying within `timeout` with exponential backoff, so that a
    /// struggling cluster gets fewer writes rather than more. The client's own retry budget is too
    /// small for this many writes in flight. `attempt` gets the remaining time. Time spent waiting
    /// for the window or for the user's rate limit does not count. After any write of the window
    /// has succeeded, it retries for twelve timeouts, or for a minute if that is shorter.
    ///
    /// # Errors
    /// The first permanent failure, or the last one within that time.
    pub async fn write<T, F: Future<Output = Result<T, Error>>>(
        &self,
        timeout: Duration,
        mut attempt: impl FnMut(Duration) -> F,
    ) -> Result<T, Error> {
        let mut spent = Duration::ZERO;
        let mut pause = INITIAL_BACKOFF;
        loop {
            let timed = async {
                let started = Instant::now();
                let result = attempt(timeout.min(self.patience(timeout) - spent)).await;
                spent += started.elapsed() + pause;
                result
            };
            let result = self.pass(timed).await;
            if waited_out(&result).await {
                spent = Duration::ZERO;
                continue;
            }
            match result {
                Err(
                    Error::Indeterminate { .. }
                    | Error::Rejected { .. }
                    | Error::Overloaded { .. }
                    | Error::TimedOut { .. },
                ) if self.patience(timeout).saturating_sub(spent).as_millis() > 0 => {
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(MAX_BACKOFF);
                }
                result => return result,
            }
        }
    }

    fn patience(&self, timeout: Duration) -> Duration {
        if self.state.lock().unwrap_or_else(PoisonError::into_inner).has_succeeded {
            timeout.saturating_mul(PATIENCE_FACTOR).min(MAX_PATIENCE).max(timeout)
        } else {
            timeout
        }
    }

    /// Runs one attempt as soon as the window admits it.
    async fn pass<T>(&self, attempt: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        self.free.acquire().await.expect("the semaphore is never closed").forget();
        let halvings = self.state.lock().unwrap_or_else(PoisonError::into_inner).halvings;
        let result = attempt.await;
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.record_result(halvings, &result, self.max_width);
        // Return this attempt's permit only if the width allows it.
        state.permits -= 1;
        let more = state.width.saturating_sub(state.permits);
        state.permits += more;
        self.free.add_permits(more);
        result
    }
}

impl State {
    fn record_result<T>(&mut self, halvings: u64, result: &Result<T, Error>, max_width: usize) {
        match result {
            // Ignore attempts that started before the last halving.
            Err(Error::Overloaded { .. } | Error::RateLimited { .. })
                if halvings == self.halvings =>
            {
                (self.width, self.successes) = ((self.width / 2).max(1), 0);
                self.halvings += 1;
            }
            Ok(_) => {
                self.has_succeeded = true;
                self.successes += 1;
                if self.successes >= self.width && self.width < max_width {
                    (self.width, self.successes) = (self.width + 1, 0);
                }
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_outlasts_its_timeout_only_once_the_cluster_has_taken_one() {
        let window = WriteWindow::default();
        let timeout = Duration::from_secs(1);
        assert_eq!(window.patience(timeout), timeout);
        window.write(timeout, async |_| Ok(())).await.unwrap();
        let mut stalls = 0..5;
        let attempt = |_| {
            let stalled = Error::Rejected { endpoint: "a:1".into(), message: "stalled".into() };
            std::future::ready(stalls.next().map_or(Ok(()), |_| Err(stalled)))
        };
        window.write(timeout, attempt).await.unwrap();
    }

    fn overloaded() -> Result<(), Error> {
        Err(Error::Overloaded { endpoint: "a:1".into(), message: "too many".into() })
    }

    #[tokio::test]
    async fn overload_halves_the_window_once_per_round_and_success_grows_it() {
        let window = WriteWindow::new(8);
        let width = || window.state.lock().unwrap().width;
        // Both are in flight when the node rejects them.
        let refused = || {
            window.pass(async {
                tokio::task::yield_now().await;
                overloaded()
            })
        };
        let _ = tokio::join!(refused(), refused());
        assert_eq!((width(), window.free.available_permits()), (4, 6));
        for _ in 0..5 {
            let _ = window.pass(async { overloaded() }).await;
        }
        assert_eq!(width(), 1, "the width never drops below one");
        for _ in 0..100 {
            window.pass(async { Ok(()) }).await.unwrap();
        }
        assert_eq!((width(), window.free.available_permits()), (8, 8));
    }
}
