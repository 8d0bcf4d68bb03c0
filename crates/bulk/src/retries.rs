//! Repeats one request of a long transfer, which a short outage should not end.

use std::time::Duration;

use kvorum_client::Error;

use crate::keyspace::is_transient;

pub(crate) const ATTEMPTS: u32 = 5;
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Retries {
    failures: u32,
}

impl Retries {
    /// Waits until the request should be repeated, or returns its error.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<(), Error> {
        let delay = match error {
            Error::RateLimited { retry_after, .. } => retry_after,
            _ if is_transient(&error) && self.failures + 1 < ATTEMPTS => {
                self.failures += 1;
                RETRY_DELAY
            }
            _ => return Err(error),
        };
        tokio::time::sleep(delay).await;
        Ok(())
    }
}
