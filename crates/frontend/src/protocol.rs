//! A protocol as a node sees it.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request, Response, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use kvorum_engine::Figure;
use kvorum_node::ShardConfig;
use kvorum_record::{Record, StoredKey};

use crate::Host;
use crate::arrival::{Backlog, SharedBacklog};
use crate::remote::Remote;
use crate::socket::Socket;

/// A client protocol with its settings. Every node of a cluster must have the same protocols, even
/// if it opens no port for them, because it may lead their keys.
pub trait Protocol: Send + Sync {
    fn ports(&self) -> PortSettings;

    /// The part of `--memory` that the store must give up for the
    /// [allowance](crate::NodeFacts::allowance). The protocol that asks for most decides.
    fn reserved_memory(&self, _budget: u64) -> u64 {
        0
    }

    /// Whether its clients usually write to journals, which then get a part of the `--memory`.
    fn uses_journals(&self) -> bool {
        false
    }

    /// Begins a run of the node. `bound` has the address of each of [`PortSettings::listens`].
    fn start(&self, host: Arc<dyn Host>, bound: &[SocketAddr]) -> Arc<dyn Service>;
}

/// A protocol during one run of a node.
pub trait Service: Send + Sync {
    /// Serves a connection on its shard thread.
    fn serve(&self, connection: Accepted) -> BoxFuture<'static, ()>;

    /// Its handler for requests that arrive among the gRPC calls of the client port.
    fn http2_guest(&self) -> Option<Arc<dyn Http2Guest>> {
        None
    }

    /// Gives a shard the protocol's interpreter.
    fn equip(&self, _options: &mut ShardConfig, _shard: Arc<dyn ShardAccess>) {}

    /// Work that belongs to no connection. It does not run on a shard thread.
    fn background(&self) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Metrics besides those of connections, traffic and requests, which the node keeps.
    fn figures(&self) -> Vec<Figure> {
        Vec::new()
    }

    fn status(&self) -> Option<PortStatus> {
        None
    }

    /// What it knows about its connections, by the client's address. The node lists them anyway.
    fn activities(&self) -> Vec<(SocketAddr, Activity)> {
        Vec::new()
    }
}

/// What a connection is doing.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    pub keyspace: Option<&'static str>,
    /// The last command that has arrived.
    pub command: Option<&'static str>,
    /// The replies and messages that the node holds for the client.
    pub unread_bytes: usize,
    pub waits_for: Wait,
    /// The age of its oldest request without a reply.
    pub waited: Option<Duration>,
}

/// What a connection waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    #[default]
    Nothing,
    /// Its request is running.
    Cluster,
    /// A blocking command waits for this key, and perhaps others.
    Element(Bytes),
    Messages,
    Memory,
    /// The client does not read its replies.
    Reader,
}

impl Wait {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Cluster => "cluster",
            Self::Element(_) => "element",
            Self::Messages => "messages",
            Self::Memory => "memory",
            Self::Reader => "reader",
        }
    }
}

pub type HttpBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// With TLS, most HTTP clients choose HTTP/2, so only their requests tell them from gRPC clients.
pub trait Http2Guest: Send + Sync {
    fn claims(&self, uri: &Uri, headers: &HeaderMap) -> bool;

    fn respond(
        self: Arc<Self>,
        request: Request<HttpBody>,
        remote: Remote,
        backlog: SharedBacklog,
    ) -> BoxFuture<'static, Response<HttpBody>>;
}

/// What an interpreter needs from the node that runs it.
pub trait ShardAccess: Send + Sync {
    /// For [`Interpreter::try_load`](kvorum_node::strong::Interpreter::try_load).
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// For [`Interpreter::try_load_summary`](kvorum_node::strong::Interpreter::try_load_summary).
    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.try_load(key)
    }

    /// Like [`try_load`](Self::try_load), for a worker, which may wait for the disk.
    fn load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// Has the shard run its busy procedures again.
    fn resume(&self);
}

/// How clients reach a protocol. Its ports have the TLS settings of the client port.
#[derive(Clone, Debug)]
pub struct PortSettings {
    /// The label `port` of its metrics.
    pub name: &'static str,
    /// Its own ports.
    pub listens: Vec<Listen>,
    /// The limit for all of those together.
    pub max_connections: usize,
    /// What a client over that limit is sent.
    pub rejection: &'static [u8],
    /// How it is recognised on the client port, whose limit applies there.
    pub sharing: Option<Sharing>,
    /// Whether its connections watch [`Host::stopped`]. Otherwise their input ends at that moment.
    pub drains_itself: bool,
}

impl PortSettings {
    /// A protocol that clients cannot reach yet.
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            listens: Vec::new(),
            max_connections: 4096,
            rejection: b"",
            sharing: None,
            drains_itself: false,
        }
    }

    pub fn is_open(&self) -> bool {
        !self.listens.is_empty() || self.sharing.is_some()
    }
}

/// A port of a protocol's own.
#[derive(Clone, Debug)]
pub struct Listen {
    /// The label under which the node gossips its address.
    pub name: &'static str,
    /// The flag that sets it, for errors.
    pub flag: &'static str,
    pub address: SocketAddr,
    /// The address for clients, instead of the node's host with this port.
    pub advertised: Option<String>,
}

/// A connection to the client port belongs to the protocol if either matches.
#[derive(Clone, Copy, Debug)]
pub struct Sharing {
    /// Its ALPN ids, other than `h2`.
    pub alpn: &'static [&'static [u8]],
    /// The bytes that its clients may begin with, at most 24 each. gRPC's prefaces come first.
    pub first_bytes: &'static [&'static [u8]],
}

/// A new connection, after its TLS handshake if it has one.
pub struct Accepted {
    /// TLS may hold back what is written until it is flushed.
    pub socket: Socket,
    pub remote: Remote,
    /// For a [`StallGuard`](crate::arrival::StallGuard).
    pub backlog: Backlog,
    /// The index in [`PortSettings::listens`]; `None` for the client port.
    pub listen: Option<usize>,
    /// The index of the shard whose thread serves it.
    pub shard: usize,
}

/// What `kvctl status` shows about a protocol.
#[derive(Debug)]
pub struct PortStatus {
    pub address: SocketAddr,
    pub connections: u64,
    /// The commands that were refused as unsupported, the most frequent first.
    pub unsupported: Vec<(&'static str, u64)>,
    pub shortfalls: Vec<Shortfall>,
}

/// Requests that were refused, or have run with weaker guarantees than their clients expect.
#[derive(Debug)]
pub struct Shortfall {
    pub kind: &'static str,
    pub count: u64,
    pub description: &'static str,
    pub remedy: &'static str,
}
