//! The data of 0.2.0, whose peer protocol this version does not speak. It is served once all
//! members have switched, and stays as it was until then.

use std::fs;

use super::start_all_but;
use super::with_backups::{OF_9BFA14D, PORTS};
use crate::harness::{Cluster, Secrets, wait_for};

/// Waits until `health` fails with this remedy, and asserts that the nodes serve and change
/// nothing.
fn assert_waiting(cluster: &Cluster, nodes: &[&str], remedy: &str) {
    for name in nodes {
        wait_for(&format!("{name} advises `{remedy}`"), || {
            let health = cluster.kvctl(name, &["health"]);
            String::from_utf8_lossy(&health.stderr).contains(remedy).then_some(())
        });
        let read = cluster.kvctl(name, &["get", "missed1", "-r", "one", "--timeout", "1s"]);
        assert_eq!(read.status.code(), Some(3), "{read:?}");
        let node = cluster.node(name);
        assert!(!node.returns_ok("/readyz"));
        let identity = fs::read_to_string(node.data().join("identity.toml")).unwrap();
        assert!(identity.contains("format = 7"), "{identity}");
    }
}

fn assert_served(cluster: &Cluster, nodes: &[&str]) {
    for name in nodes {
        wait_for("the node is ready", || cluster.node(name).returns_ok("/readyz").then_some(()));
    }
    wait_for("the cluster uses the newest protocol", || {
        (cluster.json("n1", &["cluster", "show"])["protocol"] == 16).then_some(())
    });
    for keyspace in ["default", "carts", "bank", "shop", "db0"] {
        OF_9BFA14D.release.assert_exports(cluster, keyspace, nodes);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_data_waits_for_a_missing_member_until_that_is_removed() {
    let _ports = PORTS.lock();
    let mut cluster = OF_9BFA14D.release.unpack();
    start_all_but(&mut cluster, &["n3"]);
    assert_waiting(&cluster, &["n1", "n2"], "start n3 with this version");
    wait_for("n3 is down", || {
        let health = cluster.kvctl("n1", &["health"]);
        String::from_utf8_lossy(&health.stderr).contains("n3 is down").then_some(())
    });
    cluster.run("n1", &["node", "remove", "n3", "--lost", "--force"]);
    assert_served(&cluster, &["n1", "n2"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_data_waits_for_the_end_of_a_hold() {
    let _ports = PORTS.lock();
    let mut cluster = OF_9BFA14D.release.unpack();
    fs::write(cluster.node("n2").data().join("upgrade-hold"), "hold\n").unwrap();
    start_all_but(&mut cluster, &[]);
    assert_waiting(&cluster, &["n1", "n2", "n3"], "kvctl cluster upgrade finish");
    cluster.run("n1", &["cluster", "upgrade", "finish"]);
    assert_served(&cluster, &["n1", "n3"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn nodes_with_a_cluster_key_switch_over_tls() {
    let _ports = PORTS.lock();
    let secrets = Secrets::new();
    let mut cluster = OF_9BFA14D.release.unpack();
    for node in &mut cluster.nodes {
        node.variables.push(("KVORUM_CLUSTER_KEY_FILE", secrets.cluster_key.clone()));
    }
    start_all_but(&mut cluster, &[]);
    assert_served(&cluster, &["n1", "n3"]);
    assert_eq!(cluster.json("n1", &["security", "status"])["policy"]["peers_need_tls"], true);
}
