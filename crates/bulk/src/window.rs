//! Retries the writes of one bulk operation with backoff. The nodes decide how many run at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_client::Error;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// Initial and maximum delay before a retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Once the cluster has taken a write or reported overload, writes are retried for this many
/// timeouts, up to a limit. That outlasts a stalled disk or a failover.
const PATIENCE_FACTOR: u32 = 12;
const MAX_PATIENCE: Duration = Duration::from_secs(60);

/// The retry policy that all writes of a bulk operation share.
#[derive(Debug, Default)]
pub struct WriteWindow {
    /// Whether the cluster has taken a write, or has reported overload.
    is_cluster_working: AtomicBool,
    /// Writes that the user's rate limit has refused go on one at a time. If hundreds competed, one
    /// that takes several requests would rarely get them all, and would waste the limit.
    rate_limited: Mutex<()>,
}

impl WriteWindow {
    /// Runs an idempotent write, retrying within `timeout` with exponential backoff, so that a
    /// struggling cluster gets fewer writes rather than more. The client's own retry budget is too
    /// small for this many writes in flight. `attempt` gets the remaining time. Time spent waiting
    /// for the user's rate limit does not count. After any write of the window has succeeded or met
    /// overload, it retries for twelve timeouts, or for a minute if that is shorter.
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
        let mut turn = None;
        loop {
            let started = Instant::now();
            let result = attempt(timeout.min(self.patience(timeout) - spent)).await;
            spent += started.elapsed() + pause;
            if matches!(result, Ok(_) | Err(Error::Overloaded { .. })) {
                self.is_cluster_working.store(true, Ordering::Relaxed);
            }
            match result {
                Err(Error::RateLimited { retry_after, .. }) => {
                    let retry_at = Instant::now() + retry_after;
                    if turn.is_none() {
                        turn = Some(self.rate_limited.lock().await);
                    }
                    tokio::time::sleep_until(retry_at).await;
                    spent = Duration::ZERO;
                }
                Err(
                    Error::Indeterminate { .. }
                    | Error::Rejected { .. }
                    | Error::Overloaded { .. }
                    | Error::TimedOut { .. },
                ) if self.patience(timeout).saturating_sub(spent).as_millis() > 0 => {
                    turn = None;
                    sleep(pause).await;
                    pause = (pause * 2).min(MAX_BACKOFF);
                }
                result => return result,
            }
        }
    }

    fn patience(&self, timeout: Duration) -> Duration {
        if self.is_cluster_working.load(Ordering::Relaxed) {
            timeout.saturating_mul(PATIENCE_FACTOR).min(MAX_PATIENCE).max(timeout)
        } else {
            timeout
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_write_outlasts_its_timeout_only_once_the_cluster_has_taken_one() {
        let window = WriteWindow::default();
        assert_eq!(window.patience(TIMEOUT), TIMEOUT);
        window.write(TIMEOUT, async |_| Ok(())).await.unwrap();
        let mut stalls = 0..5;
        let attempt = |_| {
            let stalled = Error::Rejected { endpoint: "a:1".into(), message: "stalled".into() };
            std::future::ready(stalls.next().map_or(Ok(()), |_| Err(stalled)))
        };
        window.write(TIMEOUT, attempt).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_write_outlasts_its_timeout_on_a_busy_cluster() {
        let mut refusals = 0..3;
        let attempt = |left| {
            let is_refused = refusals.next().is_some();
            async move {
                if !is_refused {
                    return Ok(());
                }
                sleep(left).await;
                Err(Error::Overloaded { endpoint: "a:1".into(), message: "busy".into() })
            }
        };
        WriteWindow::default().write(TIMEOUT, attempt).await.unwrap();
    }
}
