//! Measures the load generator's own scheduling lag. Latency is measured in this process, so its
//! stalls would otherwise be attributed to the cluster.

use std::io;
use std::time::Instant;

use crate::driver::live::Live;
use crate::driver::schedule::Schedule;
use crate::driver::timer::Timer;

/// Lag samples per second.
const LOOKS: u64 = 100;

/// Wakes on a fixed schedule and records the lag of each wake-up. Missed samples are taken
/// afterwards, each against its own scheduled time, so a long stall is weighted by its length.
pub(crate) async fn watch(live: &Live) -> io::Result<()> {
    let timer = Timer::new()?;
    let looks = Schedule::new(Instant::now(), LOOKS);
    for number in 1.. {
        let due = looks.intended(number);
        timer.wait(due.saturating_duration_since(Instant::now())).await?;
        live.recorded(|all| all.lateness.record(due.elapsed()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_program_that_stood_still_was_late_for_as_long() {
        let live = Arc::new(Live::new(None));
        let watched = Arc::clone(&live);
        let watching = tokio::spawn(async move { watch(&watched).await });
        tokio::task::yield_now().await;
        std::thread::sleep(Duration::from_millis(200));
        while live.recorded(|all| all.lateness.count()) < 19 {
            tokio::task::yield_now().await;
        }
        let late = live.recorded(|all| all.lateness.percentiles());
        assert!(late.max >= 150_000.0 && late.p50 >= 50_000.0, "{late:?}");
        watching.abort();
    }
}
