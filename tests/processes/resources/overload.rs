//! An overloaded node rejects excess requests immediately, and serves normally afterwards.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kvorum_wire::v1;
use rustix::process::Signal;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use v1::kv_client::KvClient;
use v1::request::Operation;

use crate::harness::{Cluster, WAIT_TIMEOUT, block_on};

/// More than a node with the minimum memory admits concurrently, which is about 4,000 entries of
/// the maximum size.
const REQUESTS: u64 = 12_000;
const REQUESTS_OF_MESSAGE: u64 = 500;
const SESSIONS: u64 = 3;

/// A put with W = 3, which stays in flight while one replica is paused.
fn put(id: u64) -> v1::Request {
    let all = v1::Level { level: Some(v1::level::Level::Number(3)) };
    let key = format!("key-{id}").into();
    let put = v1::PutRequest {
        key,
        value: vec![b'v'; 100].into(),
        level: Some(all),
        timeout_ms: 30_000,
        ..Default::default()
    };
    v1::Request { id, operation: Some(Operation::Put(put)) }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_overloaded_node_sheds_load_and_recovers() {
    assert_sheds_load_and_recovers(Duration::MAX);
}

/// The rejections, and later the recovery, must each take less than `bound`.
fn assert_sheds_load_and_recovers(bound: Duration) {
    let mut cluster = Cluster::start(3, &["--memory", "64MiB", "--partitions", "16"]);
    cluster.run("n1", &["put", "k", "v", "-w", "all"]);
    let address = format!("http://{}", cluster.node("n1").client);
    block_on(async {
        let mut sessions = Vec::new();
        for _ in 0..SESSIONS {
            let channel = Endpoint::from_shared(address.clone()).unwrap().connect().await.unwrap();
            let (requests, stream) = mpsc::channel(64);
            let answers = KvClient::new(channel)
                .session(ReceiverStream::new(stream))
                .await
                .unwrap()
                .into_inner();
            sessions.push((requests, answers));
        }
        let messages: Vec<_> = (0..REQUESTS)
            .step_by(REQUESTS_OF_MESSAGE as usize)
            .map(|first| (first..first + REQUESTS_OF_MESSAGE).map(put).collect())
            .collect();
        // As late as possible: puts wait for n3 only until it is declared down.
        cluster.node_mut("n3").process().signal(Signal::STOP);
        for (requests, (sender, _)) in messages.into_iter().zip(sessions.iter().cycle()) {
            sender.send(v1::SessionRequest { requests }).await.unwrap();
        }
        let asked = Instant::now();
        let mut answered: BTreeMap<u64, Option<v1::error::Kind>> = BTreeMap::new();
        let mut is_held = true;
        while answered.len() < REQUESTS as usize {
            for (_, answers) in &mut sessions {
                // A session without responses must not block reading from the others.
                let printed =
                    tokio::time::timeout(Duration::from_millis(20), answers.message()).await;
                let Ok(message) = printed else { continue };
                for response in message.unwrap().expect("the session should stay open").responses {
                    let kind = match response.result.unwrap() {
                        v1::response::Result::Error(error) => Some(error.kind()),
                        _ => None,
                    };
                    assert!(
                        answered.insert(response.id, kind).is_none(),
                        "request {} got two responses",
                        response.id
                    );
                }
            }
            assert!(
                asked.elapsed() < WAIT_TIMEOUT,
                "only {} of {REQUESTS} requests got a response",
                answered.len()
            );
            let refused = answered
                .values()
                .filter(|kind| **kind == Some(v1::error::Kind::Overloaded))
                .count();
            if is_held && refused as u64 > REQUESTS / 4 {
                assert!(asked.elapsed() < bound, "the rejections took {:?}", asked.elapsed());
                // These did not wait for room, since no admitted put can succeed without n3.
                cluster.node_mut("n3").process().signal(Signal::CONT);
                is_held = false;
            }
        }
        let mut counts = BTreeMap::new();
        for kind in answered.values() {
            *counts.entry(kind.map_or("done", |kind| kind.as_str_name())).or_insert(0) += 1;
        }
        eprintln!("all responses arrived within {:?}: {counts:?}", asked.elapsed());
        assert!(!is_held, "the node rejected too few requests: {counts:?}");
    });
    // The overload has no lasting effect.
    let began = Instant::now();
    cluster.wait_until_up(3);
    for node in ["n1", "n2", "n3"] {
        assert_eq!(cluster.run(node, &["get", "k", "--timeout", "1m"]), "v\n");
        cluster.run(node, &["put", "k", "v", "--timeout", "1m"]);
    }
    assert!(began.elapsed() < bound, "the recovery took {:?}", began.elapsed());
}

/// Time bounds, which need an idle machine.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn rejections_and_the_recovery_take_under_ten_seconds() {
        assert_sheds_load_and_recovers(Duration::from_secs(10));
    }
}
