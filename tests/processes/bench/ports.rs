//! Every port of a node as a target, with TLS and tokens.

use std::collections::BTreeMap;
use std::process::Output;

use serde_json::Value;

use super::{report, stderr_of, table};
use crate::harness::{
    Cluster, DISCOVERY, MEMCACHED, REDIS, Secrets, assert_success, binary, finish, wait_for,
};
use crate::observability::requests::requests;

const TARGETS: [&str; 5] = ["kvorum", "http", "redis", "redis-cluster", "memcached"];

/// One node on which `anonymous` may only monitor, with the users `writer` and `reader`.
struct Ports {
    cluster: Cluster,
    secrets: Secrets,
}

impl Ports {
    fn start() -> Ports {
        let secrets = Secrets::new();
        let alone = ["--engine", "memory", "--partitions", "4", "--replication", "1"];
        let flags = [&alone[..], &REDIS, &DISCOVERY, &MEMCACHED, &secrets.node_flags()].concat();
        let ports = Ports { cluster: Cluster::start(1, &flags), secrets };
        for (user, right) in [("root", "--admin"), ("writer", "--write=*"), ("reader", "--read=*")]
        {
            let token = ports.kvctl(&["user", "create", user, right]);
            std::fs::write(ports.cluster.path(user), token).unwrap();
        }
        ports.kvctl(&["user", "revoke", "anonymous", "--admin"]);
        ports.kvctl(&["user", "grant", "anonymous", "--monitor"]);
        for target in TARGETS {
            // The first write to a port creates its keyspace, and waits for a leader.
            wait_for(target, || {
                ports.kvbench(target, "writer", "load").status.success().then_some(())
            });
        }
        ports
    }

    fn kvctl(&self, arguments: &[&str]) -> String {
        self.cluster.run("n1", &self.secrets.as_admin(arguments))
    }

    /// Runs `line` with the token in the file `user`.
    fn kvbench(&self, target: &str, user: &str, line: &str) -> Output {
        let node = self.cluster.node("n1");
        let endpoint = match target {
            "redis" => &node.redis,
            "redis-cluster" => node.redis_cluster(),
            "memcached" => node.memcached(),
            _ => &node.client,
        };
        let mut command = binary("kvbench");
        command.args(line.split(' ')).args(["--target", target, "-e", endpoint]);
        command.args("--records 20 --clients 2 --seed 1 --force --key-prefix a/b?%:".split(' '));
        command.args(["--tls-ca", &self.secrets.ca, "--token-file", user]);
        command.current_dir(self.cluster.path(""));
        finish(command)
    }

    /// Returns the report of a run, and the node's counts of its requests, such as `get ok`.
    fn measure(&self, target: &str, user: &str, workload: &str) -> (Value, BTreeMap<String, u64>) {
        let before = requests(self.cluster.node("n1"));
        let line =
            format!("run --workload {workload} --ops 60 --warm-up 0s --no-retries --report r");
        let output = self.kvbench(target, user, &line);
        assert!(table(&output).contains("workload "), "{target}: {}", stderr_of(&output));
        let mut counted = BTreeMap::new();
        for (labels, count) in requests(self.cluster.node("n1")) {
            let new = count - before.get(&labels).unwrap_or(&0);
            let [_keyspace, operation, outcome] = labels.split(' ').collect::<Vec<_>>()[..] else {
                panic!("{labels}");
            };
            let outcome = if outcome == "ok" { "ok" } else { "failed" };
            *counted.entry(format!("{operation} {outcome}")).or_default() += new;
        }
        counted.retain(|_, count| *count > 0);
        (report(&self.cluster.path("r")), counted)
    }
}

/// The counts of a report, by the node's names.
fn reported(report: &Value) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for (kind, operation) in [("read", "get"), ("update", "put")] {
        for (field, outcome) in [("ops", "ok"), ("errors", "failed")] {
            let count = report["counts"][kind][field].as_u64().unwrap();
            counts.insert(format!("{operation} {outcome}"), count);
        }
    }
    counts.retain(|_, count| *count > 0);
    counts
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn on_each_port_the_counts_of_operations_and_errors_equal_those_of_the_node() {
    let ports = Ports::start();
    for target in TARGETS {
        // All updates of the reader fail.
        for (user, expected) in [("writer", "put ok"), ("reader", "put failed")] {
            let (report, counted) = ports.measure(target, user, "a");
            assert_eq!(reported(&report), counted, "{target}, {user}");
            assert_eq!(counted.values().sum::<u64>(), 60, "{target}, {user}");
            assert!(
                counted.contains_key("get ok") && counted.contains_key(expected),
                "{counted:?}"
            );
            assert_eq!((&report["misses"], &report["unchecked"]), (&0.into(), &0.into()));
        }
    }

    // Now the ports refuse an anonymous client, instead of telling it that they are Kvorum's.
    ports.kvctl(&["user", "revoke", "anonymous", "--monitor"]);
    std::fs::write(ports.cluster.path("stranger"), format!("kvt_{:016}_{:064}", 1, 1)).unwrap();
    for target in TARGETS {
        assert_success(&ports.kvbench(target, "writer", "load"), target);
        let refused = ports.kvbench(target, "stranger", "load");
        assert_eq!(refused.status.code(), Some(4), "{target}: {}", stderr_of(&refused));
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_job_of_a_queue_is_pushed_taken_and_acknowledged() {
    let ports = Ports::start();
    for target in ["redis", "redis-cluster"] {
        let (report, counted) = ports.measure(target, "writer", "queue --consumers 2");
        assert_eq!((&report["ops"], &report["errors"]), (&60.into(), &0.into()), "{report:#}");
        assert!(counted.values().sum::<u64>() >= 3 * 60, "{counted:?}");
        let mean = |row: &str| report["latency_us"][row]["mean"].as_f64().unwrap();
        assert!(mean("delivery") < mean("job"), "{report:#}");
        assert_eq!(ports.kvctl(&["count", "-k", "db0"]), "20\n", "only the records are left");
    }
}
