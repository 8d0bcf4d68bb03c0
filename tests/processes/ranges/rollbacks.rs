//! A database with ranges whose nodes are restored from snapshots of different times. Each journal
//! has one replica, so that restoring a node rolls back exactly its journals.

use std::fs;

use super::admin::ranges;
use crate::harness::{Cluster, wait_for};
use crate::placement::{json, run};
use crate::redis::harness::{Raw, Value, start};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const FLAGS: [&str; 6] = ["--partitions", "8", "--replication", "1", "--redis-placement", "range"];

fn attempt(cluster: &Cluster, command: &str) -> Value {
    Raw::connect(&cluster.node("n1").redis).run(command)
}

/// Repeats an idempotent command until it succeeds.
fn redis(cluster: &Cluster, command: &str) -> Value {
    wait_for(command, || Some(attempt(cluster, command)).filter(|reply| !reply.is_retryable()))
}

fn with_two_keys() -> Cluster {
    let cluster = start(NODES.len(), &FLAGS);
    assert_eq!(redis(&cluster, "MSET ada old zoe old"), Value::ok());
    cluster
}

/// Splits the database between its keys, and returns the nodes of the two ranges.
fn split(cluster: &Cluster) -> [String; 2] {
    run(cluster, "keyspace split db0 m");
    let nodes = wait_for("both ranges have leaders", || {
        let listed = ranges(cluster, "db0");
        let leader = |index: usize| Some(listed.get(index)?["leader"].as_str()?.to_owned());
        Some([leader(0)?, leader(1)?])
    });
    assert_ne!(nodes[0], nodes[1]);
    nodes
}

fn take_snapshots(cluster: &Cluster) {
    for name in NODES {
        cluster.node(name).copy_data(&cluster.path(&format!("{name}.snapshot")));
    }
}

/// Stops all nodes, restores some, and starts all.
fn restore(cluster: &mut Cluster, names: &[String]) {
    for name in NODES {
        cluster.node_mut(name).kill();
    }
    for name in names {
        let data = cluster.node(name).data();
        fs::remove_dir_all(data).unwrap();
        fs::rename(cluster.path(&format!("{name}.snapshot")), data).unwrap();
    }
    for name in NODES {
        cluster.node_mut(name).launch();
    }
    for name in NODES {
        cluster.node_mut(name).wait_until_ready();
    }
}

/// Checks that `health` never passes, and that `node` rejects a key, until the loss is accepted.
fn accept_loss(cluster: &Cluster, node: &str, key: &str) {
    wait_for("health names the loss", || {
        let health = cluster.kvctl("n1", &["health"]);
        assert!(!health.status.success(), "health passes despite the loss");
        String::from_utf8_lossy(&health.stderr).contains("accept-data-loss").then_some(())
    });
    let copies = &json(cluster, "history list")["copies"];
    assert_eq!([&copies[0]["state"], &copies[0]["node"]], ["incomplete", node], "{copies}");
    let reply = attempt(cluster, &format!("GET {key}"));
    assert!(format!("{reply:?}").contains("after a rollback"), "{reply:?}");
    run(cluster, "cluster accept-data-loss --yes");
    cluster.wait_until_healthy();
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_range_that_its_target_has_lost_is_rejected_until_that_is_accepted() {
    let mut cluster = with_two_keys();
    take_snapshots(&cluster);
    let [_, target] = split(&cluster);
    restore(&mut cluster, std::slice::from_ref(&target));
    accept_loss(&cluster, &target, "zoe");
    assert_eq!(redis(&cluster, "EXISTS ada zoe"), Value::Integer(1));
    assert_eq!(redis(&cluster, "MSET ada new zoe new"), Value::ok());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_range_is_recovered_from_a_source_that_still_has_it() {
    let mut cluster = with_two_keys();
    take_snapshots(&cluster);
    let nodes = split(&cluster);
    restore(&mut cluster, &nodes);
    cluster.wait_until_healthy();
    assert_eq!(redis(&cluster, "GET zoe").text(), "old");
    assert_eq!(redis(&cluster, "DBSIZE"), Value::Integer(2));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_transaction_that_its_participant_has_lost_fails_health() {
    let mut cluster = with_two_keys();
    let [_, participant] = split(&cluster);
    take_snapshots(&cluster);
    assert_eq!(redis(&cluster, "MSET ada new zoe new"), Value::ok());
    restore(&mut cluster, std::slice::from_ref(&participant));
    accept_loss(&cluster, &participant, "zoe");
    assert_eq!(redis(&cluster, "GET ada").text(), "new");
    assert_eq!(redis(&cluster, "GET zoe").text(), "old");
}
