//! `--chaos`: scheduled fault injection in a local cluster.

use std::path::Path;

use rustix::process::Signal;

use super::stderr_of;
use crate::backup::harness::Running;
use crate::harness::{Process, assert_success, base_port, binary, finish, kvctl};

/// Starts `kvnode dev`, and returns it with the client addresses of its nodes.
pub(super) fn start_dev(directory: &Path) -> (Process, Vec<String>) {
    let mut dev = binary("kvnode");
    dev.args(["dev", "--base-port", &base_port(3).to_string(), "--partitions", "16", "--dir"])
        .arg(directory);
    let dev = Process::start("dev", dev);
    let endpoints = dev.dev_endpoints(3);
    (dev, endpoints)
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn chaos_kills_starts_and_pauses_dev_cluster_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let (dev, endpoints) = start_dev(directory.path());
    let verify = |endpoints: &str, duration: &str, plan: &str| {
        let mut command = binary("kvbench");
        command.args(["verify", "--duration", duration, "-e", endpoints, "--chaos", plan]);
        command
    };
    // Two plans, because a node can be started only once it has exited.
    let mut first = Running::start(verify(&endpoints.join(","), "1h", "kill n2 at 100ms"));
    dev.line("n2 has stopped (signal: 9");
    let second = verify(&endpoints[0], "4s", "start n2 at 0s; pause n3 at 2s for 1s");
    assert_success(&finish(second), "the second verification");
    dev.line("n2 restarted");
    first.signal(Signal::INT);
    assert_success(&first.finish(), "the first verification");
    let output = finish(verify(&endpoints[0], "1h", "kill n4 at 1s"));
    assert_eq!(output.status.code(), Some(2));
    assert!(
        stderr_of(&output).contains("unknown node n4; the nodes are n1"),
        "{}",
        stderr_of(&output)
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn chaos_requires_a_dev_cluster() {
    let cluster = crate::harness::Cluster::start(1, &["--engine", "memory"]);
    let mut command = binary("kvbench");
    command.args(["verify", "-e", &cluster.node("n1").client, "--chaos", "kill n1 at 0s"]);
    let output = finish(command);
    assert_eq!(output.status.code(), Some(2));
    let expected = "--chaos: n1 is not a node of `kvnode dev` on this machine";
    assert!(stderr_of(&output).contains(expected), "{}", stderr_of(&output));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn chaos_finds_the_leader_also_after_a_failover() {
    let directory = tempfile::tempdir().unwrap();
    let (dev, endpoints) = start_dev(directory.path());
    let endpoints = endpoints.join(",");
    let json = |line: &str| -> serde_json::Value {
        let line = format!("{line} -k bank -o json");
        let output = kvctl(&endpoints, &line.split(' ').collect::<Vec<_>>(), b"");
        assert_success(&output, &line);
        serde_json::from_slice(&output.stdout).unwrap()
    };
    json("keyspace create bank --mode strong");
    let replicas = json("ring incr000000000000")["replicas"].clone();
    for leader in [&replicas[0], &replicas[1]] {
        // This elects the first live replica.
        json("incr incr000000000000");
        let mut run = binary("kvbench");
        run.args("run -k bank --workload incr --records 1 --rate 10 --duration 1h".split(' '));
        run.args(["-e", &endpoints, "--chaos", "kill leader at 0s"]);
        let _running = Process::start("kvbench", run);
        dev.line(&format!("{} has stopped (signal: 9", leader.as_str().unwrap()));
    }
}
