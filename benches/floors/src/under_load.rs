//! A cluster that is changed while it runs workload A: half reads and half updates of
//! 100 bytes, with uniformly chosen keys.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use xtask::process::{OwnedChild, output, text};

use crate::args::Engine;
use crate::cluster::{Cluster, NODES, Programs};
use crate::report::Percentiles;

/// Three nodes with engine `lsm`, and their records.
pub(crate) struct UnderLoad {
    pub(crate) cluster: Cluster,
    programs: Programs,
    records: String,
}

/// The relevant part of a kvbench report.
#[derive(Debug, Deserialize)]
pub(crate) struct Course {
    pub(crate) seconds: f64,
    pub(crate) throughput: f64,
    pub(crate) errors: u64,
    pub(crate) overall_latency_us: Percentiles,
}

/// A running kvbench, which is killed on drop.
pub(crate) struct Running(OwnedChild);

impl UnderLoad {
    pub(crate) fn start(programs: Option<&Path>, records: u64) -> Result<Self> {
        let programs = Programs::find(programs)?;
        let cluster = Cluster::start(&programs.kvnode, Engine::Lsm, NODES)?;
        let records = format!("--records {records} --value-size 100");
        let it = Self { cluster, programs, records };
        output(
            &mut it.command(&it.programs.kvbench, &format!("load {} --clients 256", it.records)),
        )?;
        Ok(it)
    }

    pub(crate) fn kvctl(&self, words: &str) -> Result<String> {
        text(&mut self.command(&self.programs.kvctl, words))
    }

    pub(crate) fn add_node(&self) -> Result<()> {
        let directory = &self.cluster.dev.directory;
        output(Command::new(&self.programs.kvnode).args(["dev", "--add", "--dir"]).arg(directory))
            .map(drop)
    }

    /// Runs the workload with `options` until `work` returns.
    pub(crate) fn during(
        &self,
        options: &str,
        work: impl FnOnce() -> Result<()>,
    ) -> Result<Course> {
        let report = self.cluster.dev.directory.join("report.json");
        let words = format!(
            "run {} --workload a --distribution uniform --duration 24h --warm-up 200ms {options}",
            self.records
        );
        let running = Running::start(
            self.command(&self.programs.kvbench, &words).arg("--report").arg(&report),
        )?;
        // Wait out the warm-up, so that the work starts within the measurement.
        std::thread::sleep(std::time::Duration::from_millis(500));
        work()?;
        running.interrupt()?;
        let text = std::fs::read_to_string(report).context("cannot read the report of kvbench")?;
        serde_json::from_str(&text).context("the report of kvbench has an unexpected format")
    }

    /// Starts `kvbench verify`, to detect lost writes and stale reads.
    pub(crate) fn verify(&self) -> Result<Running> {
        Running::start(
            &mut self.command(&self.programs.kvbench, "verify --clients 2 --duration 24h"),
        )
    }

    fn command(&self, program: &Path, words: &str) -> Command {
        let mut command = Command::new(program);
        xtask::process::hide_contexts(&mut command);
        command.args(words.split(' ')).args(["-e", &self.cluster.endpoints]);
        command
    }
}

impl Running {
    fn start(command: &mut Command) -> Result<Self> {
        OwnedChild::spawn(command.stdout(Stdio::piped())).map(Self)
    }

    /// Sends SIGINT, and returns the output.
    pub(crate) fn interrupt(mut self) -> Result<String> {
        let child = &mut self.0;
        ensure!(child.try_wait()?.is_none(), "kvbench exited early");
        kill_process(Pid::from_child(child), Signal::INT).context("cannot stop kvbench")?;
        let said = child.stdout.take().context("the output of kvbench is not piped")?;
        std::io::read_to_string(said).context("cannot read the output of kvbench")
    }
}
