//! Which failures are retried.

use std::time::Duration;

use kvorum_client::{Client, Config, Error, Level, Outcome, PutOptions, Retry, Route, ScanOptions};
use kvorum_wire::v1;
use kvorum_wire::v1::error::Kind;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::fake::{Fake, Gate, Reply, done, error, found, unused_address};

fn client<'a>(endpoints: impl IntoIterator<Item = &'a String>) -> Client {
    Client::lazy(Config::new(endpoints).route(Route::Endpoints)).unwrap()
}

/// Starts a node that sends these replies first, and succeeds afterwards.
pub(crate) async fn first(replies: impl IntoIterator<Item = Reply>) -> Fake {
    let mut replies = replies.into_iter().collect::<Vec<_>>().into_iter();
    Fake::start(move |operation| replies.next().unwrap_or_else(|| Reply::Answer(done(operation))))
        .await
}

#[tokio::test]
async fn a_put_is_retried_after_rejection_or_overload() {
    for kind in [Kind::Rejected, Kind::Overloaded] {
        let fake = first([error(kind), error(kind)]).await;
        client([&fake.address]).put("key", "value").await.unwrap();
        assert_eq!(fake.log().count(), 3, "{kind:?}");
    }
}

#[tokio::test]
async fn an_indeterminate_put_is_not_retried() {
    for kind in [Kind::Indeterminate, Kind::TimedOut, Kind::DataLoss, Kind::Unspecified] {
        let (fake, other) = (first([error(kind)]).await, Fake::healthy().await);
        let client = client([&fake.address, &other.address]);
        let error = client.put("key", "value").await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
        assert_eq!((fake.log().count(), other.log().count()), (1, 0), "{kind:?}");
    }
}

#[tokio::test]
async fn a_put_that_a_stopping_node_has_not_read_goes_to_the_next() {
    let (fake, other) = (first([Reply::End]).await, Fake::healthy().await);
    client([&fake.address, &other.address]).put("key", "value").await.unwrap();
    assert_eq!((fake.log().count(), other.log().count()), (1, 1));
}

#[tokio::test]
async fn a_put_with_a_mismatched_response_is_indeterminate() {
    let fake = first([Reply::Answer(Answer::Get(found("x".into())))]).await;
    let error = client([&fake.address]).put("key", "value").await.unwrap_err();
    assert!(matches!(error, Error::Indeterminate { .. }), "{error}");
}

#[tokio::test]
async fn an_invalid_request_is_not_retried() {
    let (fake, other) = (first([error(Kind::Invalid)]).await, Fake::healthy().await);
    let client = client([&fake.address, &other.address]);
    let error = client.put("key", "value").await.unwrap_err();
    assert!(matches!(&error, Error::Invalid { message, .. } if message == "by script"), "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied);
    assert_eq!((fake.log().count(), other.log().count()), (1, 0));
}

#[tokio::test]
async fn a_read_fails_over_after_any_retryable_error() {
    let kinds = [
        Kind::Rejected,
        Kind::Overloaded,
        Kind::Indeterminate,
        Kind::TimedOut,
        Kind::DataLoss,
        Kind::Unspecified,
    ];
    let wrong = kinds.map(error).into_iter().chain([Reply::Break, Reply::Answer(done(&put()))]);
    for reply in wrong {
        let (fake, other) = (first([reply]).await, Fake::healthy().await);
        let got = client([&fake.address, &other.address]).get("key").await.unwrap();
        assert_eq!(got.value().unwrap(), "key");
        assert_eq!((fake.log().count(), other.log().count()), (1, 1));
    }
}

fn put() -> Operation {
    Operation::Put(Default::default())
}

#[tokio::test]
async fn a_broken_session_makes_sent_writes_indeterminate() {
    let (fake, other) = (first([Reply::Break]).await, Fake::healthy().await);
    let client = client([&fake.address, &other.address]);
    let error = client.put("key", "value").await.unwrap_err();
    assert!(matches!(error, Error::Indeterminate { .. }), "{error}");
    assert_eq!((fake.log().count(), other.log().count()), (1, 0));
    client.put("key", "value").await.unwrap();
    client.put("key", "value").await.unwrap();
    assert_eq!(fake.log().sessions, 2, "the session is replaced");
}

#[tokio::test]
async fn a_write_fails_over_if_its_session_is_rejected() {
    let (refusing, healthy) = (Fake::healthy().await, Fake::healthy().await);
    refusing.gate(Gate::Refusing);
    client([&refusing.address, &healthy.address]).delete("key").await.unwrap();
    assert_eq!((refusing.log().count(), healthy.log().count()), (0, 1));
}

#[tokio::test]
async fn a_write_fails_over_from_an_unreachable_node() {
    let healthy = Fake::healthy().await;
    client([&unused_address().await, &healthy.address]).put("key", "value").await.unwrap();
    assert_eq!(healthy.log().count(), 1);
}

#[tokio::test]
async fn a_stopped_node_whose_kernel_accepts_connections_has_seen_nothing() {
    let stopped = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let healthy = Fake::healthy().await;
    let client = client([&stopped.local_addr().unwrap().to_string(), &healthy.address]);
    client.put("key", "value").await.unwrap();
    assert_eq!(healthy.log().count(), 1);
}

#[tokio::test]
async fn a_node_that_comes_back_within_the_timeout_is_reached() {
    let fake = Fake::healthy().await;
    fake.gate(Gate::Refusing);
    let client = client([&fake.address]);
    let put = tokio::spawn(async move { client.put("key", "value").await });
    fake.until("a refused session", |log| log.refused > 1).await;
    fake.gate(Gate::Open);
    put.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_write_without_a_response_is_indeterminate_at_the_timeout() {
    let (silent, other) = (Fake::start(|_| Reply::Silence).await, Fake::healthy().await);
    let client = client([&silent.address, &other.address]);
    let options = PutOptions::new().timeout(Duration::from_millis(100)).level(Level::All);
    let started = Instant::now();
    let error = client.put_with("key", "value", &options).await.unwrap_err();
    assert!(matches!(error, Error::Indeterminate { .. }), "{error}");
    assert!(started.elapsed() >= Duration::from_millis(100));
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    assert_eq!(other.log().count(), 0);
    let log = silent.log();
    let Some(Operation::Put(put)) = log.operations().next() else { panic!("{log:?}") };
    assert!((1..=100).contains(&put.timeout_ms), "remaining timeout: {}", put.timeout_ms);
    let all = v1::Level { level: Some(v1::level::Level::Name(v1::level::Name::All.into())) };
    assert_eq!(put.level, Some(all));
}

#[tokio::test]
async fn a_read_without_a_response_has_time_left_for_another_node() {
    let (silent, other) = (Fake::start(|_| Reply::Silence).await, Fake::healthy().await);
    let config = Config::new([&silent.address, &other.address]).route(Route::Endpoints);
    let client = Client::lazy(config.timeout(Duration::from_millis(400))).unwrap();
    assert_eq!(client.get("key").await.unwrap().value().unwrap(), "key");
    assert_eq!(silent.log().count(), 1);
    // The unresponsive node is avoided for a while, even when it is its turn.
    for _ in 0..4 {
        client.get("key").await.unwrap();
    }
    assert_eq!((silent.log().count(), other.log().count()), (1, 5));
}

#[tokio::test]
async fn a_read_without_any_response_times_out() {
    let silent = Fake::start(|_| Reply::Silence).await;
    let config = Config::new([&silent.address]).route(Route::Endpoints);
    let client = Client::lazy(config.timeout(Duration::from_millis(100))).unwrap();
    let error = client.get("key").await.unwrap_err();
    assert!(matches!(error, Error::TimedOut { .. }), "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied);
}

#[tokio::test]
async fn an_unsent_write_is_not_applied() {
    let fake = Fake::healthy().await;
    fake.gate(Gate::Shut);
    let config = Config::new([&fake.address]).route(Route::Endpoints);
    let client = Client::lazy(config.timeout(Duration::from_millis(50))).unwrap();
    let error = client.put("key", "value").await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
    fake.gate(Gate::Open);
    client.get("key").await.unwrap();
    assert_eq!(fake.log().count(), 1, "the put was not sent later");
}

#[tokio::test]
async fn once_around_names_every_endpoint_that_failed() {
    let (a, b) = (unused_address().await, unused_address().await);
    let config = Config::new([&a, &b]).route(Route::Endpoints).retry(Retry::OnceAround);
    let client = Client::lazy(config.clone()).unwrap();
    let error = client.get("key").await.unwrap_err();
    let Error::Connect { attempts, .. } = &error else { panic!("{error}") };
    let tried: Vec<_> = attempts.iter().map(|attempt| attempt.endpoint.clone()).collect();
    assert_eq!(tried, [a, b]);
    assert!(error.to_string().to_lowercase().contains("refused"), "{error}");
    assert!(matches!(
        Client::connect(config).await,
        Err(Error::Connect { attempts, .. }) if attempts.len() == 2
    ));
}

#[tokio::test]
async fn once_around_skips_unreachable_endpoints_for_every_call() {
    let (refusing, healthy) = (Fake::healthy().await, Fake::healthy().await);
    refusing.gate(Gate::Refusing);
    refusing.status(Err(tonic::Status::unavailable("not yet")));
    let endpoints = [unused_address().await, refusing.address.clone(), healthy.address.clone()];
    // A new client for each call, so that none has learnt which nodes to avoid.
    let client = || {
        let config = Config::new(&endpoints).route(Route::Endpoints).retry(Retry::OnceAround);
        Client::lazy(config).unwrap()
    };
    client().put("key", "value").await.unwrap();
    client().get("key").await.unwrap();
    client().delete("key").await.unwrap();
    client().scan(ScanOptions::new()).next_page().await.unwrap();
    assert_eq!((refusing.log().count(), healthy.log().count()), (0, 4));
    client().admin().status().await.unwrap();
    client().ring(None).await.unwrap();
}

#[tokio::test]
async fn once_around_retries_overload_but_not_rejection() {
    let config =
        |fake: &Fake| Config::new([&fake.address]).route(Route::Endpoints).retry(Retry::OnceAround);
    let rejecting = first([error(Kind::Rejected)]).await;
    let refused = Client::lazy(config(&rejecting)).unwrap().put("key", "value").await.unwrap_err();
    assert!(matches!(refused, Error::Rejected { .. }), "{refused}");
    let overloaded = first([error(Kind::Overloaded), error(Kind::Overloaded)]).await;
    Client::lazy(config(&overloaded)).unwrap().put("key", "value").await.unwrap();
}

#[tokio::test]
async fn retries_end_with_the_timeout() {
    let fake = Fake::start(|_| error(Kind::Rejected)).await;
    let config = Config::new([&fake.address]).route(Route::Endpoints);
    let client = Client::lazy(config.timeout(Duration::from_millis(200))).unwrap();
    let started = Instant::now();
    let error = client.put("key", "value").await.unwrap_err();
    assert!(matches!(error, Error::Rejected { .. }), "{error}");
    assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
    assert!(fake.log().count() > 1);
}

#[tokio::test]
async fn a_put_does_not_spend_its_timeout_on_a_hung_endpoint() {
    // The kernel accepts connections, but the listener never responds.
    let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (hung, fake) = (hung.local_addr().unwrap().to_string(), Fake::healthy().await);
    let config = Config::new([&hung, &fake.address])
        .route(Route::Endpoints)
        .timeout(Duration::from_millis(1500));
    let client = Client::lazy(config).unwrap();
    for _ in 0..3 {
        client.put("key", "value").await.unwrap();
    }
    assert_eq!(fake.log().count(), 3, "each put was sent once");
}
