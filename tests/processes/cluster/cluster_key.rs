//! Cluster keys: a node with the right key joins. With a wrong key or none, both sides log the
//! reason for the rejection.

use std::path::{Path, PathBuf};

use crate::harness::{Cluster, Node, binary, finish, wait_for};

fn key_file(directory: &Path, name: &str, key: &str) -> PathBuf {
    use std::os::unix::fs::PermissionsExt;
    let path = directory.join(name);
    std::fs::write(&path, format!("{key}\n")).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    path
}

fn with(file: &Path) -> [&str; 4] {
    ["--engine", "memory", "--cluster-key-file", file.to_str().unwrap()]
}

/// Starts a node whose attempts to join will be rejected.
fn outsider(cluster: &Cluster, name: &str, flags: &[&str]) -> Node {
    let seed = cluster.node("n1").peer.clone();
    let mut node =
        Node::configured(&cluster.path(name), name, &[&["--seeds", &seed][..], flags].concat());
    node.launch();
    node
}

#[test]
fn only_nodes_with_the_cluster_key_join_and_rejections_are_logged() {
    let directory = tempfile::tempdir().unwrap();
    let ours = key_file(directory.path(), "ours", &"4f".repeat(32));
    let theirs = key_file(directory.path(), "theirs", &"5e".repeat(32));
    let cluster = Cluster::start(3, &with(&ours));
    cluster.run("n1", &["put", "k", "v", "-w", "all"]);
    assert_eq!(cluster.run("n3", &["get", "k", "-r", "all"]), "v\n");
    assert_eq!(cluster.node("n1").metric("kvorum_peer_refusals_total"), 0.0);
    assert!(!cluster.node("n1").log().contains(&"4f".repeat(8)), "the key must not be logged");

    let with_other = outsider(&cluster, "other", &with(&theirs));
    let with_none = outsider(&cluster, "none", &["--engine", "memory"]);
    for (node, reason, expected) in [
        (&with_other, "other_key", "another cluster key"),
        (&with_none, "unsealed", "this cluster has a key"),
    ] {
        wait_for(&format!("{} logs why it is rejected", node.name), || {
            let log = node.log();
            (log.contains("the peer rejects this node's messages") && log.contains(expected))
                .then_some(())
        });
        let counted = || cluster.node("n1").metric_with("kvorum_peer_refusals_total", reason);
        wait_for(&format!("rejections for {reason} are counted"), || {
            (counted()? > 0.0).then_some(())
        });
    }
    let log = wait_for("a member logs both rejections too", || {
        let reasons =
            ["is rejected: the sender has another", "is rejected: this cluster has a key"];
        Some(cluster.node("n1").log()).filter(|log| reasons.iter().all(|it| log.contains(it)))
    });
    assert!(log.contains(&with_none.peer), "the log must name the peer: {log}");
    assert!(log.matches("is rejected").count() < 20, "the warning must be rate-limited: {log}");
    let members = cluster.states("n1").unwrap();
    assert_eq!(members.len(), 3, "{members:?}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_with_a_key_logs_that_the_cluster_has_none() {
    let directory = tempfile::tempdir().unwrap();
    let key = key_file(directory.path(), "key", &"4f".repeat(32));
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let node = outsider(&cluster, "keyed", &with(&key));
    wait_for("the member logs the reason", || {
        let reason = "the sender has a cluster key, and the receiver has none";
        cluster.node("n1").log().contains(reason).then_some(())
    });
    wait_for("the node with the key logs the remedy", || {
        let remedy =
            "if it runs without credentials, start all members with the same --cluster-key";
        node.log().contains(remedy).then_some(())
    });
    assert!(!node.log().contains("joined the cluster"), "an empty node trusts no keyless peer");
}

#[test]
fn an_invalid_key_file_is_a_usage_error() {
    let directory = tempfile::tempdir().unwrap();
    let short = key_file(directory.path(), "short", "4f4f");
    let missing = directory.path().join("missing");
    for (file, expected) in [(&short, "only 4 digits"), (&missing, "cannot read the cluster key")] {
        let mut command = binary("kvnode");
        command.args([
            "run",
            "--listen",
            "127.0.0.1:0",
            "--peer-listen",
            "127.0.0.1:0",
            "--http-listen",
            "127.0.0.1:0",
        ]);
        command.arg("--data-dir").arg(directory.path().join("data")).args(with(file));
        let output = finish(command);
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{message}");
        let line = message.lines().find(|line| line.starts_with("kvnode: ")).unwrap_or_default();
        assert!(line.contains(expected) && line.contains(file.to_str().unwrap()), "{message}");
    }
}
