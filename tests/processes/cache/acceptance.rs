//! A cache that is far larger than memory, and stock clients through the loss of each node.

mod binary;
mod memcached_memory;
mod soak;

use std::process::Command;

use super::start;
use crate::harness::{Cluster, Node, Process, assert_success, free_port, now_ms};

/// Cargo runs tests in the directory of their package.
const SCRIPTS: &str = "processes/cache/acceptance";
const LIBRARIES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/cache-clients");
const ROUNDS_PER_STAGE: usize = 20;

/// Needs pip, HAProxy, and PHP with its memcached extension. A script takes addresses. It prints
/// the time of each round that succeeds, and exits if it finds a wrong value.
#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn stock_clients_find_current_values_while_each_node_is_killed() {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--upgrade", "--target", LIBRARIES]);
    assert_success(&pip.args(["redis~=8.2", "pymemcache", "django"]).output().unwrap(), "pip");

    let mut cluster = start(3, &[]);
    let memcached = Vec::from_iter(cluster.nodes.iter().map(Node::memcached));
    let redis = Vec::from_iter(cluster.nodes.iter().map(|node| node.redis.as_str()));
    // PHP's sessions keep asking a dead server, whatever their settings.
    let balanced = format!("127.0.0.1:{}", free_port());
    let _balancer = start_balancer(&cluster, &balanced);
    let clients = [
        ("python3", "memcached_clients.py", &memcached),
        ("php", "sessions.php", &vec![&balanced[..]]),
        ("python3", "client_side_cache.py", &redis),
    ]
    .map(|(program, script, addresses)| {
        let mut command = Command::new(program);
        command.current_dir(SCRIPTS).arg(script).args(addresses).env("PYTHONPATH", LIBRARIES);
        Process::start(script, command)
    });
    let await_progress = || {
        let start_ms = now_ms();
        for client in &clients {
            let mut rounds = 0;
            while rounds < ROUNDS_PER_STAGE {
                let time_ms: u64 = client.line("done ")["done ".len()..].parse().unwrap();
                rounds += usize::from(time_ms > start_ms);
            }
        }
    };
    await_progress();
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).kill();
        await_progress();
        cluster.node_mut(name).restart();
        cluster.wait_until_up(3);
        await_progress();
    }
}

fn start_balancer(cluster: &Cluster, address: &str) -> Process {
    let mut config = format!(
        "listen memcached\n bind {address}\n option redispatch 1\n timeout connect 1s\n \
         timeout client 1m\n timeout server 1m\n"
    );
    for node in &cluster.nodes {
        config += &format!(" server {} {} check\n", node.name, node.memcached());
    }
    let path = cluster.path("haproxy.cfg");
    std::fs::write(&path, config).unwrap();
    let mut command = Command::new("haproxy");
    command.arg("-f").arg(path);
    Process::start("haproxy", command)
}
