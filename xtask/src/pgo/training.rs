//! The workloads that the profile is taken from. Code that they do not reach is optimised for size
//! instead of speed, so a new path that carries load needs a workload here.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::cargo;
use crate::process::{self, DevCluster, Programs};

/// The options of one `kvbench run` each, in order.
const WORKLOADS: [&str; 15] = [
    "--workload put --load --own-connections",
    "--workload get --own-connections",
    "--workload put --clients 256",
    "--workload get --clients 256",
    "--workload a --clients 4",
    "--workload d",
    "--workload e",
    "--keyspace causal --workload f --load",
    "--keyspace strong --workload a --load",
    "--keyspace strong --workload cas",
    "--keyspace strong --workload incr",
    "--keyspace strong --workload incr --records 1",
    "--target redis --workload a --load",
    "--target redis --workload incr",
    "--workload put --value-size 9000",
];

/// Runs the workloads on local clusters of `kvnode`, with their data and logs in `directory`.
pub(super) fn run(kvnode: &Path, clients: &Programs, directory: &Path) -> Result<()> {
    let cluster = Cluster::start(kvnode, clients, &directory.join("open"), "--memory=1GiB")?;
    for mode in ["causal", "strong"] {
        cluster.kvctl(&format!("keyspace create {mode} --mode {mode}"))?;
    }
    WORKLOADS.into_iter().try_for_each(|options| cluster.kvbench(options))?;
    cluster.stop()?;

    // The data outgrows the caches, so this covers table reads and compactions.
    let cluster = Cluster::start(kvnode, clients, &directory.join("small"), "--memory=64MiB")?;
    cluster.kvbench("--workload a --load --records 300000")?;
    cluster.kvbench("--workload get --records 300000")?;
    cluster.kvctl("repair --rate 1GiB")?;
    cluster.kvctl("repair --watch")?;
    cluster.kvctl("backup create backups")?;
    cluster.stop()?;

    let cluster = Cluster::start(kvnode, clients, &directory.join("secure"), "--secure")?;
    cluster.kvbench("--workload a --load")?;
    cluster.stop()
}

/// The nodes that are profiled, and the programs that drive them.
struct Cluster<'a> {
    dev: DevCluster,
    clients: &'a Programs,
}

impl<'a> Cluster<'a> {
    fn start(kvnode: &Path, clients: &'a Programs, directory: &Path, flag: &str) -> Result<Self> {
        let mut command = process::command(kvnode);
        // If set, the variable would make the nodes write their counters elsewhere.
        command.env_remove("LLVM_PROFILE_FILE");
        Ok(Self { dev: DevCluster::start(command, directory, &[flag])?, clients })
    }

    /// A node writes its counters when it exits.
    fn stop(self) -> Result<()> {
        self.dev.process.stop().map(drop)
    }

    fn kvctl(&self, arguments: &str) -> Result<()> {
        cargo::output(self.client("kvctl", arguments, "client")?.arg("--timeout=30s")).map(drop)
    }

    fn kvbench(&self, options: &str) -> Result<()> {
        let arguments = format!("run --distribution uniform --duration 3s {options}");
        let port = if options.contains("--target redis") { "redis" } else { "client" };
        cargo::output(&mut self.client("kvbench", &arguments, port)?).map(drop)
    }

    fn client(&self, program: &str, arguments: &str, port: &str) -> Result<Command> {
        println!("{program} {arguments}");
        let mut command = self.clients.command(program);
        command.current_dir(&self.dev.directory).args(arguments.split_whitespace());
        command.args(["-e", &self.dev.endpoints(port)]);
        if let Ok(token) = fs::read_to_string(self.dev.directory.join("secure/admin.token")) {
            command.env("KVORUM_TOKEN", token.trim());
            command.env("KVORUM_TLS_CA", self.dev.directory.join("secure/ca.crt"));
        }
        Ok(command)
    }
}
