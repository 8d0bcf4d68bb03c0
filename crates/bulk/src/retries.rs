//! Repeats one request of a long transfer, which a short outage should not end.

use std::time::Duration;

use kvorum_client::Error;

use crate::keyspace::is_transient;

pub(crate) const ATTEMPTS: u32 = 5;
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A write may have to outlast a stalled disk.
const WRITE_ATTEMPTS: u32 = 60;

pub(crate) struct Retries {
    left: u32,
}

impl Default for Retries {
    fn default() -> Self {
        Self { left: ATTEMPTS - 1 }
    }
}

impl Retries {
    pub(crate) fn for_write() -> Self {
        Self { left: WRITE_ATTEMPTS - 1 }
    }

    /// Waits until the request should be repeated, or returns its error.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<(), Error> {
        let delay = match error {
            Error::RateLimited { retry_after, .. } => retry_after,
            _ if is_transient(&error) && self.left > 0 => {
                self.left -= 1;
                RETRY_DELAY
            }
            _ => return Err(error),
        };
        tokio::time::sleep(delay).await;
        Ok(())
    }
}
