//! `--chaos`: scheduled fault injection in a local cluster.

use std::path::Path;

use super::stderr_of;
use crate::harness::{Process, assert_success, binary, finish};

/// Starts `kvnode dev`, and returns it with the client addresses of its nodes.
pub(super) fn start_dev(directory: &Path) -> (Process, Vec<String>) {
    let mut dev = binary("kvnode");
    dev.args(["dev", "--base-port", "0", "--partitions", "16", "--dir"]).arg(directory);
    let dev = Process::start("dev", dev);
    let endpoints: Vec<String> = (1..=3)
        .map(|number| {
            let line = dev.line(&format!("  n{number} "));
            let address = line.split_whitespace().skip_while(|word| *word != "client").nth(1);
            address.unwrap().to_owned()
        })
        .collect();
    dev.line("cluster ready");
    (dev, endpoints)
}

#[test]
fn chaos_kills_starts_and_pauses_dev_cluster_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let (dev, endpoints) = start_dev(directory.path());
    let verify = |plan: &str| {
        let mut command = binary("kvbench");
        command.args(["verify", "--duration", "5s", "-e", &endpoints.join(","), "--chaos", plan]);
        finish(command)
    };
    let output = verify("kill n2 at 100ms; start n2 at 1s; pause n3 at 3s for 1s");
    assert_success(&output, "verify");
    dev.line("n2 has stopped (signal: 9");
    dev.line("n2 restarted");
    let output = verify("kill n4 at 1s");
    assert_eq!(output.status.code(), Some(2));
    assert!(
        stderr_of(&output).contains("unknown node n4; the nodes are n1"),
        "{}",
        stderr_of(&output)
    );
}

#[test]
fn chaos_requires_a_dev_cluster() {
    let cluster = crate::harness::Cluster::start(1, &["--engine", "memory"]);
    let mut command = binary("kvbench");
    command.args(["verify", "-e", &cluster.node("n1").client, "--chaos", "kill n1 at 0s"]);
    let output = finish(command);
    assert_eq!(output.status.code(), Some(2));
    let expected = "--chaos: n1 is not a node of `kvnode dev` on this machine";
    assert!(stderr_of(&output).contains(expected), "{}", stderr_of(&output));
}
