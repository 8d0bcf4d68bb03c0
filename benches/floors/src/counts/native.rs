//! The counts that the kernel keeps, for nodes that run at full speed.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::Serialize;
use xtask::process::procfs;

use super::args::{Workload, load};
use super::per_op;
use crate::args::Engine;
use crate::cluster::{Cluster, NODES, Programs};
use crate::cpu;

const SYSTEM_CALL: &str = "raw_syscalls:sys_enter";

/// Per operation.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Native {
    /// `None` if perf cannot count them.
    pub(super) system_calls: Option<f64>,
    pub(super) wake_ups: f64,
    pub(super) disk_bytes: f64,
    pub(super) cpu_us: f64,
}

/// Counts on a new cluster, from when it is idle before the workload until it is idle again.
pub(super) fn count(
    programs: &Programs,
    workload: Workload,
    records: u64,
    ops: u64,
) -> Result<Native> {
    let cluster = Cluster::start(&programs.kvnode, Engine::Lsm, NODES)?;
    let nodes = &cluster.processes;
    load(programs, &cluster, records)?;
    settle(&cluster)?;
    let perf = Perf::attach(nodes);
    let before = Totals::read(nodes)?;
    workload.run(programs, &cluster, records, ops)?;
    settle(&cluster)?;
    let after = Totals::read(nodes)?;
    let system_calls = perf.and_then(Perf::finish);
    if let Err(error) = &system_calls {
        eprintln!("system calls are not counted: {error:#}");
    }
    Ok(Native {
        system_calls: system_calls.ok().map(|count| per_op(0, count, ops)),
        wake_ups: per_op(0, after.wake_ups_since(&before), ops),
        disk_bytes: per_op(before.disk_bytes, after.disk_bytes, ops),
        cpu_us: per_op(0, (after.cpu - before.cpu).as_micros() as u64, ops),
    })
}

/// Waits until the nodes are idle, also on disk: some background work uses little CPU time.
fn settle(cluster: &Cluster) -> Result<()> {
    const QUIET_BYTES: u64 = 64 << 10;
    for _ in 0..30 {
        let before = Totals::read(&cluster.processes)?.disk_bytes;
        cluster.settle()?;
        if Totals::read(&cluster.processes)?.disk_bytes - before < QUIET_BYTES {
            return Ok(());
        }
    }
    eprintln!("warning: the nodes keep writing without a load; continuing");
    Ok(())
}

/// The counters of some processes at one moment.
#[derive(Debug, Default)]
struct Totals {
    /// By thread, because the count of a thread disappears when it exits.
    wake_ups: BTreeMap<PathBuf, u64>,
    disk_bytes: u64,
    cpu: Duration,
}

impl Totals {
    fn read(processes: &[u32]) -> Result<Totals> {
        let (cpu, disk_bytes) = (cpu::of(processes)?, bytes_written_to_device()?);
        let mut totals = Totals { cpu, disk_bytes, ..Totals::default() };
        for process in processes {
            let path = format!("/proc/{process}/task");
            let threads =
                std::fs::read_dir(&path).with_context(|| format!("cannot read {path}"))?;
            for thread in threads.flatten() {
                let status = format!("task/{}/status", thread.file_name().display());
                // The thread may have exited in the meantime.
                if let Ok(count) = procfs::counter(*process, &status, "voluntary_ctxt_switches") {
                    totals.wake_ups.insert(thread.path(), count);
                }
            }
        }
        Ok(totals)
    }

    fn wake_ups_since(&self, earlier: &Totals) -> u64 {
        let earlier = |thread| earlier.wake_ups.get(thread).copied().unwrap_or(0);
        self.wake_ups.iter().map(|(thread, count)| count.saturating_sub(earlier(thread))).sum()
    }
}

/// All writes to the block device of the temporary directory. The count of a process would be far
/// too high, because it includes the whole of each large page that a write touches.
fn bytes_written_to_device() -> Result<u64> {
    const SECTOR_BYTES: u64 = 512;
    let device = rustix::fs::stat(std::env::temp_dir()).context("cannot inspect TMPDIR")?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let path = format!("/sys/dev/block/{major}:{minor}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| {
        format!("cannot read {path}; set TMPDIR to a directory on a block device")
    })?;
    let sectors = stat.split_whitespace().nth(6).and_then(|it| it.parse::<u64>().ok());
    Ok(sectors.with_context(|| format!("{path} has no count of written sectors"))? * SECTOR_BYTES)
}

/// `perf stat`, which counts as long as its command runs. That is `cat`, which ends when this is
/// finished or dropped.
struct Perf(Child);

impl Perf {
    fn attach(processes: &[u32]) -> Result<Perf> {
        let processes = processes.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let mut command = Command::new("perf");
        command.args(["stat", "-x", ";", "-e", SYSTEM_CALL, "-p", &processes, "--", "cat"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut perf = command.spawn().context("cannot start perf")?;
        let pipes = perf.stdin.as_mut().zip(perf.stdout.as_mut());
        let (input, echo) = pipes.context("perf has no pipes")?;
        // Once cat echoes, perf is counting. If perf has failed, `finish` reports why.
        let _ = input.write_all(b"\n").and_then(|()| echo.read_exact(&mut [0]));
        Ok(Perf(perf))
    }

    fn finish(self) -> Result<u64> {
        let output = self.0.wait_with_output().context("cannot wait for perf")?;
        parse_perf(&String::from_utf8_lossy(&output.stderr))
    }
}

fn parse_perf(said: &str) -> Result<u64> {
    let line = said.lines().find(|line| line.split(';').nth(2) == Some(SYSTEM_CALL));
    match line.and_then(|line| line.split(';').next()?.parse().ok()) {
        Some(count) => Ok(count),
        None => bail!("perf needs access to tracepoints, which root has; it said: {}", said.trim()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_exit_do_not_reduce_the_wake_ups() {
        let totals = |threads: [(&str, u64); 2]| Totals {
            wake_ups: threads.map(|(thread, count)| (thread.into(), count)).into(),
            ..Totals::default()
        };
        let before = totals([("shard", 10), ("gone", 500)]);
        assert_eq!(totals([("shard", 40), ("new", 5)]).wake_ups_since(&before), 35);
    }

    #[test]
    fn perf_gives_a_count_or_a_reason() {
        let line = |count| format!("a warning\n{count};;raw_syscalls:sys_enter;3169888;100.00;;\n");
        assert_eq!(parse_perf(&line("2900")).unwrap(), 2900);
        let error = parse_perf(&line("<not supported>")).unwrap_err();
        assert!(error.to_string().contains("<not supported>"), "{error}");
    }
}
