//! Retries of indeterminate writes.

use std::time::Duration;

use kvorum_client::{Client, Config, Error, Outcome, Retry, Route};
use kvorum_wire::v1;
use kvorum_wire::v1::error::Kind;
use kvorum_wire::v1::request::Operation;
use tokio::time::Instant;

use crate::fake::{Fake, Reply, done, error, unused_address};
use crate::retries::first;

fn config<'a>(endpoints: impl IntoIterator<Item = &'a String>) -> Config {
    Config::new(endpoints).route(Route::Endpoints).retry_indeterminate(true)
}

fn client<'a>(endpoints: impl IntoIterator<Item = &'a String>) -> Client {
    Client::lazy(config(endpoints)).unwrap()
}

/// The attempt fields of the writes that a node received.
fn attempts(fake: &Fake) -> Vec<Option<v1::Attempt>> {
    let attempt = |operation: &Operation| match operation {
        Operation::Range(_) | Operation::Transact(_) => None,
        Operation::Put(put) => Some(put.attempt),
        Operation::Delete(delete) => Some(delete.attempt),
        Operation::CompareAndSet(update) => Some(update.attempt),
        Operation::Increment(update) => Some(update.attempt),
        Operation::Get(_) | Operation::Scan(_) => None,
    };
    fake.log().operations().filter_map(attempt).collect()
}

/// The ids of those writes, and the time since their first attempts.
fn ids_and_ages(fake: &Fake) -> (Vec<u64>, Vec<Option<u64>>) {
    attempts(fake)
        .into_iter()
        .flatten()
        .map(|attempt| (attempt.id, attempt.retried_after_ms))
        .unzip()
}

#[tokio::test]
async fn an_indeterminate_write_is_retried_with_its_id_and_age() {
    let indeterminate = || {
        [
            error(Kind::Indeterminate),
            Reply::Break,
            error(Kind::TimedOut),
            error(Kind::Indeterminate),
        ]
    };
    for delete in [false, true] {
        let fake = first(indeterminate()).await;
        let client = client([&fake.address]);
        let started = Instant::now();
        if delete {
            client.delete("key").await.unwrap()
        } else {
            client.put("key", "value").await.unwrap()
        };
        let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap() + 1;
        let (ids, ages) = ids_and_ages(&fake);
        assert_eq!(ids, [ids[0]; 5]);
        assert_eq!(ages[0], None);
        let ages: Vec<u64> = ages[1..].iter().map(|age| age.unwrap()).collect();
        assert!(ages[0] >= 1 && ages.is_sorted() && ages[3] <= took_ms, "{ages:?} in {took_ms} ms");
    }
}

#[tokio::test]
async fn an_indeterminate_write_is_retried_on_another_node() {
    for reply in [error(Kind::Indeterminate), Reply::Break] {
        let (fake, other) = (first([reply]).await, Fake::healthy().await);
        client([&fake.address, &other.address]).put("key", "value").await.unwrap();
        assert_eq!(ids_and_ages(&fake).0, ids_and_ages(&other).0);
        assert!(attempts(&other)[0].unwrap().retried_after_ms.is_some());
    }
}

/// The `first_asked` process of each write that a node received.
fn first_asked(fake: &Fake) -> Vec<Option<u64>> {
    attempts(fake).into_iter().map(|attempt| attempt.unwrap().first_asked).collect()
}

#[tokio::test]
async fn retries_name_the_process_that_may_have_started_the_write() {
    let rejecting = Fake::start(|_| error(Kind::Rejected)).await;
    let (coordinator, other) = (
        first([error(Kind::Indeterminate), Reply::Break]).await,
        first([error(Kind::Rejected)]).await,
    );
    for (fake, process) in [(&rejecting, 1), (&coordinator, u64::MAX), (&other, 3)] {
        fake.process(process);
    }
    client([&rejecting.address, &coordinator.address, &other.address])
        .put("key", "value")
        .await
        .unwrap();
    let all: Vec<Option<u64>> =
        [&rejecting, &coordinator, &other].iter().flat_map(|fake| first_asked(fake)).collect();
    assert_eq!(
        all.iter().filter(|asked| asked.is_none()).count(),
        2,
        "two attempts precede any indeterminate result: {all:?}"
    );
    assert_eq!(
        all.iter().filter(|asked| **asked == Some(u64::MAX)).count(),
        all.len() - 2,
        "{all:?}"
    );
    assert!(first_asked(&coordinator).len() > 1 || first_asked(&other).len() > 1, "{all:?}");
}

#[tokio::test]
async fn retries_name_no_process_if_none_was_reported() {
    let fake = first([error(Kind::Indeterminate), Reply::Break]).await;
    client([&fake.address]).put("key", "value").await.unwrap();
    assert_eq!(first_asked(&fake), [None; 3]);
}

#[tokio::test]
async fn an_unresponsive_node_leaves_time_for_another() {
    let (silent, other) = (Fake::start(|_| Reply::Silence).await, Fake::healthy().await);
    let config = config([&silent.address, &other.address]).timeout(Duration::from_millis(800));
    Client::lazy(config).unwrap().put("key", "value").await.unwrap();
    let (ids, ages) = ids_and_ages(&other);
    assert_eq!(
        (&ids, attempts(&silent)),
        (&ids_and_ages(&silent).0, vec![Some(attempt(ids[0], None))])
    );
    assert!((400..800).contains(&ages[0].unwrap()), "{ages:?}");
    let sent = |fake: &Fake| match fake.log().operations().next() {
        Some(Operation::Put(put)) => put.timeout_ms,
        other => panic!("{other:?}"),
    };
    // The unresponsive node's timeout ended shortly before the client moved on.
    assert_eq!(sent(&silent), 300);
    assert!((1..=400).contains(&sent(&other)), "{}", sent(&other));
}

fn attempt(id: u64, retried_after_ms: Option<u64>) -> v1::Attempt {
    v1::Attempt { id, retried_after_ms, first_asked: None, anchor: None }
}

#[tokio::test]
async fn without_the_option_no_id_is_sent() {
    let fake = first([error(Kind::Rejected)]).await;
    let client = Client::lazy(Config::new([&fake.address]).route(Route::Endpoints)).unwrap();
    client.put("key", "value").await.unwrap();
    client.delete("key").await.unwrap();
    assert_eq!(attempts(&fake), [None; 3]);
}

#[tokio::test]
async fn each_write_has_an_id_of_its_own() {
    let fake = Fake::healthy().await;
    let client = client([&fake.address]);
    for _ in 0..10 {
        client.put("key", "value").await.unwrap();
    }
    let (mut ids, ages) = ids_and_ages(&fake);
    assert_eq!(ages, [None; 10]);
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 10);
}

#[tokio::test]
async fn a_rejected_write_keeps_its_id_and_has_no_age() {
    let fake =
        first([error(Kind::Rejected), error(Kind::Overloaded), error(Kind::Indeterminate)]).await;
    client([&unused_address().await, &fake.address]).put("key", "value").await.unwrap();
    let (ids, ages) = ids_and_ages(&fake);
    assert_eq!(ids, [ids[0]; 4]);
    assert_eq!(ages[..3], [None; 3]);
    assert!(ages[3].is_some());
}

#[tokio::test]
async fn a_write_stays_indeterminate_despite_later_rejections() {
    let mut asked = 0;
    let fake = Fake::start(move |_| {
        asked += 1;
        error(if asked == 1 { Kind::Indeterminate } else { Kind::Rejected })
    })
    .await;
    let started = Instant::now();
    let config = config([&fake.address]).timeout(Duration::from_millis(300));
    let error = Client::lazy(config).unwrap().put("key", "value").await.unwrap_err();
    assert!(matches!(error, Error::Indeterminate { .. }), "{error}");
    assert_eq!(error.outcome(), Outcome::Unknown);
    assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
    assert!(fake.log().count() > 2, "{}", fake.log().count());
}

#[tokio::test]
async fn a_final_error_ends_retries_but_the_outcome_stays_unknown() {
    for kind in [Kind::Invalid, Kind::Precondition, Kind::DataLoss] {
        let fake = first([error(Kind::Indeterminate), error(kind)]).await;
        let error = client([&fake.address]).put("key", "value").await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
        assert_eq!(fake.log().count(), 2, "{kind:?}");
    }
}

#[tokio::test]
async fn once_around_still_retries_an_indeterminate_write() {
    let fake =
        first([error(Kind::Indeterminate), error(Kind::Rejected), error(Kind::Rejected)]).await;
    let once = || Client::lazy(config([&fake.address]).retry(Retry::OnceAround)).unwrap();
    once().put("key", "value").await.unwrap();
    assert_eq!(fake.log().count(), 4);
    fake.script(|_| error(Kind::Rejected));
    assert!(matches!(once().put("key", "value").await, Err(Error::Rejected { .. })));
    assert_eq!(fake.log().count(), 5, "a rejected write gets no second round");
}

#[tokio::test]
async fn a_delete_gets_a_new_id_after_its_pre_read() {
    let mut deletes = 0;
    let fake = Fake::start(move |operation| {
        deletes += usize::from(matches!(operation, Operation::Delete(_)));
        if deletes == 1 && !matches!(operation, Operation::Get(_)) {
            error(Kind::Precondition)
        } else {
            Reply::Answer(done(operation))
        }
    })
    .await;
    client([&fake.address]).delete("key").await.unwrap();
    let (ids, ages) = ids_and_ages(&fake);
    assert!(ids.len() == 2 && ids[0] != ids[1], "{ids:?}");
    assert_eq!(ages, [None, None]);
}
