//! An operator's questions: why is the latency high, who causes the load, who has deleted a key.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value as Json, json};

use crate::harness::{
    Cluster, MEMCACHED, Secrets, SharedCluster, assert_success, kvctl, now_ms, wait_for,
};
use crate::redis::harness::{Raw, Value, start};

const FLAGS: [&str; 4] = ["--engine", "memory", "--replication", "1"];

static CLUSTER: SharedCluster = SharedCluster::new(|| one_node(&[]));

fn one_node(flags: &[&str]) -> Cluster {
    let cluster = start(1, &[&FLAGS[..], &MEMCACHED, flags].concat());
    // The first write creates its keyspace, and may have to be repeated on a busy machine.
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    wait_for("the database exists", || (redis.run("SET first 1") == Value::ok()).then_some(()));
    let mut memcached = Text::connect(cluster.node("n1").memcached());
    wait_for("the cache exists", || {
        memcached.send("set first 0 0 1\r\n1\r\n");
        (memcached.line() == "STORED").then_some(())
    });
    cluster
}

/// A connection for a protocol of lines: memcached's, or HTTP.
struct Text(BufReader<TcpStream>);

impl Text {
    fn connect(address: &str) -> Self {
        Self(BufReader::new(TcpStream::connect(address).unwrap()))
    }

    fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.0.read_line(&mut line).unwrap(), 0, "the connection has ended");
        line.trim_end().to_owned()
    }
}

/// Makes a request on a connection of its own.
fn http(cluster: &Cluster, method: &str, path: &str) {
    let mut connection = Text::connect(&cluster.node("n1").client);
    connection
        .send(&format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n"));
    let status = connection.line();
    assert!(status.starts_with("HTTP/1.1 20"), "{status}");
}

/// The status is 1 if the conditions fail.
fn transact(cluster: &Cluster, transaction: &Json) {
    let input = transaction.to_string();
    let output = kvctl(&cluster.node("n1").client, &["-k", "db0", "txn"], input.as_bytes());
    if output.status.code() != Some(1) {
        assert_success(&output, transaction);
    }
}

/// Repeats some requests until `key` is hot, and returns the bytes of each access.
fn bytes_when_hot(cluster: &Cluster, key: &str, mut requests: impl FnMut()) -> u64 {
    let hot = wait_for(&format!("{key} is hot"), || {
        requests();
        let keys = cluster.json("n1", &["hotkeys"])["keys"].take();
        keys.as_array()?.iter().find(|hot| hot["key"] == key).cloned()
    });
    (hot["bytes_per_second"].as_f64().unwrap() / hot["per_second"].as_f64().unwrap()).round() as u64
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_key_of_a_request_can_be_hot_and_counts_with_its_value() {
    // A request that fails on a busy machine shifts the average.
    const WITH_VALUE: Range<u64> = 500..1100;
    const WITHOUT_VALUE: Range<u64> = 8..200;
    let cluster = CLUSTER.get();
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    let value = "v".repeat(1000);
    for key in ["in-mget", "in-list", "in-txn:"] {
        assert_eq!(redis.call(&["SET", key, &value]), Value::ok());
    }
    let mget = format!("MGET first{}", " in-mget".repeat(500));
    assert!(WITH_VALUE.contains(&bytes_when_hot(&cluster, "in-mget", || drop(redis.run(&mget)))));
    let pipeline = [&["GET first"][..], &["GET in-list"; 500]].concat();
    assert!(
        WITH_VALUE
            .contains(&bytes_when_hot(&cluster, "in-list", || drop(redis.pipeline(&pipeline))))
    );
    let multi = [&["MULTI", "SET first 1"][..], &["INCR in-multi"; 500], &["EXEC"]].concat();
    assert!(
        WITHOUT_VALUE
            .contains(&bytes_when_hot(&cluster, "in-multi", || drop(redis.pipeline(&multi))))
    );
    let script = format!("EVAL return 501 first{}", " in-script".repeat(500));
    assert!(
        WITHOUT_VALUE.contains(&bytes_when_hot(&cluster, "in-script", || drop(redis.run(&script))))
    );

    let mut steps = vec![json!({"get": {"key": "in-txn:"}}); 500];
    steps[0] = json!({"get": {"key": "first"}});
    let transaction = json!({"then": steps});
    assert!(
        WITH_VALUE
            .contains(&bytes_when_hot(&cluster, "in-txn:", || transact(&cluster, &transaction)))
    );

    let mut memcached = Text::connect(cluster.node("n1").memcached());
    memcached.send(&format!("set in-gets 0 0 1000\r\n{value}\r\n"));
    assert_eq!(memcached.line(), "STORED");
    let get_all = || {
        memcached.send(&format!("get first{}\r\n", " in-gets".repeat(500)));
        while memcached.line() != "END" {}
    };
    assert!(WITH_VALUE.contains(&bytes_when_hot(&cluster, "in-gets", get_all)));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_client_that_connects_for_each_request_is_listed_by_its_host() {
    let cluster = CLUSTER.get();
    let row = wait_for("the closed connections are listed", || {
        (0..3).for_each(|_| http(&cluster, "PUT", "/v1/kv/default/log"));
        let rows = cluster.json("n1", &["clients"])["connections"].take();
        let is_sum = |row: &&Json| row["port"] == "http_api" && row["closed"].as_u64() >= Some(3);
        rows.as_array()?.iter().find(is_sum).cloned()
    });
    assert_eq!(json!([row["address"], row["user"]]), json!(["127.0.0.1", "anonymous"]));
    assert!(row["requests_per_second"].as_f64() > Some(0.0), "{row}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn why_shows_the_version_of_a_delete_and_not_that_of_a_later_write() {
    let cluster = CLUSTER.get();
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    let shown = |key: &str| {
        let why = cluster.json("n1", &["-k", "db0", "why", key]);
        let timestamp = why["replicas"][0]["versions"][0]["timestamp"].as_str().map(str::to_owned);
        (timestamp, why["removals"]["n1"].as_str().map(str::to_owned))
    };
    assert_eq!(redis.run("SET gone 1"), Value::ok());
    // The writes of a transaction share one version.
    redis.pipeline(&["MULTI", "DEL gone", "SET witness 1", "EXEC"]);
    // More entries than the search reads at first.
    for _ in 0..100 {
        assert_eq!(redis.run("SET later 1"), Value::ok());
    }
    let expected = wait_for("the write is flushed", || shown("witness").0);
    let found = wait_for("the delete is found", || {
        Some(shown("gone")).filter(|(_, removal)| removal.as_deref() != Some("unknown"))
    });
    assert_eq!(found, (Some(expected), Some("deleted".to_owned())));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_time_that_a_request_waits_for_a_paused_node_is_part_of_its_latency() {
    const PAUSE: Duration = Duration::from_secs(1);
    let mut cluster = one_node(&[]);
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    let mut memcached = Text::connect(cluster.node("n1").memcached());
    let mut web = Text::connect(&cluster.node("n1").client);
    let mut send_all = |between: &mut dyn FnMut()| {
        redis.send(&["INCR", "paused"]);
        memcached.send("delete paused\r\n");
        web.send("DELETE /v1/kv/default/paused HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
        between();
        redis.read();
        memcached.line();
        while !web.line().is_empty() {}
    };
    send_all(&mut || {});
    let paused_at = now_ms();
    cluster.node_mut("n1").process().signal(Signal::STOP);
    let status = format!("/proc/{}/status", cluster.node_mut("n1").process().id());
    wait_for("the node has stopped", || std::fs::read_to_string(&status).ok()?.find("(stopped)"));
    send_all(&mut || {
        std::thread::sleep(PAUSE);
        cluster.node_mut("n1").process().signal(Signal::CONT);
    });

    for (keyspace, operation) in
        [("db0", "increment"), ("memcached", "delete"), ("default", "delete")]
    {
        let path = format!("/api/latency?keyspace={keyspace}&operation={operation}");
        wait_for(&format!("the chart of {keyspace} has the stall"), || {
            let response = cluster.node("n1").http(&path);
            let mut latency: Json = serde_json::from_str(&response[response.find('{')?..]).ok()?;
            let at_ms = latency["at"].as_u64()?;
            let is_stall = |point: &&Json| {
                point["latency"]["max_us"].as_u64() >= Some(900_000)
                    && point["age_ms"].as_u64().is_some_and(|age| at_ms - age >= paused_at)
            };
            latency["history"].take().as_array()?.iter().find(is_stall).cloned()
        });
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn audited_writes_have_their_command_and_key_on_every_port() {
    let secrets = Secrets::new();
    let log = secrets.path("audit.log");
    let cluster = one_node(&["--audit-log", &log]);
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    assert_eq!(redis.run("SET before secret"), Value::ok());
    for keyspace in ["db0", "memcached", "default"] {
        cluster.run("n1", &["security", "audit", keyspace, "writes"]);
    }

    redis.pipeline(&["MSET a secret b secret", "GET a", "DEL a"]);
    redis.pipeline(&["MULTI", "GET b", "INCR b", "EXEC"]);
    redis.call(&["EVAL", "return redis.call('del', KEYS[1])", "1", "b"]);
    redis.call(&[&b"DEL"[..], b"\xff"]);
    let mut memcached = Text::connect(cluster.node("n1").memcached());
    memcached.send("delete first\r\n");
    assert_eq!(memcached.line(), "DELETED");
    http(&cluster, "PUT", "/v1/kv/default/web");
    cluster.run("n1", &["put", "grpc", "secret"]);
    let transaction = json!({
        "if": [{"key": "before", "absent": true}],
        "then": [{"delete": {"key": "then"}}],
        "else": [{"get": {"key": "read"}}, {"delete": {"key": "else"}}],
    });
    transact(&cluster, &transaction);
    cluster.run("n1", &["security", "audit", "*", "off"]);
    assert_eq!(redis.run("SET after secret"), Value::ok());
    cluster.run("n1", &["keyspace", "create", "last"]);

    let text = wait_for("the last line is written", || {
        let text = std::fs::read_to_string(&log).ok()?;
        (text.contains("\"last\"") && text.ends_with('\n')).then_some(text)
    });
    assert!(!text.contains("secret"), "{text}");
    let lines = text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
    let writes = lines.filter(|line| line["action"] == "write").map(|line| {
        assert!(line["address"].is_string() && line["user"] == "anonymous", "{line}");
        let fields = ["keyspace", "command", "key", "outcome"];
        fields.map(|field| line[field].as_str().unwrap()).join(" ")
    });
    let expected = [
        "db0 mset a ok",
        "db0 mset b ok",
        "db0 del a ok",
        "db0 incr b rejected",
        "db0 eval b ok",
        "db0 del /w== ok",
        "memcached delete first ok",
        "default put web ok",
        "default put grpc ok",
        "db0 delete else ok",
    ];
    assert_eq!(writes.collect::<Vec<_>>(), expected);
}
