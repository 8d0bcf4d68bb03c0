//! Nodes that run, but to which others cannot connect: because of a cut link, a firewall that drops
//! incoming packets, or an expired certificate.

use std::time::Duration;

use crate::harness::{Cluster, Network, Secrets, wait_for};

/// Writes through one node and reads through another, in `default` and in the strong keyspace
/// `ledger`. There are enough keys that each node leads some.
fn assert_serves(cluster: &Cluster, writer: &str, reader: &str) {
    for number in 0..12 {
        let key = format!("key-{number}");
        cluster.run(writer, &["put", &key, writer]);
        assert_eq!(cluster.run(reader, &["get", &key]).trim_end(), writer);
        // An increment has an id, so it can be sent again if its leader does not respond. A plain
        // put has none, and would be indeterminate.
        let sum = cluster.run(writer, &["-k", "ledger", "incr", &key]);
        assert_eq!(cluster.run(reader, &["-k", "ledger", "get", &key]), sum);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn both_ends_of_a_cut_link_serve() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &["--partitions", "8"]);
    cluster.run("n1", &["keyspace", "create", "ledger", "--mode", "strong"]);
    cluster.wait_until_healthy();
    network.cut(&["n2"], &["n3"]);
    assert_serves(&cluster, "n2", "n3");
    assert_serves(&cluster, "n3", "n2");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_sends_but_cannot_receive_is_named_and_the_others_serve() {
    let mut cluster = Cluster::start(3, &["--partitions", "8"]);
    // Only the connections to n3 pass through the proxy. Those that n3 opens do not.
    let firewall = Network::new();
    let node = cluster.node_mut("n3");
    node.stop();
    node.variables.push(("KVORUM_PEER_ADVERTISE", firewall.start_client_proxy(&node.peer)));
    node.restart();
    cluster.run("n1", &["keyspace", "create", "ledger", "--mode", "strong"]);
    cluster.wait_until_healthy();

    firewall.delay(Duration::from_hours(1));
    assert_serves(&cluster, "n1", "n2");
    let health = cluster.kvctl("n1", &["health"]);
    assert_eq!(health.status.code(), Some(1), "{health:?}");
    assert!(String::from_utf8_lossy(&health.stderr).contains("n3 "), "{health:?}");
    // n3 gets no response from another replica, so it must not answer from its own copy.
    let stale = cluster.kvctl("n3", &["--timeout", "1s", "get", "key-0"]);
    assert_eq!(stale.status.code(), Some(3), "{stale:?}");

    firewall.heal();
    cluster.wait_until_healthy();
    wait_for("n3 serves again", || {
        (cluster.kvctl("n3", &["--timeout", "2s", "get", "key-0"]).stdout == b"n1\n").then_some(())
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_expired_certificate_stops_new_connections_until_it_is_renewed() {
    let secrets = Secrets::new();
    secrets.renew(&["127.0.0.1"], Duration::from_secs(3));
    let cluster = Cluster::start(3, &[&secrets.node_flags()[..], &["--partitions", "8"]].concat());
    let put_with_tls = || cluster.kvctl("n1", &secrets.with_tls(&["put", "k", "v"]));
    wait_for("kvctl refuses the certificate", || {
        let refused = put_with_tls();
        let is_explained = String::from_utf8_lossy(&refused.stderr).contains("expired at");
        (!refused.status.success() && is_explained).then_some(())
    });

    // The nodes have certificates of their own for each other, and this cluster is open to clients
    // without TLS.
    cluster.run("n2", &["put", "k", "v", "-w", "all"]);
    cluster.wait_until_healthy();
    let status = cluster.run("n1", &["status"]).replace("\n  ", " ");
    assert!(status.contains("expired at"), "{status}");

    secrets.renew(&["127.0.0.1"], Duration::from_hours(24));
    wait_for("kvctl accepts the new certificate", || put_with_tls().status.success().then_some(()));
}
