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

use crate::harness::{Cluster, block_on};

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
fn an_overloaded_node_sheds_load_and_recovers() {
    let mut cluster = Cluster::start(3, &["--memory", "64MiB"]);
    cluster.run("n1", &["put", "k", "v", "-w", "all"]);
    cluster.node_mut("n3").process().signal(Signal::STOP);
    let address = format!("http://{}", cluster.node("n1").client);
    block_on(async {
        let mut sessions = Vec::new();
        for session in 0..SESSIONS {
            let channel = Endpoint::from_shared(address.clone()).unwrap().connect().await.unwrap();
            let (requests, stream) = mpsc::channel(64);
            let answers = KvClient::new(channel)
                .session(ReceiverStream::new(stream))
                .await
                .unwrap()
                .into_inner();
            let share = REQUESTS / SESSIONS;
            for first in
                (session * share..(session + 1) * share).step_by(REQUESTS_OF_MESSAGE as usize)
            {
                let asked = (first..first + REQUESTS_OF_MESSAGE).map(put).collect();
                requests.send(v1::SessionRequest { requests: asked }).await.unwrap();
            }
            sessions.push((requests, answers));
        }
        let asked = Instant::now();
        let mut answered: BTreeMap<u64, Option<v1::error::Kind>> = BTreeMap::new();
        let mut refused_within = None;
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
                    if kind == Some(v1::error::Kind::Overloaded) {
                        refused_within.get_or_insert(asked.elapsed());
                    }
                }
            }
            assert!(
                asked.elapsed() < Duration::from_secs(50),
                "only {} of {REQUESTS} requests got a response",
                answered.len()
            );
            let refused = answered
                .values()
                .filter(|kind| **kind == Some(v1::error::Kind::Overloaded))
                .count();
            if is_held && refused as u64 > REQUESTS / 4 {
                eprintln!(
                    "{refused} were rejected within {:?}, the first within {refused_within:?}",
                    asked.elapsed()
                );
                assert!(
                    asked.elapsed() < Duration::from_secs(10),
                    "the rejections took {:?}",
                    asked.elapsed()
                );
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
    for node in ["n1", "n2", "n3"] {
        assert_eq!(cluster.run(node, &["get", "k"]), "v\n");
        cluster.run(node, &["put", "k", "v"]);
    }
    assert!(began.elapsed() < Duration::from_secs(10), "later requests took {:?}", began.elapsed());
}
