//! Runs `kvbench` against a cluster, and reads its report.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::args::{Load, Workload};
use crate::cluster::Cluster;
use crate::cpu;
use crate::report::Report;

/// How often to check whether kvbench has exited.
const LOOK: Duration = Duration::from_millis(5);

/// The `kvbench` binary, and the options common to its runs.
#[derive(Debug)]
pub(crate) struct Kvbench {
    pub(crate) program: PathBuf,
    pub(crate) records: u64,
}

impl Kvbench {
    /// Loads the records.
    pub(crate) fn load(&self, cluster: &Cluster, load: &Load) -> Result<()> {
        let mut command = self.command("load", cluster, load);
        let status = command.args(["--clients", "256"]).stdout(Stdio::null()).status();
        if !status.with_context(|| format!("cannot start {}", self.program.display()))?.success() {
            bail!("the records could not be loaded");
        }
        Ok(())
    }

    /// Runs one workload.
    pub(crate) fn run(
        &self,
        cluster: &Cluster,
        load: &Load,
        workload: Workload,
        own_connections: bool,
    ) -> Result<Report> {
        let file = tempfile::NamedTempFile::new().context("cannot create a temporary file")?;
        let mut command = self.command("run", cluster, load);
        command.args(["--workload", workload.name(), "--distribution", "uniform"]);
        command.args(["--clients", &load.clients.to_string()]);
        command.args(["--duration", &millis(load.duration), "--warm-up", &millis(load.warm_up)]);
        if own_connections {
            command.arg("--own-connections");
        }
        command.arg("--report").arg(file.path()).stdout(Stdio::null());
        let mut child =
            command.spawn().with_context(|| format!("cannot start {}", self.program.display()))?;
        let server_cpu = watch(&mut child, &cluster.processes, load)?;
        if !child.wait().context("cannot wait for kvbench")?.success() {
            bail!("kvbench failed");
        }
        read(file.path(), server_cpu, load.duration)
    }

    fn command(&self, name: &str, cluster: &Cluster, load: &Load) -> Command {
        let mut command = Command::new(&self.program);
        command.args([name, "-e", &cluster.endpoints, "--records", &self.records.to_string()]);
        command.args(["--value-size", &load.value_size.to_string()]);
        command
    }
}

/// The servers' CPU seconds per second, sampled from shortly after the measurement starts until
/// shortly before it ends.
fn watch(child: &mut Child, servers: &[u32], load: &Load) -> Result<f64> {
    let edge = load.duration / 10;
    std::thread::sleep(load.warm_up + edge);
    let (before, from) = (cpu::of(servers)?, Instant::now());
    std::thread::sleep(load.duration - 3 * edge);
    let (after, to) = (cpu::of(servers)?, Instant::now());
    while child.try_wait().context("cannot wait for kvbench")?.is_none() {
        std::thread::sleep(LOOK);
    }
    Ok((after - before).as_secs_f64() / (to - from).as_secs_f64())
}

/// Reads a report, and adds the servers' CPU time per operation. `server_cpu` is in CPU seconds per
/// second.
fn read(path: &Path, server_cpu: f64, asked: Duration) -> Result<Report> {
    let text = std::fs::read_to_string(path).context("cannot read the report of kvbench")?;
    let mut report: Report =
        serde_json::from_str(&text).context("the report of kvbench has an unexpected format")?;
    if report.errors > 0 || report.seconds > asked.as_secs_f64() * 1.1 {
        bail!(
            "invalid measurement: {} operations failed, and the run took {:.1} s",
            report.errors,
            report.seconds
        );
    }
    report.server_cpu_us_per_op = crate::report::rounded(server_cpu * 1e6 / report.throughput, 2);
    Ok(report)
}

fn millis(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}
