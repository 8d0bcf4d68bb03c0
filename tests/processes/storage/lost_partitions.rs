//! Partitions whose replicas have all returned without their data. They reject requests until a
//! disk returns, or an operator accepts the loss.

use std::fs;
use std::path::PathBuf;

use crate::harness::{Cluster, wait_for};

/// The exit code and the standard error of a command.
fn outcome(cluster: &Cluster, node: &str, command: &str) -> (Option<i32>, String) {
    let output = cluster.kvctl(node, &Vec::from_iter(command.split(' ')));
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

/// Restarts both replicas of a counter on empty directories. Returns the cluster, a surviving node,
/// and one of the replicas with its old directory.
fn lose_all_copies() -> (Cluster, String, String, PathBuf) {
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "4", "--replication", "2"], &[]);
    cluster.run("n1", &["keyspace", "create", "bank", "--mode", "strong", "--placement", "single"]);
    assert_eq!(cluster.run("n1", &["-k", "bank", "incr", "invoice", "4711"]), "4711\n");
    let place = cluster.json("n1", &["-k", "bank", "ring", "invoice"]);
    let replicas: Vec<String> = serde_json::from_value(place["replicas"].clone()).unwrap();
    let survivor = cluster.nodes.iter().find(|node| !replicas.contains(&node.name)).unwrap();
    let (survivor, seed) = (survivor.name.clone(), survivor.peer.clone());
    for name in &replicas {
        cluster.node_mut(name).stop();
        fs::rename(cluster.node(name).data(), cluster.path(&format!("unmounted-{name}"))).unwrap();
    }
    for name in &replicas {
        let node = cluster.node_mut(name);
        node.variables.push(("KVORUM_SEEDS", seed.clone()));
        node.launch();
    }
    wait_for("health reports the loss", || {
        outcome(&cluster, &survivor, "health")
            .1
            .contains("partitions have lost their data")
            .then_some(())
    });
    for command in ["get invoice", "incr invoice"] {
        let (code, error) =
            outcome(&cluster, &survivor, &format!("--timeout 1s -k bank {command}"));
        assert_eq!(code, Some(3), "{error}");
        assert!(error.contains("kvctl cluster accept-data-loss"), "{error}");
    }
    let old = cluster.path(&format!("unmounted-{}", replicas[0]));
    (cluster, survivor, replicas[0].clone(), old)
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_lost_partition_has_its_data_again_once_one_disk_returns() {
    let (mut cluster, survivor, replica, old) = lose_all_copies();
    let node = cluster.node_mut(&replica);
    node.stop();
    fs::remove_dir_all(node.data()).unwrap();
    fs::rename(old, node.data()).unwrap();
    node.launch();
    cluster.wait_until_healthy();
    assert_eq!(cluster.run(&survivor, &["-k", "bank", "incr", "invoice"]), "4712\n");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_lost_partition_starts_again_empty_once_the_operator_accepts_that() {
    let (cluster, survivor, ..) = lose_all_copies();
    assert_eq!(outcome(&cluster, &survivor, "cluster accept-data-loss").0, Some(2));
    cluster.run(&survivor, &["cluster", "accept-data-loss", "--yes"]);
    cluster.wait_until_healthy();
    assert_eq!(cluster.run(&survivor, &["-k", "bank", "incr", "invoice"]), "1\n");
    assert_eq!(outcome(&cluster, &survivor, "cluster accept-data-loss --yes").0, Some(1));
}
