//! Helpers for using the client library against nodes under test.

use std::pin::Pin;
use std::time::Duration;

use kvorum_client::{
    Client, Config, Hints, Route, ScanOptions, Timestamp, Why, WhyEntry, WhyReplica, WhyVersion,
};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::Instant;

use super::{Cluster, REQUEST_TIMEOUT, WAIT_TIMEOUT};

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    /// Takes a trait object, so that the runtime's code is not compiled again for every test.
    fn run(future: Pin<Box<dyn Future<Output = ()> + '_>>) {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(future);
    }
    let mut output = None;
    let future = Box::pin(future);
    run(Box::pin(async { output = Some(future.await) }));
    output.unwrap()
}

/// A client configuration that sends requests only to these nodes, in turn.
pub(crate) fn config(cluster: &Cluster, nodes: &[&str]) -> Config {
    let addresses = nodes.iter().map(|node| cluster.node(node).client.clone());
    Config::new(addresses).route(Route::Endpoints).timeout(REQUEST_TIMEOUT)
}

/// A lazily connected client with [`config`].
pub(crate) fn client(cluster: &Cluster, nodes: &[&str]) -> Client {
    Client::lazy(config(cluster, nodes)).unwrap()
}

/// Runs `act` for each number, with at most `concurrency` calls in flight.
pub(crate) async fn for_each<T>(
    numbers: std::ops::Range<usize>,
    concurrency: usize,
    act: impl Fn(usize) -> T,
) where
    T: Future<Output = ()> + 'static,
{
    let local = LocalSet::new();
    let mut tasks = JoinSet::new();
    for number in numbers {
        if tasks.len() == concurrency {
            local.run_until(tasks.join_next()).await.unwrap().unwrap();
        }
        tasks.spawn_local_on(act(number), &local);
    }
    while let Some(ended) = local.run_until(tasks.join_next()).await {
        ended.unwrap();
    }
}

/// The hints stored on all members. Returns `None` if a live member did not respond.
pub(crate) async fn hints(client: &Client) -> Option<Hints> {
    let hints = client.hints().await.ok()?;
    hints
        .unanswered
        .iter()
        .all(|member| member.state == "down" || member.state == "unreachable")
        .then_some(hints)
}

/// Waits until every member reports that it stores no hints.
pub(crate) async fn wait_until_no_hints(client: &Client) {
    let began = Instant::now();
    loop {
        let hints = client.hints().await;
        if hints.as_ref().is_ok_and(|hints| hints.queues.is_empty() && hints.unanswered.is_empty())
        {
            return;
        }
        assert!(began.elapsed() < WAIT_TIMEOUT, "hints remain: {hints:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Asserts that a key has `replicas` replicas, and that all store the same record.
pub(crate) fn assert_equal_replicas(key: &str, why: &Why, replicas: usize) {
    assert!(are_equal(why, replicas), "the replicas of {key} differ: {why:#?}");
}

fn are_equal(why: &Why, replicas: usize) -> bool {
    let holds_the_first = |replica: &WhyReplica| {
        let first = &why.replicas[0];
        let answered = replica.error.is_none() && replica.found;
        answered && replica.versions == first.versions && replica.context == first.context
    };
    why.replicas.len() == replicas && why.replicas.iter().all(holds_the_first)
}

/// Scans all entries with R = 1. If all other nodes are down, this is the node's local data.
pub(crate) async fn scan_one(client: &Client) -> Vec<(String, String)> {
    let mut scan = client.scan(ScanOptions::new().level(kvorum_client::Level::One));
    let mut pairs = Vec::new();
    while let Some(page) = scan.next_page().await.unwrap() {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        pairs.extend(page.rows.iter().map(|row| (text(&row.key), text(&row.versions[0].value))));
    }
    pairs
}

#[test]
fn diverging_replicas_are_detected() {
    let version = |timestamp| WhyVersion {
        actor: 1,
        timestamp: Timestamp(timestamp),
        node: Some("n1".into()),
        tombstone: false,
        expires_at_ms: None,
        expired: false,
        bytes: 3,
    };
    let replica = |name: &str| WhyReplica {
        name: name.into(),
        error: None,
        found: true,
        versions: vec![version(7)],
        context: Vec::new(),
        bytes: 3,
        hints: Vec::new(),
    };
    let equal = || {
        let mut why = Why::default();
        why.replicas = ["n1", "n2", "n3"].map(replica).to_vec();
        why
    };
    assert!(are_equal(&equal(), 3));
    assert!(!are_equal(&equal(), 6), "replicas are missing");
    let changes: [fn(&mut WhyReplica); 5] = [
        |replica| replica.error = Some("it is down".into()),
        |replica| replica.found = false,
        |replica| replica.versions.clear(),
        |replica| replica.versions[0].timestamp = Timestamp(8),
        |replica| {
            replica.context = vec![WhyEntry { actor: 1, timestamp: Timestamp(7), node: None }];
        },
    ];
    for change in changes {
        for at in 0..3 {
            let mut why = equal();
            change(&mut why.replicas[at]);
            assert!(!are_equal(&why, 3), "{why:?}");
        }
    }
}
