//! The figures that Linux keeps for a process in `/proc`. Fields have their numbers from proc(5).

use std::fs;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of the times in `stat`.
const TICK_MS: u64 = 10;
const PARENT_FIELD: usize = 4;

/// The CPU time so far, in user and in kernel mode.
pub fn cpu_time(process: u32) -> Result<Duration> {
    sum_of_times(process, 14..=15)
}

/// Like [`cpu_time`], including the children that have ended.
pub fn cpu_time_with_children(process: u32) -> Result<Duration> {
    sum_of_times(process, 14..=17)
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
        let Ok(stat) = read(process, "stat") else { continue };
        let its_parent = stat_field(&stat, PARENT_FIELD);
        if parents.iter().any(|parent| its_parent == Some(u64::from(*parent))) {
            children.push(process);
        }
    }
    Ok(children)
}

fn sum_of_times(process: u32, fields: RangeInclusive<usize>) -> Result<Duration> {
    let stat = read(process, "stat")?;
    let ticks: Option<u64> = fields.map(|number| stat_field(&stat, number)).sum();
    let ticks = ticks.with_context(|| format!("cannot find the CPU time in {stat:?}"))?;
    Ok(Duration::from_millis(ticks * TICK_MS))
}

fn read(process: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{process}/{file}");
    fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
}

/// Parsing starts after the name, the second field, which may contain spaces and parentheses.
fn stat_field(stat: &str, number: usize) -> Option<u64> {
    stat.rsplit_once(") ")?.1.split(' ').nth(number - 3)?.parse().ok()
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
    fn fields_are_found_after_any_process_name() {
        let stat = "17 (a) b) (c) S 4 17 17 0 -1 4194304 1 2 3 4 250 50 7 8 20 0 1 0 99";
        assert_eq!(stat_field(stat, PARENT_FIELD), Some(4));
        assert_eq!(stat_field(stat, 14), Some(250));
        assert_eq!(stat_field("17 (a", 14), None);
    }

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
