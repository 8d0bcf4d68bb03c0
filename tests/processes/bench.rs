//! `kvbench` against healthy and faulty clusters.

mod chaos;
mod check;
mod conditions;
mod files;
#[cfg(feature = "slow")]
mod generators;
mod others;
#[cfg(feature = "slow")]
mod ports;
mod reports;
#[cfg(feature = "slow")]
mod stalls;
mod strong;
mod verify;
mod workloads;

use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::harness::{
    Cluster, Node, Process, SharedCluster, assert_success, binary, finish, wait_for,
};

/// The default data set of a run.
const RECORDS: [&str; 4] = ["--records", "100", "--value-size", "100"];

/// For runs that only read and update the records, and tolerate other runs.
static LOADED: SharedCluster = SharedCluster::new(loaded);

/// A `kvbench` command against a comma-separated list of nodes, such as `n1,n2`. It has a fixed
/// seed, so that a short run has the same kinds of operation every time.
fn kvbench(cluster: &Cluster, nodes: &str, command: &str, flags: &str) -> Command {
    let endpoints: Vec<&str> =
        nodes.split(',').map(|node| cluster.node(node).client.as_str()).collect();
    let mut kvbench = binary("kvbench");
    kvbench.args([command, "-e", &endpoints.join(",")]).args(flags.split_whitespace());
    kvbench.arg("--seed=1");
    if !flags.contains("--records") {
        kvbench.args(RECORDS);
    }
    kvbench
}

/// A single node with the records loaded. It has few partitions, because a scan visits each one.
fn loaded() -> Cluster {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    assert_success(&finish(kvbench(&cluster, "n1", "load", "")), "load");
    cluster
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn only_a_sloppy_load_uses_fallback_nodes() {
    let mut cluster = Cluster::start(4, &["--engine", "memory"]);
    cluster.nodes[2..].iter_mut().for_each(Node::kill);
    let load = |flags: &str| finish(kvbench(&cluster, "n1,n2", "load", flags)).status.code();
    assert_eq!(load("-w 2 --sloppy --timeout 30s"), Some(0));
    assert_eq!(load("-w 2 --strict --timeout 1s"), Some(3));
    assert_eq!(load("-w 2 --timeout 1s"), Some(3));
}

/// Reads the current contents of a report file.
fn report(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// Starts a run that writes its report to `path`.
fn start_run(name: &str, mut command: Command, path: &Path) -> Process {
    command.arg("--report").arg(path);
    Process::start(name, command)
}

/// Waits until the report of a run in progress meets `condition`, and returns it.
fn wait_for_report(path: &Path, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, || {
        let text = std::fs::read(path).ok()?;
        let report: Value = serde_json::from_slice(&text).ok()?;
        let has_some = !report["intervals"].as_array()?.is_empty();
        (has_some && report["state"] == "running" && condition(&report)).then_some(report)
    })
}

/// Waits until a run in progress has reported successful operations.
fn wait_for_measurements(path: &Path) {
    wait_for_report(path, "operations are reported", |report| report["ops"].as_u64() > Some(0));
}

/// Starts a run, and waits for its first measurements.
fn start_and_wait(name: &str, command: Command, path: &Path) -> Process {
    let process = start_run(name, command, path);
    wait_for_measurements(path);
    process
}

/// Returns standard output, and asserts that every line fits in 80 columns.
fn table(output: &Output) -> &str {
    let text = str::from_utf8(&output.stdout).unwrap();
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    text
}

fn stderr_of(output: &Output) -> &str {
    str::from_utf8(&output.stderr).unwrap()
}
