//! The CPU time and the start time of this process.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use procfs_core::FromRead;
use procfs_core::process::Stat;
use rustix::time::{ClockId, clock_gettime};

/// User and system time of all threads.
pub(crate) fn cpu_time() -> Option<Duration> {
    clock_gettime(ClockId::ProcessCPUTime).try_into().ok()
}

/// The part of that time that was spent in the kernel; `None` on systems without `/proc`.
pub(crate) fn system_share() -> Option<f64> {
    let stat = Stat::from_file("/proc/self/stat").ok()?;
    Some(stat.stime as f64 / (stat.utime + stat.stime).max(1) as f64)
}

/// The time of the first call, since the Unix epoch. A node calls this as it starts.
pub(crate) fn start_time() -> Duration {
    static START: OnceLock<Duration> = OnceLock::new();
    *START.get_or_init(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
