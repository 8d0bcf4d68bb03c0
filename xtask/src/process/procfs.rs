//! The figures that Linux keeps for a process in `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use procfs_core::FromRead;
use procfs_core::process::Stat;

/// The unit of the times in `stat`.
const TICK_MS: u64 = 10;

/// The state, parent and times of a process.
pub fn stat(process: u32) -> Result<Stat> {
    Ok(Stat::from_file(format!("/proc/{process}/stat"))?)
}

/// The CPU time so far, in user and in kernel mode.
pub fn cpu_time(process: u32) -> Result<Duration> {
    let stat = stat(process)?;
    Ok(Duration::from_millis((stat.utime + stat.stime) * TICK_MS))
}

/// Like [`cpu_time`], including the children that have ended.
pub fn cpu_time_with_children(process: u32) -> Result<Duration> {
    let stat = stat(process)?;
    let children = u64::try_from(stat.cutime + stat.cstime)?;
    Ok(Duration::from_millis((stat.utime + stat.stime + children) * TICK_MS))
}

/// A named number in one of the process's files, such as `rchar` in `io`. Memory is in KiB.
pub fn counter(process: u32, file: &str, name: &str) -> Result<u64> {
    named_field(&read(process, file)?, name)
        .with_context(|| format!("process {process} has no {name}: has it exited?"))
}

/// The ids of the children of `parents`.
pub fn children(parents: &[u32]) -> Result<Vec<u32>> {
    let mut children = Vec::new();
    for entry in fs::read_dir("/proc").context("cannot read /proc")? {
        let name = entry.context("cannot read /proc")?.file_name();
        let Some(process) = name.to_str().and_then(|name| name.parse().ok()) else { continue };
        // The process may have exited in the meantime.
        let Ok(stat) = stat(process) else { continue };
        if parents.contains(&stat.ppid.cast_unsigned()) {
            children.push(process);
        }
    }
    Ok(children)
}

fn read(process: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{process}/{file}");
    fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
}

/// The number in a line such as `VmRSS: 12 kB`.
fn named_field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_not_confused_with_one_whose_name_ends_alike() {
        let text = "nonvoluntary_ctxt_switches:\t7\nvoluntary_ctxt_switches:\t150\n";
        assert_eq!(named_field(text, "voluntary_ctxt_switches"), Some(150));
        assert_eq!(named_field("cancelled_write_bytes: 9\n", "write_bytes"), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_busy_child_is_found_and_uses_cpu_time() {
        use crate::process::{OwnedChild, retry};

        let mut shell = std::process::Command::new("sh");
        let child = OwnedChild::spawn(shell.args(["-c", "while :; do :; done"])).unwrap();
        assert!(children(&[std::process::id()]).unwrap().contains(&child.id()));
        let has_run = || {
            anyhow::ensure!(
                cpu_time(child.id())? >= Duration::from_millis(20),
                "it has too little"
            );
            Ok(())
        };
        retry("the child to use CPU time", has_run).unwrap();
    }
}
