//! Strong keyspaces through bare gRPC calls, sessions and grpcurl.

mod calls;

use std::process::Command;

use bytes::Bytes;
use kvorum_wire::{OUTCOME_HEADER, v1};
use serde_json::Value;
use tonic::Code::{FailedPrecondition, InvalidArgument, ResourceExhausted, Unknown};
use v1::compare_and_set_request::Change;
use v1::compare_and_set_request::Condition::{IfAbsent, IfValue, IfVersion};
use v1::keyspaces_client::KeyspacesClient;
use v1::maintenance_client::MaintenanceClient;
use v1::request::Operation;
use v1::response::Result as Answer;
use v1::security_client::SecurityClient;

use crate::harness::{Cluster, assert_success, block_on, finish, missing, wait_for};
use calls::{BANK, Calls, TIMEOUT_MS, add, assert_rejected, set};

const MIB: usize = 1 << 20;

/// With two replicas on three nodes, every key has a leader, a follower and a node that forwards.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn grpc_clients_use_strong_keyspaces() {
    let mut cluster = Cluster::start(3, &["--replication", "2"]);
    let created = block_on(async { Calls::to(cluster.node("n2")).await.create_bank().await });
    assert_eq!(created.unwrap().mode, "strong");
    for node in &cluster.nodes {
        let knows = || cluster.run(&node.name, &["keyspace", "list"]).contains("strong");
        wait_for("every node knows the keyspace", || knows().then_some(()));
    }
    let identity = std::fs::read_to_string(cluster.node("n2").data().join("identity.toml"));
    assert!(identity.unwrap().contains("format = 9"));

    block_on(async {
        let mut nodes = Vec::new();
        for node in &cluster.nodes {
            nodes.push(Calls::to(node).await);
        }
        conditions_decide(&nodes).await;
        retries_return_the_first_result(&nodes).await;
        the_largest_values_are_forwarded(&nodes).await;
        a_session_has_updates(&nodes[0]).await;
        bad_updates_are_rejected(&nodes[1]).await;
        no_put_passes_for_an_update(&nodes[1]).await;
        keys_are_explained_and_traced(&nodes).await;
    });
    truncation_needs_a_quorum_of_every_partition(&mut cluster);
}

async fn conditions_decide(nodes: &[Calls]) {
    let failed = nodes[0].compare(set("k", IfValue(Bytes::new()), "a")).await.unwrap();
    assert_eq!((failed.applied(), failed.version, failed.current), (false, 0, None));
    let first = nodes[1].compare(set("k", IfAbsent(true), "a")).await.unwrap();
    assert!(first.applied() && first.expires_at.is_none());
    assert_eq!(nodes[2].get("k").await.unwrap().timestamp, first.version);
    for (node, wrong) in nodes.iter().zip([IfAbsent(true), IfValue("b".into()), IfVersion(0)]) {
        let failed = node.compare(set("k", wrong, "c")).await.unwrap();
        assert_eq!((failed.applied(), failed.version), (false, first.version));
        assert_eq!(failed.current.unwrap(), "a");
    }
    let ttl_ms = Some(3_600_000);
    let request = v1::CompareAndSetRequest { ttl_ms, ..set("k", IfValue("a".into()), "b") };
    let second = nodes[2].compare(request).await.unwrap();
    assert!(second.applied() && second.version > first.version && second.expires_at.is_some());
    assert_eq!(nodes[0].get("k").await.unwrap().expires_at, second.expires_at);
    let change = Some(Change::Delete(true));
    let delete = v1::CompareAndSetRequest { change, ..set("k", IfVersion(second.version), "") };
    assert!(nodes[0].compare(delete).await.unwrap().version > second.version);
    assert_eq!(nodes[1].get("k").await, None);
    let expired = v1::CompareAndSetRequest { expires_at: Some(1), ..set("k", IfVersion(0), "d") };
    assert!(nodes[1].compare(expired).await.unwrap().applied());
    assert_eq!(nodes[2].get("k").await, None);
}

async fn retries_return_the_first_result(nodes: &[Calls]) {
    let attempt = |id, retried_after_ms| {
        Some(v1::Attempt { id, retried_after_ms, first_asked: None, anchor: None })
    };
    let increment = |age| v1::IncrementRequest { attempt: attempt(1, age), ..add("retried", -5) };
    let swap = |age| v1::CompareAndSetRequest {
        attempt: attempt(2, age),
        ..set("retried", IfValue("-5".into()), "7")
    };
    let first = nodes[0].increment(increment(None)).await.unwrap();
    let second = nodes[0].compare(swap(None)).await.unwrap();
    for node in nodes {
        let again = node.increment(increment(Some(10))).await.unwrap();
        assert_eq!((again.value(), again.version), (-5, first.version));
        let again = node.compare(swap(Some(10))).await.unwrap();
        assert_eq!((again.applied(), again.version), (true, second.version));
    }
    assert_eq!(nodes[1].get("retried").await.unwrap().value, "7");
}

async fn the_largest_values_are_forwarded(nodes: &[Calls]) {
    let mut condition = IfAbsent(true);
    for (byte, node) in (0..).zip(nodes.iter().chain(nodes)) {
        let value = Bytes::from(vec![byte; MIB - 1]);
        assert!(node.compare(set("L", condition, value.clone())).await.unwrap().applied());
        let failed = node.compare(set("L", IfAbsent(true), "")).await.unwrap();
        assert!(failed.current.unwrap() == value);
        condition = IfValue(value);
    }
    let too_large = nodes[0].compare(set("L", condition, vec![0; MIB])).await;
    assert_rejected(too_large, InvalidArgument, "bytes");
    let too_large = nodes[0].compare(set("L", IfValue(vec![0; MIB + 1].into()), "")).await;
    assert_rejected(too_large, InvalidArgument, "the expected value has 1048577 bytes");
}

async fn a_session_has_updates(node: &Calls) {
    let (asked_ms, timeout_ms) = (Some(-60_000), 200);
    let late = [
        Operation::Increment(v1::IncrementRequest { asked_ms, timeout_ms, ..add("hot", 1000) }),
        Operation::CompareAndSet(v1::CompareAndSetRequest {
            asked_ms,
            timeout_ms,
            ..set("late", IfVersion(0), "")
        }),
    ];
    let increments = vec![Operation::Increment(add("hot", 1)); 100];
    let locks = vec![Operation::CompareAndSet(set("lock", IfAbsent(true), "mine")); 10];
    let operations = (0..).zip([&late[..], &increments, &locks].concat());
    let requests = operations.map(|(id, it)| v1::Request { id, operation: Some(it) }).collect();
    let message = tokio_stream::once(v1::SessionRequest { requests });
    let mut session = node.kv().session(message).await.unwrap().into_inner();
    let (mut sums, mut locked, mut rejected) = (Vec::new(), Vec::new(), Vec::new());
    while let Some(message) = session.message().await.unwrap() {
        for v1::Response { id, result } in message.responses {
            match result.unwrap() {
                Answer::Increment(it) => sums.push(it.value()),
                Answer::CompareAndSet(it) => locked.push(it.applied()),
                Answer::Error(it) if it.kind() == v1::error::Kind::Rejected => rejected.push(id),
                other => panic!("{other:?}"),
            }
        }
    }
    sums.sort_unstable();
    rejected.sort_unstable();
    assert_eq!((sums, rejected), ((1..=100).collect(), vec![0, 1]));
    assert_eq!((locked.len(), locked.iter().filter(|it| **it).count()), (10, 1));
}

async fn bad_updates_are_rejected(node: &Calls) {
    let good = || set("bad", IfAbsent(true), "v");
    let delete = Some(Change::Delete(true));
    for (request, words) in [
        (v1::CompareAndSetRequest { condition: None, ..good() }, "no condition"),
        (set("bad", IfAbsent(false), "v"), "no condition"),
        (v1::CompareAndSetRequest { change: None, ..good() }, "no change"),
        (v1::CompareAndSetRequest { change: Some(Change::Delete(false)), ..good() }, "no change"),
        (v1::CompareAndSetRequest { change: delete, ttl_ms: Some(1), ..good() }, "a delete takes"),
        (set("", IfAbsent(true), "v"), "the key is empty"),
    ] {
        assert_rejected(node.compare(request).await, InvalidArgument, words);
    }
    let elsewhere = v1::CompareAndSetRequest { keyspace: String::new(), ..good() };
    assert_rejected(node.compare(elsewhere).await, FailedPrecondition, "need a strong keyspace");
    assert_rejected(node.increment(add("lock", 1)).await, FailedPrecondition, "not a decimal");
    assert_rejected(node.increment(add("hot", i64::MAX)).await, FailedPrecondition, "does not fit");
    assert_eq!((node.get("bad").await, node.get("late").await), (None, None));
}

async fn no_put_passes_for_an_update(node: &Calls) {
    // How nodes encode an increment by 1.
    let context = Bytes::from_static(&[0xf5, 0, 5, 0, 0, 0, 0, 0, 0, 0, 1]);
    let put = v1::PutRequest { key: "hot".into(), context: context.clone(), ..Default::default() };
    assert_rejected(node.kv().put(put.clone()).await, InvalidArgument, "context is malformed");
    let put = v1::PutRequest { keyspace: BANK.into(), ..put };
    assert_rejected(node.kv().put(put).await, InvalidArgument, "takes no causal context");
    let (keyspace, key) = (BANK.into(), "hot".into());
    let delete = v1::DeleteRequest { keyspace, key, context, ..Default::default() };
    assert_rejected(node.kv().delete(delete).await, InvalidArgument, "takes no causal context");
    assert_eq!(node.get("hot").await.unwrap().value, "100");
}

async fn keys_are_explained_and_traced(nodes: &[Calls]) {
    let mut ballots = Vec::new();
    for node in nodes {
        for value in [Some("v".into()), None] {
            let (keyspace, key) = (BANK.into(), "traced".into());
            let request = v1::TraceRequest { keyspace, key, value, timeout_ms: TIMEOUT_MS };
            let trace = MaintenanceClient::new(node.0.clone()).trace(request).await.unwrap();
            let v1::TraceResponse { steps, error, .. } = trace.into_inner();
            let has = |event| steps.iter().any(|step| step.event() == event);
            assert!(has(v1::TraceEvent::HandedOn) || has(v1::TraceEvent::Answered), "{steps:?}");
            assert!(has(v1::TraceEvent::Done) && error.is_none(), "{error:?}");
        }
        let (keyspace, key) = (BANK.into(), "traced".into());
        let request = v1::WhyRequest { keyspace, key, timeout_ms: TIMEOUT_MS };
        let why = node.admin().why(request).await.unwrap().into_inner();
        let [first, second] = &why.replicas[..] else { panic!("{why:?}") };
        assert!(why.mode == "strong" && first.ballot == second.ballot, "{why:?}");
        let ballot = first.ballot.unwrap();
        let leader = &why.place.as_ref().unwrap().replicas[ballot.replica as usize];
        assert_eq!(first.versions[0].node, *leader);
        ballots.push((ballot.set_version, ballot.round, ballot.replica, ballot.counter));
    }
    assert!(ballots.is_sorted_by(|a, b| a < b), "{ballots:?}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn grpcurl_shows_every_result() {
    if Command::new("grpcurl").arg("-version").output().is_err() {
        missing("grpcurl");
    }
    let cluster = Cluster::start(1, &[]);
    cluster.run("n1", &["keyspace", "create", BANK, "--mode", "strong"]);
    let node = cluster.node("n1");
    let call = |method: &str, fields: &str| -> Value {
        let request =
            format!(r#"{{"keyspace": "bank", "key": "Zw==", "timeout_ms": 50000{fields}}}"#);
        let mut command = Command::new("grpcurl");
        command.args(["-plaintext", "-d", &request, &node.client]);
        command.arg(format!("kvorum.v1.Strong/{method}"));
        let output = finish(command);
        assert_success(&output, request);
        serde_json::from_slice(&output.stdout).unwrap()
    };
    assert_eq!(call("Increment", "")["value"], "1");
    let zero = call("Increment", r#", "amount": -1"#);
    assert_eq!(zero["value"], "0");
    let failed = call("CompareAndSet", r#", "if_absent": true, "set": "dg==""#);
    assert!(failed["applied"] == false && failed["current"] == "MA==", "{failed}");
    let delete = format!(r#", "if_version": {}, "delete": true"#, zero["version"]);
    assert_eq!(call("CompareAndSet", &delete)["applied"], true);
}

fn truncation_needs_a_quorum_of_every_partition(cluster: &mut Cluster) {
    let truncate = async |node: &Calls, timeout_ms| {
        let request = v1::TruncateKeyspacesRequest { names: vec![BANK.into()], timeout_ms };
        KeyspacesClient::new(node.0.clone()).truncate_keyspaces(request).await
    };
    block_on(async {
        let node = Calls::to(cluster.node("n1")).await;
        let before = node.get("hot").await.unwrap().timestamp;
        truncate(&node, TIMEOUT_MS).await.unwrap();
        let after = node.increment(add("hot", 1)).await.unwrap();
        assert!(after.value() == 1 && after.version > before, "{after:?}");
    });
    cluster.node_mut("n3").kill();
    let status = wait_for("the remaining voters agree in time", || {
        let outcome =
            block_on(async { truncate(&Calls::to(cluster.node("n1")).await, 1000).await });
        Some(outcome.unwrap_err()).filter(|it| it.message().contains("truncation is agreed"))
    });
    assert!(status.code() == Unknown && status.message().ends_with("n3"), "{status}");
    assert_eq!(status.metadata().get(OUTCOME_HEADER).unwrap(), "indeterminate");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn updates_are_audited_and_charged_for_the_expected_value() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.log");
    let mut cluster = Cluster::start(1, &["--audit-log", log.to_str().unwrap()]);
    let node = cluster.node("n1");
    let create = || block_on(async { Calls::to(node).await.create_bank().await.ok() });
    wait_for("the keyspace is created", create);
    block_on(async {
        let node = Calls::to(node).await;
        let (mut security, timeout_ms) = (SecurityClient::new(node.0.clone()), TIMEOUT_MS);
        let audit = v1::SetAuditRequest { keyspaces: BANK.into(), enabled: true, timeout_ms };
        security.set_audit(audit).await.unwrap();
        for _ in 0..2 {
            node.compare(set("k", IfAbsent(true), "v")).await.unwrap();
        }
        node.increment(add("n", 1)).await.unwrap();
        node.increment(add("k", 1)).await.unwrap_err();

        let (user, bytes_per_second) = ("anonymous".into(), Some(1024));
        let limits =
            v1::SetLimitsRequest { user, bytes_per_second, timeout_ms, ..Default::default() };
        security.set_limits(limits).await.unwrap();
        node.compare(set("k", IfValue(vec![0; MIB].into()), "v")).await.unwrap();
        assert_rejected(node.increment(add("n", 1)).await, ResourceExhausted, "rate limit");
    });
    assert_eq!(cluster.node_mut("n1").process.take().unwrap().interrupt(), Some(0));
    let text = std::fs::read_to_string(log).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let updates: Vec<_> = lines
        .filter(|line| line["action"] == "cas" || line["action"] == "increment")
        .filter(|line| line["outcome"] != "rate_limited")
        .map(|line| ["action", "outcome"].map(|it| line[it].as_str().unwrap()).join(" "))
        .collect();
    let expected = ["cas ok", "cas rejected", "increment ok", "increment rejected", "cas rejected"];
    assert_eq!(updates, expected);
}
