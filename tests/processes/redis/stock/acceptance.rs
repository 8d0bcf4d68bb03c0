//! Sentinel and Cluster clients keep writing while every node is killed in turn. Needs pip and npm.
//!
//! A script takes the name of a client and its seeds, and reads `WRITER_TOKEN` and `WRITER_CA`. For
//! each acknowledged `SET KEY KEY`, it prints the key and the Unix time in milliseconds.

use std::process::Command;
use std::sync::Once;
use std::time::UNIX_EPOCH;

use crate::harness::{Cluster, DISCOVERY, Node, Process, Secrets, assert_success, wait_for};
use crate::redis::harness::{Raw, Value, start, words};

/// Cargo runs tests in the directory of their package.
const SCRIPTS: &str = "processes/redis/stock/acceptance";
const LIBRARIES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/redis-clients");
const WRITES_PER_STAGE: usize = 100;

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn clients_lose_no_acknowledged_write_while_each_node_is_killed() {
    let mut cluster = start(3, &DISCOVERY);
    let keys = write_through_kills(&mut cluster, &[]);
    assert_stored(Raw::connect(&cluster.node("n1").redis), &keys);
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn clients_fail_over_with_tls_and_a_token() {
    let secrets = Secrets::new();
    let mut cluster = start(3, &[DISCOVERY, secrets.node_flags()].concat());
    let kvctl = |line| cluster.run("n1", &secrets.as_admin(&words(line)));
    kvctl("user create root --admin");
    let token = kvctl("user create shop --write db0");
    let token = token.trim();
    kvctl("user revoke anonymous --admin");
    // For the harness, which asks for the members' states.
    kvctl("user grant anonymous --monitor");
    let log_in = |node: &Node| {
        let mut client = Raw::connect(&node.redis);
        wait_for("the token is known", || {
            (client.call(&["AUTH", token]) == Value::ok()).then_some(())
        });
        client
    };
    for node in &cluster.nodes {
        log_in(node);
    }
    let keys =
        write_through_kills(&mut cluster, &[("WRITER_TOKEN", token), ("WRITER_CA", &secrets.ca)]);
    assert_stored(log_in(cluster.node("n1")), &keys);
}

/// Returns the keys whose writes were acknowledged.
fn write_through_kills(cluster: &mut Cluster, variables: &[(&str, &str)]) -> Vec<String> {
    let mut writers = start_writers(cluster, variables);
    let mut progress = || {
        let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis();
        writers.iter_mut().for_each(|writer| writer.wait_for_writes_after(now_ms));
    };
    progress();
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).kill();
        progress();
        cluster.node_mut(name).restart();
        cluster.wait_until_up(3);
        progress();
    }
    for Writer { name, times_ms, .. } in &writers {
        let pause = times_ms.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap();
        println!("{name}: {} writes, longest pause {pause} ms", times_ms.len());
    }
    writers.into_iter().flat_map(|writer| writer.keys).collect()
}

fn assert_stored(mut client: Raw, keys: &[String]) {
    for key in keys {
        assert_eq!(client.call(&["GET", key]), Value::bulk(key), "{key} is lost");
    }
}

fn start_writers(cluster: &Cluster, variables: &[(&str, &str)]) -> Vec<Writer> {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        for (program, arguments) in [
            ("python3", "-m pip install --upgrade redis~=8.2 --target"),
            ("npm", "install ioredis@6 redis@6 --prefix"),
        ] {
            let output = Command::new(program).args(words(arguments)).arg(LIBRARIES).output();
            assert_success(&output.expect(program), arguments);
        }
    });
    let sentinels = Vec::from_iter(cluster.nodes.iter().map(Node::sentinel));
    let nodes = Vec::from_iter(cluster.nodes.iter().map(Node::redis_cluster));
    let mut writers = Vec::new();
    for (library, program, script) in [
        ("redis-py", "python3", "writer.py"),
        ("ioredis", "node", "writer.js"),
        ("node-redis", "node", "writer.js"),
    ] {
        for (mode, seeds) in [("sentinel", &sentinels), ("cluster", &nodes)] {
            let name = format!("{library}-{mode}");
            let mut command = Command::new(program);
            command.current_dir(SCRIPTS).args([script, &name]).args(seeds);
            command.env("PYTHONPATH", LIBRARIES).envs(variables.iter().copied());
            command.env("NODE_PATH", format!("{LIBRARIES}/node_modules"));
            let process = Process::start(&name, command);
            writers.push(Writer { name, process, keys: Vec::new(), times_ms: Vec::new() });
        }
    }
    writers
}

/// A running script, and the acknowledged writes that it has reported.
struct Writer {
    name: String,
    process: Process,
    keys: Vec<String>,
    times_ms: Vec<u128>,
}

impl Writer {
    fn wait_for_writes_after(&mut self, start_ms: u128) {
        while self.times_ms.iter().nth_back(WRITES_PER_STAGE).is_none_or(|ms| *ms < start_ms) {
            let line = self.process.line(&self.name);
            let (key, time_ms) = line.split_once(' ').unwrap();
            self.keys.push(key.to_owned());
            self.times_ms.push(time_ms.parse().unwrap());
        }
    }
}
