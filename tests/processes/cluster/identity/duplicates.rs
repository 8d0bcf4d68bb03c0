//! An empty node that is started with the name of a live member.

use super::logged;
use crate::harness::{Cluster, Node, wait_for};

const TAKEOVER: &str = "this node takes its place";
const NAME_CONFLICT: &str = "another member has this node's name";

/// Waits until the duplicate has logged the name conflict twice more, five seconds apart, and
/// asserts that it has not taken over.
fn assert_stays_out(duplicate: &Node) {
    let before = duplicate.log().matches(NAME_CONFLICT).count();
    wait_for("the duplicate logs the conflict again", || {
        let log = duplicate.log();
        assert!(!log.contains(TAKEOVER), "{log}");
        (log.matches(NAME_CONFLICT).count() >= before + 2).then_some(())
    });
}

fn with_duplicate_of_n2(directory: &std::path::Path) -> (Cluster, Node) {
    let cluster = Cluster::start(3, &[]);
    cluster.run("n1", &["put", "-w", "all", "k", "v"]);
    let duplicate = cluster.node("n2").launch_duplicate(directory.join("empty"));
    assert!(logged(&duplicate, NAME_CONFLICT).contains("another --name"));
    (cluster, duplicate)
}

fn wait_until_n2_is_down(cluster: &Cluster) {
    let down = ("n2".to_owned(), "down".to_owned());
    wait_for("n2 is down", || cluster.states("n1")?.contains(&down).then_some(()));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_duplicate_does_not_take_over_while_the_member_restarts() {
    let temp = tempfile::tempdir().unwrap();
    let (mut cluster, duplicate) = with_duplicate_of_n2(temp.path());
    cluster.node_mut("n2").kill();
    wait_for("the duplicate sees that n2 is down", || {
        duplicate.log().contains("member is down").then_some(())
    });
    cluster.node_mut("n2").restart();
    assert!(!duplicate.log().contains(TAKEOVER), "{}", duplicate.log());
    assert_eq!(cluster.run("n2", &["get", "-r", "all", "k"]), "v\n");
    assert!(duplicate.http("/readyz").contains("another --name"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_restarted_duplicate_takes_over_only_with_an_empty_directory() {
    let temp = tempfile::tempdir().unwrap();
    let (mut cluster, mut duplicate) = with_duplicate_of_n2(temp.path());
    cluster.node_mut("n2").kill();
    wait_until_n2_is_down(&cluster);
    duplicate.kill();
    duplicate.launch();
    assert_stays_out(&duplicate);

    duplicate.kill();
    std::fs::remove_dir_all(duplicate.data()).unwrap();
    duplicate.restart();
    assert!(duplicate.log().contains(TAKEOVER));
    *cluster.node_mut("n2") = duplicate;
    cluster.wait_until_up(3);
    // For a moment, its peers still respond to the old address.
    wait_for("the replacement serves the data", || {
        (cluster.kvctl("n2", &["get", "k"]).stdout == b"v\n").then_some(())
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_duplicate_joins_once_it_is_renamed() {
    let temp = tempfile::tempdir().unwrap();
    let (mut cluster, mut duplicate) = with_duplicate_of_n2(temp.path());
    duplicate.kill();
    duplicate.name = "n4".to_owned();
    duplicate.restart();
    cluster.nodes.push(duplicate);
    cluster.wait_until_up(4);
}
