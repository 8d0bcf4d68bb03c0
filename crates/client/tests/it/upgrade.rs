//! A busy session upgrades transparently to the raw TCP transport, if it is available.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kvorum_client::{Client, Config, Route};
use kvorum_wire::{plain, v1};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_stream::StreamExt;

use crate::fake::{Fake, done};

#[derive(Clone, Copy)]
enum Plain {
    Served,
    Refused,
    Ignored,
}

async fn answer(socket: TcpStream) {
    let answers = |message: v1::SessionRequest| {
        let answer =
            |it: v1::Request| v1::Response { id: it.id, result: it.operation.as_ref().map(done) };
        v1::SessionResponse {
            responses: message.requests.into_iter().map(answer).collect(),
            anchor: None,
        }
    };
    let handler = move |_: &_, requests: plain::Incoming<_>| {
        Ok(tonic::Response::new(requests.map(move |message| message.map(answers))))
    };
    plain::serve(socket, plain::SESSION, 1 << 20, handler).await;
}

/// Sends 400 puts through a proxy that forwards gRPC to the node. Returns how many arrived by gRPC,
/// and how often a raw TCP stream was requested.
async fn put_through_proxy(node: &Fake, manner: Plain) -> (usize, usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = Config::new([listener.local_addr().unwrap().to_string()]);
    let asked = Arc::new(AtomicUsize::new(0));
    let (counter, address) = (Arc::clone(&asked), node.address.clone());
    tokio::spawn(async move {
        let mut ignored = Vec::new();
        while let Ok((mut from, _)) = listener.accept().await {
            let mut preface = plain::Preface::default();
            from.read_exact(&mut preface).await.unwrap();
            if preface != *plain::SESSION {
                let mut to = TcpStream::connect(&address).await.unwrap();
                to.write_all(&preface).await.unwrap();
                tokio::spawn(
                    async move { tokio::io::copy_bidirectional(&mut from, &mut to).await },
                );
                continue;
            }
            counter.fetch_add(1, Ordering::Relaxed);
            match manner {
                Plain::Served => drop(tokio::spawn(answer(from))),
                Plain::Refused => drop(from),
                Plain::Ignored => ignored.push(from),
            }
        }
    });
    let client = Client::connect(config.route(Route::Endpoints)).await.unwrap();
    // Keep some puts in flight while the session is replaced.
    let puts = || async {
        for _ in 0..100 {
            client.put("k", "v").await.unwrap();
        }
    };
    tokio::join!(puts(), puts(), puts(), puts());
    (node.log().count(), asked.load(Ordering::Relaxed))
}

#[tokio::test]
async fn a_busy_session_upgrades_to_raw_tcp() {
    let node = Fake::healthy().await;
    node.offer_plain();
    let (by_grpc, asked) = put_through_proxy(&node, Plain::Served).await;
    assert!((30..200).contains(&by_grpc) && asked == 1, "{by_grpc} by gRPC, asked {asked} times");
}

#[tokio::test]
async fn a_session_stays_on_grpc_behind_a_grpc_only_proxy() {
    for manner in [Plain::Refused, Plain::Ignored] {
        let node = Fake::healthy().await;
        node.offer_plain();
        assert_eq!(put_through_proxy(&node, manner).await, (400, 1));
    }
}

#[tokio::test]
async fn no_upgrade_is_attempted_unless_offered() {
    assert_eq!(put_through_proxy(&Fake::healthy().await, Plain::Served).await, (400, 0));
}
