//! Keyspaces with their own replication, each in its own pool of partitions.

mod backup;
mod centres;
mod changes;
mod commands;
mod long;
mod refusals;

use crate::harness::{Cluster, assert_success, kvctl};
use crate::placement::{entries, json, run};

/// Each mode with each of its placements, and the flags that create such a keyspace.
fn kinds() -> Vec<(String, String)> {
    let mut kinds = Vec::new();
    for mode in ["lww", "causal", "strong"] {
        for placement in ["key", "tag", "single"] {
            let flags = format!("--mode {mode} --placement {placement}");
            kinds.push((format!("{mode}-{placement}"), flags));
        }
    }
    let ranges = "--mode strong --placement range --split-at {u3} --split-at {u7}";
    kinds.push(("strong-range".to_owned(), ranges.to_owned()));
    kinds
}

/// Creates a keyspace with the [`entries`].
fn create(cluster: &Cluster, keyspace: &str, flags: &str) {
    run(cluster, &format!("keyspace create {keyspace} {flags}"));
    let import = ["-k", keyspace, "import", "-"];
    assert_success(&kvctl(&cluster.node("n1").client, &import, entries().as_bytes()), import);
}

/// The keyspace's replication, unless that is the cluster's.
fn own_replication(cluster: &Cluster, keyspace: &str) -> Option<String> {
    let shown = json(cluster, &format!("keyspace show {keyspace}"));
    shown.get("pool")?;
    Some(shown["replication"].as_str().unwrap().to_owned())
}

/// The number of replicas of a key.
fn replicas(cluster: &Cluster, keyspace: &str) -> usize {
    json(cluster, &format!("-k {keyspace} why key"))["replicas"].as_array().unwrap().len()
}
