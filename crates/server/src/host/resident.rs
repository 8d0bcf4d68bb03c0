//! The resident memory of this process.

use procfs_core::FromRead;
use procfs_core::process::Status;

/// `None` on systems without `/proc`.
pub(crate) fn resident_bytes() -> Option<u64> {
    Some(status()?.vmrss? * 1024)
}

pub(crate) fn peak_resident_bytes() -> Option<u64> {
    Some(status()?.vmhwm? * 1024)
}

fn status() -> Option<Status> {
    Status::from_file("/proc/self/status").ok()
}
