mod tls;
mod unauthenticated;

use super::connection::Connection;
use super::*;
use crate::net::handshake::HandshakeThread;
use crate::net::handshake::Plaintext;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

/// A listener that allows one connection at a time.
async fn listening() -> (std::net::SocketAddr, mpsc::Receiver<Accepted>, Arc<Rejections>) {
    listening_within(Bound::NONE).await
}

async fn listening_within(
    descriptors: Bound,
) -> (std::net::SocketAddr, mpsc::Receiver<Accepted>, Arc<Rejections>) {
    listening_with(Plaintext, Limits::new(1, descriptors)).await
}

async fn listening_with(
    acceptor: impl Acceptor + 'static,
    limits: Limits,
) -> (std::net::SocketAddr, mpsc::Receiver<Accepted>, Arc<Rejections>) {
    listening_for(Speaks::Grpc(kvorum_wire::plain::SESSION), acceptor, limits).await
}

async fn listening_for(
    speaks: Speaks,
    acceptor: impl Acceptor + 'static,
    limits: Limits,
) -> (std::net::SocketAddr, mpsc::Receiver<Accepted>, Arc<Rejections>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (send, accepted) = mpsc::channel(1);
    let rejections = Arc::new(Rejections::new("client"));
    let thread = acceptor.tls().map(|_| HandshakeThread::start().unwrap());
    tokio::spawn(accept(
        (vec![listener], Opener::new(Arc::new(acceptor), thread)),
        speaks,
        [send].into_iter().collect(),
        limits,
        Arc::clone(&rejections),
        StallWatch::start(),
    ));
    (address, accepted, rejections)
}

/// Fails instead of hanging.
async fn eventually<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(60), future).await.expect("timed out")
}

async fn wait_until_closed(mut client: impl AsyncRead + Unpin) {
    drop(eventually(client.read_to_end(&mut Vec::new())).await);
}

#[tokio::test]
async fn without_memory_a_port_takes_only_its_guaranteed_connections() {
    let allowance = Allowance::new(64 << 20);
    let other_ports = ConnectionCharge::new(&allowance, allowance.limits.connections);
    let limits = Limits::new(1000, Bound::NONE).drawing_on(&allowance);
    let (address, mut accepted, rejections) = listening_for(Speaks::Only, Plaintext, limits).await;
    let connect = async || {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(b"PING\r\n").await.unwrap();
        client
    };
    let mut open = Vec::new();
    for _ in 0..GUARANTEED_CONNECTIONS {
        open.push((connect().await, eventually(accepted.recv()).await));
    }
    wait_until_closed(connect().await).await;
    assert_eq!(rejections.count(), 1);
    drop(other_ports);
    let _client = connect().await;
    assert!(eventually(accepted.recv()).await.is_some());
}

#[tokio::test]
async fn only_http2_is_accepted_even_with_a_split_preface() {
    let (address, mut accepted, _) = listening().await;
    let mut browser = TcpStream::connect(address).await.unwrap();
    browser.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    browser.read_to_end(&mut answer).await.ok();
    assert!(String::from_utf8_lossy(&answer).contains("speaks gRPC"));

    let mut slow = TcpStream::connect(address).await.unwrap();
    slow.write_all(&PREFACE[..10]).await.unwrap();
    tokio::task::yield_now().await;
    slow.write_all(&PREFACE[10..]).await.unwrap();
    let mut connection = Connection::open(accepted.recv().await.unwrap(), &StallWatch::start());
    slow.write_all(b"and more").await.unwrap();
    let mut read = [0; PREFACE.len() + 8];
    connection.read_exact(&mut read).await.unwrap();
    assert_eq!(read[..], [PREFACE, &b"and more"[..]].concat(), "no bytes are lost");
}

#[tokio::test]
async fn idle_connections_do_not_lock_out_clients() {
    let (address, mut accepted, _) = listening().await;
    let silent = TcpStream::connect(address).await.unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(PREFACE).await.unwrap();
    assert!(accepted.recv().await.is_some());
    drop(silent);
}

/// Checks the SETTINGS and GOAWAY frames of a rejection, and returns the reason.
async fn goaway_reason(mut client: impl AsyncRead + Unpin) -> String {
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.ok();
    assert_eq!(received[..9], [0, 0, 0, 4, 0, 0, 0, 0, 0], "settings come first");
    assert_eq!(
        (received[12], &received[22..26]),
        (7, &[0, 0, 0, 11][..]),
        "GOAWAY with ENHANCE_YOUR_CALM follows"
    );
    assert_eq!(
        usize::from(received[11]),
        received.len() - 18,
        "the frame's length field is correct"
    );
    String::from_utf8(received.split_off(26)).unwrap()
}

#[tokio::test]
async fn connections_over_the_limit_are_rejected_until_one_closes() {
    let (address, mut accepted, rejections) = listening().await;
    let greeted = || async {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(PREFACE).await.unwrap();
        client
    };
    let first = greeted().await;
    let held = accepted.recv().await.unwrap();
    assert!(goaway_reason(greeted().await).await.contains("too many connections"));
    assert_eq!(rejections.count(), 1);
    drop((first, held));
    let _third = greeted().await;
    assert!(accepted.recv().await.is_some());
}

#[tokio::test]
async fn a_connection_without_a_free_descriptor_is_rejected() {
    let (address, _accepted, rejections) =
        listening_within(crate::host::descriptors::Bounds::of(0).clients).await;
    assert!(
        goaway_reason(TcpStream::connect(address).await.unwrap())
            .await
            .contains("too many connections")
    );
    assert_eq!(rejections.count(), 1);
}
