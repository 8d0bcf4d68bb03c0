//! The slow-request log. When a node stalls, all its requests are slow, so lines are rate-limited.

use std::sync::Mutex;
use std::time::Duration;

use kvorum_frontend::{Operation, Outcome};

use super::{Client, lock};

/// A node logs at most this many requests in a window.
const LINES_PER_WINDOW: u32 = 10;
const WINDOW: Duration = Duration::from_secs(10);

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
    limit: Mutex<Limit>,
}

impl SlowLog {
    pub(super) fn new(threshold: Option<Duration>) -> Self {
        Self { threshold, limit: Mutex::default() }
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
            client = request.client.address.map(tracing::field::display),
            user = request.client.user.as_deref(),
            suppressed,
            "slow request"
        );
    }
}

#[derive(Default)]
struct Limit {
    window_ends: Duration,
    lines: u32,
    suppressed: u64,
}

impl Limit {
    /// If a line may be written, returns how many have been suppressed since the last one.
    fn admit(&mut self, now: Duration) -> Option<u64> {
        if now >= self.window_ends {
            (self.window_ends, self.lines) = (now + WINDOW, 0);
        }
        if self.lines == LINES_PER_WINDOW {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_after_a_flood_tells_how_many_were_suppressed() {
        let (mut limit, start) = (Limit::default(), Duration::from_secs(3));
        let lines: Vec<u64> = (0..25).filter_map(|_| limit.admit(start)).collect();
        assert_eq!(lines, [0; LINES_PER_WINDOW as usize]);
        assert_eq!(limit.admit(start + WINDOW - Duration::from_millis(1)), None);
        assert_eq!(limit.admit(start + WINDOW), Some(16));
        assert_eq!(limit.admit(start + WINDOW), Some(0));
    }
}
