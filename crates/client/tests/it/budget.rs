//! The retry budget that all calls of a client share.

use std::time::Duration;

use kvorum_client::{Client, Config, Error, Route};
use kvorum_wire::v1::error::Kind;

use crate::fake::{Fake, error, unused_address};

fn client<'a>(endpoints: impl IntoIterator<Item = &'a String>) -> Client {
    // Longer than the total backoff of one call.
    let config = Config::new(endpoints).timeout(Duration::from_secs(20)).retry_reserve(10);
    Client::lazy(config.route(Route::Endpoints)).unwrap()
}

#[tokio::test]
async fn retries_are_limited_to_the_reserve_plus_a_tenth_of_calls() {
    let fake = Fake::start(|_| error(Kind::Overloaded)).await;
    let client = client([&fake.address]);
    for call in 0..100 {
        let failed = client.clone().put("key", "value").await.unwrap_err();
        assert!(matches!(failed, Error::Overloaded { .. }), "{failed}");
        if call == 0 {
            assert_eq!(fake.log().count(), 1 + 10, "the reserve");
        }
    }
    // The first call earned nothing, because the bucket was full.
    assert_eq!(fake.log().count(), 100 + 10 + 9);
}

#[tokio::test]
async fn read_retries_after_timeouts_are_charged_too() {
    let fakes = [
        Fake::start(|_| error(Kind::TimedOut)).await,
        Fake::start(|_| error(Kind::TimedOut)).await,
    ];
    let client = client(fakes.iter().map(|fake| &fake.address));
    for _ in 0..20 {
        client.get("key").await.unwrap_err();
    }
    let asked: usize = fakes.iter().map(|fake| fake.log().count()).sum();
    assert_eq!(asked, 20 + 10 + 1);
}

#[tokio::test]
async fn a_rejected_request_moves_to_each_other_node_for_free() {
    let fakes = [
        Fake::start(|_| error(Kind::Rejected)).await,
        Fake::start(|_| error(Kind::Rejected)).await,
    ];
    let client = client(fakes.iter().map(|fake| &fake.address));
    for _ in 0..30 {
        client.put("key", "value").await.unwrap_err();
    }
    // The budget has paid for 12 attempts in further rounds.
    assert_eq!(fakes.map(|fake| fake.log().count()), [36, 36]);
}

#[tokio::test]
#[ignore = "cargo xtask ci runs it"]
async fn each_client_has_a_separate_budget() {
    let fake = Fake::start(|_| error(Kind::Overloaded)).await;
    for client in [client([&fake.address]), client([&fake.address])] {
        client.put("key", "value").await.unwrap_err();
    }
    assert_eq!(fake.log().count(), 2 * (1 + 10));
}

#[tokio::test]
async fn unreachable_nodes_are_not_charged() {
    let fake = Fake::healthy().await;
    let dead = [unused_address().await, unused_address().await, unused_address().await];
    let client = client(dead.iter().chain([&fake.address]));
    for _ in 0..50 {
        client.put("key", "value").await.unwrap();
    }
    fake.script(|_| error(Kind::Overloaded));
    client.put("key", "value").await.unwrap_err();
    assert_eq!(fake.log().count(), 50 + 1 + 10, "the budget was still full");
}
