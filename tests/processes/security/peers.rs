//! Mutual TLS between nodes: migrations to it, rotation of keys and CAs, and refusals. The requests
//! that run meanwhile are not retried, so a single lost frame fails a test.

mod migration;
mod rotation;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kvorum_client::{Client, GetOptions, Level, PutOptions, Retry};

use crate::harness::{self, Cluster, Node, block_on, finish, wait_for};

const MEMORY: [&str; 2] = ["--engine", "memory"];

/// Runs `act` while clients write and read through `nodes`, and asserts that no request fails.
fn under_traffic(
    cluster: &mut Cluster,
    nodes: &[&str],
    level: Level,
    act: impl FnOnce(&mut Cluster),
) {
    /// Also stops the clients if `act` panics.
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    // With a single endpoint, a client has no other node to try.
    let config = |node: &&str| {
        harness::config(cluster, &[node]).retry(Retry::OnceAround).retry_indeterminate(false)
    };
    let configs: Vec<_> = nodes.iter().map(config).collect();
    let (is_done, rounds) = (AtomicBool::new(false), AtomicU64::new(0));
    let requests = async |clients: &[Client], key: &'static str| {
        let (put, get) = (PutOptions::new().level(level), GetOptions::new().level(level));
        while !is_done.load(Ordering::Relaxed) {
            for client in clients {
                client.put_with(key, "v", &put).await.expect("no write may fail");
                client.get_with(key, &get).await.expect("no read may fail");
            }
            rounds.fetch_add(1, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        let _stop = Stop(&is_done);
        let clients = scope.spawn(|| {
            block_on(async {
                let all: Vec<_> = configs.into_iter().map(|it| Client::lazy(it).unwrap()).collect();
                tokio::join!(requests(&all, "a"), requests(&all, "b"), requests(&all, "c"));
            });
        });
        let progress = || {
            let goal = rounds.load(Ordering::Relaxed) + 10;
            let has_arrived = || rounds.load(Ordering::Relaxed) >= goal || clients.is_finished();
            wait_for("the clients make progress", || has_arrived().then_some(()));
        };
        progress();
        act(cluster);
        progress();
    });
}

/// Waits until every one of `nodes` reaches all replicas.
fn wait_until_connected(cluster: &Cluster, nodes: &[&str]) {
    for node in nodes {
        let put = || cluster.kvctl(node, &["put", "probe", "v", "-w", "all"]).status.success();
        wait_for(&format!("{node} reaches all replicas"), || put().then_some(()));
    }
}

fn requires_tls(node: &Node) -> bool {
    node.metric("kvorum_peer_tls_required") == 1.0
}

fn wait_until_tls_is_required(cluster: &Cluster) {
    wait_for("all nodes require TLS", || cluster.nodes.iter().all(requires_tls).then_some(()));
}

fn wait_for_log(node: &Node, phrase: &str) {
    let what = format!("{} logs `{phrase}`", node.name);
    wait_for(&what, || node.log().contains(phrase).then_some(()));
}

/// Starts an empty node that tries to join through n1.
fn outsider(cluster: &Cluster, name: &str, flags: &[&str]) -> Node {
    let flags =
        [&["--seeds", &cluster.node("n1").peer, "--join", "manual"], flags, &MEMORY].concat();
    let mut node = Node::configured(&cluster.path(name), name, &flags);
    node.launch();
    node
}

/// Asserts that a node does not start, and returns its error.
fn refusal_to_start(node: &Node) -> String {
    let output = finish(node.command());
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{message}");
    message
}
