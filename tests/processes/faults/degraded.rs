//! Nodes that stay up while their disk hangs, their links are slow, or their clock is wrong.

use std::time::Duration;

use serde_json::Value;

use crate::harness::{
    Cluster, Network, PausedThreads, REDIS, assert_success, kvctl, skip_without_privilege, wait_for,
};

/// Runs a command on enough keys that each node leads some, and returns the outputs.
fn on_keys(cluster: &Cluster, node: &str, keyspace: &str, command: &[&str]) -> Vec<String> {
    let endpoint = &cluster.node(node).client;
    let run = |number| {
        let key = format!("key-{number}");
        let start = ["-k", keyspace, "--timeout", "30s", command[0], &key];
        let arguments = [&start, &command[1..]].concat();
        let output = kvctl(endpoint, &arguments, b"");
        assert_success(&output, arguments);
        String::from_utf8(output.stdout).unwrap()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..12).map(|number| scope.spawn(move || run(number))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

fn create_sessions(cluster: &Cluster) {
    cluster.run("n1", &["keyspace", "create", "sessions", "--mode", "strong"]);
    on_keys(cluster, "n1", "sessions", &["put", "first", "--ttl", "1h"]);
}

/// Waits until n1 reports a problem of this kind, and returns its message.
fn problem(cluster: &Cluster, kind: &str) -> String {
    wait_for(&format!("health reports {kind}"), || {
        let output = cluster.kvctl("n1", &["-o", "json", "health"]);
        let health: Value = serde_json::from_slice(&output.stdout).ok()?;
        let problem = health["details"].as_array()?.iter().find(|found| found["kind"] == kind)?;
        problem["message"].as_str().map(str::to_owned)
    })
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_whose_log_hangs_is_named_and_writes_go_on() {
    let mut cluster = Cluster::start(3, &[]);
    create_sessions(&cluster);
    // Only a wait within a system call counts against the disk.
    let process = cluster.node_mut("n3").process().id();
    let Some(hang) = PausedThreads::in_next_sync(process, "lsm-log") else {
        return skip_without_privilege("pause a thread with ptrace");
    };
    for keyspace in ["default", "sessions"] {
        on_keys(&cluster, "n1", keyspace, &["put", "second"]);
    }
    assert!(problem(&cluster, "disk_stalled").starts_with("n3's disk is stalled"));
    assert_eq!(on_keys(&cluster, "n2", "sessions", &["get"]), ["second\n"; 12]);
    let hung = cluster.node("n3");
    assert!(!hung.returns_ok("/readyz") && hung.returns_ok("/livez"));
    assert!(hung.metric("kvorum_disk_stalled") > 0.0);
    wait_for("n3 logs the stall", || hung.log().contains("n3's disk is stalled").then_some(()));
    drop(hang);
    cluster.wait_until_healthy();
}

/// It runs alone, because a node without any CPU time is rightly suspected.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn shards_that_are_busy_for_10_s_make_no_suspect_and_no_stalled_disk() {
        let mut cluster = Cluster::start(3, &["--partitions", "8"]);
        create_sessions(&cluster);
        let logged: Vec<_> = cluster.nodes.iter().map(|node| node.log().len()).collect();
        let process = cluster.node_mut("n3").process().id();
        let Some(busy) = PausedThreads::named(process, "kvorum-shard") else {
            return skip_without_privilege("pause a thread with ptrace");
        };
        std::thread::sleep(Duration::from_secs(10));
        drop(busy);
        on_keys(&cluster, "n3", "sessions", &["put", "second"]);
        for (node, before) in cluster.nodes.iter().zip(logged) {
            let log = &node.log()[before..];
            assert!(!log.contains("suspected") && !log.contains("stalled"), "{}: {log}", node.name);
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn writes_succeed_over_slow_links() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &REDIS);
    // Unlike `kvctl`, a Redis client neither retries nor goes to the leader directly.
    let set_keys = |node| {
        let client = redis::Client::open(format!("redis://{}", cluster.node(node).redis)).unwrap();
        let mut writes = redis::pipe();
        for number in 0..12 {
            writes.cmd("SET").arg(number).arg(node);
        }
        writes.exec(&mut client.get_connection().unwrap()).unwrap();
    };
    set_keys("n1");
    // The proxy holds data for up to twice as long, so a round trip takes 300 to 600 ms.
    network.delay(Duration::from_millis(150));
    cluster.run("n1", &["--timeout", "30s", "keyspace", "create", "carts"]);
    on_keys(&cluster, "n2", "carts", &["put", "full", "-w", "all"]);
    ["n1", "n2", "n3"].into_iter().for_each(set_keys);
    cluster.wait_until_healthy();
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_fast_clock_that_no_third_node_can_judge_is_reported_and_expires_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    create_sessions(&cluster);
    cluster.node_mut("n2").kill();
    let fast = cluster.node_mut("n3");
    fast.kill();
    fast.variables = vec![("KVORUM_TEST_CLOCK_OFFSET_MS", "7200000".to_owned())];
    fast.restart();
    let message = problem(&cluster, "clocks_disagree");
    assert!(message.starts_with("n3's clock is") && message.contains("ahead of n1's"), "{message}");
    wait_for("n3 has yielded to the clock of n1", || {
        cluster.node("n3").log().contains("coordinates no writes").then_some(())
    });
    assert_eq!(on_keys(&cluster, "n3", "sessions", &["get"]), ["first\n"; 12]);
    let node = cluster.node_mut("n3");
    node.kill();
    node.variables.clear();
    node.restart();
    assert_eq!(on_keys(&cluster, "n1", "sessions", &["get"]), ["first\n"; 12]);
}
