//! Repeats one request of a long transfer, which a short outage should not end.

use std::time::Duration;

use kvorum_client::Error;
use tokio::time::{Instant, sleep};

pub(crate) const ATTEMPTS: u32 = 5;
/// A write may have to outlast a stalled disk.
const WRITE_ATTEMPTS: u32 = 60;

const PAUSE_BETWEEN_ATTEMPTS: Duration = Duration::from_secs(1);
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// A busy cluster turns bulk requests away first, and may stay busy for a while.
const OVERLOAD_PATIENCE: Duration = Duration::from_secs(60);

/// The budget for repeating one idempotent request while its failures are
/// [transient](is_transient). Waiting for the user's rate limit costs nothing, because the cluster
/// is working and has said when to continue. Overload is waited out for a minute, whatever the
/// budget. The default is five attempts.
#[derive(Debug)]
pub struct Retries {
    budget: Budget,
    /// Starts with the first overload.
    overload: Option<Budget>,
}

#[derive(Debug)]
enum Budget {
    Attempts { retries_left: u32 },
    Time { limit: Duration, since: Instant, backoff: Duration },
}

impl Default for Retries {
    fn default() -> Self {
        Self::attempts(ATTEMPTS)
    }
}

impl Retries {
    /// Allows `count` attempts, including the first, with a pause of one second between them.
    fn attempts(count: u32) -> Self {
        Self { budget: Budget::Attempts { retries_left: count.saturating_sub(1) }, overload: None }
    }

    /// Allows attempts to start for `limit` from now on, with pauses that grow from 50 ms to 2 s.
    #[must_use]
    pub fn within(limit: Duration) -> Self {
        Self { budget: Budget::within(limit), overload: None }
    }

    pub(crate) fn for_write() -> Self {
        Self::attempts(WRITE_ATTEMPTS)
    }

    /// Repeats `request` until it succeeds.
    ///
    /// # Errors
    /// The first failure that is not transient, or the last one within the budget.
    pub async fn run<T, F>(mut self, mut request: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        loop {
            let error = match request().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            self.wait(error).await?;
        }
    }

    /// Like [`Retries::wait`], for a command that should report an outage at once. It repeats only
    /// the failures that a working but busy cluster causes.
    pub(crate) async fn wait_if_busy(&mut self, error: Error) -> Result<(), Error> {
        match error {
            Error::RateLimited { .. }
            | Error::Overloaded { .. }
            | Error::TimedOut { .. }
            | Error::Indeterminate { .. } => self.wait(error).await,
            _ => Err(error),
        }
    }

    /// Waits until the request should be repeated, or returns its error.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<(), Error> {
        if let Error::RateLimited { retry_after, .. } = error {
            sleep(retry_after).await;
            if let Budget::Time { since, .. } = &mut self.budget {
                *since = Instant::now();
            }
            return Ok(());
        }
        if !is_transient(&error) {
            return Err(error);
        }
        let budget = if matches!(error, Error::Overloaded { .. }) {
            self.overload.get_or_insert_with(|| Budget::within(OVERLOAD_PATIENCE))
        } else {
            &mut self.budget
        };
        let Some(pause) = budget.next_pause() else { return Err(error) };
        sleep(pause).await;
        Ok(())
    }
}

impl Budget {
    fn within(limit: Duration) -> Self {
        Budget::Time { limit, since: Instant::now(), backoff: INITIAL_BACKOFF }
    }

    /// Charges one failure. Returns `None` if the budget is used up.
    fn next_pause(&mut self) -> Option<Duration> {
        match self {
            Budget::Attempts { retries_left } => {
                *retries_left = retries_left.checked_sub(1)?;
                Some(PAUSE_BETWEEN_ATTEMPTS)
            }
            Budget::Time { limit, since, backoff } => {
                let left = limit.saturating_sub(since.elapsed());
                if left.is_zero() {
                    return None;
                }
                let pause = left.min(*backoff);
                *backoff = MAX_BACKOFF.min(*backoff * 2);
                Some(pause)
            }
        }
    }
}

/// Whether a request that failed this way may succeed later. A TLS failure is a wrong setting,
/// which waiting does not correct.
#[must_use]
pub fn is_transient(error: &Error) -> bool {
    match error {
        Error::Connect { .. } => !error.is_tls_failure(),
        Error::Rejected { .. }
        | Error::Overloaded { .. }
        | Error::Indeterminate { .. }
        | Error::TimedOut { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stalled() -> Error {
        Error::Rejected { endpoint: "a:1".into(), message: "stalled".into() }
    }

    /// The number of attempts at a request that always fails, and the seconds that they take.
    async fn exhaust(retries: Retries, failure: fn() -> Error) -> (u32, u64) {
        let started = Instant::now();
        let mut attempts = 0;
        let request = || {
            attempts += 1;
            std::future::ready(Err::<(), _>(failure()))
        };
        retries.run(request).await.unwrap_err();
        (attempts, started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn overload_is_waited_out_for_a_minute() {
        let busy = || Error::Overloaded { endpoint: "a:1".into(), message: "busy".into() };
        assert_eq!(exhaust(Retries::attempts(1), busy).await.1, 60);
    }

    #[tokio::test(start_paused = true)]
    async fn only_transient_failures_are_repeated_and_only_within_the_budget() {
        assert_eq!(exhaust(Retries::attempts(1), stalled).await, (1, 0));
        assert_eq!(exhaust(Retries::attempts(5), stalled).await, (5, 4));
        assert_eq!(exhaust(Retries::within(Duration::from_secs(20)), stalled).await, (16, 20));
        let wrong = || Error::Config("wrong".into());
        assert_eq!(exhaust(Retries::attempts(5), wrong).await, (1, 0));
    }
}
