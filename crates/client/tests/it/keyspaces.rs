//! Keyspace changes are applied at most once, or reported as indeterminate.

use std::time::Duration;

use kvorum_client::{Client, Config, Error, KeyspaceAlteration, NewKeyspace, Outcome, Route};
use kvorum_wire::v1;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::fake::{Fake, unused_address};

fn client<'a>(endpoints: impl IntoIterator<Item = &'a String>) -> Client {
    let config = Config::new(endpoints).route(Route::Endpoints).timeout(Duration::from_secs(3));
    Client::lazy(config).unwrap()
}

fn reported(code: Code, outcome: &str) -> Status {
    let mut status = Status::new(code, "because");
    status.metadata_mut().insert("kvorum-outcome", outcome.parse().unwrap());
    status
}

#[tokio::test]
async fn keyspaces_are_created_altered_dropped_and_listed() {
    let fake = Fake::healthy().await;
    let client = client([&unused_address().await, &fake.address]);
    fake.change(Ok(v1::Keyspace {
        name: "carts".into(),
        id: 2,
        mode: "causal".into(),
        ..Default::default()
    }));
    let carts =
        client.admin().create_keyspace(&NewKeyspace::new("carts").mode("causal")).await.unwrap();
    assert_eq!(
        (carts.name.as_str(), carts.id, carts.mode.as_str(), carts.min_read),
        ("carts", 2, "causal", 1)
    );
    assert_eq!(
        client.admin().alter_keyspace("users", &KeyspaceAlteration::new().ttl(None)).await.unwrap(),
        carts
    );
    client.drop_keyspace("gone").await.unwrap();
    let all = client.admin().keyspaces().await.unwrap();
    assert_eq!((all.keyspaces, all.version), (vec![carts], 9));
    let log = fake.log();
    let names: Vec<&str> = log.changes.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["carts", "users", "gone"]);
    assert!(
        log.changes.iter().all(|(_, timeout_ms)| (1..=3000).contains(timeout_ms)),
        "{:?}",
        log.changes
    );
}

#[tokio::test]
async fn a_rejected_change_is_retried_on_another_node() {
    let (away, healthy) = (Fake::healthy().await, Fake::healthy().await);
    away.change(Err(reported(Code::Unavailable, "rejected")));
    client([&away.address, &healthy.address]).drop_keyspace("carts").await.unwrap();
    assert_eq!((away.log().changes.len(), healthy.log().changes.len()), (1, 1));
    let error = client([&away.address]).drop_keyspace("carts").await.unwrap_err();
    assert!(matches!(&error, Error::Rejected { message, .. } if message == "because"), "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied);
}

#[tokio::test]
async fn an_indeterminate_change_is_not_retried() {
    let (first, second) = (Fake::healthy().await, Fake::healthy().await);
    for status in
        [reported(Code::Unknown, "indeterminate"), Status::unavailable("the connection broke")]
    {
        first.change(Err(status));
        // A client starts with its first endpoint.
        let error =
            client([&first.address, &second.address]).drop_keyspace("carts").await.unwrap_err();
        assert!(matches!(&error, Error::Indeterminate { .. }), "{error}");
        assert_eq!(error.outcome(), Outcome::Unknown);
    }
    assert!(second.log().changes.is_empty());
}

#[tokio::test]
async fn a_change_without_a_response_is_indeterminate_at_the_timeout() {
    let (silent, second) = (Fake::healthy().await, Fake::healthy().await);
    silent.change(None);
    let client = client([&silent.address, &second.address]);
    let start = Instant::now();
    let error = client.admin().create_keyspace(&NewKeyspace::new("carts")).await.unwrap_err();
    assert!(matches!(&error, Error::Indeterminate { .. }), "{error}");
    assert!((3..5).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
    assert!(second.log().changes.is_empty());
}

#[tokio::test]
async fn a_rejection_maps_to_its_error() {
    let (fake, second) = (Fake::healthy().await, Fake::healthy().await);
    let drop = async || client([&fake.address, &second.address]).drop_keyspace("carts").await;
    for code in [Code::InvalidArgument, Code::AlreadyExists, Code::FailedPrecondition] {
        fake.change(Err(reported(code, "rejected")));
        assert!(matches!(drop().await, Err(Error::Invalid { .. })), "{code:?}");
    }
    fake.change(Err(reported(Code::NotFound, "rejected")));
    let error = drop().await.unwrap_err();
    assert!(matches!(&error, Error::NotFound { message, .. } if message == "because"), "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied);
    fake.change(Err(Status::unimplemented("")));
    assert!(matches!(drop().await, Err(Error::Unsupported { .. })));
    assert!(second.log().changes.is_empty());
}

#[tokio::test]
async fn a_node_without_the_backup_service_is_recognised_as_older() {
    let fake = Fake::healthy().await;
    let client = client([&fake.address]);
    let change = client.raise_version_floor("locks", 1).await.unwrap_err();
    for error in [change, client.export_users().await.unwrap_err()] {
        assert!(error.is_unsupported() && error.outcome() == Outcome::NotApplied, "{error}");
    }
}
