//! Repeats a request that was certainly not applied, with a backoff and up to a deadline.

use std::marker::PhantomData;
use std::time::Duration;

use tokio::time::Instant;

use crate::{DEFAULT_TIMEOUT, Host, random};

const FIRST_BACKOFF: Duration = Duration::from_millis(4);
const MAX_BACKOFF: Duration = Duration::from_millis(250);
/// The timeout of an attempt just before the deadline. With less, it could become indeterminate
/// although the cluster has recovered.
const MIN_TIMEOUT: Duration = Duration::from_secs(2);

/// When another attempt may succeed.
pub enum Prospect {
    Soon,
    AfterRateLimit(Duration),
    /// It would fail too, or the last one may have been applied.
    Never,
}

/// An error that knows whether its request may be repeated.
pub trait Transient {
    fn prospect(&self) -> Prospect;
}

/// The attempts at one request, which fail with errors of type `E`.
pub struct Retry<'a, E> {
    host: &'a dyn Host,
    deadline: Instant,
    timeout: Duration,
    backoff: Duration,
    pub waits_for_rate_limit: bool,
    error: PhantomData<E>,
}

impl<'a, E: Transient> Retry<'a, E> {
    pub fn new(host: &'a dyn Host, waits_for_rate_limit: bool) -> Self {
        Self {
            host,
            deadline: Instant::now() + DEFAULT_TIMEOUT,
            timeout: DEFAULT_TIMEOUT,
            backoff: FIRST_BACKOFF,
            waits_for_rate_limit,
            error: PhantomData,
        }
    }

    /// For a request that has used up this much of its time already.
    #[must_use]
    pub fn after_waiting(mut self, waited: Duration) -> Self {
        self.deadline -= waited.min(DEFAULT_TIMEOUT);
        self.timeout = MIN_TIMEOUT.max(DEFAULT_TIMEOUT.saturating_sub(waited));
        self
    }

    /// The timeout of the next attempt.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Waits for the next attempt, or returns the fault if there is none.
    pub async fn after(&mut self, fault: E) -> Result<(), E> {
        let backoff = self.backoff.mul_f64(0.5 + (random() % 512) as f64 / 1024.0);
        let wait = match fault.prospect() {
            Prospect::Soon => backoff,
            Prospect::AfterRateLimit(wait) if self.waits_for_rate_limit => wait + backoff,
            _ => return Err(fault),
        };
        let left = self.deadline.saturating_duration_since(Instant::now());
        if wait >= left || self.host.is_draining() {
            return Err(fault);
        }
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
        self.timeout = MIN_TIMEOUT.max(left - wait);
        Box::pin(tokio::time::sleep(wait)).await;
        Ok(())
    }
}
