//! The slow-request log. When a node stalls, all its requests are slow, so lines are rate-limited.

use std::sync::Mutex;
use std::time::Duration;

use kvorum_frontend::{LogLimit, Operation, Outcome};

use super::{Client, lock};

/// A node logs at most this many requests in a window.
const LINES_PER_WINDOW: u32 = 10;

/// It has no key and no value, because logs are read by people who may not read the data.
pub(super) struct SlowRequest<'a> {
    pub(super) operation: Operation,
    pub(super) keyspace: &'a str,
    pub(super) outcome: Outcome,
    pub(super) duration: Duration,
    pub(super) client: &'a Client,
}

pub(super) struct SlowLog {
    threshold: Option<Duration>,
    limit: Mutex<LogLimit>,
}

impl SlowLog {
    pub(super) fn new(threshold: Option<Duration>) -> Self {
        Self { threshold, limit: Mutex::new(LogLimit::new(LINES_PER_WINDOW)) }
    }

    /// No request reaches it while the log is off.
    pub(super) fn threshold(&self) -> Duration {
        self.threshold.unwrap_or(Duration::MAX)
    }

    pub(super) fn write(&self, request: &SlowRequest<'_>, now: Duration) {
        let Some(suppressed) = lock(&self.limit).admit(now) else { return };
        tracing::info!(
            operation = request.operation.name(),
            keyspace = request.keyspace,
            outcome = request.outcome.name(),
            duration_ms = request.duration.as_micros() as f64 / 1000.0,
            client = request.client.address().map(tracing::field::display),
            user = request.client.user.as_deref(),
            suppressed,
            "slow request"
        );
    }
}
