//! The slow log, the list of connections, and the log of disconnections.

use serde_json::json;

use super::{ARGUMENT, SLOW_SCRIPT, connect, find, run_slow_script};
use crate::harness::{Cluster, SharedCluster, block_on, client, wait_for};
use crate::redis::harness::{Raw, Value, request, start};

static CLUSTER: SharedCluster = SharedCluster::new(two_nodes);

fn two_nodes() -> Cluster {
    start(2, &["--engine", "memory", "--replication", "1"])
}

fn log_lines(cluster: &Cluster, part: &str) -> Vec<String> {
    let log = cluster.node("n1").log() + &cluster.node("n2").log();
    log.lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
}

/// A figure in the line of `CLIENT LIST` for a named client.
fn listed(connection: &mut Raw, name: &str, field: &str) -> Option<i64> {
    let list = connection.run("CLIENT LIST").text();
    let line = list.lines().find(|line| line.contains(&format!(" name={name} ")))?;
    line.split(' ').find_map(|pair| pair.strip_prefix(field)?.strip_prefix('=')?.parse().ok())
}

#[test]
fn the_slow_log_names_the_culprit_on_every_node_and_not_those_who_waited() {
    let cluster = CLUSTER.get();
    let mut culprit = connect(&cluster, "n2", "reporting");
    let mut victim = connect(&cluster, "n1", "checkout");
    victim.run("SET cart 0");
    std::thread::scope(|scope| {
        let script = scope.spawn(|| run_slow_script(&mut culprit));
        while !script.is_finished() {
            victim.pipeline(&["INCR cart", "MULTI", "INCR cart", "EXEC"]);
        }
    });

    let address = culprit.socket().local_addr().unwrap().to_string();
    for connection in [&mut victim, &mut culprit] {
        let log = wait_for("an entry", || {
            Some(connection.run("SLOWLOG GET")).filter(|log| !log.items().is_empty())
        });
        let [entry] = log.items() else { panic!("{log:?}") };
        assert!(entry.items()[2].integer() >= 10_000);
        let words = Value::bulks(&["EVAL", SLOW_SCRIPT, "1", "ledger", ARGUMENT]);
        assert_eq!(entry.items()[3..], [words, Value::bulk(&address), Value::bulk("reporting")]);
    }
    let lines = log_lines(&cluster, "slow command");
    assert!(
        lines.len() == 1 && lines[0].contains("EVAL") && lines[0].contains("reporting"),
        "{lines:?}"
    );
    let slow = wait_for("kvctl has it", || {
        find(&cluster.json("n1", &["clients"])["slow_commands"], "name", "reporting")
    });
    assert_eq!(
        json!([slow["command"], slow["key"], slow["node"]]),
        json!(["EVAL", "ledger", "n2"])
    );

    // Once through the leader, and once through the other node.
    for node in ["n1", "n2"] {
        let mut operator = connect(&cluster, node, "operator");
        wait_for("the log is empty", || {
            let replies = operator.pipeline(&["SLOWLOG RESET", "SLOWLOG LEN"]);
            if replies[1].integer() == 0 { Some(()) } else { None }
        });
        culprit.pipeline(&["MULTI", "INCR cart"]);
        culprit.call(&["EVAL", SLOW_SCRIPT, "0"]);
        culprit.run("EXEC");
        let entry = wait_for("an entry", || operator.run("SLOWLOG GET 1").items().first().cloned());
        assert_eq!(entry.items()[3], Value::bulks(&["EXEC", "INCR", "EVAL"]));
    }
}

#[test]
fn the_connections_of_all_nodes_show_what_they_wait_for() {
    let cluster = CLUSTER.get();
    let mut operator = connect(&cluster, "n2", "operator");
    let mut worker = connect(&cluster, "n1", "worker");
    worker.send(&["BRPOP", "jobs", "0"]);
    let mut listener = connect(&cluster, "n1", "listener");
    listener.run("SUBSCRIBE news");
    let mut queueing = connect(&cluster, "n2", "queueing");
    queueing.pipeline(&["MULTI", "SET a 1", "SET b 2"]);
    let mut deaf = connect(&cluster, "n2", "deaf");
    deaf.run("SELECT 1");
    deaf.call(&["SET", "page", &"x".repeat(100_000)]);
    deaf.send_bytes(&request(&["GET", "page"]).repeat(400));

    let waiting = |name, what| {
        wait_for(&format!("{name} waits for {what}"), || {
            find(&cluster.json("n1", &["clients"])["connections"], "name", name)
                .filter(|found| found["waits_for"] == what)
        })
    };
    assert_eq!(waiting("worker", "element")["key"], "jobs");
    assert_eq!(waiting("listener", "messages")["node"], "n1");
    assert_eq!(waiting("queueing", "nothing")["node"], "n2");
    assert!(waiting("deaf", "reader")["unread_bytes"].as_u64().unwrap() > 0);
    wait_for("it comes first", || {
        cluster.run("n1", &["clients", "--limit", "1"]).find("the client to read")
    });
    wait_for("its output", || {
        listed(&mut operator, "deaf", "omem").filter(|bytes| *bytes > 100_000)
    });
    assert_eq!(listed(&mut operator, "queueing", "multi"), Some(2));
    assert!(listed(&mut operator, "queueing", "multi-mem") > Some(0));

    wait_for("a native client has a rate", || {
        block_on(async {
            let native = client(&cluster, &["n2"]);
            native.get("any").await.unwrap();
            let connections = native.clients(0).await.unwrap().connections;
            connections
                .into_iter()
                .find(|found| found.port == "client" && found.requests_per_second > 0.0)
        })
    });

    operator.run(&format!("CLIENT KILL {}", deaf.socket().local_addr().unwrap()));
    queueing.send_bytes(b"*1\r\n$x\r\n");
    for (name, reason) in [("deaf", "CLIENT KILL"), ("queueing", "violated the protocol")] {
        wait_for(reason, || {
            log_lines(&cluster, reason).into_iter().find(|line| line.contains(name))
        });
    }
    assert_eq!(log_lines(&cluster, "disconnecting a client").len(), 2);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_node_warns_of_a_database_that_is_often_held_up() {
    let cluster = two_nodes();
    let mut culprit = connect(&cluster, "n1", "reporting");
    // A script that does not write creates no database, and so could hold none up.
    culprit.run("SET ledger 0");
    for node in ["n1", "n2"] {
        wait_for("health warns", || {
            run_slow_script(&mut culprit);
            let output = cluster.kvctl(node, &["health"]);
            String::from_utf8_lossy(&output.stderr).find("db0 is often held up")
        });
    }
    let seconds = ["n1", "n2"].map(|node| {
        cluster.node(node).metric_with("kvorum_held_up_seconds_total", r#"keyspace="db0""#).unwrap()
    });
    assert!(seconds.iter().sum::<f64>() >= 3.0, "{seconds:?}");
}
