//! Owns how a session reaches its node: by gRPC, or by a plain stream.

use std::sync::Arc;

use kvorum_wire::plain::{self, Call};
use kvorum_wire::v1::SessionResponse;
use kvorum_wire::v1::kv_client::KvClient;
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;
use tonic::{Response, Status, Streaming};

use super::{CONNECT_TIMEOUT, Failure, Outgoing, Shared};

/// The header by which a node tells which process of it this is.
const PROCESS_HEADER: &str = "kvorum-process";
/// The longest message that is accepted from a node.
const RECEIVE_BYTES: usize = 64 * 1024 * 1024;

/// The way that a session takes.
#[derive(Debug)]
pub(crate) enum Way {
    Grpc(Box<Endpoint>),
    /// To this address.
    Plain(String),
}

/// What a node says when it accepts a session.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Welcome {
    /// Which process it is with, if that was told.
    pub(super) process: Option<u64>,
    /// Whether another session could take a plain stream.
    pub(super) offers_plain: bool,
}

pub(super) enum Connection {
    Plain(Call<SessionResponse>, Outgoing),
    Grpc(Streaming<SessionResponse>),
}

impl Connection {
    /// Until the node has accepted the session.
    pub(super) async fn open(session: &Arc<Shared>, way: Way) -> Result<(Self, Welcome), Failure> {
        let accepted = match way {
            Way::Grpc(endpoint) => timeout(CONNECT_TIMEOUT, Self::grpc(session, &endpoint)).await,
            Way::Plain(address) => timeout(CONNECT_TIMEOUT, Self::plain(session, &address)).await,
        };
        let (said, connection, _) = accepted.map_err(|_| Failure::Unaccepted)??.into_parts();
        let process = said.get(PROCESS_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        Ok((connection, Welcome { process, offers_plain: said.contains_key(plain::OFFER_HEADER) }))
    }

    /// The node's next message; none when it has ended the session. Requests leave meanwhile.
    pub(super) async fn answers(&mut self) -> Result<Option<SessionResponse>, Status> {
        match self {
            Self::Plain(call, requests) => call.answer(requests).await,
            Self::Grpc(answers) => answers.message().await,
        }
    }

    async fn plain(session: &Arc<Shared>, address: &str) -> Result<Response<Self>, Failure> {
        let socket = plain::connect(address, CONNECT_TIMEOUT).await;
        let socket = socket.map_err(|error| Failure::Connect(error.into()))?;
        let requests = session.ask();
        let call = Call::open(socket, plain::SESSION, &MetadataMap::new(), RECEIVE_BYTES).await?;
        Ok(call.ok_or(Failure::Unaccepted)?.map(|call| Self::Plain(call, requests)))
    }

    async fn grpc(session: &Arc<Shared>, endpoint: &Endpoint) -> Result<Response<Self>, Failure> {
        let channel = endpoint.connect().await?;
        let mut node = KvClient::new(channel).max_decoding_message_size(RECEIVE_BYTES);
        Ok(node.session(session.ask()).await?.map(Self::Grpc))
    }
}
