//! Limits the average rate of concurrent work.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::lock;

/// The most unused time that can be made up for, so that a stall is not followed by a burst.
const MAX_CREDIT: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Pacer {
    bytes_per_second: Option<u64>,
    /// When the bytes charged so far are paid for.
    paid_at: Mutex<Instant>,
}

impl Pacer {
    /// `None` and 0 mean unlimited.
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Pacer {
        let bytes_per_second = bytes_per_second.filter(|rate| *rate > 0);
        Pacer { bytes_per_second, paid_at: Mutex::new(Instant::now()) }
    }

    /// Waits until the rate allows `bytes` more.
    pub(crate) async fn charge(&self, bytes: u64) {
        let Some(rate) = self.bytes_per_second else { return };
        let now = Instant::now();
        let until = {
            let mut paid_at = lock(&self.paid_at);
            *paid_at = now.checked_sub(MAX_CREDIT).unwrap_or(now).max(*paid_at);
            *paid_at += Duration::from_secs_f64(bytes as f64 / rate as f64);
            *paid_at
        };
        if until > now {
            tokio::time::sleep_until(until).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_work_shares_the_rate_and_a_stall_earns_no_burst() {
        let pacer = Pacer::new(Some(1000));
        tokio::time::sleep(Duration::from_secs(60)).await;
        let start = Instant::now();
        tokio::join!(pacer.charge(1000), pacer.charge(2000));
        assert_eq!(start.elapsed(), Duration::from_secs(3) - MAX_CREDIT);
    }
}
