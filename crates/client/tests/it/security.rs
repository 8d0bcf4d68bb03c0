//! TLS and tokens on both transports, refusals, and rate limits.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use kvorum_client::{
    AuthToken, Client, ClientTls, Config, Credentials, Error, NewKeyspace, Outcome, Route,
};
use kvorum_tls::{CertificateDir, Protocol, ServerStream, ServerTls};
use kvorum_wire::v1::error::{Denial, Kind};
use kvorum_wire::v1::response::Result as Answer;
use kvorum_wire::{plain, v1};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::fake::{Fake, Reply, done};

const DAY: Duration = Duration::from_hours(24);
const WAIT: Duration = Duration::from_secs(60);

/// A client that would retry for much longer than a test waits.
fn patient(endpoints: &[&str], credentials: Credentials) -> Client {
    let config = Config::new(endpoints.iter().copied()).route(Route::InOrder).timeout(DAY);
    Client::lazy(config.credentials(credentials)).unwrap()
}

fn refusal(kind: Kind, denial: Denial, retry_after_ms: u32) -> Reply {
    let (kind, denial, message) = (kind.into(), denial.into(), "by script".into());
    Reply::Answer(Answer::Error(v1::Error {
        kind,
        denial,
        message,
        retry_after_ms,
        ..Default::default()
    }))
}

/// Terminates TLS in front of a node, and serves raw streams itself.
struct TlsProxy {
    address: String,
    ca: PathBuf,
    /// The `authorization` of the last raw stream.
    authorization: watch::Receiver<Option<String>>,
    _directory: tempfile::TempDir,
}

impl TlsProxy {
    async fn start(node: &Fake) -> TlsProxy {
        let directory = tempfile::tempdir().unwrap();
        let certificates = CertificateDir::open(directory.path()).unwrap();
        let files = certificates.issue_server(&["127.0.0.1"], DAY).unwrap().files().clone();
        let ca = certificates.ca_file();
        let tls = ServerTls::load(files, Some(ca.clone())).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let ((seen, authorization), node) = (watch::channel(None), node.address.clone());
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                if let Ok(stream) = tls.acceptor(Protocol::Grpc).accept(socket).await {
                    tokio::spawn(serve(stream, node.clone(), seen.clone()));
                }
            }
        });
        TlsProxy { address, ca, authorization, _directory: directory }
    }
}

async fn serve(
    mut stream: ServerStream<TcpStream>,
    node: String,
    seen: watch::Sender<Option<String>>,
) -> std::io::Result<()> {
    let mut preface = plain::Preface::default();
    stream.read_exact(&mut preface).await?;
    if preface != *plain::SESSION {
        let mut node = TcpStream::connect(node).await?;
        node.write_all(&preface).await?;
        return tokio::io::copy_bidirectional(&mut stream, &mut node).await.map(drop);
    }
    let handler = move |metadata: &MetadataMap,
                        requests: plain::Incoming<v1::SessionRequest, _>| {
        let header = metadata.get("authorization").map_or("", |it| it.to_str().unwrap()).to_owned();
        let answer = move |it: v1::Request| {
            seen.send_replace(Some(header.clone()));
            v1::Response { id: it.id, result: it.operation.as_ref().map(done) }
        };
        Ok(tonic::Response::new(requests.map(move |message| {
            let responses = message?.requests.into_iter().map(&answer).collect();
            Ok(v1::SessionResponse { responses, anchor: None })
        })))
    };
    plain::serve_stream(stream, plain::SESSION, 1 << 20, handler).await;
    Ok(())
}

#[tokio::test]
async fn a_raw_stream_uses_tls_and_carries_the_token() {
    let node = Fake::healthy().await;
    node.offer_plain();
    let proxy = TlsProxy::start(&node).await;
    let tls = ClientTls::with_ca_file(&proxy.ca, None).unwrap();
    let credentials = Credentials::new().tls(tls).token(AuthToken::new("kvt_1").unwrap());
    let (client, start) = (patient(&[&proxy.address], credentials), Instant::now());
    while proxy.authorization.borrow().is_none() {
        assert!(start.elapsed() < WAIT, "no request arrived on a raw stream");
        client.put("key", "value").await.unwrap();
    }
    assert_eq!(proxy.authorization.borrow().as_deref(), Some("Bearer kvt_1"));
}

#[tokio::test]
async fn a_tls_mismatch_is_explained_without_waiting_for_the_timeout() {
    let node = Fake::healthy().await;
    let proxy = TlsProxy::start(&node).await;
    let other = tempfile::tempdir().unwrap();
    let stranger = CertificateDir::open(other.path()).unwrap().issue_client("shop", DAY).unwrap();
    let tls = |files| Credentials::new().tls(ClientTls::with_ca_file(&proxy.ca, files).unwrap());
    for (address, credentials, expected) in [
        (&proxy.address, Credentials::new(), "the server speaks TLS and this client does not"),
        (&node.address, tls(None), "does not speak TLS"),
        (&proxy.address, tls(Some(stranger.files())), "does not trust our certificate"),
    ] {
        let client = patient(&[address], credentials);
        let put = timeout(WAIT, client.put("key", "value")).await.expect(expected);
        let change = client.admin().create_keyspace(&NewKeyspace::new("carts")).await;
        for error in [put.unwrap_err(), change.unwrap_err()] {
            let is_explained = error.is_tls_failure() && error.to_string().contains(expected);
            assert!(is_explained, "expected `{expected}`: {error}");
            assert_eq!(error.outcome(), Outcome::NotApplied);
        }
    }
}

#[tokio::test]
async fn a_denied_call_is_not_repeated_on_any_node() {
    let (node, spare) = (Fake::healthy().await, Fake::healthy().await);
    let client = patient(&[&node.address, &spare.address], Credentials::new());
    node.script(|_| refusal(Kind::Invalid, Denial::PermissionDenied, 0));
    let put = client.put("key", "value").await;
    assert!(matches!(put, Err(Error::PermissionDenied { .. })), "{put:?}");
    node.script(|_| refusal(Kind::Invalid, Denial::Unauthenticated, 0));
    let get = client.get("key").await;
    assert!(matches!(get, Err(Error::Unauthenticated { .. })), "{get:?}");

    node.status(Err(Status::permission_denied("needs monitor")));
    assert!(matches!(client.admin().status().await, Err(Error::PermissionDenied { .. })));
    node.change(Err(Status::unauthenticated("unknown token")));
    let error = client.admin().create_keyspace(&NewKeyspace::new("carts")).await.unwrap_err();
    assert!(matches!(error, Error::Unauthenticated { .. }), "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied);
    assert_eq!((node.log().count(), spare.log().count(), spare.log().changes.len()), (2, 0, 0));
}

#[tokio::test]
async fn a_rate_limit_is_waited_for_without_spending_the_retry_budget() {
    let mut refusals = 0..3;
    let node = Fake::start(move |operation| match refusals.next() {
        Some(_) => refusal(Kind::Overloaded, Denial::Unspecified, 100),
        None => Reply::Answer(done(operation)),
    });
    let node = node.await;
    let config = Config::new([&node.address]).route(Route::InOrder).retry_reserve(0).timeout(WAIT);
    let (client, start) = (Client::lazy(config).unwrap(), Instant::now());
    client.put("key", "value").await.unwrap();
    assert!(start.elapsed() >= Duration::from_millis(300));
    assert_eq!(node.log().count(), 4);

    node.script(|_| refusal(Kind::Overloaded, Denial::Unspecified, 60_000));
    let error = client.put("key", "value").await.unwrap_err();
    assert!(matches!(error, Error::RateLimited { retry_after: WAIT, .. }), "{error}");
    assert_eq!((node.log().count(), error.outcome()), (5, Outcome::NotApplied));
}

#[tokio::test]
async fn without_tls_a_token_reaches_no_endpoint_and_no_member_beyond_loopback() {
    let (endpoint, member) = (Fake::healthy().await, Fake::healthy().await);
    // This address reaches the member on this machine, but is not a loopback address.
    let remote = member.address.replace("127.0.0.1", "0.0.0.0");
    endpoint.topology(v1::TopologyResponse {
        epoch: 1,
        partitions: 1,
        nodes: vec![v1::TopologyNode { client: remote.clone(), up: true, ..Default::default() }],
        rows: vec![v1::TopologyRow { nodes: vec![0] }],
        ..Default::default()
    });
    let token = Credentials::new().token(AuthToken::new("kvt_1").unwrap());
    let config = |address: &str, credentials: &Credentials| {
        Config::new([address]).timeout(WAIT).credentials(credentials.clone())
    };

    let refused = Client::connect(config(&remote, &token)).await.unwrap_err();
    assert!(refused.to_string().contains("--token-without-tls"), "{refused}");
    let client = Client::connect(config(&endpoint.address, &token)).await.unwrap();
    client.get("key").await.unwrap();
    assert_eq!((endpoint.log().count(), member.log().sessions), (1, 0));

    let allowed = token.token_without_tls(true);
    let client = Client::connect(config(&endpoint.address, &allowed)).await.unwrap();
    client.get("key").await.unwrap();
    assert_eq!(member.log().count(), 1);
}
