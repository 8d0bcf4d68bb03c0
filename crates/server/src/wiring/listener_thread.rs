//! The thread that accepts connections, serves HTTP and reads the peers' control messages. It does
//! no work for requests, and never waits for a disk.

use std::sync::Arc;
use std::thread::JoinHandle as ThreadHandle;
use std::time::Instant;

use kvorum_frontend::arrival::StallWatch;
use kvorum_frontend::memory::Allowance;
use kvorum_wire::plain;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle};

use super::ports::Ports;
use super::server::ServerError;
use super::shard_thread::{ACCEPT_QUEUE, ShardThread, runtime};
use crate::frontend::http::{self, console::Console, metrics::Sources};
use crate::frontend::peer::{self, PeerService};
use crate::frontend::protocol::RunningProtocol;
use crate::host::descriptors::{self, Bounds};
use crate::net::accept::{Acceptor, Guest, Limits, Speaks, Threads, accept};
use crate::net::handshake::{HandshakeThread, Opener};
use crate::net::wrong_port::WrongPort;
use crate::runtime::usage::Port;

const MAX_CLIENT_CONNECTIONS: usize = 4096;
const MAX_PEERS: usize = 1024;

/// How each port treats new connections.
pub(crate) struct Acceptors {
    pub(crate) clients: Arc<dyn Acceptor>,
    pub(crate) peers: Arc<dyn Acceptor>,
    pub(crate) http: Arc<dyn Acceptor>,
    pub(crate) protocols: Arc<dyn Acceptor>,
}

/// What the thread serves by itself.
pub(crate) struct Frontends {
    pub(crate) sources: Sources,
    pub(crate) console: Console,
    pub(crate) peer_service: Arc<PeerService>,
    /// The memory of the client ports.
    pub(crate) allowance: Arc<Allowance>,
}

pub(crate) struct ListenerThread {
    thread: ThreadHandle<()>,
    accepting: Vec<AbortHandle>,
    /// Dropping it ends the thread.
    stop: oneshot::Sender<()>,
}

impl ListenerThread {
    /// Connections may have been waiting in the listen backlog since `opened`.
    pub(crate) fn start(
        ports: Ports,
        acceptors: Acceptors,
        opened: Instant,
        shards: &[ShardThread],
        Frontends { sources, console, peer_service, allowance }: Frontends,
        stopped: watch::Receiver<bool>,
        wrong_port: WrongPort,
    ) -> Result<Self, ServerError> {
        let no_thread = |error: std::io::Error| ServerError::System {
            what: "a thread",
            why: error.to_string(),
        };
        let runtime = runtime("kvorum-listener")?;
        let entered = runtime.enter();
        let adopt = |listener: TcpListener| listener.into_std().and_then(TcpListener::from_std);
        let listeners = [ports.client, ports.peer, ports.http].map(|port| adopt(port.listener));
        let [clients, peers, probes] = listeners.map(|listener| listener.map_err(no_thread));
        let has_tls = acceptors.clients.tls().is_some() || acceptors.peers.tls().is_some();
        let handshakes =
            if has_tls { Some(HandshakeThread::start().map_err(no_thread)?) } else { None };
        let opener = |acceptor| Opener::new(acceptor, handshakes.clone());
        let loopback = ports.loopback.map(adopt).transpose().map_err(no_thread)?;
        let clients = (loopback.into_iter().chain([clients?]).collect(), opener(acceptors.clients));
        let peers = (vec![peers?], opener(acceptors.peers));
        let probes = (probes?, opener(acceptors.http));
        let stalls = StallWatch::start_at(opened);
        let descriptors = Bounds::of(descriptors::limit());
        let [client_rejections, peer_rejections] = sources.rejections.clone();
        let mut tasks = Vec::new();
        let mut queues: Threads = shards.iter().map(|shard| shard.clients.clone()).collect();
        for (index, sockets) in ports.protocols.into_iter().enumerate() {
            let RunningProtocol { settings, rejections, .. } = &sources.protocols[index];
            let threads = shards.iter().map(|shard| shard.protocols[index].clone());
            if let Some(sharing) = settings.sharing {
                queues.guests.push(Guest {
                    sharing,
                    rejection: settings.rejection,
                    threads: threads.clone().collect(),
                });
            }
            if sockets.is_empty() {
                continue;
            }
            let sockets: Result<_, _> = sockets.into_iter().map(adopt).collect();
            tasks.push(tokio::spawn(accept(
                (sockets.map_err(no_thread)?, opener(Arc::clone(&acceptors.protocols))),
                Speaks::Only,
                threads.collect(),
                Limits::new(settings.max_connections, descriptors.clients).drawing_on(&allowance),
                Arc::clone(rejections),
                Arc::clone(&stalls),
            )));
        }
        let limits =
            Limits::new(MAX_CLIENT_CONNECTIONS, descriptors.clients).drawing_on(&allowance);
        let speaks = Speaks::Grpc(plain::SESSION);
        let clients =
            accept(clients, speaks, queues, limits, client_rejections, Arc::clone(&stalls));
        // A peer has two connections per shard, one for gossip, and one more while it reconnects.
        let connections = MAX_PEERS * (2 * shards.len() + 2);
        let limits = Limits::new(connections, descriptors.peers);
        let (here, grpc_peers) = mpsc::channel(ACCEPT_QUEUE);
        tokio::spawn(peer::serve_grpc(
            grpc_peers,
            Arc::clone(&stalls),
            peer_service,
            shards.iter().map(|shard| shard.handle.clone()).collect(),
            sources.usage.recorder(0).meter(Port::PEER),
            wrong_port.clone(),
        ));
        let lanes = shards.iter().map(|shard| shard.peers.clone()).collect();
        let queues = Threads { plain: lanes, grpc: vec![here], guests: Vec::new() };
        let speaks = Speaks::Grpc(plain::LANE);
        let peers = accept(peers, speaks, queues, limits, peer_rejections, Arc::clone(&stalls));
        tasks.extend([tokio::spawn(clients), tokio::spawn(peers)]);
        let accepting = tasks.iter().map(JoinHandle::abort_handle).collect();
        tokio::spawn(http::serve(probes, descriptors.http, sources, console, stopped, wrong_port));
        drop(entered);

        let (stop, stopping) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("kvorum-listener".to_owned())
            .spawn(move || drop(runtime.block_on(stopping)))
            .map_err(no_thread)?;
        Ok(Self { thread, accepting, stop })
    }

    /// Closes all ports but that of HTTP.
    pub(crate) fn stop_accepting(&self) {
        self.accepting.iter().for_each(AbortHandle::abort);
    }

    /// All ports are free when this returns.
    pub(crate) async fn stop(self) {
        drop(self.stop);
        let _ = tokio::task::spawn_blocking(move || self.thread.join()).await;
    }
}
