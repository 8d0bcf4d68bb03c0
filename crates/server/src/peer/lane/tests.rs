use kvorum_tls::PeerTls;
use kvorum_wire::PEER_PROTOCOLS;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tonic::transport::server::TcpIncoming;
use tonic::{Response, Status, Streaming};

use super::*;
use crate::net::outbox::ResponseStream;
use crate::peer::cluster_key::ClusterKey;
use crate::peer::credentials::TlsSource;

/// A gRPC-only peer that ends each stream with an error containing its first operation id.
struct OnlyGrpc;

type Responses = Result<Response<ResponseStream<v1::Nothing>>, Status>;

#[tonic::async_trait]
impl v1::peer_server::Peer for OnlyGrpc {
    type ControlStream = ResponseStream<v1::Nothing>;
    type LaneStream = ResponseStream<v1::Nothing>;

    async fn control(&self, _: Request<Streaming<v1::ControlFrames>>) -> Responses {
        Err(Status::unimplemented("only data connections are supported"))
    }

    async fn lane(&self, request: Request<Streaming<v1::Frames>>) -> Responses {
        let name = |it: Result<v1::Frames, _>| Err(Status::aborted(it?.frames[1].op.to_string()));
        Ok(Response::new(Box::pin(request.into_inner().map(name))))
    }
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

async fn grpc_only_peer() -> String {
    let (listener, address) = listen().await;
    let peer = v1::peer_server::PeerServer::new(OnlyGrpc);
    let server = tonic::transport::Server::builder().add_service(peer);
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    address
}

/// Terminates TLS with these keys, in front of `peer`.
async fn tls_proxy(keys: &[[u8; 32]], peer: String) -> String {
    let ((listener, address), tls) = (listen().await, PeerTls::from_keys(keys).unwrap());
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let Ok(mut stream) = tls.accept(socket).await else { continue };
            let mut peer = tokio::net::TcpStream::connect(&peer).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut stream, &mut peer).await },
            );
        }
    });
    address
}

fn with_keys(keys: &[u8]) -> PeerCredentials {
    let keys = keys.iter().map(|key| ClusterKey([*key; 32])).collect();
    PeerCredentials::new(keys, TlsSource::ClusterKeys).unwrap()
}

fn dialer(address: &str, credentials: PeerCredentials) -> Dialer {
    let (node, shard) = (NodeId(1), ShardIndex(0));
    let introduction = Introduction { protocols: PEER_PROTOCOLS, cluster: None, node, shard };
    let (outbox, clock) = (Outbox::new(usize::MAX), Clock::start());
    let centre = RemoteCentre::default();
    Dialer { address: address.into(), introduction, credentials, outbox, centre, clock }
}

fn push(dialer: &Dialer, op: u64) {
    let frame = v1::Frame { op, ..Default::default() };
    assert!(dialer.outbox.push(1, Outgoing { until: Duration::MAX, frame }));
}

async fn run(dialer: &Dialer) -> Result<(), Status> {
    dialer
        .open()
        .await
        .unwrap()
        .run(&dialer.credentials, std::future::pending, || dialer.open())
        .await
}

#[tokio::test]
async fn a_grpc_only_peer_receives_the_queued_frames_with_or_without_tls() {
    let plaintext = grpc_only_peer().await;
    let encrypted = tls_proxy(&[[1; 32]], plaintext.clone()).await;
    let none = PeerCredentials::default();
    for dialer in [dialer(&plaintext, none), dialer(&encrypted, with_keys(&[1]))] {
        push(&dialer, 7);
        assert_eq!(run(&dialer).await.unwrap_err().message(), "7");
    }
}

/// A gRPC-only peer that ends each stream with an error that says how its first message came.
struct ReportsCompression {
    offers: bool,
}

#[tonic::async_trait]
impl v1::peer_server::Peer for ReportsCompression {
    type ControlStream = ResponseStream<v1::Nothing>;
    type LaneStream = ResponseStream<v1::Nothing>;

    async fn control(&self, _: Request<Streaming<v1::ControlFrames>>) -> Responses {
        Err(Status::unimplemented("only data connections are supported"))
    }

    async fn lane(&self, request: Request<Streaming<v1::Frames>>) -> Responses {
        let report = |message: Result<v1::Frames, _>| {
            Err(Status::aborted(if message?.compressed.is_empty() { "raw" } else { "compressed" }))
        };
        let mut response: Response<Self::LaneStream> =
            Response::new(Box::pin(request.into_inner().map(report)));
        if self.offers {
            compression::offer(response.metadata_mut());
        }
        Ok(response)
    }
}

#[tokio::test]
async fn the_grpc_fallback_compresses_only_if_the_peer_offers_it() {
    for (offers, expected) in [(true, "compressed"), (false, "raw")] {
        let (listener, address) = listen().await;
        let peer = v1::peer_server::PeerServer::new(ReportsCompression { offers });
        let server = tonic::transport::Server::builder().add_service(peer);
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        let dialer = dialer(&address, PeerCredentials::default());
        dialer.centre.set(Some(Arc::default()));
        for _ in 0..100 {
            push(&dialer, 7);
        }
        assert_eq!(run(&dialer).await.unwrap_err().message(), expected);
    }
}

#[tokio::test]
async fn a_wrong_key_is_a_rejection_whichever_side_notices() {
    let address = tls_proxy(&[[1; 32]], grpc_only_peer().await).await;
    // With both keys the caller trusts the peer, and learns of the refusal after the handshake.
    for keys in [&[2][..], &[2, 1]] {
        let Err(DialError::Failed(status)) = dialer(&address, with_keys(keys)).open().await else {
            panic!("{keys:?} must be rejected");
        };
        assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status}");
        assert!(status.message().contains("--cluster-key-file"), "{status}");
    }
}

/// Serves raw TCP lanes over TLS, and reports each operation with the number of its connection.
async fn recording_peer(tls: PeerTls) -> (String, mpsc::UnboundedReceiver<(usize, u64)>) {
    let ((listener, address), (record, received)) = (listen().await, mpsc::unbounded_channel());
    tokio::spawn(async move {
        for connection in 0..usize::MAX {
            let (socket, _) = listener.accept().await.unwrap();
            let (mut stream, record) = (tls.accept(socket).await.unwrap(), record.clone());
            let mut preface = plain::Preface::default();
            stream.read_exact(&mut preface).await.unwrap();
            let open = move |_: &_, messages: plain::Incoming<v1::Frames, _>| {
                Ok(Response::new(messages.filter_map(move |message| {
                    for frame in &message.ok()?.frames[1..] {
                        record.send((connection, frame.op)).unwrap();
                    }
                    None::<Result<v1::Nothing, Status>>
                })))
            };
            tokio::spawn(plain::serve_stream(stream, plain::LANE, MAX_MESSAGE, open));
        }
    });
    (address, received)
}

#[tokio::test]
async fn a_change_of_keys_moves_the_lane_to_a_new_connection_without_losing_a_frame() {
    let (address, mut received) =
        recording_peer(PeerTls::from_keys(&[[1; 32], [2; 32]]).unwrap()).await;
    let (dialer, directory) = (dialer(&address, with_keys(&[1, 2])), tempfile::tempdir().unwrap());
    let traffic = async {
        let (mut sent, mut seen, mut latest) = (0, Vec::new(), 0);
        while latest == 0 {
            push(&dialer, sent);
            sent += 1;
            if seen.len() == 1 {
                let path = directory.path().join("key");
                std::fs::write(&path, ["02", "01"].map(|it| it.repeat(32)).join("\n")).unwrap();
                dialer.credentials.reload_keys(&path).unwrap();
            }
            // Keep frames in flight during the change.
            if seen.is_empty() || sent % 8 == 0 {
                let (connection, op) = received.recv().await.unwrap();
                latest = connection;
                seen.push(op);
            }
            tokio::task::yield_now().await;
        }
        while seen.len() < sent as usize {
            seen.push(received.recv().await.unwrap().1);
        }
        seen.sort_unstable();
        assert_eq!(seen, Vec::from_iter(0..sent));
    };
    tokio::select! {
        ended = run(&dialer) => panic!("the lane has ended: {ended:?}"),
        done = tokio::time::timeout(Duration::from_secs(60), traffic) => done.unwrap(),
    }
}

#[tokio::test]
async fn requests_are_queued_as_soon_as_a_peer_has_returned() {
    let (_listener, address) = listen().await;
    let Dialer { address, introduction, credentials, clock, .. } =
        dialer(&address, PeerCredentials::default());
    let mut connections = PeerConnections::start(
        NodeId(2),
        address,
        &introduction,
        &credentials,
        clock,
        |_, _, _| {},
    );
    let message = Some(v1::frame::Message::Write(Box::default()));
    let frame = v1::Frame { message, ..Default::default() };
    for (process, has_returned) in
        [(Some(1), true), (Some(1), false), (Some(2), true), (None, false), (Some(2), true)]
    {
        // As after a failed attempt.
        connections.outbox(Lane::Requests).close();
        connections.follow(process.map(ActorId));
        let request = Outgoing { until: Duration::MAX, frame: frame.clone() };
        assert_eq!(connections.outbox(Lane::Requests).push(1, request), has_returned);
    }
}

#[tokio::test]
async fn a_lane_that_fell_back_to_plaintext_tries_tls_once_its_peer_has_returned() {
    const TLS_HANDSHAKE: u8 = 22;
    let (listener, address) = listen().await;
    let returned = Arc::new(Notify::new());
    let dialer = dialer(&address, with_keys(&[1]));
    // Only an open cluster lets a node with a key fall back.
    let open = crate::codec::cluster::tests::cluster(1).with_protocol(*PEER_PROTOCOLS.end());
    dialer.credentials.begin(Some(&open));
    let on_lost = |_, _, _| panic!("the connection is lost");
    let _lane = Task::spawn(keep_connected(
        NodeId(2),
        Lane::Requests,
        dialer,
        Arc::clone(&returned),
        on_lost,
    ));
    let peer = async {
        // The earlier process breaks off the handshake, and the later one accepts the fallback.
        let (mut earlier, _) = listener.accept().await.unwrap();
        assert_ne!(earlier.read(&mut [0; 4096]).await.unwrap(), 0);
        drop(earlier);
        let (mut later, _) = listener.accept().await.unwrap();
        let mut preface = plain::Preface::default();
        later.read_exact(&mut preface).await.unwrap();
        assert_eq!(&preface, plain::LANE);
        let open = move |_: &_, messages: plain::Incoming<v1::Frames, _>| {
            Ok(Response::new(messages.filter_map(move |_| {
                returned.notify_one();
                None::<Result<v1::Nothing, Status>>
            })))
        };
        tokio::spawn(plain::serve_stream(later, plain::LANE, MAX_MESSAGE, open));
        let (mut successor, _) = listener.accept().await.unwrap();
        assert_eq!(successor.read_u8().await.unwrap(), TLS_HANDSHAKE);
    };
    tokio::time::timeout(Duration::from_secs(60), peer).await.unwrap();
}

#[test]
fn attempts_start_at_most_a_second_apart() {
    let mut backoff = Backoff::new();
    for _ in 0..10 {
        assert!(backoff.next(Duration::ZERO) <= MAX_BACKOFF);
    }
    assert_eq!(backoff.next(Duration::from_millis(300)), Duration::from_millis(700));
    assert_eq!(backoff.next(dial::CONNECT_TIMEOUT), Duration::ZERO);
}

#[test]
fn expired_frames_are_dropped_and_others_carry_their_timeout() {
    let ms = Duration::from_millis;
    let into_frame = |until, now| {
        Outgoing { until, frame: v1::Frame { op: 7, ..Default::default() } }.into_frame(now)
    };
    assert_eq!(into_frame(ms(50), ms(50)), None);
    assert_eq!(into_frame(ms(50), ms(51)), None);
    let left = |until, now| into_frame(until, now).map(|frame| (frame.op, frame.timeout_ms));
    assert_eq!(left(ms(50), ms(20)), Some((7, Some(30))));
    assert_eq!(left(ms(50), ms(50) - Duration::from_nanos(1)), Some((7, Some(1))), "rounded up");
    assert_eq!(left(Duration::MAX, ms(50)), Some((7, None)));
}
