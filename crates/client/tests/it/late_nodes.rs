//! Calls leave a node that is frozen, slow or not ready.

use std::time::Duration;

use kvorum_client::{Client, Config, Route};
use kvorum_wire::v1::error::Kind;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::fake::{Fake, Reply, done, error};

/// A client with next to no retry budget, which has learned how quickly two healthy nodes respond.
async fn trained() -> (Client, [Fake; 2]) {
    let fakes = [Fake::healthy().await, Fake::healthy().await];
    let config = Config::new(fakes.iter().map(|fake| &fake.address)).route(Route::Endpoints);
    let client = Client::lazy(config.retry_reserve(1)).unwrap();
    for _ in 0..20 {
        client.get("key").await.unwrap();
    }
    (client, fakes)
}

#[tokio::test]
async fn reads_leave_a_frozen_node_and_later_writes_avoid_it() {
    let (client, [frozen, _healthy]) = trained().await;
    frozen.pause();
    let started = Instant::now();
    let mut reads = JoinSet::new();
    for client in vec![client.clone(); 40] {
        reads.spawn(async move { client.get("key").await.unwrap() });
    }
    reads.join_all().await;
    assert!(
        started.elapsed() < Duration::from_millis(250),
        "{:?} of the test's clock",
        started.elapsed()
    );
    let before = frozen.log().count();
    for _ in 0..10 {
        client.put("key", "value").await.unwrap();
    }
    assert_eq!(frozen.log().count(), before);
}

#[tokio::test]
async fn a_read_returns_to_a_silent_node_if_no_other_succeeds() {
    let (client, [silent, rejecting]) = trained().await;
    let mut is_first = true;
    silent.pause();
    silent.script(move |operation| match std::mem::take(&mut is_first) {
        true => Reply::Silence,
        false => Reply::Answer(done(operation)),
    });
    rejecting.script(|_| error(Kind::Rejected));
    for _ in 0..2 {
        client.get("key").await.unwrap();
    }
}

#[tokio::test]
async fn a_rejecting_node_is_probed_and_gets_requests_again_after_a_second() {
    let (client, [starting, _healthy]) = trained().await;
    starting.script(|_| error(Kind::Rejected));
    let before = starting.log().count();
    for _ in 0..10 {
        client.put("key", "value").await.unwrap();
    }
    assert_eq!(starting.log().count(), before + 1);
    assert!(starting.log().probes > 0);

    starting.script(|operation| Reply::Answer(done(operation)));
    sleep(Duration::from_millis(1000)).await;
    for _ in 0..10 {
        client.put("key", "value").await.unwrap();
    }
    assert_eq!(starting.log().count(), before + 1 + 5);
}
