//! The counts that need valgrind. Each is the difference between a long and a short run of a
//! workload, so that the cost of starting and connecting cancels out.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;
use xtask::process::{self, output};

use super::args::{Workload, load};
use super::per_op;
use crate::cluster::{Cluster, NODES, Programs};

pub(super) const PROGRAM: &str = "valgrind";
const WARM_UP_ATTEMPTS: usize = 10;

/// What to count. Every result has one count per operation for each of `runs`.
#[derive(Debug)]
pub(super) struct Valgrind<'a> {
    pub(super) programs: &'a Programs,
    pub(super) records: u64,
    /// The workloads, and by how many operations their long run exceeds the short one.
    pub(super) runs: &'a [(Workload, u64)],
}

impl Valgrind<'_> {
    /// Counts instructions and allocations. Callgrind can be told when to count, so one cluster
    /// serves all runs.
    pub(super) fn callgrind(&self) -> Result<Vec<[f64; 2]>> {
        let files = tempfile::tempdir().context("cannot create a temporary directory")?;
        let dumps = format!("--callgrind-out-file={}/dump.%p", files.path().display());
        let flags = ["--tool=callgrind", "--instr-atstart=no", "--compress-strings=no", &dumps];
        let cluster = self.start(&files, &flags)?;
        let tell = |words: &[&str]| {
            cluster.processes.iter().try_for_each(|node| {
                output(Command::new("vgdb").arg(format!("--pid={node}")).args(words)).map(drop)
            })
        };
        tell(&["instrumentation", "on"])?;
        let mut part = 0;
        let mut total = |workload, extra| -> Result<[u64; 2]> {
            tell(&["zero"])?;
            self.run(&cluster, workload, extra)?;
            tell(&["dump"])?;
            part += 1;
            let of = |node| read(&files.path().join(format!("dump.{node}.{part}")), parse_dump);
            let counts = cluster.processes.iter().map(of).collect::<Result<Vec<_>>>()?;
            Ok([0, 1].map(|at| counts.iter().map(|it| it[at]).sum()))
        };
        let count = |&(workload, ops): &(Workload, u64)| {
            eprintln!("callgrind: {}", workload.label());
            // Code that runs for the first time is translated, which can outlast the client's
            // timeout for connecting. A lasting failure is reported by the runs that count.
            let _ = (0..WARM_UP_ATTEMPTS).any(|_| self.run(&cluster, workload, 0).is_ok());
            let (short, long) = (total(workload, 0)?, total(workload, ops)?);
            Ok([0, 1].map(|at| per_op(short[at], long[at], ops)))
        };
        self.runs.iter().map(count).collect()
    }

    /// DHAT reports only when a process exits, so every long run needs a cluster of its own.
    pub(super) fn bytes_copied(&self) -> Result<Vec<f64>> {
        let total = |long: Option<Workload>| -> Result<u64> {
            eprintln!("dhat: {}", long.map_or("short runs only", Workload::label));
            let files = tempfile::tempdir().context("cannot create a temporary directory")?;
            let flags =
                ["--tool=dhat", "--mode=copy", "--num-callers=2", "--dhat-out-file=/dev/null"];
            let cluster = self.start(&files, &flags)?;
            for &(workload, ops) in self.runs {
                self.run(&cluster, workload, if long == Some(workload) { ops } else { 0 })?;
            }
            let nodes = cluster.processes.clone();
            drop(cluster);
            let of = |node| read(&files.path().join(format!("log.{node}")), parse_log);
            nodes.iter().map(of).sum()
        };
        let short = total(None)?;
        self.runs.iter().map(|&(it, ops)| Ok(per_op(short, total(Some(it))?, ops))).collect()
    }

    /// Starts and loads a cluster. Valgrind writes its logs to `files`.
    fn start(&self, files: &TempDir, flags: &[&str]) -> Result<Cluster> {
        let mut command = process::command(Path::new(PROGRAM));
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

fn read<T>(path: &Path, parse: impl Fn(&str) -> Option<T>) -> Result<T> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).with_context(|| {
        let start: Vec<&str> = text.lines().take(20).collect();
        format!("valgrind wrote no valid total; did a node crash?\n{}", start.join("\n"))
    })
}

/// The instructions in a dump of callgrind, and the calls into the allocator that request memory.
fn parse_dump(dump: &str) -> Option<[u64; 2]> {
    let is_allocator = |name: &str| {
        name.trim_start_matches('_').starts_with("mi_")
            || ["malloc", "calloc", "realloc", "posix_memalign"].contains(&name)
    };
    let (mut caller, mut callee, mut allocations) = ("", "", 0);
    for line in dump.lines() {
        match line.split_once(['=', ':']) {
            Some(("fn", name)) => caller = name,
            Some(("cfn", name)) => callee = name,
            Some(("calls", calls))
                if is_allocator(callee) && !callee.contains("free") && !is_allocator(caller) =>
            {
                allocations += calls.split(' ').next()?.parse::<u64>().ok()?;
            }
            Some(("totals", total)) => return Some([total.trim().parse().ok()?, allocations]),
            _ => {}
        }
    }
    None
}

/// The total in a log of DHAT. After a crash it would be that of a part of the run.
fn parse_log(log: &str) -> Option<u64> {
    if log.contains("Process terminating with") {
        return None;
    }
    log.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, "Total:", bytes, "bytes", "in", _, "blocks"] = words[..] else { return None };
        bytes.replace(',', "").parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_read_from_logs_and_dumps() {
        let log = "==8== \n==8== Total:     1,142,335 bytes in 5,191 blocks\n\
                   ==8== At t-gmax: 172,832 bytes in 368 blocks\n";
        assert_eq!(parse_log(log), Some(1_142_335));
        let crash = format!("==8== Process terminating with default action of signal 11\n{log}");
        assert_eq!(parse_log(&crash), None);
        let dump = "summary: 7\nfn=a::b\ncfn=mi_malloc\ncalls=5 0\ncfn=mi_free\ncalls=9 0\n\
                    cfn=malloc\ncalls=2 0\nfn=mi_malloc\ncfn=_mi_malloc_generic\ncalls=1 0\n\
                    totals: 2361\n";
        assert_eq!(parse_dump(dump), Some([2361, 7]));
        assert_eq!(parse_dump("events: Ir\n"), None);
    }
}
