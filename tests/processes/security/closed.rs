//! Clusters that start closed, and the policy that a restore brings back.

use crate::harness::{Cluster, Node, Secrets, wait_for};

const ALONE: [&str; 4] = ["--partitions", "4", "--replication", "1"];

/// The harness would wait for the node without a credential, which a closed cluster refuses.
fn start_closed(secrets: &Secrets) -> Cluster {
    let directory = tempfile::tempdir().unwrap();
    let flags = [&ALONE[..], &secrets.closed_node_flags()].concat();
    let node = Node::configured(directory.path(), "n1", &flags);
    let mut cluster = Cluster::of_nodes(vec![node], directory);
    cluster.node_mut("n1").restart();
    wait_for("the node is ready", || cluster.node("n1").returns_ok("/readyz").then_some(()));
    cluster
}

#[track_caller]
fn assert_refused(cluster: &Cluster, arguments: &[&str], reason: &str) {
    let output = cluster.kvctl("n1", arguments);
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(4) && message.contains(reason), "{output:?}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_cluster_with_a_key_and_a_certificate_starts_closed_and_its_backup_closes_others() {
    let secrets = Secrets::new();
    let source = start_closed(&secrets);
    assert_refused(&source, &["put", "card", "1"], "requires TLS");
    assert_refused(&source, &secrets.with_tls(&["put", "card", "1"]), "requires a token");
    let token_file = secrets.path("root.token");
    let token = source.run("n1", &secrets.as_admin(&["user", "create", "root", "--admin"]));
    std::fs::write(&token_file, token).unwrap();
    let get = ["--token-file", &token_file, "get", "card"];
    source.run("n1", &secrets.as_admin(&["put", "card", "4111"]));
    let backups = secrets.path("backups");
    source.run("n1", &secrets.as_admin(&["backup", "create", &backups]));
    drop(source);

    let open = Cluster::start(1, &[ALONE, secrets.node_flags()].concat());
    let report = open.run("n1", &["restore", &backups, "--users"]);
    assert!(report.contains("clients need TLS"), "{report}");
    assert_refused(&open, &get, "requires TLS");
    assert_refused(&open, &secrets.with_tls(&["get", "card"]), "requires a token");
    assert_eq!(open.run("n1", &secrets.with_tls(&get)), "4111\n");
    drop(open);

    let without_tls = Cluster::start(1, &ALONE);
    let report = without_tls.json("n1", &["restore", &backups, "--users"]);
    assert!(report["warnings"].to_string().contains("--tls-dir"), "{report}");
    assert_refused(&without_tls, &["get", "card"], "requires a token");
    assert_eq!(without_tls.run("n1", &get), "4111\n");
}
