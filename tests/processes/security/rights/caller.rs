//! A client that can call any method by name, and neither retries nor interprets errors.

use std::io;
use std::time::Instant;

use bytes::{Buf, BufMut, Bytes};
use hyper_util::rt::TokioIo;
use kvorum_tls::{ClientTls, Protocol};
use kvorum_wire::v1;
use kvorum_wire::{OUTCOME_HEADER, plain};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Extensions, Request, Status, Streaming};
use v1::request::Operation;

use crate::harness::{Node, WAIT_TIMEOUT};

/// Small, so that a stream stalls soon if it is not read.
const STREAM_WINDOW: u32 = 16 << 10;

#[derive(Clone)]
pub(super) struct Caller {
    address: String,
    tls: Option<ClientTls>,
    channel: Channel,
    token: Option<String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Transport {
    Grpc,
    Plain,
}

impl Transport {
    pub(super) const ALL: [Self; 2] = [Self::Grpc, Self::Plain];
}

impl Caller {
    /// Connects without a token.
    pub(super) async fn new(node: &Node, tls: Option<ClientTls>) -> Self {
        let address = node.client.clone();
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let endpoint = endpoint.initial_stream_window_size(STREAM_WINDOW).timeout(WAIT_TIMEOUT);
        let target = (address.clone(), tls.clone());
        let connector = tower::service_fn(move |_| {
            let (address, tls) = target.clone();
            async move { connect(&address, tls.as_ref(), Protocol::Grpc).await.map(TokioIo::new) }
        });
        let channel = endpoint.connect_with_connector(connector).await.unwrap();
        Self { address, tls, channel, token: None }
    }

    /// Shares the connection, which must not remember another caller's token.
    pub(super) fn with_token(&self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self.clone() }
    }

    pub(super) fn token(&self) -> &str {
        self.token.as_deref().unwrap()
    }

    fn metadata(&self) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        if let Some(token) = &self.token {
            metadata.insert("authorization", format!("Bearer {token}").parse().unwrap());
        }
        metadata
    }

    /// Starts a call. `method` is `Service/Method` in `kvorum.v1`, or a whole path.
    pub(super) async fn start(
        &self,
        method: &str,
        request: impl Message,
    ) -> Result<Streaming<Bytes>, Status> {
        self.start_encoded(method, request.encode_to_vec()).await
    }

    pub(super) async fn start_encoded(
        &self,
        method: &str,
        request: Vec<u8>,
    ) -> Result<Streaming<Bytes>, Status> {
        let path = if method.starts_with('/') { method } else { &format!("/kvorum.v1.{method}") };
        let mut grpc = tonic::client::Grpc::new(self.channel.clone());
        grpc.ready().await.unwrap();
        let request = Request::from_parts(self.metadata(), Extensions::new(), request);
        Ok(grpc.server_streaming(request, path.parse().unwrap(), Verbatim).await?.into_inner())
    }

    /// The first response of a call.
    pub(super) async fn call<T: Message + Default>(
        &self,
        method: &str,
        request: impl Message,
    ) -> Result<T, Status> {
        let response = self.start(method, request).await?.message().await?;
        Ok(T::decode(response.unwrap()).unwrap())
    }

    pub(super) async fn run(&self, method: &str, request: impl Message) -> Result<(), Status> {
        self.call(method, request).await
    }

    /// Makes a change that must succeed, once the cluster has agreed on what it depends on.
    pub(super) async fn change(&self, method: &str, request: impl Message + Clone) -> Bytes {
        let began = Instant::now();
        loop {
            match self.start(method, request.clone()).await {
                Ok(mut responses) => return responses.message().await.unwrap().unwrap(),
                Err(status) => assert!(
                    status.code() == Code::FailedPrecondition && began.elapsed() < WAIT_TIMEOUT,
                    "{method}: {status}"
                ),
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }

    pub(super) async fn create_keyspace(&self, name: &str) {
        let keyspace = Some(v1::Keyspace { name: name.into(), ..Default::default() });
        let request = v1::CreateKeyspaceRequest { keyspace, timeout_ms: 60_000, force: false };
        self.change("Admin/CreateKeyspace", request).await;
    }

    /// Creates a keyspace that serves every operation.
    pub(super) async fn create_journaled_keyspace(&self, name: &str) {
        let keyspace = Some(v1::Keyspace {
            name: name.into(),
            mode: "strong".into(),
            placement: "single".into(),
            ..Default::default()
        });
        let request = v1::CreateKeyspaceRequest { keyspace, timeout_ms: 60_000, force: false };
        self.change("Admin/CreateKeyspace", request).await;
    }

    /// Returns a caller with the new user's token.
    pub(super) async fn create_user(&self, name: &str, rights: v1::Rights, ttl_ms: u64) -> Self {
        let request = v1::CreateUserRequest {
            name: name.into(),
            rights: Some(rights),
            limits: None,
            token_ttl_ms: ttl_ms,
            timeout_ms: 60_000,
        };
        let created = self.change("Security/CreateUser", request).await;
        self.with_token(&v1::CreateTokenResponse::decode(created).unwrap().token)
    }

    /// `method` is `GrantRights` or `RevokeRights`.
    pub(super) async fn change_rights(&self, method: &str, user: &str, rights: v1::Rights) {
        let request =
            v1::ChangeRightsRequest { user: user.into(), rights: Some(rights), timeout_ms: 60_000 };
        self.change(&format!("Security/{method}"), request).await;
    }

    pub(super) async fn session(&self, transport: Transport) -> Result<Session, Status> {
        let (requests, outgoing) = mpsc::channel(1);
        let (incoming, responses) = mpsc::channel(1);
        let (mut outgoing, metadata) = (ReceiverStream::new(outgoing), self.metadata());
        match transport {
            Transport::Grpc => {
                let mut kv = v1::kv_client::KvClient::new(self.channel.clone());
                let request = Request::from_parts(metadata, Extensions::new(), outgoing);
                let mut call = kv.session(request).await?.into_inner();
                tokio::spawn(
                    async move { while incoming.send(call.message().await).await.is_ok() {} },
                );
            }
            Transport::Plain => {
                let stream = connect(&self.address, self.tls.as_ref(), Protocol::Other).await?;
                let call = plain::Call::open_stream(stream, plain::SESSION, &metadata, 4 << 20);
                let mut call = call.await?.unwrap().into_inner();
                // The task also sends the heartbeats of an idle session.
                tokio::spawn(async move {
                    while incoming.send(call.answer(&mut outgoing).await).await.is_ok() {}
                });
            }
        }
        Ok(Session { requests, responses })
    }
}

#[derive(Debug)]
pub(super) struct Session {
    requests: mpsc::Sender<v1::SessionRequest>,
    responses: mpsc::Receiver<Result<Option<v1::SessionResponse>, Status>>,
}

impl Session {
    /// Runs an operation, and returns its error.
    pub(super) async fn run(&mut self, operation: Operation) -> Option<v1::Error> {
        let requests = vec![v1::Request { id: 1, operation: Some(operation) }];
        self.requests.send(v1::SessionRequest { requests }).await.unwrap();
        error_of(&self.next().await.unwrap().unwrap().responses[0]).cloned()
    }

    pub(super) async fn put(&mut self, keyspace: &str) -> Option<v1::Error> {
        self.run(Operation::Put(put(keyspace))).await
    }

    /// Waits for the node to end the session, without sending a request.
    pub(super) async fn end(mut self) -> Result<Option<v1::SessionResponse>, Status> {
        self.next().await
    }

    async fn next(&mut self) -> Result<Option<v1::SessionResponse>, Status> {
        timeout(WAIT_TIMEOUT, self.responses.recv()).await.expect("the session is silent").unwrap()
    }
}

pub(super) fn rights(read: &[&str], write: &[&str]) -> v1::Rights {
    let [read, write] = [read, write].map(|names| names.iter().map(ToString::to_string).collect());
    v1::Rights { read, write, ..Default::default() }
}

pub(super) fn get(keyspace: &str) -> v1::GetRequest {
    let (keyspace, key) = (keyspace.into(), "k".into());
    v1::GetRequest { keyspace, key, timeout_ms: 60_000, ..Default::default() }
}

pub(super) fn put(keyspace: &str) -> v1::PutRequest {
    let (keyspace, key, value) = (keyspace.into(), "k".into(), "v".into());
    v1::PutRequest { keyspace, key, value, timeout_ms: 60_000, ..Default::default() }
}

/// A transaction that only reads.
pub(super) fn transact(keyspace: &str) -> v1::TransactRequest {
    let then = vec![v1::TransactOperation { key: "k".into(), ..Default::default() }];
    v1::TransactRequest {
        keyspace: keyspace.into(),
        then,
        timeout_ms: 60_000,
        ..Default::default()
    }
}

pub(super) fn error_of(response: &v1::Response) -> Option<&v1::Error> {
    let v1::response::Result::Error(error) = response.result.as_ref().unwrap() else { return None };
    Some(error)
}

/// Whether a call was certainly not applied, with this code and a message that contains `text`.
pub(super) fn is_refused<T>(result: &Result<T, Status>, code: Code, text: &str) -> bool {
    result.as_ref().is_err_and(|status| {
        status.code() == code
            && status.message().contains(text)
            && status.metadata().get(OUTCOME_HEADER).is_some_and(|it| it == "rejected")
    })
}

#[track_caller]
pub(super) fn assert_refused<T>(result: Result<T, Status>, code: Code, text: &str) {
    let is_refused = is_refused(&result, code, text);
    assert!(is_refused, "expected {code:?} with `{text}`: {:?}", result.map(drop));
}

/// A session was not opened, or has ended. On a raw TCP stream that status has no metadata.
#[track_caller]
pub(super) fn assert_no_session<T: std::fmt::Debug>(result: Result<T, Status>, text: &str) {
    let status = result.unwrap_err();
    assert!(status.code() == Code::Unauthenticated && status.message().contains(text), "{status}");
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

async fn connect(
    address: &str,
    tls: Option<&ClientTls>,
    protocol: Protocol,
) -> io::Result<Box<dyn Socket>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    Ok(match tls {
        Some(tls) => Box::new(tls.connect("127.0.0.1", protocol, socket).await?),
        None => Box::new(socket),
    })
}

/// Passes encoded messages through.
struct Verbatim;

impl Codec for Verbatim {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Verbatim {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
