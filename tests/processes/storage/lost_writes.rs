//! A write-ahead log that loses synced writes while its node is down.

use std::fs;

use crate::harness::{Cluster, Node, finish, wait_for};
use crate::storage::data_loss::{put_all, start, wait_until_recovered};

const LOST: &str = "the value that gets lost";
const RECOVERING: &str = "recovering: its write-ahead log was corrupt or incomplete";
const GET: [&str; 4] = ["get", "-k", "locks", "key"];

fn put(cluster: &Cluster, value: &str) {
    wait_for("the write is acknowledged", || {
        cluster.kvctl("n1", &["put", "-k", "locks", "key", value]).status.success().then_some(())
    });
}

fn get(cluster: &Cluster, node: &str) -> String {
    wait_for("the key is readable", || {
        let output = cluster.kvctl(node, &GET);
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    })
}

fn create_keyspace(cluster: &Cluster) {
    cluster.run("n1", &["keyspace", "create", "locks", "--mode", "strong"]);
    put(cluster, "old");
}

/// Cuts the log of a stopped node within the write of [`LOST`].
fn cut_log(node: &Node) {
    let files = fs::read_dir(node.data().join("lsm")).unwrap().map(|entry| entry.unwrap().path());
    for path in files.filter(|path| path.extension() == Some("log".as_ref())) {
        let bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(LOST.len()).position(|window| window == LOST.as_bytes()) {
            return fs::write(path, &bytes[..at]).unwrap();
        }
    }
    panic!("the write is in no log");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_with_a_shortened_log_recovers_before_it_votes() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    create_keyspace(&cluster);
    cluster.node_mut("n3").kill();
    put(&cluster, LOST);
    cluster.node_mut("n1").kill();
    cluster.node_mut("n2").kill();
    cut_log(cluster.node("n2"));

    // The second process finds an intact store, and must remember the loss.
    for process in 1..=2 {
        let node = cluster.node_mut("n2");
        node.launch();
        wait_for("n2 reports the loss", || {
            (node.log().matches(RECOVERING).count() == process).then_some(())
        });
        if process == 1 {
            node.kill();
        }
    }
    cluster.node_mut("n3").restart();
    wait_for("n3 learns that n2 is recovering", || {
        cluster.run("n3", &["status"]).contains("recovering").then_some(())
    });
    let read = cluster.kvctl("n3", &[&GET[..], &["--timeout", "2s"]].concat());
    assert!(!read.status.success(), "only n1 has the value: {read:?}");

    cluster.node_mut("n1").restart();
    wait_until_recovered(&cluster, "n2");
    cluster.node_mut("n1").kill();
    assert_eq!(get(&cluster, "n3"), LOST);
    for node in &cluster.nodes {
        let reports = node.log().matches("synced writes may be lost").count();
        assert_eq!(reports, usize::from(node.name == "n2"), "{}", node.log());
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_sole_replica_with_a_shortened_log_starts_only_with_consent() {
    let mut cluster = Cluster::start(1, &[]);
    create_keyspace(&cluster);
    put(&cluster, LOST);
    let node = cluster.node_mut("n1");
    node.kill();
    cut_log(node);
    let consent = node.data().join("accept-data-loss");
    for _ in 0..2 {
        let refused = finish(node.command());
        let printed = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && printed.contains("accept-data-loss"), "{printed}");
    }
    fs::write(&consent, "").unwrap();
    node.restart();
    assert!(!consent.exists());
    assert_eq!(get(&cluster, "n1"), "old");
    put(&cluster, "new");
}
