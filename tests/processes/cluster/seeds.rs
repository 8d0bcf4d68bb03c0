//! Unusable seeds. Each is logged once, with the reason and a remedy. Malformed seeds are rejected
//! at startup.

use crate::cli::mistakes::{USAGE, assert_node_fails, node};
use crate::harness::{Cluster, Node, free_port, wait_for};

const MEMORY: &[&str] = &["--engine", "memory"];

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_unusable_seed_is_logged_once_with_a_remedy() {
    let cluster = Cluster::start(1, MEMORY);
    let other = cluster.node("n1");
    let dead = format!("127.0.0.1:{}", free_port());
    let temp = tempfile::tempdir().unwrap();
    let mut lost = Node::configured(temp.path(), "n2", MEMORY);
    let own_port = lost.peer.rsplit_once(':').unwrap().1.to_owned();
    let itself = format!("localhost:{own_port}");
    let expected = [
        (dead.as_str(), &["cannot be reached", "refused", "check that the node is running"][..]),
        ("nowhere.invalid:7401", &["cannot be reached", "check that the node is running"]),
        (other.client.as_str(), &["is not the peer port of a node", "--peer-listen"]),
        (other.http.as_str(), &["is not the peer port of a node", "--peer-listen"]),
        (itself.as_str(), &["is this node itself"]),
    ];
    let seeds: Vec<&str> = expected.iter().map(|(seed, _)| *seed).collect();
    lost.variables.push(("KVORUM_SEEDS", seeds.join(",")));
    lost.launch();
    let logged = |seed: &str| -> Vec<String> {
        let word = format!("the seed {seed} ");
        lost.log().lines().filter(|line| line.contains(&word)).map(ToOwned::to_owned).collect()
    };
    wait_for("each seed is logged", || {
        seeds.iter().all(|seed| !logged(seed).is_empty()).then_some(())
    });
    for (seed, words) in expected {
        let lines = logged(seed);
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(words.iter().all(|word| lines[0].contains(word)), "{words:?}: {}", lines[0]);
    }
    assert!(lost.http("/readyz").contains("from its seeds"), "{}", lost.http("/readyz"));
}

#[test]
fn the_seed_list_may_include_the_node_itself() {
    let mut cluster = Cluster::start(1, MEMORY);
    let seed = cluster.node("n1").peer.clone();
    let temp = tempfile::tempdir().unwrap();
    let mut second = Node::configured(temp.path(), "n2", MEMORY);
    second.variables.push(("KVORUM_SEEDS", format!("{},{seed}", second.peer)));
    second.restart();
    assert!(!second.log().contains("WARN the seed"), "{}", second.log());
    cluster.nodes.push(second);
    cluster.wait_until_up(2);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_wildcard_seed_is_tried_with_a_warning() {
    let mut cluster = Cluster::start(1, MEMORY);
    let port = cluster.node("n1").peer.rsplit_once(':').unwrap().1.to_owned();
    let temp = tempfile::tempdir().unwrap();
    let mut second = Node::configured(temp.path(), "n2", MEMORY);
    second.variables.push(("KVORUM_SEEDS", format!("0.0.0.0:{port}")));
    second.restart();
    assert!(second.log().contains("0.0.0.0 is a wildcard address"), "{}", second.log());
    cluster.nodes.push(second);
    cluster.wait_until_up(2);
}

#[test]
fn a_malformed_seed_is_rejected_with_a_correction() {
    let temp = tempfile::tempdir().unwrap();
    for (seed, right) in [
        ("::1:7401", "write [::1]:7401"),
        ("http://127.0.0.1:7401", "write 127.0.0.1:7401"),
        ("127.0.0.1", "write 127.0.0.1:7401"),
        ("127.0.0.1:0", "specify the actual port"),
    ] {
        assert_node_fails(
            node(&temp.path().join("data"), &["--seeds", seed]),
            USAGE,
            &["--seeds", seed, right],
        );
    }
}
