//! A restart reads what has changed, and not what is stored.

use std::fs;

use serde_json::Value;

use super::{FLAGS, fetched, import, key};
use crate::harness::{
    Cluster, assert_equal_replicas, assert_success, binary, block_on, client, finish, wait_for,
};

const PARTITIONS: f64 = 16.0;
const VALUE_BYTES: u64 = 4000;
/// Far more than the sample for `kvctl disk`, which reads up to 512 blocks after each start.
const DATA_BYTES: u64 = 16_000_000;
const MISSED: usize = 50;

/// Three nodes with incompressible data in their tables, and cursors beyond it.
fn loaded_cluster() -> Cluster {
    load(Cluster::start(3, FLAGS))
}

fn load(cluster: Cluster) -> Cluster {
    let mut load = binary("kvbench");
    load.args(["load", "-e", &cluster.node("n1").client, "-w", "all", "--timeout", "60s"]);
    load.args(["--records", &(DATA_BYTES / VALUE_BYTES).to_string()]);
    load.args(["--value-size", &VALUE_BYTES.to_string()]);
    assert_success(&finish(load), "kvbench load");
    cluster.run("n1", &["compact"]);
    write(&cluster, "in the log");
    repair(&cluster);
    cluster
}

/// Also builds any missing tree at once, so that no reads are merely postponed.
fn repair(cluster: &Cluster) {
    cluster.wait_until_up(3);
    cluster.run("n1", &["repair", "--watch"]);
}

fn write(cluster: &Cluster, value: &str) {
    import(cluster, "n1", (0..MISSED).map(|n| (n, value.to_owned())));
}

/// The bytes that the running processes have read.
fn read_bytes(cluster: &Cluster) -> u64 {
    cluster.nodes.iter().filter_map(|node| Some(node.process.as_ref()?.read_bytes())).sum()
}

#[track_caller]
fn assert_little_read_since(cluster: &Cluster, before: u64) {
    let read = read_bytes(cluster).saturating_sub(before);
    assert!(read < DATA_BYTES / 3, "the nodes read {read} bytes, and each stores {DATA_BYTES}");
}

fn wait_until_caught_up(cluster: &Cluster) {
    wait_for("n3 has its missed writes", || {
        let in_sync = cluster.node("n3").metric("kvorum_partitions_in_step");
        (fetched(cluster, "n3") >= MISSED as f64 && in_sync == PARTITIONS).then_some(())
    });
    cluster.wait_until_up(3);
    block_on(async {
        let client = client(cluster, &["n1"]);
        for key in (0..MISSED).map(key) {
            assert_equal_replicas(&key, &client.admin().why(key.clone()).await.unwrap(), 3);
        }
    });
}

fn wait_until_due(cluster: &Cluster, due: f64) {
    wait_for(&format!("n1 shows that {due} partitions of n3 await verification"), || {
        let status: Value =
            serde_json::from_str(&cluster.run("n1", &["status", "-o", "json"])).unwrap();
        let members = status["verification"].as_array().unwrap();
        let member = members.iter().find(|member| member["node"] == "n3")?;
        (member["due"] == due && member["partitions"] == PARTITIONS).then_some(())
    });
    assert_eq!(cluster.node("n3").metric("kvorum_verify_partitions_due"), due);
    let status = cluster.run("n1", &["status"]);
    assert!(status.contains(&format!("verification: {due} of ")), "{status}");
    assert!(status.contains("oldest: partition "), "{status}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_clean_restart_and_an_outage_read_far_less_than_the_data() {
    let mut cluster = loaded_cluster();
    cluster.node_mut("n3").stop();
    let before = read_bytes(&cluster);
    cluster.node_mut("n3").restart();
    repair(&cluster);
    assert_little_read_since(&cluster, before);

    cluster.node_mut("n3").stop();
    let before = read_bytes(&cluster);
    write(&cluster, "missed");
    cluster.node_mut("n3").restart();
    wait_until_caught_up(&cluster);
    repair(&cluster);
    assert_little_read_since(&cluster, before);
    assert_eq!(cluster.node("n3").metric("kvorum_verify_partitions_due"), 0.0);

    let before = read_bytes(&cluster);
    cluster.run("n1", &["verify"]);
    assert!(read_bytes(&cluster) - before > 3 * DATA_BYTES, "reads of tables must be counted");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_killed_node_catches_up_without_trees_and_rebuilds_them_at_the_verify_rate() {
    let mut cluster = loaded_cluster();
    // The cursors precede these writes in the log, and so are durable too.
    write(&cluster, "seen");
    cluster.node_mut("n3").kill();
    write(&cluster, "missed");
    let node = cluster.node_mut("n3");
    // At this rate, the first partition takes minutes.
    node.variables.push(("KVORUM_VERIFY_RATE", "1KiB".to_owned()));
    node.restart();
    wait_until_caught_up(&cluster);
    wait_until_due(&cluster, PARTITIONS);
    for name in ["n1", "n2", "n3"] {
        let keys = fetched(&cluster, name);
        assert!(keys <= 2.0 * MISSED as f64, "{name} fetched {keys} keys");
    }

    let node = cluster.node_mut("n3");
    node.kill();
    node.variables.pop();
    node.restart();
    node.wait_until_verified();
    assert!(node.metric("kvorum_verify_bytes_total") >= DATA_BYTES as f64);
    wait_until_due(&cluster, 0.0);
    let before = read_bytes(&cluster);
    repair(&cluster);
    assert_little_read_since(&cluster, before);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn purging_goes_on_after_the_crash_of_a_node_that_would_take_hours_to_read() {
    let cluster =
        Cluster::start(3, &[FLAGS, &["--verify-rate", "1KiB", "--gc-grace", "10s"]].concat());
    let mut cluster = load(cluster);
    let savepoint = cluster.node("n3").data().join("trees.cache");
    wait_for("n3 has a savepoint", || savepoint.metadata().ok());
    write(&cluster, "unsaved");
    cluster.run("n1", &["del", &key(0), "-w", "all"]);
    cluster.node_mut("n3").kill();
    cluster.node_mut("n3").restart();
    cluster.run("n1", &["del", &key(1)]);
    for node in &cluster.nodes {
        wait_for("both tombstones are purged", || {
            Some(node.metric("kvorum_gc_purged_entries_total")).filter(|purged| *purged >= 2.0)
        });
    }
    let restarted = cluster.node("n3");
    assert!(restarted.log().contains("using the Merkle trees saved before the crash"));
    // The process also reads its log file and compacts one table, each as large as all this data.
    let read = restarted.metric("kvorum_repair_bytes_total") as u64;
    assert!((1..DATA_BYTES / 3).contains(&read), "repair on n3 has read {read} bytes");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn corrupt_or_stale_saved_trees_are_ignored() {
    let mut cluster = Cluster::start(3, FLAGS);
    let path = cluster.node("n3").data().join("trees.cache");
    let mut previous = Vec::new();
    for (round, fault) in ["flipped", "stale", "truncated"].into_iter().enumerate() {
        write(&cluster, fault);
        repair(&cluster);
        cluster.node_mut("n3").stop();
        let mut saved = fs::read(&path).unwrap();
        let stale = std::mem::replace(&mut previous, saved.clone());
        let middle = saved.len() / 2;
        match fault {
            "flipped" => saved[middle] ^= 1,
            "stale" => saved = stale,
            _ => saved.truncate(middle),
        }
        fs::write(&path, saved).unwrap();
        write(&cluster, "missed");
        cluster.node_mut("n3").restart();
        let log = cluster.node("n3").log();
        assert_eq!(log.matches("trees.cache is corrupt or stale").count(), round + 1, "{log}");
        assert!(!path.exists() && !log.contains("recovering:"), "{log}");
        wait_until_caught_up(&cluster);
    }
}
