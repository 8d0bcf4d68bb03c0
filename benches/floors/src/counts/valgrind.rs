//! The counts that need valgrind. Each is the difference between a long and a short run of a
//! workload, so that the cost of starting and connecting cancels out.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::args::{Workload, load};
use super::per_op;
use crate::cluster::{Cluster, NODES, Programs};
use crate::processes::output;

pub(super) const PROGRAM: &str = "valgrind";
const WARM_UP_ATTEMPTS: usize = 10;

/// What DHAT counts.
#[derive(Debug, Clone, Copy)]
pub(super) enum Mode {
    /// Allocations.
    Heap,
    /// Bytes copied.
    Copy,
}

/// What to count. Every result has one count per operation for each of `runs`.
#[derive(Debug)]
pub(super) struct Valgrind<'a> {
    pub(super) programs: &'a Programs,
    pub(super) records: u64,
    /// The workloads, and by how many operations their long run exceeds the short one.
    pub(super) runs: &'a [(Workload, u64)],
}

impl Valgrind<'_> {
    /// Callgrind can be told when to count, so one cluster serves all runs.
    pub(super) fn instructions(&self) -> Result<Vec<f64>> {
        let files = tempfile::tempdir().context("cannot create a temporary directory")?;
        let dumps = format!("--callgrind-out-file={}/dump.%p", files.path().display());
        let cluster = self.start(&files, &["--tool=callgrind", "--instr-atstart=no", &dumps])?;
        let tell = |words: &[&str]| {
            cluster.processes.iter().try_for_each(|node| {
                output(Command::new("vgdb").arg(format!("--pid={node}")).args(words)).map(drop)
            })
        };
        tell(&["instrumentation", "on"])?;
        let mut part = 0;
        let mut total = |workload, extra| -> Result<u64> {
            tell(&["zero"])?;
            self.run(&cluster, workload, extra)?;
            tell(&["dump"])?;
            part += 1;
            let of = |node| read(&files.path().join(format!("dump.{node}.{part}")), parse_dump);
            cluster.processes.iter().map(of).sum()
        };
        let count = |&(workload, ops): &(Workload, u64)| {
            eprintln!("callgrind: {}", workload.label());
            // Code that runs for the first time is translated, which can outlast the client's
            // timeout for connecting. A lasting failure is reported by the runs that count.
            let _ = (0..WARM_UP_ATTEMPTS).any(|_| self.run(&cluster, workload, 0).is_ok());
            Ok(per_op(total(workload, 0)?, total(workload, ops)?, ops))
        };
        self.runs.iter().map(count).collect()
    }

    /// DHAT reports only when a process exits, so every long run needs a cluster of its own.
    pub(super) fn dhat(&self, mode: Mode) -> Result<Vec<f64>> {
        let flag = match mode {
            Mode::Heap => "--mode=heap",
            Mode::Copy => "--mode=copy",
        };
        let total = |long: Option<Workload>| -> Result<u64> {
            eprintln!("dhat {flag}: {}", long.map_or("short runs only", Workload::label));
            let files = tempfile::tempdir().context("cannot create a temporary directory")?;
            let flags = ["--tool=dhat", flag, "--num-callers=2", "--dhat-out-file=/dev/null"];
            let cluster = self.start(&files, &flags)?;
            for &(workload, ops) in self.runs {
                self.run(&cluster, workload, if long == Some(workload) { ops } else { 0 })?;
            }
            let nodes = cluster.processes.clone();
            drop(cluster);
            let of =
                |node| read(&files.path().join(format!("log.{node}")), |it| parse_log(it, mode));
            nodes.iter().map(of).sum()
        };
        let short = total(None)?;
        self.runs.iter().map(|&(it, ops)| Ok(per_op(short, total(Some(it))?, ops))).collect()
    }

    /// Starts and loads a cluster. Valgrind writes its logs to `files`.
    fn start(&self, files: &TempDir, flags: &[&str]) -> Result<Cluster> {
        let mut command = Command::new(PROGRAM);
        command.args(flags).args([
            "--trace-children=yes",
            "--fair-sched=yes",
            "--read-inline-info=no",
        ]);
        command.arg(format!("--log-file={}/log.%p", files.path().display()));
        command.arg(&self.programs.kvnode);
        let cluster = Cluster::start_with(command, NODES, &[]).context(
            "the nodes did not start under valgrind (after a SIGSEGV, build kvnode with the \
             feature `use-libc-auxv` of rustix, or pass --no-valgrind)",
        )?;
        load(self.programs, &cluster, self.records)?;
        Ok(cluster)
    }

    /// Runs one operation for each client, and `extra` more.
    fn run(&self, cluster: &Cluster, workload: Workload, extra: u64) -> Result<()> {
        workload.run(self.programs, cluster, self.records, workload.clients() + extra)
    }
}

fn read(path: &Path, parse: impl Fn(&str) -> Option<u64>) -> Result<u64> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).with_context(|| {
        let start: Vec<&str> = text.lines().take(20).collect();
        format!("valgrind wrote no valid total; did a node crash?\n{}", start.join("\n"))
    })
}

/// The instructions in a dump of callgrind.
fn parse_dump(dump: &str) -> Option<u64> {
    dump.lines().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok())
}

/// The total in a log of DHAT. After a crash it would be that of a part of the run.
fn parse_log(log: &str, mode: Mode) -> Option<u64> {
    if log.contains("Process terminating with") {
        return None;
    }
    log.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, "Total:", bytes, "bytes", "in", blocks, "blocks"] = words[..] else { return None };
        let total = match mode {
            Mode::Heap => blocks,
            Mode::Copy => bytes,
        };
        total.replace(',', "").parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_read_from_logs_and_dumps() {
        let log = "==8== \n==8== Total:     1,142,335 bytes in 5,191 blocks\n\
                   ==8== At t-gmax: 172,832 bytes in 368 blocks\n";
        assert_eq!(parse_log(log, Mode::Heap), Some(5191));
        assert_eq!(parse_log(log, Mode::Copy), Some(1_142_335));
        let crash = format!("==8== Process terminating with default action of signal 11\n{log}");
        assert_eq!(parse_log(&crash, Mode::Heap), None);
        assert_eq!(parse_dump("events: Ir\nsummary: 7\n\nfn=(1)\ntotals: 2361\n"), Some(2361));
        assert_eq!(parse_dump("events: Ir\n"), None);
    }
}
