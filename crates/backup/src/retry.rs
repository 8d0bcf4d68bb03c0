//! The budget of idempotent requests to the cluster, which outlasts a node's failure.

use std::time::Duration;

use kvorum_bulk::Retries;
use kvorum_client::Error;

/// How long a request is repeated. Detecting a failure and electing a leader take a few seconds.
const RETRY_FOR: Duration = Duration::from_secs(20);

/// Repeats `request` while it fails transiently. Waiting for the user's rate limit is unbounded.
pub(crate) async fn retrying<T, F>(request: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    Retries::within(RETRY_FOR).run(request).await
}
