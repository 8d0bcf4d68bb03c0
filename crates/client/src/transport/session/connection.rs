//! The transport of a session: gRPC, or a raw TCP stream.

use std::sync::Arc;

use kvorum_tls_client::Protocol;
use kvorum_wire::names;
use kvorum_wire::plain::{self, Call};
use kvorum_wire::v1::kv_client::KvClient;
use kvorum_wire::v1::{Anchor, SessionResponse};
use tokio::time::timeout;
use tonic::codegen::StdError;
use tonic::codegen::http::uri::Authority;
use tonic::transport::Endpoint;
use tonic::{Response, Status, Streaming};

use super::{Failure, OPEN_TIMEOUT, Outgoing, Shared};
use crate::transport::channel::Channel;
use crate::transport::dialer::Dialer;
use crate::transport::identity::reported;
use crate::transport::socket::Socket;

/// The header in which a node reports its process id.
const PROCESS_HEADER: &str = "kvorum-process";
/// The header in which it offers an anchor.
const ANCHOR_HEADER: &str = "kvorum-anchor";
/// The maximum size of a message from a node.
const RECEIVE_BYTES: usize = 64 * 1024 * 1024;

/// The transport to open a session on.
#[derive(Debug)]
pub(crate) enum Transport {
    Grpc(Box<Endpoint>),
    /// A raw TCP stream to this address.
    Plain(String),
}

impl Transport {
    fn address(&self) -> &str {
        match self {
            Self::Grpc(endpoint) => endpoint.uri().authority().map_or("", Authority::as_str),
            Self::Plain(address) => address,
        }
    }
}

/// The metadata that a node sends when it accepts a session.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Handshake {
    /// The node's process id, if reported.
    pub(super) process: Option<u64>,
    pub(super) anchor: Option<Anchor>,
    /// Whether the node offers the raw TCP transport.
    pub(super) offers_plain: bool,
    /// Whether the node could not report its cluster yet.
    pub(super) is_provisional: bool,
}

pub(super) enum Connection {
    Plain(Call<SessionResponse, Socket>, Outgoing),
    Grpc(Streaming<SessionResponse>),
}

impl Connection {
    /// Connects, and waits until the node has accepted the session.
    pub(super) async fn open(
        session: &Arc<Shared>,
        transport: Transport,
        dialer: &Dialer,
    ) -> Result<(Self, Handshake), Failure> {
        // The timeout is for the node, so it starts when the name servers have answered.
        names::resolve(transport.address()).await.map_err(StdError::from)?;
        let accepted = match transport {
            Transport::Grpc(endpoint) => {
                timeout(OPEN_TIMEOUT, Self::grpc(session, &endpoint, dialer)).await
            }
            Transport::Plain(address) => {
                timeout(OPEN_TIMEOUT, Self::plain(session, &address, dialer)).await
            }
        };
        let (headers, connection, _) = accepted.map_err(|_| Failure::Unaccepted)??.into_parts();
        let process =
            headers.get(PROCESS_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        let anchor = headers.get(ANCHOR_HEADER).and_then(|value| {
            let (epoch, version) = value.to_str().ok()?.split_once('.')?;
            Some(Anchor { epoch: epoch.parse().ok()?, version: version.parse().ok()? })
        });
        let offers_plain = headers.contains_key(plain::OFFER_HEADER);
        let is_provisional = reported(&headers) == Some("");
        Ok((connection, Handshake { process, anchor, offers_plain, is_provisional }))
    }

    /// Waits for the node's next message, sending requests meanwhile. Returns `None` when the node
    /// ends the session.
    pub(super) async fn answers(&mut self) -> Result<Option<SessionResponse>, Status> {
        match self {
            Self::Plain(call, requests) => call.answer(requests).await,
            Self::Grpc(answers) => answers.message().await,
        }
    }

    async fn plain(
        session: &Arc<Shared>,
        address: &str,
        dialer: &Dialer,
    ) -> Result<Response<Self>, Failure> {
        let socket = dialer.dial(address, Protocol::Other).await?;
        let requests = session.ask();
        let metadata = dialer.metadata();
        let call = Call::open_stream(socket, plain::SESSION, &metadata, RECEIVE_BYTES).await?;
        let call = call.ok_or(Failure::Unaccepted)?;
        dialer.cluster.check(reported(call.metadata()).unwrap_or_default())?;
        Ok(call.map(|call| Self::Plain(call, requests)))
    }

    async fn grpc(
        session: &Arc<Shared>,
        endpoint: &Endpoint,
        dialer: &Dialer,
    ) -> Result<Response<Self>, Failure> {
        let channel = Channel::connect(endpoint, dialer).await?;
        let mut node = KvClient::new(channel).max_decoding_message_size(RECEIVE_BYTES);
        let accepted = node.session(session.ask()).await?;
        Ok(accepted.map(Self::Grpc))
    }
}
