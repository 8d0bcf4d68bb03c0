//! Repeats idempotent requests to the cluster for long enough to outlast a node's failure.

use std::time::Duration;

use kvorum_client::Error;
use tokio::time::{Instant, sleep};

/// How long a request is repeated. Detecting a failure and electing a leader take a few seconds.
const RETRY_FOR: Duration = Duration::from_secs(20);
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// Repeats `request` while it fails transiently. Waiting for the user's rate limit is unbounded.
pub(crate) async fn retrying<T, F>(mut request: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut since = Instant::now();
    let mut backoff = INITIAL_BACKOFF;
    loop {
        match request().await {
            Err(Error::RateLimited { retry_after, .. }) => {
                sleep(retry_after).await;
                since = Instant::now();
            }
            Err(error) if is_transient(&error) && since.elapsed() < RETRY_FOR => {
                sleep(backoff).await;
                backoff = (backoff * 2).min(MAX_BACKOFF);
            }
            result => return result,
        }
    }
}

/// Whether a request that failed this way may succeed later.
pub(crate) fn is_transient(error: &Error) -> bool {
    match error {
        Error::Connect { .. } => !error.is_tls_failure(),
        Error::Rejected { .. }
        | Error::Overloaded { .. }
        | Error::Indeterminate { .. }
        | Error::TimedOut { .. } => true,
        _ => false,
    }
}
