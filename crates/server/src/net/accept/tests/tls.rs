use std::net::SocketAddr;

use kvorum_tls::rustls::ServerConfig;
use kvorum_tls::{
    CertificateDir, ClientStream, ClientTls, HandshakeErrorKind, Protocol, ServerTls,
};
use kvorum_wire::plain::SESSION;

use super::*;

/// The start of a record that announces a `ClientHello` of 512 bytes.
const PARTIAL_HELLO: &[u8] = b"\x16\x03\x01\x02\x00\x01";

struct Tls(ServerTls);

impl Acceptor for Tls {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        Some(Arc::clone(self.0.acceptor(Protocol::Grpc).config()))
    }
}

/// A server, and a client with a certificate for the user `shop`.
fn pair() -> (Tls, ClientTls) {
    let (directory, day) = (tempfile::tempdir().unwrap(), Duration::from_hours(24));
    let ca = CertificateDir::open(directory.path()).unwrap();
    let server = ca.issue_server(&["127.0.0.1"], day).unwrap();
    let client = ca.issue_client("shop", day).unwrap();
    (
        Tls(ServerTls::load(server.files().clone(), Some(ca.ca_file())).unwrap()),
        ClientTls::with_ca_file(&ca.ca_file(), Some(client.files())).unwrap(),
    )
}

async fn send(tls: &ClientTls, address: SocketAddr, bytes: &[u8]) -> ClientStream<TcpStream> {
    let socket = TcpStream::connect(address).await.unwrap();
    let mut stream = tls.connect("127.0.0.1", Protocol::Other, socket).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream.flush().await.unwrap();
    stream
}

#[tokio::test]
async fn one_port_serves_tls_and_plaintext_and_knows_which_is_which() {
    let (server, tls) = pair();
    let (address, mut accepted, _) = listening_with(server, Limits::new(8, Bound::NONE)).await;
    for preface in [PREFACE, SESSION] {
        let client = send(&tls, address, preface).await;
        let connection = eventually(accepted.recv()).await.unwrap();
        let remote = &connection.opened.remote;
        assert_eq!(connection.preface, Some(preface));
        assert_eq!(remote.address(), client.get_ref().0.local_addr().ok());
        assert!(remote.is_encrypted());
        assert_eq!((remote.certificate_user(), remote.certificates().len()), (Some("shop"), 1));
    }
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(PREFACE).await.unwrap();
    let remote = eventually(accepted.recv()).await.unwrap().opened.remote;
    assert_eq!((remote.is_encrypted(), remote.certificate_user()), (false, None));

    let mut response = String::new();
    let mut browser = send(&tls, address, b"GET / HTTP/1.1\r\n\r\n").await;
    eventually(browser.read_to_string(&mut response)).await.unwrap();
    assert!(response.contains("speaks gRPC"), "{response}");
}

#[tokio::test]
async fn decrypted_input_counts_as_unread_and_survives_the_move_to_another_thread() {
    let (server, tls) = pair();
    let (address, mut accepted, _) = listening_with(server, Limits::new(1, Bound::NONE)).await;
    // One record, so the socket is empty once the preface has been read.
    let mut client = send(&tls, address, &[SESSION, &b"first"[..]].concat()).await;
    let mut socket = eventually(accepted.recv()).await.unwrap().opened.socket;
    let shard = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(eventually(async {
            let mut word = [0; 5];
            assert!(socket.has_unread_bytes());
            socket.read_exact(&mut word).await.unwrap();
            assert!(&word == b"first" && !socket.has_unread_bytes());
            socket.write_all(b"more?").await.unwrap();
            socket.flush().await.unwrap();
            while !socket.has_unread_bytes() {
                sleep(Duration::from_millis(1)).await;
            }
            socket.read_exact(&mut word).await.unwrap();
            assert_eq!(&word, b"again");
        }));
    });
    eventually(client.read_exact(&mut [0; 5])).await.unwrap();
    client.write_all(b"again").await.unwrap();
    client.flush().await.unwrap();
    // This blocks the listener's runtime, which the connection must no longer need.
    shard.join().unwrap();
}

#[tokio::test]
async fn an_unfinished_handshake_is_evicted_and_a_rejection_is_sent_inside_tls() {
    let (server, tls) = pair();
    let limits = Limits { preface_timeout: Duration::from_hours(1), ..Limits::new(1, Bound::NONE) };
    let (address, mut accepted, rejections) = listening_with(server, limits).await;
    let mut stuck = TcpStream::connect(address).await.unwrap();
    stuck.write_all(PARTIAL_HELLO).await.unwrap();
    let _client = send(&tls, address, PREFACE).await;
    let _held = eventually(accepted.recv()).await.unwrap();
    wait_until_closed(stuck).await;

    let reason = eventually(goaway_reason(send(&tls, address, PREFACE).await)).await;
    assert!(reason.contains("too many connections") && rejections.count() == 1);
}

#[tokio::test]
async fn an_unfinished_handshake_times_out() {
    let preface_timeout = Duration::from_millis(100);
    let limits = Limits { preface_timeout, ..Limits::new(8, Bound::NONE) };
    let (address, _accepted, _) = listening_with(pair().0, limits).await;
    let mut stuck = TcpStream::connect(address).await.unwrap();
    stuck.write_all(PARTIAL_HELLO).await.unwrap();
    wait_until_closed(stuck).await;
}

#[tokio::test]
async fn a_port_without_a_certificate_says_so_in_clear_text() {
    let (address, _accepted, _) = listening().await;
    let socket = TcpStream::connect(address).await.unwrap();
    let error = pair().1.connect("127.0.0.1", Protocol::Grpc, socket).await.unwrap_err();
    assert_eq!(error.kind(), HandshakeErrorKind::NotTls, "{error}");

    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(&[PARTIAL_HELLO, &[0; 511]].concat()).await.unwrap();
    let mut response = String::new();
    eventually(client.read_to_string(&mut response)).await.unwrap();
    assert!(response.contains("no TLS certificate"), "{response}");
}

#[tokio::test]
async fn a_client_without_a_preface_may_stay_silent_unless_it_has_to_authenticate() {
    struct Guarded(Tls);

    impl Acceptor for Guarded {
        fn tls(&self) -> Option<Arc<ServerConfig>> {
            self.0.tls()
        }

        fn must_authenticate(&self) -> bool {
            true
        }
    }

    let authentication_timeout = Duration::from_millis(100);
    let limits = Limits { authentication_timeout, ..Limits::new(8, Bound::NONE) };
    let (server, tls) = pair();
    let (open, mut accepted, _) = listening_for(Speaks::Only, server, limits.clone()).await;
    let (guarded, _queue, _) = listening_for(Speaks::Only, Guarded(pair().0), limits).await;
    let patient = TcpStream::connect(open).await.unwrap();
    // Two timeouts in a row are longer than one on the open port.
    for _ in 0..2 {
        wait_until_closed(TcpStream::connect(guarded).await.unwrap()).await;
    }
    let _stream = tls.connect("127.0.0.1", Protocol::Other, patient).await.unwrap();
    let connection = eventually(accepted.recv()).await.unwrap();
    assert_eq!(connection.opened.remote.certificate_user(), Some("shop"));
}
