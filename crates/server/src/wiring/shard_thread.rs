//! A shard thread: a runtime of its own, on which its shard and the gRPC services of its
//! connections live until the node stops.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use kvorum_node::{Shard, ShardIndex};
use tokio::sync::{Barrier, mpsc};

use super::server::ServerError;
use crate::api::admin::NodeHandle;
use crate::frontend::grpc;
use crate::frontend::peer::{self, PeerService};
use crate::net::accept::Accepted;
use crate::net::arrival::StallWatch;
use crate::net::wrong_port::WrongPort;
use crate::runtime::shard_loop::{self, ShardLoop, Shared};

/// How long a stopping node lets requests finish, those of all its threads.
const DRAIN_TIME: Duration = Duration::from_secs(5);
/// Connections a shard thread has been handed and not yet taken up.
const ACCEPT_QUEUE: usize = 64;

/// So many tasks run before sockets are looked at again. A shard that is loaded always has some
/// that are ready, and each may take a millisecond: what has come meanwhile, and is to be refused,
/// must not wait for many of them.
const EVENT_INTERVAL: u32 = 8;
/// So many run before one that another thread has woken: the log is idle until the shard has heard.
const MAIL_INTERVAL: u32 = 2;

pub(crate) fn runtime(name: &str) -> Result<tokio::runtime::Runtime, ServerError> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .event_interval(EVENT_INTERVAL)
        .global_queue_interval(MAIL_INTERVAL)
        .thread_name(name)
        .build()
        .map_err(|error| ServerError::System { what: "a runtime", why: error.to_string() })
}

/// What the services of a shard thread need.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) node: Arc<NodeHandle>,
    pub(crate) peers: Arc<PeerService>,
    pub(crate) wrong_port: WrongPort,
    /// Where the threads meet when each has answered its clients.
    pub(crate) all_drained: Arc<Barrier>,
}

/// One that runs, and the queues by which it is handed connections.
pub(crate) struct ShardThread {
    pub(crate) thread: JoinHandle<()>,
    pub(crate) clients: mpsc::Sender<Accepted>,
    pub(crate) peers: mpsc::Sender<Accepted>,
}

impl ShardThread {
    pub(crate) fn start(
        index: ShardIndex,
        shard: Shard,
        shared: Shared,
        services: Services,
    ) -> Result<Self, ServerError> {
        let (clients, client_connections) = mpsc::channel(ACCEPT_QUEUE);
        let (peers, peer_connections) = mpsc::channel(ACCEPT_QUEUE);
        let runtime = runtime("kvorum-shard")?;
        let thread = std::thread::Builder::new()
            .name(format!("kvorum-shard-{}", index.0))
            .spawn(move || {
                runtime.block_on(async {
                    shard_loop::install(index, shard, shared);
                    run_services(services, client_connections, peer_connections).await;
                    // What nobody waits for is stored, too.
                    shard_loop::with(ShardLoop::submit);
                });
                // Connections that are still open end here, and tell the loop.
                drop(runtime);
                shard_loop::uninstall();
            })
            .map_err(|error| ServerError::System { what: "a thread", why: error.to_string() })?;
        Ok(Self { thread, clients, peers })
    }
}

type Connections = mpsc::Receiver<Accepted>;

/// Serves the connections of one shard thread until the node stops and what was under way is done.
async fn run_services(services: Services, clients: Connections, peers: Connections) {
    let Services { node, peers: peer_service, wrong_port, all_drained } = services;
    let stalls = StallWatch::start();
    let mut stopped = node.stopped.clone();
    let process = peer_service.process;
    let clients_task = tokio::spawn(grpc::serve(clients, Arc::clone(&stalls), node, process));
    let peers_task = tokio::spawn(peer::serve(peers, stalls, peer_service, wrong_port));
    let _ = stopped.wait_for(|stopped| *stopped).await;
    let drained = async {
        while shard_loop::with(|shard_loop| shard_loop.sessions.in_flight()) > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let _ = clients_task.await;
    };
    let until = tokio::time::Instant::now() + DRAIN_TIME;
    if tokio::time::timeout_at(until, drained).await.is_err() {
        tracing::warn!("some clients did not end their connections in time");
    }
    // Clients of the other threads need this one's shard, and the answers of peers that come here.
    let _ = tokio::time::timeout_at(until, all_drained.wait()).await;
    peers_task.abort();
}
