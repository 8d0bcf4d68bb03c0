//! Runs `kvbench` against a cluster, and reads its report.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use xtask::process::{OwnedChild, output};

use crate::args::{Load, Workload};
use crate::cpu;
use crate::report::{Report, rounded};

/// The `kvbench` binary, and the options common to its runs.
#[derive(Debug)]
pub(crate) struct Kvbench {
    program: PathBuf,
    pub(crate) records: u64,
    options: Vec<String>,
}

/// A report, with the counts of operations that did less work than they should.
#[derive(Deserialize)]
struct Checked {
    #[serde(flatten)]
    report: Report,
    misses: u64,
    #[serde(default)]
    conflicts: u64,
}

impl Kvbench {
    pub(crate) fn new(program: PathBuf, records: u64) -> Kvbench {
        Kvbench { program, records, options: Vec::new() }
    }

    /// Adds options, separated by spaces, to every later command.
    pub(crate) fn with(mut self, options: &str) -> Kvbench {
        self.options.extend(options.split_whitespace().map(str::to_owned));
        self
    }

    /// Loads the records.
    pub(crate) fn load(&self, endpoints: &str, value_size: u16) -> Result<()> {
        let mut command = self.command("load", endpoints, value_size);
        output(command.args(["--clients", "256"])).context("cannot load the records").map(drop)
    }

    /// Runs one workload against any store. `servers` are the PIDs of its processes.
    pub(crate) fn measure(
        &self,
        endpoints: &str,
        servers: &[u32],
        load: &Load,
        workload: &str,
        own_connections: bool,
    ) -> Result<Report> {
        let file = tempfile::NamedTempFile::new().context("cannot create a temporary file")?;
        let mut command = self.command("run", endpoints, load.value_size);
        command.args(["--workload", workload, "--distribution", "uniform"]);
        command.args(["--clients", &load.clients.to_string()]);
        command.args(["--duration", &millis(load.duration), "--warm-up", &millis(load.warm_up)]);
        if own_connections {
            command.arg("--own-connections");
        }
        command.arg("--report").arg(file.path()).stdout(Stdio::null());
        let mut child = OwnedChild::spawn(&mut command)?;
        let server_cpu = cpu::watch(&mut child, servers, load.duration);
        ensure!(child.wait().context("cannot wait for kvbench")?.success(), "kvbench failed");
        let mut report = read(file.path())?;
        ensure!(
            report.seconds <= load.duration.as_secs_f64() * 1.1,
            "invalid measurement: the run took {:.1} s; is the machine overloaded?",
            report.seconds
        );
        report.server_cpu_us_per_op = rounded(server_cpu? * 1e6 / report.throughput, 2);
        Ok(report)
    }

    /// Runs exactly `ops` operations, without a warm-up. [`Kvbench::with`] sets the workload.
    pub(crate) fn count(&self, endpoints: &str, value_size: u16, ops: u64) -> Result<()> {
        let file = tempfile::NamedTempFile::new().context("cannot create a temporary file")?;
        let mut command = self.command("run", endpoints, value_size);
        command.args(["--distribution", "uniform", "--warm-up", "0s", "--ops", &ops.to_string()]);
        // The counts of two builds are comparable only for the same keys.
        command.args(["--seed", "1"]);
        // Its search for another program's data would be counted too.
        command.arg("--force");
        output(command.arg("--report").arg(file.path()))?;
        let done = read(file.path())?.ops;
        ensure!(done == ops, "invalid measurement: kvbench ran {done} operations instead of {ops}");
        Ok(())
    }

    /// Runs an open loop with one connection per client. It ends by count, because `--duration`
    /// would omit the operations that still queue at the end.
    pub(crate) fn open_loop(
        &self,
        endpoints: &str,
        load: &Load,
        workload: Workload,
        rate: u32,
    ) -> Result<Report> {
        let file = tempfile::NamedTempFile::new().context("cannot create a temporary file")?;
        let ops = (load.duration * rate).as_secs();
        let mut command = self.command("run", endpoints, load.value_size);
        command.args(["--workload", workload.name(), "--distribution", "uniform"]);
        command.args(["--clients", &load.clients.to_string(), "--own-connections"]);
        command.args(["--rate", &rate.to_string(), "--ops", &ops.to_string()]);
        output(command.args(["--warm-up", &millis(load.warm_up), "--report"]).arg(file.path()))?;
        read(file.path())
    }

    fn command(&self, name: &str, endpoints: &str, value_size: u16) -> Command {
        let mut command = Command::new(&self.program);
        xtask::process::hide_contexts(&mut command);
        command.args([name, "-e", endpoints, "--records", &self.records.to_string()]);
        command.args(["--value-size", &value_size.to_string()]).args(&self.options);
        command
    }
}

fn read(path: &Path) -> Result<Report> {
    parse(&std::fs::read_to_string(path).context("cannot read the report of kvbench")?)
}

/// Parses a report, and rejects it unless every operation did its whole work.
fn parse(text: &str) -> Result<Report> {
    let Checked { report, misses, conflicts } =
        serde_json::from_str(text).context("the report of kvbench has an unexpected format")?;
    ensure!(
        report.ops > 0 && report.errors + misses + conflicts == 0,
        "invalid measurement: of {} operations, {} failed, {misses} found no record, and \
         {conflicts} conflicted",
        report.ops + report.errors,
        report.errors
    );
    Ok(report)
}

fn millis(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_with_errors_misses_or_conflicts_is_no_measurement() {
        let good = serde_json::json!({
            "target": "kvorum", "workload": "cas", "clients": 64, "value_size": 100,
            "records": 1000, "ops": 10, "errors": 0, "misses": 0, "seconds": 1.0,
            "throughput": 10.0, "latency_us": {}, "client_cpu_us_per_op": 3.0,
        });
        assert_eq!(parse(&good.to_string()).unwrap().throughput, 10.0);
        for (field, value) in [("errors", 1), ("misses", 1), ("conflicts", 1), ("ops", 0)] {
            let mut bad = good.clone();
            bad[field] = value.into();
            let error = parse(&bad.to_string()).unwrap_err().to_string();
            assert!(error.starts_with("invalid measurement"), "{field}: {error}");
        }
    }
}
