//! Nodes that are slow to accept a session, as over a high-latency link.

use std::time::Duration;

use kvorum_client::{Client, Config, Route};
use kvorum_wire::v1::error::Kind;
use tokio::net::{TcpListener, TcpStream};

use crate::fake::{Door, Fake, error};

/// The call's timeout is shorter than the connect timeout, so a second round cannot help.
fn client(endpoints: [&str; 2]) -> Client {
    let config = Config::new(endpoints).route(Route::Endpoints);
    Client::lazy(config.timeout(Duration::from_millis(1900))).unwrap()
}

/// Starts a proxy to `target`, or one that never responds. Connecting to it lets `slow` accept
/// sessions.
async fn way(target: Option<&Fake>, slow: &Fake) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (target, slow) = (target.cloned(), slow.clone());
    tokio::spawn(async move {
        let (mut from, _) = listener.accept().await.unwrap();
        slow.door(Door::Open);
        let Some(target) = target else { return std::future::pending().await };
        slow.until("its request", |log| log.count() == 1).await;
        let mut to = TcpStream::connect(&target.address).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut from, &mut to).await;
    });
    address
}

#[tokio::test]
async fn a_node_that_accepts_late_gets_what_no_other_has_accepted() {
    let slow = Fake::willing().await;
    slow.door(Door::Shut);
    let silent = way(None, &slow).await;
    client([&slow.address, &silent]).put("key", "value").await.unwrap();
    assert_eq!((slow.log().sessions, slow.log().count()), (1, 1));
}

#[tokio::test]
async fn a_node_that_accepts_after_the_first_is_asked_if_that_rejects() {
    let slow = Fake::start(|_| error(Kind::Rejected)).await;
    slow.door(Door::Shut);
    let willing = Fake::willing().await;
    let way = way(Some(&willing), &slow).await;
    client([&slow.address, &way]).put("key", "value").await.unwrap();
    assert_eq!((slow.log().count(), willing.log().count()), (1, 1));
}
