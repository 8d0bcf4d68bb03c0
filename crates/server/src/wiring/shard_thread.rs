//! A shard thread: a dedicated runtime for one shard and the services of its connections.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use kvorum_frontend::arrival::StallWatch;
use kvorum_frontend::memory::Allowance;
use kvorum_node::Shard;
use kvorum_record::ShardIndex;
use tokio::runtime::Handle;
use tokio::sync::{Barrier, mpsc};

use super::server::ServerError;
use crate::api::admin::NodeHandle;
use crate::api::{quotas, ranges};
use crate::frontend::grpc;
use crate::frontend::peer::{self, PeerService};
use crate::frontend::protocol::{self, RunningProtocol};
use crate::net::accept::Accepted;
use crate::peer::relay::RelayClient;
use crate::runtime::shard_loop::{self, ShardLoop, Shared};

/// How long a stopping node waits for in-flight requests, across all threads.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it then waits for the reads that its Merkle trees need in order to be saved.
const LOADS_TIMEOUT: Duration = Duration::from_secs(1);
/// The queue length for connections handed to a thread.
pub(super) const ACCEPT_QUEUE: usize = 64;

/// Poll sockets after this many tasks. A loaded shard always has ready tasks, each of which can
/// take a millisecond, and new requests that must be rejected should not wait for many of them.
/// Timers wait too, so twice as many would look like a stall. Fewer cost more system calls.
const EVENT_INTERVAL: u32 = 16;
/// Poll the global queue every two ticks, so that log completions arrive promptly: the log is idle
/// until the shard has seen them.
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

/// The dependencies of a shard thread's services.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) node: Arc<NodeHandle>,
    pub(crate) peers: Arc<PeerService>,
    pub(crate) relay: Arc<RelayClient>,
    pub(crate) protocols: Vec<RunningProtocol>,
    /// The memory of the client ports.
    pub(crate) allowance: Arc<Allowance>,
    /// Each thread waits here after it has responded to all its clients.
    pub(crate) all_drained: Arc<Barrier>,
}

/// A running shard thread, and its queues for new connections.
pub(crate) struct ShardThread {
    /// Returns the result of [`ShardLoop::save`].
    pub(crate) thread: JoinHandle<Option<Vec<u8>>>,
    /// Runs tasks on the thread.
    pub(crate) handle: Handle,
    pub(crate) clients: mpsc::Sender<Accepted>,
    pub(crate) peers: mpsc::Sender<Accepted>,
    pub(crate) protocols: Vec<mpsc::Sender<Accepted>>,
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
        let (protocols, protocol_connections) =
            services.protocols.iter().map(|_| mpsc::channel(ACCEPT_QUEUE)).unzip();
        let connections = Connections {
            clients: client_connections,
            peers: peer_connections,
            protocols: protocol_connections,
        };
        let runtime = runtime("kvorum-shard")?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new()
            .name(format!("kvorum-shard-{}", index.0))
            .spawn(move || {
                runtime.block_on(async {
                    shard_loop::install(index, shard, shared);
                    run_services(index, services, connections).await;
                    let _ = tokio::time::timeout(LOADS_TIMEOUT, finish_loads()).await;
                    // Also store appends that no request is waiting for.
                    shard_loop::with(ShardLoop::submit);
                });
                // Drops the remaining connections, whose destructors still need the loop.
                drop(runtime);
                let saved = shard_loop::with(ShardLoop::save);
                shard_loop::uninstall();
                saved
            })
            .map_err(|error| ServerError::System { what: "a thread", why: error.to_string() })?;
        Ok(Self { thread, handle, clients, peers, protocols })
    }
}

async fn finish_loads() {
    while shard_loop::with(|shard_loop| shard_loop.awaits_loads()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

struct Connections {
    clients: mpsc::Receiver<Accepted>,
    peers: mpsc::Receiver<Accepted>,
    protocols: Vec<mpsc::Receiver<Accepted>>,
}

/// Serves the connections of one shard thread until the node stops and has drained.
async fn run_services(index: ShardIndex, services: Services, connections: Connections) {
    let Services { node, peers: peer_service, relay, protocols, all_drained, .. } = services;
    let stalls = StallWatch::start();
    let mut stopped = node.stopped.clone();
    let process = peer_service.process;
    if index == ShardIndex(0) {
        tokio::spawn(quotas::keep_within_limits(Arc::clone(&node)));
        tokio::spawn(ranges::keep_spread(Arc::clone(&node)));
        tokio::spawn(ranges::await_comparisons(Arc::clone(&node)));
    }
    tokio::spawn(ranges::watch_thread(Arc::clone(&node), index));
    let guests = protocols.iter().filter_map(|running| running.service.http2_guest()).collect();
    let grpc = grpc::serve(connections.clients, Arc::clone(&stalls), node, process, guests, relay);
    let mut client_tasks = vec![tokio::spawn(grpc)];
    for (running, connections) in protocols.into_iter().zip(connections.protocols) {
        let stalls = Arc::clone(&stalls);
        let serving =
            protocol::serve(running, index.0.into(), connections, stalls, stopped.clone());
        client_tasks.push(tokio::spawn(serving));
    }
    let peers_task = tokio::spawn(peer::serve_lanes(connections.peers, stalls, peer_service));
    let _ = stopped.wait_for(|stopped| *stopped).await;
    let drained = async {
        while shard_loop::with(|shard_loop| shard_loop.sessions.in_flight()) > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        for task in client_tasks {
            let _ = task.await;
        }
        while shard_loop::with(ShardLoop::has_forwarded_writes) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let until = tokio::time::Instant::now() + DRAIN_TIMEOUT;
    if tokio::time::timeout_at(until, drained).await.is_err() {
        tracing::warn!("some clients did not close their connections in time");
    }
    // Clients of other threads still need this shard, and the peer responses that arrive here.
    let _ = tokio::time::timeout_at(until, all_drained.wait()).await;
    peers_task.abort();
}
