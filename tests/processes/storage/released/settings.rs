//! The clusters of 0.3.0 with other settings than the defaults: a cluster key, and engine `sled`.

use serde_json::json;

use super::{Release, start_all_but};
use crate::harness::{Cluster, block_on, client, wait_for, wait_until_no_hints};

const KEYED: Release = Release {
    commit: "5cb9c4f-keyed",
    nodes: 3,
    first_port: 19_750,
    flags: &[
        "--cluster-key-file",
        concat!(env!("CARGO_MANIFEST_DIR"), "/released/5cb9c4f-keyed/cluster.key"),
    ],
};
const KEYED_KEYSPACES: [&str; 3] = ["default", "ledger", "db0"];

const SLED: Release =
    Release { commit: "5cb9c4f-sled", nodes: 3, first_port: 19_850, flags: &["--engine", "sled"] };

#[test]
#[ignore = "cargo xtask ci runs it"]
fn data_directories_with_a_cluster_key_open_without_loss() {
    let cluster = assert_directories_open(&KEYED, &KEYED_KEYSPACES);
    assert_ranges_and_cache(&cluster);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_encrypted_backup_of_format_3_restores_without_loss() {
    let directory = KEYED.extract("backup.tar.gz");
    let backups = directory.path().join("backup");
    let key = KEYED.file("backup.key");
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    let restore = ["restore", backups.to_str().unwrap(), "--key-file", key.to_str().unwrap()];
    cluster.run("n1", &[&restore[..], &["--timeout", "60s"]].concat());
    for keyspace in KEYED_KEYSPACES {
        KEYED.assert_exports(&cluster, keyspace, &["n1"]);
    }
    assert_ranges_and_cache(&cluster);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn data_directories_of_engine_sled_open_without_loss() {
    assert_directories_open(&SLED, &["default", "carts", "bank", "db0"]);
}

fn assert_directories_open(release: &Release, keyspaces: &[&str]) -> Cluster {
    let mut cluster = release.unpack();
    start_all_but(&mut cluster, &[]);
    cluster.wait_until_up(3);
    // Nodes with engine `sled` resync first, if their machine has restarted since they ran.
    wait_for("the cluster is healthy", || {
        cluster.kvctl("n1", &["health"]).status.success().then_some(())
    });
    // n3 has the deleted values on disk, and repair must not spread them.
    block_on(async { wait_until_no_hints(&client(&cluster, &["n1"])).await });
    cluster.run("n1", &["repair", "--watch"]);
    for keyspace in keyspaces {
        release.assert_exports(&cluster, keyspace, &["n1", "n3"]);
        cluster.run("n2", &["-k", keyspace, "put", "new", "value"]);
    }
    cluster
}

fn assert_ranges_and_cache(cluster: &Cluster) {
    let ledger = cluster.json("n1", &["keyspace", "show", "ledger"]);
    let starts = ledger["ranges"].as_array().unwrap().iter().map(|range| &range["from"]);
    assert_eq!(Vec::from_iter(starts), ["", "kept5", "m"]);
    let cache = cluster.json("n1", &["keyspace", "show", "db0"]);
    assert_eq!(cache["max_size_bytes"], json!(10_000_000));
    assert_eq!(cache["eviction"], "lru");
}
