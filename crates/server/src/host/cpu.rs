//! The CPU time and the start time of this process.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// User and system time of all threads.
pub(crate) fn cpu_time() -> Option<Duration> {
    clock_gettime(ClockId::ProcessCPUTime).try_into().ok()
}

/// The part of that time that was spent in the kernel; `None` on systems without `/proc`.
pub(crate) fn system_share() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The 14th and 15th fields. The second is the program's name, which may contain anything.
    let mut ticks = stat.rsplit_once(") ")?.1.split(' ').skip(11).map(str::parse::<u64>);
    let user = ticks.next()?.ok()?;
    let system = ticks.next()?.ok()?;
    Some(system as f64 / (user + system).max(1) as f64)
}

/// The time of the first call, since the Unix epoch. A node calls this as it starts.
pub(crate) fn start_time() -> Duration {
    static START: OnceLock<Duration> = OnceLock::new();
    *START.get_or_init(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
