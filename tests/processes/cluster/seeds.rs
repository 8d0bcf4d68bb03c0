//! Unusable seeds. Each is logged once, with the reason and a remedy. Malformed seeds are rejected
//! at startup.

use std::net::TcpListener;

use crate::cli::mistakes::{USAGE, assert_node_refuses, node};
use crate::harness::{Cluster, Node, wait_for};

const MEMORY: &[&str] = &["--engine", "memory"];

#[test]
fn each_seed_that_is_no_help_is_told_once_with_its_reason_and_what_to_do() {
    let cluster = Cluster::start(1, MEMORY);
    let other = cluster.node("n1");
    let dead = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let temp = tempfile::tempdir().unwrap();
    let mut lost = Node::unready(temp.path(), "n2", MEMORY);
    let own_port = lost.peer.rsplit_once(':').unwrap().1.to_owned();
    let itself = format!("localhost:{own_port}");
    let expected = [
        (dead.as_str(), &["cannot be reached", "refused", "is the node there running"][..]),
        ("nowhere.invalid:7401", &["cannot be reached", "is the node there running"]),
        (other.client.as_str(), &["is not the peer port of a node", "--peer-listen"]),
        (other.http.as_str(), &["is not the peer port of a node", "--peer-listen"]),
        (itself.as_str(), &["is this node itself"]),
    ];
    let seeds: Vec<&str> = expected.iter().map(|(seed, _)| *seed).collect();
    lost.variables.push(("KVORUM_SEEDS", seeds.join(",")));
    lost.launch();
    let told = |seed: &str| -> Vec<String> {
        let word = format!("the seed {seed} ");
        lost.log().lines().filter(|line| line.contains(&word)).map(ToOwned::to_owned).collect()
    };
    wait_for("each seed is logged", || {
        seeds.iter().all(|seed| !told(seed).is_empty()).then_some(())
    });
    for (seed, words) in expected {
        let lines = told(seed);
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(words.iter().all(|word| lines[0].contains(word)), "{words:?}: {}", lines[0]);
    }
    assert!(lost.http("/readyz").contains("from its seeds"), "{}", lost.http("/readyz"));
}

#[test]
fn a_list_of_seeds_that_names_the_node_too_is_as_good_as_any() {
    let mut cluster = Cluster::start(1, MEMORY);
    let seed = cluster.node("n1").peer.clone();
    let temp = tempfile::tempdir().unwrap();
    let mut second = Node::unready(temp.path(), "n2", MEMORY);
    second.variables.push(("KVORUM_SEEDS", format!("{},{seed}", second.peer)));
    second.restart();
    assert!(!second.log().contains("WARN the seed"), "{}", second.log());
    cluster.nodes.push(second);
    cluster.wait_until_up(2);
}

#[test]
fn a_seed_that_stands_for_every_address_is_tried_with_a_warning() {
    let mut cluster = Cluster::start(1, MEMORY);
    let port = cluster.node("n1").peer.rsplit_once(':').unwrap().1.to_owned();
    let temp = tempfile::tempdir().unwrap();
    let mut second = Node::unready(temp.path(), "n2", MEMORY);
    second.variables.push(("KVORUM_SEEDS", format!("0.0.0.0:{port}")));
    second.restart();
    assert!(second.log().contains("0.0.0.0 stands for every address"), "{}", second.log());
    cluster.nodes.push(second);
    cluster.wait_until_up(2);
}

#[test]
fn what_cannot_be_a_seed_is_refused_with_the_right_spelling() {
    let temp = tempfile::tempdir().unwrap();
    for (seed, right) in [
        ("::1:7401", "write [::1]:7401"),
        ("http://127.0.0.1:7401", "write 127.0.0.1:7401"),
        ("127.0.0.1", "write 127.0.0.1:7401"),
        ("127.0.0.1:0", "name the one"),
    ] {
        assert_node_refuses(
            node(&temp.path().join("data"), &["--seeds", seed]),
            USAGE,
            &["--seeds", seed, right],
        );
    }
}
