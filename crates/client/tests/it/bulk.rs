//! Bulk requests have their own sessions, and their waiting does not affect other calls.

use std::time::Duration;

use kvorum_client::{Client, Config, Error, PutOptions, Route};
use kvorum_wire::v1::error::Kind;

use crate::fake::{Fake, Reply, done, error};

fn client_of(fakes: &[&Fake]) -> Client {
    let config = Config::new(fakes.iter().map(|fake| &fake.address)).route(Route::Endpoints);
    Client::lazy(config.retry_reserve(1)).unwrap()
}

#[tokio::test]
async fn bulk_handles_share_a_marked_session_beside_the_normal_one() {
    let fake = Fake::healthy().await;
    let client = client_of(&[&fake]);
    let sessions = || {
        let log = fake.log();
        (log.sessions, log.bulk_sessions)
    };
    client.bulk().put("key", "value").await.unwrap();
    client.bulk().in_keyspace("other").get("key").await.unwrap();
    assert_eq!(sessions(), (1, 1));
    client.get("key").await.unwrap();
    assert_eq!(sessions(), (2, 1));
}

#[tokio::test]
async fn a_node_at_which_a_bulk_request_waits_keeps_its_normal_requests() {
    let (first, second) = (Fake::healthy().await, Fake::healthy().await);
    let client = client_of(&[&first, &second]);
    for _ in 0..20 {
        client.put("key", "value").await.unwrap();
    }
    first.script(|_| Reply::Silence);
    second.script(|_| Reply::Silence);
    let options = PutOptions::new().timeout(Duration::from_millis(500));
    let waited = client.bulk().put_with("key", "value", &options).await;
    assert!(matches!(waited, Err(Error::Indeterminate { .. })), "{waited:?}");

    let busy = if first.log().bulk_sessions > 0 { &first } else { &second };
    first.script(|operation| Reply::Answer(done(operation)));
    second.script(|operation| Reply::Answer(done(operation)));
    let before = busy.log().count();
    for _ in 0..4 {
        client.put("key", "value").await.unwrap();
    }
    assert!(busy.log().count() > before);
}

#[tokio::test]
async fn a_bulk_read_leaves_a_frozen_node_long_before_its_timeout() {
    let (frozen, healthy) = (Fake::healthy().await, Fake::healthy().await);
    let config = Config::new([&frozen.address, &healthy.address]).route(Route::InOrder);
    let bulk = Client::lazy(config.timeout(Duration::from_secs(100))).unwrap().bulk();
    frozen.pause();
    tokio::time::timeout(Duration::from_secs(10), bulk.get("key")).await.unwrap().unwrap();
    assert_eq!(healthy.log().count(), 1);
}

#[tokio::test]
async fn overloaded_bulk_requests_leave_the_others_their_retries() {
    let fake = Fake::start(|_| error(Kind::Overloaded)).await;
    let client = client_of(&[&fake]);
    let refused = client.bulk().get("key").await;
    assert!(matches!(refused, Err(Error::Overloaded { .. })), "{refused:?}");
    assert_eq!(fake.log().count(), 2, "the bulk budget has one retry");
    client.get("key").await.unwrap_err();
    assert_eq!(fake.log().count(), 4, "so has the normal one");
}
