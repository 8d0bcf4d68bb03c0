//! Reads the CPU time of processes, and waits for them to become idle.

use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use xtask::process::procfs;

/// The total CPU time of `processes` and their finished children, from `/proc/PID/stat` (proc(5)).
/// Accurate to one clock tick per process.
pub(crate) fn of(processes: &[u32]) -> Result<Duration> {
    processes.iter().copied().map(procfs::cpu_time_with_children).sum()
}

/// Waits for `client` to exit, and returns the CPU seconds per second that `servers` used while it
/// measured. That is the last `duration` of its life, however long it took to prepare.
pub(crate) fn watch(client: &mut Child, servers: &[u32], duration: Duration) -> Result<f64> {
    let (begin, mut samples) = (Instant::now(), Vec::new());
    loop {
        samples.push((begin.elapsed(), of(servers)?));
        if client.try_wait().context("cannot wait for the client")?.is_some() {
            return rate(&samples, duration).context("the client exited before it measured");
        }
        std::thread::sleep(duration / 40);
    }
}

/// The slope of the (time, CPU time) `samples` over the middle 80% of their last `duration`.
fn rate(samples: &[(Duration, Duration)], duration: Duration) -> Option<f64> {
    let (end, edge) = (samples.last()?.0, duration / 10);
    let from = samples.iter().find(|(time, _)| *time + duration >= end + edge)?;
    let to = samples.iter().rfind(|(time, _)| *time + edge <= end)?;
    (from.0 < to.0).then(|| (to.1 - from.1).div_duration_f64(to.0 - from.0))
}

/// The share of a core up to which `processes` count as idle. Timers and gossip cost a node without
/// a load about 2%.
pub(crate) fn idle_share(processes: &[u32]) -> f64 {
    0.1 + 0.025 * processes.len() as f64
}

/// Waits up to two minutes until `processes` are idle for `look`, and have no children. Redis
/// rewrites its log in a child.
pub(crate) fn settle(processes: &[u32], look: Duration) -> Result<()> {
    const PATIENCE: Duration = Duration::from_secs(120);
    let begin = Instant::now();
    while begin.elapsed() < PATIENCE {
        let before = of(processes)?;
        std::thread::sleep(look);
        let share = (of(processes)? - before).div_duration_f64(look);
        if share < idle_share(processes) && procfs::children(processes)?.is_empty() {
            return Ok(());
        }
    }
    eprintln!("warning: the servers are still busy after {PATIENCE:?}; continuing");
    Ok(())
}

/// Like [`settle`], but as short as the clock ticks allow, and also waits for the disk.
pub(crate) fn settle_briefly(processes: &[u32]) -> Result<()> {
    let directory = std::env::temp_dir();
    let flush = || std::io::Result::Ok(rustix::fs::syncfs(std::fs::File::open(&directory)?)?);
    settle(processes, Duration::from_millis(150))?;
    flush().with_context(|| format!("cannot sync the file system of {}", directory.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_ignores_what_precedes_the_measurement_and_its_edges() {
        // Two cores for 3 s of preparation, half a core for 2 s, and nothing in the last sample.
        let used = |ms: u64| if ms <= 3000 { 2 * ms } else { 6000 + (ms.min(4950) - 3000) / 2 };
        let sample = |ms| (Duration::from_millis(ms), Duration::from_millis(used(ms)));
        let samples: Vec<_> = (0..=5000).step_by(50).map(sample).collect();
        assert_eq!(rate(&samples, Duration::from_secs(2)), Some(0.5));
        assert_eq!(rate(&samples[..2], Duration::from_secs(2)), None);
    }
}
