//! The example of HAProxy in front of three nodes.

mod proxy;

use redis::{Commands, Connection};
use rustix::process::Signal;

use crate::harness::{Node, wait_for};
use crate::redis::harness::{Raw, Value, start, stock};
use proxy::Proxy;

/// Opens connections through the proxy until one of them arrives at `node`.
fn connect_to(proxy: &Proxy, node: &Node) -> Raw {
    // The others stay open, so that the proxy does not prefer their nodes.
    let mut others = Vec::new();
    wait_for(&format!("a connection arrives at {}", node.name), || {
        let (mut raw, name) = (Raw::connect(&proxy.address), format!("probe-{}.", others.len()));
        assert_eq!(raw.call(&["CLIENT", "SETNAME", &name]), Value::ok());
        if Raw::connect(&node.redis).run("CLIENT LIST").text().contains(&name) {
            assert_eq!(raw.call(&["CLIENT", "SETNAME", "found"]), Value::ok());
            return Some(raw);
        }
        others.push(raw);
        None
    })
}

/// Sets the key `k`, and repeats that while a leader is missing.
fn set(connection: &mut Connection, value: &str) {
    wait_for("the key is written", || connection.set::<_, _, ()>("k", value).ok());
}

fn get(connection: &mut Connection) -> String {
    wait_for("the key is read", || connection.get("k").ok())
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn haproxy_moves_clients_away_from_a_killed_and_a_paused_node() {
    let mut cluster = start(3, &[]);
    let proxy = Proxy::start(&cluster);
    set(&mut stock(&proxy.address), "first");

    let mut client = connect_to(&proxy, cluster.node("n1"));
    cluster.node_mut("n1").kill();
    assert!(client.is_closed());
    // Some of these go to the dead node first, since the checks have not noticed yet.
    let mut connections: Vec<_> = (0..6).map(|_| stock(&proxy.address)).collect();
    connections.iter_mut().for_each(|connection| assert_eq!(get(connection), "first"));
    drop(connections);
    proxy.wait_until("n1", "DOWN");
    cluster.node_mut("n1").restart();
    // The node is in use again.
    connect_to(&proxy, cluster.node("n1"));

    let mut client = connect_to(&proxy, cluster.node("n2"));
    cluster.node_mut("n2").process().signal(Signal::STOP);
    client.send(&["SET", "k", "abandoned"]);
    assert!(client.is_closed());
    proxy.wait_until("n2", "DOWN");
    let mut connections: Vec<_> = (0..6).map(|_| stock(&proxy.address)).collect();
    connections.iter_mut().for_each(|connection| set(connection, "second"));

    // The node finds the abandoned command in its socket, and must not apply it.
    cluster.node_mut("n2").process().signal(Signal::CONT);
    proxy.wait_until("n2", "UP");
    let mut resumed = Raw::connect(&cluster.node("n2").redis);
    wait_for("the node has dropped the connection", || {
        (!resumed.run("CLIENT LIST").text().contains("found")).then_some(())
    });
    assert_eq!(get(&mut stock(&cluster.node("n2").redis)), "second");

    // A node without a quorum runs and responds, but takes no clients.
    ["n1", "n2"].into_iter().for_each(|name| cluster.node_mut(name).kill());
    proxy.wait_until("n3", "DOWN");
}
