//! Nodes with far more data than memory are overwritten, killed, replaced and joined beside a
//! steady load. It prints the cost of each step, to be compared between two sizes. It needs Linux.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Context;
use crate::cargo;
use crate::cluster::Cluster;
use crate::process::{Process, Programs};

const BUDGET_MIB: f64 = 128.0;
const STEADY_LOAD: &str = "run --workload a --distribution uniform --rate 100 --duration 24h";
const STEP_TIMEOUT: Duration = Duration::from_secs(3600);
/// An idle cluster reads less than this in that time, from its tables and from `/proc`.
const IDLE_MB: f64 = 0.5;
const IDLE_TIME: Duration = Duration::from_secs(11);

struct Dataset {
    keyspace: &'static str,
    /// At scale 1.
    records: f64,
    value_bytes: usize,
}

const DATASETS: [Dataset; 3] = [
    Dataset { keyspace: "large", records: 2.5e6, value_bytes: 2000 },
    Dataset { keyspace: "pages", records: 555e3, value_bytes: 9000 },
    Dataset { keyspace: "db0", records: 10e6, value_bytes: 20 },
];

pub(super) const KEYSPACES: [&str; 3] =
    [DATASETS[0].keyspace, DATASETS[1].keyspace, DATASETS[2].keyspace];

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let programs = context.optimised_programs()?;
    for dataset in &DATASETS {
        if !context.args.keyspace.iter().any(|name| name == dataset.keyspace) {
            continue;
        }
        let directory = context.directory.join(dataset.keyspace);
        fs::create_dir(&directory)?;
        let flags = ["--memory", &format!("{BUDGET_MIB}MiB")];
        let cluster = Cluster::start(&programs, 3, &directory, &flags)?;
        let records = (dataset.records * context.args.scale) as u64;
        Run { programs: &programs, cluster, dataset, records, peak_mib: 0.0 }.check(&directory)?;
    }
    Ok(())
}

struct Run<'a> {
    programs: &'a Programs,
    cluster: Cluster,
    dataset: &'a Dataset,
    records: u64,
    peak_mib: f64,
}

impl Run<'_> {
    fn check(&mut self, directory: &Path) -> Result<()> {
        let Dataset { keyspace, value_bytes, .. } = *self.dataset;
        let mut create = vec!["keyspace", "create", keyspace];
        if self.is_redis() {
            // As the Redis port would create it.
            create.extend(["--mode", "strong", "--placement", "single"]);
        }
        self.kvctl(&create)?;
        println!("\n{} values of {value_bytes} bytes in `{keyspace}`, all nodes:\n", self.records);
        println!("| step | s | CPU s | read, MB | written, MB | stored, MB | peak, MiB |");
        println!("|---|---|---|---|---|---|---|");
        self.step("load", |run| cargo::output(&mut run.kvbench("load --clients 256")).map(drop))?;
        let mut load = Process::start(&mut self.kvbench(STEADY_LOAD), &directory.join("load"))?;
        self.step("overwrite", |run| {
            cargo::output(&mut run.kvbench("load --clients 256 --seed 2")).map(drop)
        })?;
        self.cluster.kill_node(2);
        self.step("restart after `kill -9`", |run| {
            run.cluster.start_node(2, run.programs)?;
            run.wait_for("a healthy cluster", |run| Ok(run.kvctl(&["health"]).is_ok()))?;
            // A shard reports once a second.
            sleep(Duration::from_secs(2));
            run.wait_for("the Merkle trees", |run| {
                Ok(run.cluster.metric("kvorum_verify_partitions_due")? == 0.0)
            })
        })?;
        self.cluster.kill_node(2);
        fs::remove_dir_all(directory.join("n3"))?;
        self.wait_for("n3 to be down", |run| Ok(run.kvctl(&["status"])?.contains(" down")))?;
        self.step("replace a node", |run| {
            run.cluster.start_node(2, run.programs)?;
            run.wait_for("n3 to recover", |run| {
                Ok(run.cluster.kvctl(run.programs, 2, &["health"]).is_ok())
            })
        })?;
        self.step("add a node", |run| {
            run.cluster.add_node(run.programs)?;
            run.wait_for("n4 to join", |run| Ok(run.kvctl(&["layout", "show"])?.contains("n4")))?;
            run.kvctl(&["layout", "show", "--watch"]).map(drop)
        })?;
        load.ensure_running()?;
        drop(load);
        self.step("compare and count", |run| run.check_data())?;
        self.step("become idle", |run| run.wait_for("the reads to end", Self::is_idle))?;
        let stored = self.cluster.metric("kvorum_store_bytes")?;
        self.step("drop the keyspace", |run| {
            run.kvctl(&["keyspace", "drop", keyspace, "--yes"])?;
            run.wait_for("the space", |run| {
                Ok(run.cluster.metric("kvorum_store_bytes")? < stored / 10.0)
            })
        })?;
        ensure!(self.peak_mib <= 1.25 * BUDGET_MIB, "a node has used {:.0} MiB", self.peak_mib);
        Ok(())
    }

    /// Every key is there, and no replica lacks a record that another has.
    fn check_data(&self) -> Result<()> {
        self.cluster.wait_until_settled(self.programs)?;
        let fetched_before = self.cluster.metric("kvorum_repair_keys_total")?;
        self.kvctl(&["repair", "--watch"])?;
        let fetched = self.cluster.metric("kvorum_repair_keys_total")? - fetched_before;
        // The last writes of the load may still be on their way.
        ensure!(fetched < 1000.0, "the replicas differed in {fetched} keys");
        let count = self.kvctl(&["count", "-k", self.dataset.keyspace])?;
        ensure!(
            count.trim().parse() == Ok(self.records),
            "{count} of {} keys are left",
            self.records
        );
        Ok(())
    }

    fn is_idle(&self) -> Result<bool> {
        let before = self.usage()?;
        sleep(IDLE_TIME);
        Ok(self.usage()?.read_mb - before.read_mb < IDLE_MB)
    }

    fn step(&mut self, name: &str, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let before = self.usage()?;
        let start = Instant::now();
        work(self)?;
        let after = self.usage()?;
        self.peak_mib = self.peak_mib.max(after.peak_mib);
        println!(
            "| {name} | {:.0} | {:.0} | {:.0} | {:.0} | {:.0} | {:.0} |",
            start.elapsed().as_secs_f64(),
            after.cpu_seconds - before.cpu_seconds,
            after.read_mb - before.read_mb,
            after.written_mb - before.written_mb,
            self.cluster.metric("kvorum_store_bytes")? / 1e6,
            after.peak_mib,
        );
        Ok(())
    }

    fn usage(&self) -> Result<Usage> {
        let mut usage = Usage::default();
        for process in self.cluster.processes() {
            usage.cpu_seconds += process.cpu_seconds()?;
            usage.read_mb += process.counter("io", "rchar")? / 1e6;
            usage.written_mb += process.counter("io", "wchar")? / 1e6;
            usage.peak_mib = usage.peak_mib.max(process.counter("status", "VmHWM")? / 1024.0);
        }
        Ok(usage)
    }

    fn wait_for(&self, what: &str, is_done: impl Fn(&Self) -> Result<bool>) -> Result<()> {
        let start = Instant::now();
        while !is_done(self)? {
            ensure!(start.elapsed() < STEP_TIMEOUT, "timed out waiting for {what}");
            sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    fn is_redis(&self) -> bool {
        self.dataset.keyspace == "db0"
    }

    fn kvctl(&self, words: &[&str]) -> Result<String> {
        self.cluster.kvctl(self.programs, 0, words)
    }

    fn kvbench(&self, words: &str) -> Command {
        let mut command = self.programs.command("kvbench");
        command.args(words.split(' ')).args(["--records", &self.records.to_string()]);
        command.args(["--value-size", &self.dataset.value_bytes.to_string()]);
        // Bulk loads take the native protocol, on which kvbench sends requests in batches.
        if self.is_redis() && words == STEADY_LOAD {
            command.args(["--target", "redis", "-e"]).args(self.cluster.redis_addresses().next());
        } else {
            command.args(["-k", self.dataset.keyspace, "-e", &self.cluster.endpoints()]);
        }
        command
    }
}

/// What the running nodes have used so far. Reads and writes are those of its system calls.
#[derive(Default)]
struct Usage {
    cpu_seconds: f64,
    read_mb: f64,
    written_mb: f64,
    peak_mib: f64,
}
