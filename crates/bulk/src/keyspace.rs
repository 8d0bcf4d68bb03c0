//! Looks up the keyspace of a bulk operation, retrying through a short outage.

use std::time::{Duration, Instant};

use kvorum_client::{Client, Error, Keyspace};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns the settings of the client's keyspace, or `None` if it does not exist.
///
/// # Errors
/// If no node responds within the client's timeout, retries included.
pub async fn find_keyspace(client: &Client) -> Result<Option<Keyspace>, Error> {
    let start = Instant::now();
    loop {
        match client.keyspaces().await {
            Ok(all) => {
                return Ok(all.keyspaces.into_iter().find(|it| it.name == client.keyspace_name()));
            }
            Err(error)
                if is_transient(&error)
                    && !error.is_tls_failure()
                    && start.elapsed() + RETRY_DELAY < client.timeout() =>
            {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Whether a read that failed this way may succeed later.
pub(crate) fn is_transient(error: &Error) -> bool {
    matches!(
        error,
        Error::Rejected { .. }
            | Error::Overloaded { .. }
            | Error::Indeterminate { .. }
            | Error::TimedOut { .. }
            | Error::Connect { .. }
    )
}
