//! Measures the load generator's own scheduling lag. Latency is measured in this process, so its
//! stalls would otherwise be attributed to the cluster.

use std::io;
use std::time::Instant;

use crate::driver::run_state::RunState;
use crate::driver::schedule::Schedule;
use crate::driver::timer::Timer;

/// Lag samples per second.
const SAMPLES_PER_SECOND: u64 = 100;

/// Wakes on a fixed schedule and records the lag of each wake-up. Missed samples are taken
/// afterwards, each against its own scheduled time, so a long stall is weighted by its length.
pub(crate) async fn watch(run_state: &RunState) -> io::Result<()> {
    let timer = Timer::new()?;
    let samples = Schedule::new(Instant::now(), SAMPLES_PER_SECOND);
    for number in 1.. {
        let due = samples.intended(number);
        timer.wait(due.saturating_duration_since(Instant::now())).await?;
        run_state.recorded(|all| all.lateness.record(due.elapsed()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_stall_is_recorded_as_lag_of_the_same_length() {
        let run_state = Arc::new(RunState::new(None));
        let watched = Arc::clone(&run_state);
        let watching = tokio::spawn(async move { watch(&watched).await });
        tokio::task::yield_now().await;
        std::thread::sleep(Duration::from_millis(200));
        while run_state.recorded(|all| all.lateness.count()) < 19 {
            tokio::task::yield_now().await;
        }
        let late = run_state.recorded(|all| all.lateness.percentiles());
        assert!(late.max >= 150_000.0 && late.p50 >= 50_000.0, "{late:?}");
        watching.abort();
    }
}
