//! Lua scripts: their cache, their limits, and their atomicity.

use std::thread;

use super::harness::{Raw, Value, start_keyed};
use crate::harness::{Node, wait_for};

/// Admits `ARGV[1]` requests in an hour, and returns the number of each or 0.
const LIMITER: &str = "
    local hits = tonumber(redis.call('get', KEYS[1]) or 0)
    if hits >= tonumber(ARGV[1]) then return 0 end
    redis.call('set', KEYS[1], hits + 1, 'ex', 3600)
    return hits + 1";

/// Takes more steps than a shard thread allows, and increments its key.
const SLOW_INCREMENT: &str = "
    local hits = tonumber(redis.call('get', KEYS[1]) or 0)
    for i = 1, 150000 do end
    redis.call('set', KEYS[1], hits + 1)
    return hits + 1";

const STOPPED: &str = "was stopped; nothing was written";

/// Sends a command until it has run. `TRYAGAIN` means that it certainly has not.
pub(super) fn persist(client: &mut Raw, command: &[&str]) -> Value {
    wait_for("the command has run", || {
        Some(client.call(command)).filter(|reply| !reply.is_retryable())
    })
}

/// Sends a command `count` times from each of the clients at once. Returns the replies, sorted.
fn race(addresses: &[&str], command: &[&str], count: usize) -> Vec<i64> {
    let send = |address: &str| {
        let mut client = Raw::connect(address);
        (0..count).map(|_| persist(&mut client, command).integer()).collect::<Vec<_>>()
    };
    let mut replies: Vec<_> = thread::scope(|scope| {
        let clients: Vec<_> = addresses.iter().map(|it| scope.spawn(|| send(it))).collect();
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    replies.sort_unstable();
    replies
}

#[test]
fn a_loaded_script_counts_exactly_through_every_node_and_survives_a_restart() {
    let mut cluster = start_keyed(3, &[]);
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.redis.clone()).collect();
    let addresses: Vec<_> = addresses.iter().map(String::as_str).collect();
    let name = persist(&mut Raw::connect(addresses[0]), &["SCRIPT", "LOAD", LIMITER]).text();

    let replies = race(&addresses.repeat(2), &["EVALSHA", &name, "1", "limit", "100"], 25);
    assert_eq!(replies, [vec![0; 50], (1..=100).collect()].concat());

    // Each of these runs on a worker of its own node, and is repeated if another came first.
    let replies = race(&addresses, &["EVAL", SLOW_INCREMENT, "1", "slow"], 3);
    assert_eq!(replies, (1..=9).collect::<Vec<_>>());

    // No node keeps the script in memory.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::launch);
    cluster.nodes.iter_mut().for_each(Node::wait_until_ready);
    cluster.wait_until_up(3);
    let mut client = Raw::connect(addresses[2]);
    assert_eq!(persist(&mut client, &["EVALSHA", &name, "1", "limit", "101"]), Value::Integer(101));
    persist(&mut client, &["EVALSHA", &"0".repeat(40), "0"]).assert_error("NOSCRIPT");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_script_beyond_its_limits_fails_alone_and_writes_nothing() {
    let cluster = start_keyed(1, &["--redis-script-timeout", "1s"]);
    let mut client = Raw::connect(&cluster.nodes[0].redis);
    assert_eq!(persist(&mut client, &["SET", "k", "before"]), Value::ok());

    assert!(!has_workers(&cluster.nodes[0]));
    read_beside_endless_scripts(&cluster.nodes[0]);
    assert!(has_workers(&cluster.nodes[0]), "the scripts ran on a shard thread");

    let hoard = "redis.call('del', KEYS[1]) local t = {} \
        for i = 1, 1e9 do pcall(function() t[i] = ('x'):rep(4e6 + i) end) end";
    persist(&mut client, &["EVAL", hoard, "1", "k"]).assert_error("was stopped; nothing was");

    let two_keys = "redis.call('del', KEYS[1]) return redis.pcall('set', KEYS[2], 1)";
    let refusal = persist(&mut client, &["EVAL", two_keys, "2", "k", "second"]);
    refusal.assert_error("only one key, but this one touched 'k' and 'second'");
    assert_eq!(client.run("EXISTS second"), Value::Integer(0));

    // A key need not be declared.
    let undeclared = ["EVAL", "return redis.call('get', 'k')", "0"];
    assert_eq!(persist(&mut client, &undeclared), Value::bulk("before"));
}

/// The workers start with their first task.
fn has_workers(node: &Node) -> bool {
    let threads = format!("/proc/{}/task", node.process.as_ref().unwrap().id());
    std::fs::read_dir(threads).unwrap().flatten().any(|thread| {
        let name = std::fs::read_to_string(thread.path().join("comm"));
        name.is_ok_and(|name| name.starts_with("kvorum-redis-"))
    })
}

/// Reads `k` while scripts try to overwrite it. Returns whether a script outlasted the reads.
fn read_beside_endless_scripts(node: &Node) -> bool {
    let mut client = Raw::connect(&node.redis);
    let mut other = Raw::connect(&node.redis);
    let mut was_served_meanwhile = false;
    for work in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "string.find(('a'):rep(99), ('a*'):rep(20) .. 'b')",
    ] {
        let source = format!("redis.call('set', KEYS[1], 'after') {work}");
        thread::scope(|scope| {
            let script = scope.spawn(|| persist(&mut client, &["EVAL", &source, "1", "k"]));
            for _ in 0..20 {
                assert_eq!(persist(&mut other, &["GET", "k"]), Value::bulk("before"));
            }
            was_served_meanwhile |= !script.is_finished();
            script.join().unwrap().assert_error(STOPPED);
        });
    }
    was_served_meanwhile
}

#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn reads_of_a_key_do_not_wait_for_its_slow_script() {
        let cluster = start_keyed(1, &["--redis-script-timeout", "1s"]);
        let node = cluster.node("n1");
        assert_eq!(persist(&mut Raw::connect(&node.redis), &["SET", "k", "before"]), Value::ok());
        assert!(read_beside_endless_scripts(node), "reads of the key waited for every script");
    }
}
