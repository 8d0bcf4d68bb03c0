//! Nodes that are slow to accept a session, as over a high-latency link.

use std::time::Duration;

use kvorum_client::{Client, Config, Retry, Route};
use kvorum_wire::v1::error::Kind;
use tokio::net::{TcpListener, TcpStream};

use crate::fake::{Fake, Gate, error};

/// The call's timeout is shorter than that of opening a session, so a second round cannot help.
fn client(endpoints: [&str; 2]) -> Client {
    let config = Config::new(endpoints).route(Route::Endpoints);
    Client::lazy(config.timeout(Duration::from_secs(9))).unwrap()
}

/// Starts a proxy to `target`, or one that never responds. Connecting to it lets `slow` accept
/// sessions.
async fn way(target: Option<&Fake>, slow: &Fake) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (target, slow) = (target.cloned(), slow.clone());
    tokio::spawn(async move {
        let (mut from, _) = listener.accept().await.unwrap();
        slow.gate(Gate::Open);
        let Some(target) = target else { return std::future::pending().await };
        slow.until("its request", |log| log.count() == 1).await;
        let mut to = TcpStream::connect(&target.address).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut from, &mut to).await;
    });
    address
}

#[tokio::test]
async fn a_slow_node_gets_the_request_if_no_other_accepts() {
    let slow = Fake::healthy().await;
    slow.gate(Gate::Shut);
    let silent = way(None, &slow).await;
    client([&slow.address, &silent]).put("key", "value").await.unwrap();
    assert_eq!((slow.log().sessions, slow.log().count()), (1, 1));
}

#[tokio::test]
async fn the_second_node_to_accept_is_tried_if_the_first_rejects() {
    let slow = Fake::start(|_| error(Kind::Rejected)).await;
    slow.gate(Gate::Shut);
    let healthy = Fake::healthy().await;
    let way = way(Some(&healthy), &slow).await;
    client([&slow.address, &way]).put("key", "value").await.unwrap();
    assert_eq!((slow.log().count(), healthy.log().count()), (1, 1));
}

#[tokio::test]
async fn the_only_node_may_take_seconds_to_accept() {
    let slow = Fake::healthy().await;
    slow.gate(Gate::Shut);
    let config = Config::new([&slow.address]).route(Route::Endpoints).retry(Retry::OnceAround);
    let client = Client::lazy(config.timeout(Duration::from_secs(60))).unwrap();
    let put = tokio::spawn(async move { client.put("key", "value").await });
    tokio::time::sleep(Duration::from_millis(2500)).await;
    slow.gate(Gate::Open);
    put.await.unwrap().unwrap();
}
