//! Garbage collection: deleted and expired keys are purged, and never come back.

use std::time::Duration;

use kvorum_client::{Client, Level, PutOptions};
use serde_json::Value;

use crate::harness::{Cluster, block_on, client, config, for_each, wait_for};

const GRACE: [&str; 2] = ["--gc-grace", "10s"];
/// The number of keys with each prefix.
const KEYS: usize = 20;
const KEYSPACES: [&str; 2] = ["default", "carts"];

fn start(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(3, &[&GRACE[..], &["--partitions", "16"], flags].concat());
    cluster.run("n1", &["keyspace", "create", "carts", "--mode", "causal"]);
    cluster
}

fn client_of(cluster: &Cluster, keyspace: &str) -> Client {
    Client::lazy(config(cluster, &["n1"]).keyspace(keyspace)).unwrap()
}

/// Writes the keys `{prefix}0` and so on to all replicas, in both keyspaces.
fn put(cluster: &Cluster, prefix: &str, ttl: Option<Duration>) {
    block_on(async {
        for keyspace in KEYSPACES {
            let client = client_of(cluster, keyspace);
            for number in 0..KEYS {
                let options = PutOptions::new().level(Level::All).ttl(ttl);
                client.put_with(format!("{prefix}{number}"), "v", &options).await.unwrap();
            }
        }
    });
}

fn delete(cluster: &Cluster, prefix: &str) {
    block_on(async {
        for keyspace in KEYSPACES {
            let client = client_of(cluster, keyspace);
            for number in 0..KEYS {
                client.delete(format!("{prefix}{number}")).await.unwrap();
            }
        }
    });
}

/// Waits until every replica responds that it has no record of the key.
pub(crate) fn wait_until_absent(cluster: &Cluster, keyspace: &str, key: &str) {
    wait_for(&format!("{key} is purged from {keyspace}"), || {
        let why = async { client_of(cluster, keyspace).admin().why(key.to_owned()).await };
        let replicas = block_on(why).ok()?.replicas;
        replicas.iter().all(|replica| replica.error.is_none() && !replica.found).then_some(())
    });
}

fn wait_until_purged(cluster: &Cluster, prefix: &str) {
    for keyspace in KEYSPACES {
        (0..KEYS).for_each(|n| wait_until_absent(cluster, keyspace, &format!("{prefix}{n}")));
    }
}

/// Asserts that a scan through `node` finds the keys with the prefix `kept`, and no others.
fn assert_only_kept(cluster: &Cluster, node: &str, level: &str) {
    for keyspace in KEYSPACES {
        let export =
            cluster.run(node, &["-k", keyspace, "export", "--format", "jsonl", "-r", level]);
        let is_kept = |line: &str| line.contains("\"kept");
        assert!(export.lines().count() == KEYS && export.lines().all(is_kept), "{export}");
    }
}

/// The values of a field in the entries of `purge_waits_for`.
fn purge_waits(cluster: &Cluster, key: &str, field: &str) -> Vec<Value> {
    let why = cluster.json("n1", &["why", key]);
    why["purge_waits_for"].as_array().unwrap().iter().map(|wait| wait[field].clone()).collect()
}

fn purges_without_further_writes(engine: &str) {
    let cluster = start(&["--engine", engine]);
    put(&cluster, "kept", None);
    put(&cluster, "deleted", None);
    put(&cluster, "expired", Some(Duration::from_secs(1)));
    delete(&cluster, "deleted");
    wait_until_purged(&cluster, "deleted");
    wait_until_purged(&cluster, "expired");
    assert_only_kept(&cluster, "n2", "all");
    assert_eq!(purge_waits(&cluster, "deleted0", "reason"), [""; 0]);
    for node in &cluster.nodes {
        wait_for("the metrics show the purge", || {
            let left = node.metric("kvorum_tombstones") + node.metric("kvorum_expiring_entries");
            let purged = node.metric("kvorum_gc_purged_entries_total");
            (left == 0.0 && purged >= 4.0 * KEYS as f64).then_some(())
        });
        assert!(node.metric("kvorum_gc_reclaimed_bytes_total") > 0.0);
    }
    wait_for("the checkpoints are counted", || {
        cluster.nodes.iter().find(|node| node.metric("kvorum_gc_checkpoints_total") > 0.0)
    });
}

#[test]
fn why_and_status_show_the_grace_period() {
    let cluster = Cluster::start(1, &["--gc-grace", "1h"]);
    cluster.run("n1", &["put", "k", "v"]);
    assert_eq!(purge_waits(&cluster, "k", "reason"), [""; 0]);
    cluster.run("n1", &["del", "k"]);
    assert_eq!(purge_waits(&cluster, "k", "reason"), ["grace_period"]);
    let text = cluster.run("n1", &["why", "k"]);
    assert!(text.contains("not purged yet: it is within the grace period"), "{text}");
    let gc = &cluster.json("n1", &["status"])["gc"];
    assert_eq!(gc["grace_ms"], 3_600_000);
    assert_eq!(gc["held_back_by"], serde_json::json!([]));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn lsm_purges_deleted_and_expired_keys() {
    purges_without_further_writes("lsm");
}

/// Tests that are too slow for CI.
#[cfg(feature = "slow")]
mod acceptance {
    use std::fs;
    use std::time::Instant;

    use super::*;

    /// Waits for recovery, and then compares all replicas.
    fn repair(cluster: &Cluster) {
        for node in &cluster.nodes {
            wait_for("the cluster is healthy", || {
                cluster.kvctl(&node.name, &["health"]).status.success().then_some(())
            });
        }
        cluster.run("n1", &["repair", "--watch"]);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn sled_purges_deleted_and_expired_keys() {
        purges_without_further_writes("sled");
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn memory_purges_deleted_and_expired_keys() {
        purges_without_further_writes("memory");
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_node_that_was_down_for_long_is_named_and_resurrects_nothing() {
        // The hints expire, so only the tombstones can tell n3 of the deletes.
        let mut cluster = start(&["--hint-age", "1s"]);
        put(&cluster, "kept", None);
        put(&cluster, "deleted", None);
        let horizon_age =
            |cluster: &Cluster| cluster.json("n1", &["status"])["gc"]["horizon_age_ms"].as_u64();
        wait_for("there is a horizon", || horizon_age(&cluster));
        cluster.node_mut("n3").kill();
        delete(&cluster, "deleted");
        for node in ["n1", "n2"] {
            wait_for("status and the metric name n3", || {
                let holdups = &cluster.json(node, &["status"])["gc"]["held_back_by"];
                let metric = cluster.node(node).metric_with("kvorum_gc_held_back", "node=\"n3\"");
                (holdups[0]["node"] == "n3"
                    && holdups[0]["reason"] == "down"
                    && metric == Some(1.0))
                .then_some(())
            });
            let text = cluster.run(node, &["status"]);
            assert!(text.contains("n3 is holding garbage collection back: it is down"), "{text}");
        }
        wait_for("five grace periods have passed", || {
            (cluster.node("n1").metric("kvorum_gc_horizon_age_seconds") >= 60.0).then_some(())
        });
        assert_eq!(purge_waits(&cluster, "deleted0", "reason"), ["down"]);
        assert_eq!(purge_waits(&cluster, "deleted0", "node"), ["n3"]);
        assert_eq!(cluster.node("n1").metric("kvorum_gc_purged_entries_total"), 0.0);

        cluster.node_mut("n3").restart();
        wait_until_purged(&cluster, "deleted");
        repair(&cluster);
        assert_only_kept(&cluster, "n3", "all");
        wait_for("no node is named", || {
            cluster.json("n1", &["status"])["gc"]["held_back_by"][0].is_null().then_some(())
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn an_old_copy_of_a_data_directory_resurrects_nothing() {
        let mut cluster = start(&[]);
        put(&cluster, "kept", None);
        put(&cluster, "deleted", None);
        let copy = cluster.path("copy");
        cluster.node("n3").copy_data(&copy);
        delete(&cluster, "deleted");
        wait_until_purged(&cluster, "deleted");

        let node = cluster.node_mut("n3");
        node.kill();
        fs::remove_dir_all(node.data()).unwrap();
        fs::rename(&copy, node.data()).unwrap();
        node.restart();
        assert_only_kept(&cluster, "n3", "quorum");
        wait_until_purged(&cluster, "deleted");
        repair(&cluster);
        assert_only_kept(&cluster, "n3", "all");
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn many_expired_keys_leave_next_to_nothing_in_the_tables() {
        const WRITTEN: usize = 300_000;
        // With little memory, the entries reach the tables.
        let cluster = Cluster::start(3, &[&GRACE[..], &["--memory", "64MiB"]].concat());
        block_on(async {
            let client = client(&cluster, &["n1", "n2", "n3"]);
            let put = |number| {
                let (client, options) =
                    (client.clone(), PutOptions::new().ttl(Duration::from_secs(1)));
                async move {
                    client.put_with(format!("k{number}"), vec![7; 100], &options).await.unwrap();
                }
            };
            for_each(0..WRITTEN, 128, put).await;
        });
        let written_at = Instant::now();
        for node in &cluster.nodes {
            assert!(node.metric("kvorum_lsm_flushes_total") > 0.0);
            // Repair keeps one record for each partition, and one of the store's openings.
            let repair_records = node.metric("kvorum_partitions") + 1.0;
            loop {
                let stored = node.metric("kvorum_lsm_level_entries") - repair_records;
                let left = [stored, node.metric("kvorum_expiring_entries")];
                let (name, elapsed) = (&node.name, written_at.elapsed());
                if left.iter().all(|entries| *entries < WRITTEN as f64 / 100.0) {
                    let bytes = node.metric("kvorum_store_bytes");
                    println!("{name} after {elapsed:?}: {left:?} entries, {bytes} bytes");
                    break;
                }
                assert!(elapsed < Duration::from_secs(120), "{name} still has {left:?} entries");
                std::thread::sleep(Duration::from_millis(500));
            }
        }
        assert_eq!(cluster.run("n1", &["export"]), "");
    }
}
