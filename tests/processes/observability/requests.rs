//! The request metrics and the slow-request log. Those of the Redis port are in `redis/metrics.rs`.

use std::collections::BTreeMap;

use kvorum_wire::v1;
use serde_json::Value;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use v1::kv_client::KvClient;

use crate::harness::{Cluster, Node, Process, assert_success, binary, block_on, finish, wait_for};

/// The counts that are not 0, by keyspace, operation and outcome, joined with spaces.
pub(crate) fn requests(node: &Node) -> BTreeMap<String, u64> {
    let text = node.http("/metrics");
    let series = text.lines().filter(|line| line.starts_with("kvorum_requests_total{"));
    let parse = |line: &str| {
        let labels: Vec<&str> = line.split('"').skip(1).step_by(2).collect();
        (labels.join(" "), line.rsplit(' ').next().unwrap().parse().unwrap())
    };
    series.map(parse).filter(|(_, count)| *count > 0).collect()
}

pub(crate) fn counts(expected: &[(&str, u64)]) -> BTreeMap<String, u64> {
    expected.iter().map(|(labels, count)| ((*labels).to_owned(), *count)).collect()
}

fn get(keyspace: &str) -> v1::GetRequest {
    v1::GetRequest {
        keyspace: keyspace.to_owned(),
        key: "secret-key".into(),
        timeout_ms: 60_000,
        ..Default::default()
    }
}

fn put(key: &'static str) -> v1::PutRequest {
    v1::PutRequest {
        key: key.into(),
        value: "secret-value".into(),
        timeout_ms: 60_000,
        ..Default::default()
    }
}

async fn send_calls(node: &Node) {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
    let mut kv = KvClient::new(endpoint.connect().await.unwrap());
    kv.put(put("secret-key")).await.unwrap();
    kv.get(get("")).await.unwrap();
    assert_eq!(kv.get(get("made-up")).await.unwrap_err().code(), Code::InvalidArgument);
    kv.batch_put(v1::BatchPutRequest { puts: ["a", "b", ""].map(put).to_vec() }).await.unwrap();
    kv.delete(v1::DeleteRequest { key: "a".into(), ..Default::default() }).await.unwrap();
    kv.batch_get(v1::BatchGetRequest { gets: vec![get("default"); 1000] }).await.unwrap();

    let mut stranger = Request::new(get(""));
    stranger.metadata_mut().insert("authorization", "Bearer kvorum_wrong".parse().unwrap());
    assert_eq!(kv.get(stranger).await.unwrap_err().code(), Code::Unauthenticated);

    let operation = Some(v1::request::Operation::Get(get("counters")));
    let requests = vec![v1::Request { id: 1, operation }];
    let session = kv.session(tokio_stream::once(v1::SessionRequest { requests })).await;
    let mut responses = session.unwrap().into_inner();
    while responses.message().await.unwrap().is_some() {}
}

#[test]
fn every_request_is_counted_timed_and_logged_if_it_is_slow() {
    let flags = ["--partitions", "4", "--slow-request", "0s", "--log-format", "json"];
    let cluster = Cluster::start(1, &flags);
    let node = cluster.node("n1");
    let run = |arguments: &str| cluster.run("n1", &arguments.split(' ').collect::<Vec<_>>());
    run("keyspace create counters --mode strong");
    let failures = r#"keyspace="counters",operation="put",outcome="indeterminate""#;
    let series = || node.metric_with("kvorum_requests_total", failures);
    assert_eq!(wait_for("the keyspace has its series", series), 0.0);
    // With a user, a wrong token is no longer ignored.
    let token = run("user create reader --read counters");

    block_on(send_calls(node));
    run("-k counters cas name --absent --set text");
    assert!(!cluster.kvctl("n1", &["-k", "counters", "incr", "name"]).status.success());
    let mut denied = binary("kvctl");
    denied.args(["-e", &node.client, "put", "k", "v"]).env("KVORUM_TOKEN", token.trim());
    assert_eq!(finish(denied).status.code(), Some(4));

    let mut counted = requests(node);
    let all: u64 = counted.values().sum();
    // `kvctl` tries again while the key has no leader yet.
    counted.remove("counters cas rejected");
    let expected = [
        ("counters cas ok", 1),
        ("counters get ok", 1),
        ("counters increment invalid", 1),
        ("default delete ok", 1),
        ("default get ok", 1001),
        ("default put invalid", 1),
        ("default put ok", 3),
        ("default put rejected", 1),
        ("other get invalid", 1),
        ("other get rejected", 1),
    ];
    assert_eq!(counted, counts(&expected));
    assert_eq!(node.metric("kvorum_request_duration_seconds_count"), all as f64);
    assert_eq!(node.metric("kvorum_slow_requests_total"), all as f64);
    assert_buckets_are_cumulative(node, "kvorum_request_duration_seconds", r#"operation="put""#);
    assert_buckets_are_cumulative(node, "kvorum_phase_seconds", r#"phase="write""#);

    let log = node.log();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("slow request")).collect();
    assert!((10..1000).contains(&lines.len()), "{} lines", lines.len());
    assert!(!log.contains("secret-") && !log.contains("made-up"), "{log}");
    let line: Value = serde_json::from_str(lines[0]).unwrap();
    let fields = line.get("fields").unwrap_or(&line);
    let named = ["operation", "keyspace", "outcome", "user"].map(|it| fields[it].as_str().unwrap());
    assert_eq!(named, ["put", "default", "ok", "anonymous"]);
    assert!(fields["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
    assert!(fields["duration_ms"].as_f64().unwrap() > 0.0 && fields["suppressed"] == 0, "{line}");

    for way in ["received", "sent"] {
        assert!(node.metric_with("kvorum_network_bytes_total", way).unwrap() > 100.0, "{way}");
    }
    assert!(node.metric("process_cpu_seconds_total") > 0.0);
    assert!(node.metric("process_start_time_seconds") > 1.7e9);
    wait_for("the clients have gone, and the keyspace is measured", || {
        let gauges = ["kvorum_sessions", "kvorum_requests_in_flight"].map(|it| node.metric(it));
        let connections = node.metric_with("kvorum_connections", "client")?;
        let bytes = node.metric_with("kvorum_keyspace_bytes", "default")?;
        (gauges == [0.0; 2] && connections == 0.0 && bytes > 0.0).then_some(())
    });
}

/// `histogram_quantile` needs rising counts, and a last bucket `+Inf` that has all requests.
fn assert_buckets_are_cumulative(node: &Node, name: &str, label: &str) {
    let (text, prefix) = (node.http("/metrics"), format!("{name}_bucket{{"));
    let buckets: Vec<&str> =
        text.lines().filter(|line| line.starts_with(&prefix) && line.contains(label)).collect();
    let value = |line: &&str| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
    assert!(buckets.iter().map(value).is_sorted(), "{buckets:#?}");
    let last = buckets.last().unwrap();
    let is_count = |line: &&str| line.starts_with(&format!("{name}_count")) && line.contains(label);
    assert!(last.contains(r#"le="+Inf""#), "{last}");
    assert_eq!(value(last), value(&text.lines().find(is_count).unwrap()));
}

/// The counts of the surviving nodes, by the names that a history has for operations and outcomes.
fn as_history(cluster: &Cluster) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::new();
    for (labels, count) in ["n1", "n2"].iter().flat_map(|name| requests(cluster.node(name))) {
        let function = if labels.starts_with("default put") { "write" } else { "read" };
        let end = match labels.rsplit(' ').next().unwrap() {
            "ok" => "ok",
            "indeterminate" => "info",
            _ => "fail",
        };
        *sums.entry(format!("{function} {end}")).or_default() += count;
    }
    sums
}

/// Counts die with their node, and a retry is a further request, so `kvbench` connects only to the
/// nodes that survive, and does not retry. Writes need all replicas, so they fail after the kill.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_counters_match_the_totals_of_kvbench_while_a_node_is_killed() {
    let mut cluster = Cluster::start(3, &["--engine", "memory", "--partitions", "8"]);
    let endpoints = format!("{},{}", cluster.node("n1").client, cluster.node("n2").client);
    let kvbench = |arguments: &str| {
        let mut command = binary("kvbench");
        command.args(arguments.split(' ')).args(["-e", &endpoints, "--records", "100"]);
        command.args(["--value-size", "100"]);
        command
    };
    assert_success(&finish(kvbench("load")), "load");
    let before = as_history(&cluster);
    let history = cluster.path("history.jsonl");
    let mut run = kvbench(
        "run --workload a -w all --no-retries --connections 2 --clients 8 --rate 400 --warm-up 0s \
         --duration 10m --timeout 30s --force",
    );
    run.arg("--record").arg(&history);
    let run = Process::start("kvbench", run);
    let since_load = |cluster: &Cluster| {
        let mut sums = as_history(cluster);
        sums.iter_mut().for_each(|(name, count)| *count -= before.get(name).unwrap_or(&0));
        sums
    };
    let wait_for_many = |cluster: &Cluster, name: &str| {
        wait_for(name, || since_load(cluster).get(name).filter(|count| **count > 100).map(drop));
    };
    wait_for_many(&cluster, "write ok");
    assert!(cluster.node("n1").metric("kvorum_sessions") >= 1.0);
    cluster.node_mut("n3").kill();
    wait_for_many(&cluster, "write fail");
    run.interrupt();

    let mut totals = BTreeMap::new();
    for line in std::fs::read_to_string(history).unwrap().lines() {
        let event: Value = serde_json::from_str(line).unwrap();
        if let (Some(function), Some(end)) = (event["f"].as_str(), event["type"].as_str())
            && end != "invoke"
        {
            *totals.entry(format!("{function} {end}")).or_default() += 1;
        }
    }
    // `kvbench` reads each record first, and enters what it finds into the history as a write.
    *totals.get_mut("write ok").unwrap() -= 100;
    *totals.get_mut("read ok").unwrap() += 100;
    assert_eq!(since_load(&cluster), totals);

    let node = cluster.node("n1");
    let down = || node.metric_with("kvorum_health_problems", "node_down");
    wait_for("the health has the killed node", || (down() == Some(1.0)).then_some(()));
    let gauges = ["ready", "partitions", "partitions_without_quorum", "rebalance_moves"];
    wait_for("every partition has a quorum", || {
        let values = gauges.map(|name| node.metric(&format!("kvorum_{name}")));
        (values == [1.0, 8.0, 0.0, 0.0]).then_some(())
    });
    cluster.node_mut("n2").kill();
    wait_for("no partition has a quorum", || {
        (cluster.node("n1").metric("kvorum_partitions_without_quorum") == 8.0).then_some(())
    });
    let status = cluster.run("n1", &["status"]);
    assert!(status.starts_with("8 of 8 partitions have no quorum for reads or writes"), "{status}");
}
