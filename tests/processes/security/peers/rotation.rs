//! Rotation of the cluster key and of the operator's CA, without a restart.

use std::path::Path;

use kvorum_client::Level;
use rustix::process::Signal;

use super::{
    MEMORY, outsider, under_traffic, wait_for_log, wait_until_connected, wait_until_tls_is_required,
};
use crate::harness::{Cluster, Node, Secrets, wait_for};

const NODES: [&str; 2] = ["n1", "n2"];
const CLOSED: &str = "closing a peer connection: its key or CA is no longer trusted";

/// Replaces a file, atomically, with the contents of `sources`.
fn concatenate(path: &str, sources: &[&str]) {
    let text: String = sources.iter().map(|it| std::fs::read_to_string(it).unwrap()).collect();
    let beside = Path::new(path).with_extension("new");
    std::fs::write(&beside, text).unwrap();
    std::fs::rename(beside, path).unwrap();
}

/// Makes the members read their files, and waits until each has logged `phrase` this often.
fn reload(cluster: &mut Cluster, phrase: &str, times: usize) {
    for node in &mut cluster.nodes {
        node.process().signal(Signal::HUP);
        let has_reloaded = || (node.log().matches(phrase).count() >= times).then_some(());
        wait_for(&format!("{} logs `{phrase}`", node.name), has_reloaded);
    }
}

/// Starts two members, and a node without data that keeps the old credentials.
fn start(flags: &[&str], old_flags: &[&str]) -> (Cluster, Node) {
    let cluster = Cluster::bootstrap(2, &["--partitions", "16"], &[flags, &MEMORY].concat());
    let left_behind = outsider(&cluster, "left-behind", old_flags);
    cluster.wait_until_up(3);
    wait_until_tls_is_required(&cluster);
    wait_until_connected(&cluster, &NODES);
    (cluster, left_behind)
}

/// Waits until the members have closed the connections of the node with the old credentials, and
/// both sides have logged why it cannot return.
fn wait_until_excluded(cluster: &Cluster, left_behind: &Node, reason: &str) {
    for member in &cluster.nodes {
        wait_for_log(member, CLOSED);
        wait_for(&format!("{} no longer hears from the node", member.name), || {
            let states = cluster.states(&member.name)?;
            let is_up = states.contains(&(left_behind.name.clone(), "up".to_owned()));
            (!is_up).then_some(())
        });
    }
    wait_for_log(left_behind, &format!("the peer rejects this node's messages: {reason}"));
    wait_for_log(cluster.node("n1"), &format!("is rejected: {reason}"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_cluster_key_is_rotated_under_traffic_and_the_old_one_is_shut_out() {
    const RELOADED: &str = "reloaded the cluster key file";
    let (old, new) = (Secrets::new(), Secrets::new());
    let (file, old_key, new_key) = (old.path("in-use.key"), &*old.cluster_key, &*new.cluster_key);
    concatenate(&file, &[old_key]);
    let (mut cluster, left_behind) =
        start(&["--cluster-key-file", &file], &["--cluster-key-file", old_key]);
    under_traffic(&mut cluster, &NODES, Level::All, |cluster| {
        concatenate(&file, &[&old.ca]);
        reload(cluster, "the previous cluster keys stay in use", 1);
        let steps = [&[old_key, new_key][..], &[new_key, old_key], &[new_key]];
        for (step, keys) in (1..).zip(steps) {
            concatenate(&file, keys);
            reload(cluster, RELOADED, step);
        }
        wait_until_excluded(cluster, &left_behind, "the sender has another cluster key");
    });
    let log = cluster.node("n1").log();
    assert_eq!(log.matches(RELOADED).count(), 3, "an unchanged file is not reloaded: {log}");
    for key in [old_key, new_key] {
        assert!(!log.contains(&std::fs::read_to_string(key).unwrap()[..16]), "{log}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_operators_ca_is_rotated_under_traffic_and_the_old_one_is_shut_out() {
    const RELOADED: &str = "reloaded the peer certificate";
    let (old, new) = (Secrets::new(), Secrets::new());
    let (identity, ca) = (old.path("in-use.pem"), old.path("in-use-ca.pem"));
    let identify =
        |by: &Secrets| concatenate(&identity, &[&by.path("tls.crt"), &by.path("tls.key")]);
    identify(&old);
    concatenate(&ca, &[&old.ca]);
    let flags =
        |cert, key, ca| ["--peer-tls-cert", cert, "--peer-tls-key", key, "--peer-tls-ca", ca];
    let (old_cert, old_key) = (old.path("tls.crt"), old.path("tls.key"));
    let (mut cluster, left_behind) =
        start(&flags(&identity, &identity, &ca), &flags(&old_cert, &old_key, &old.ca));
    let keyless = outsider(&cluster, "keyless", &[]);
    under_traffic(&mut cluster, &NODES, Level::All, |cluster| {
        concatenate(&ca, &[&old.ca, &new.ca]);
        reload(cluster, RELOADED, 1);
        identify(&new);
        reload(cluster, RELOADED, 2);
        concatenate(&ca, &[&new.ca]);
        reload(cluster, RELOADED, 3);
        wait_until_excluded(cluster, &left_behind, "one of the two nodes does not trust");
    });
    for node in [&keyless, cluster.node("n1")] {
        wait_for_log(node, "the sender has no certificate: start it with --peer-tls-cert");
    }
    let expiry = "kvorum_certificate_expiry_timestamp_seconds";
    assert!(cluster.node("n1").metric_with(expiry, "peer").is_some_and(|at| at > 0.0));
}
