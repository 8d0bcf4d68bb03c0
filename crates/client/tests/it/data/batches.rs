//! Batches, and handles of keyspaces.

use std::time::Duration;

use kvorum_client::{Bytes, DeleteOptions, Error, GetOptions, Level, PutOptions};
use kvorum_wire::v1::error::Kind;
use kvorum_wire::v1::request::Operation;

use super::store::{Store, client, node};
use crate::fake::{Fake, Reply, error};

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("key{number}")).collect()
}

#[tokio::test]
async fn a_batch_has_a_result_for_each_key_in_order_and_outlasts_failures() {
    let mut store = Store::default();
    let fake = Fake::start(move |operation| match operation {
        Operation::Put(put) if put.key.ends_with(b"7") => error(Kind::Rejected),
        _ => store.apply(operation),
    })
    .await;
    fake.answer_in_reverse();
    let (client, keys) = (client(&fake), keys(200));
    // A task, to show that the futures are `Send` even with a borrowing iterator.
    let task = tokio::spawn(async move {
        let written = client.put_many(keys.iter().map(|key| (key.clone(), key.clone()))).await;
        let deleted = client.delete_many(keys.iter().step_by(2).cloned()).await;
        let got = client.get_many(keys.clone()).await;
        assert_eq!((written.len(), deleted.iter().flatten().count(), got.len()), (200, 100, 200));
        for (number, key) in keys.iter().enumerate() {
            let is_rejected = matches!(written[number], Err(Error::Rejected { .. }));
            assert_eq!(is_rejected, number % 10 == 7, "{key}");
            let expected = (number % 2 == 1 && !is_rejected).then(|| Bytes::from(key.clone()));
            assert_eq!(got[number].as_ref().unwrap().value(), expected.as_ref(), "{key}");
        }
        assert!(client.get_many(Vec::<Bytes>::new()).await.is_empty());
    });
    task.await.unwrap();
}

/// Returns how many puts of the batch reach a node that responds to none.
async fn puts_in_flight(keys: Vec<String>, at_least: usize) -> usize {
    let mut store = Store::default();
    let fake = Fake::start(move |operation| match operation {
        Operation::Put(_) => Reply::Silence,
        _ => store.apply(operation),
    })
    .await;
    let client = client(&fake);
    tokio::select! {
        results = client.put_many(keys.into_iter().map(|key| (key, "v"))) => panic!("{results:?}"),
        () = async {
            fake.until("the first puts", |log| log.count() >= at_least).await;
            // The session keeps its order, so every put that has started arrives before this.
            client.get("last").await.unwrap();
        } => fake.log().operations().filter(|it| matches!(it, Operation::Put(_))).count(),
    }
}

#[tokio::test]
async fn a_batch_has_64_calls_in_flight() {
    assert_eq!(puts_in_flight(keys(500), 64).await, 64);
}

#[tokio::test]
async fn writes_of_one_key_follow_each_other() {
    assert_eq!(puts_in_flight(["a", "b", "a"].map(String::from).into(), 2).await, 2);
    let client = client(&node().await);
    assert_eq!(client.put_many([("a", "1"), ("b", "2"), ("a", "3")]).await.len(), 3);
    assert_eq!(client.get("a").await.unwrap().value().unwrap(), "3");
}

#[tokio::test]
async fn options_apply_to_every_key_but_a_context_is_refused() {
    let fake = node().await;
    let client = client(&fake);
    let (put, delete) = (PutOptions::new().context("c"), DeleteOptions::new().context("c"));
    let refused = client.put_many_with([("a", "1")], &put).await;
    assert!(matches!(refused[..], [Err(Error::Config(_))]), "{refused:?}");
    let refused = client.delete_many_with(["a"], &delete).await;
    assert!(matches!(refused[..], [Err(Error::Config(_))]), "{refused:?}");

    let put = PutOptions::new().ttl(Duration::from_secs(1));
    client.put_many_with([("a", "1"), ("b", "2")], &put).await;
    client.get_many_with(["a", "b"], &GetOptions::new().level(Level::All)).await;
    client.delete_many_with(["a", "b"], &DeleteOptions::new().level(Level::All)).await;
    let has_option = |operation: &Operation| match operation {
        Operation::Put(put) => put.ttl_ms == Some(1000),
        Operation::Get(get) => get.level.is_some(),
        Operation::Delete(delete) => delete.level.is_some(),
        _ => false,
    };
    assert_eq!(fake.log().operations().map(has_option).collect::<Vec<_>>(), [true; 6]);
}

#[tokio::test]
async fn handles_of_keyspaces_share_a_session_but_no_keys() {
    let fake = node().await;
    let client = client(&fake);
    let (users, orders) = (client.in_keyspace("users"), client.in_keyspace("orders"));
    users.put("1", "Ada").await.unwrap();
    orders.put("1", "tea").await.unwrap();
    assert_eq!(client.get("1").await.unwrap().value(), None);
    assert_eq!(client.keyspace_name(), "default");
    drop(client);
    assert_eq!(users.get("1").await.unwrap().value().unwrap(), "Ada");
    assert_eq!(orders.get("1").await.unwrap().value().unwrap(), "tea");
    assert_eq!((users.keyspace_name(), fake.log().sessions), ("users", 1));
}
