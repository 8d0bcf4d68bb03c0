//! A shard thread: a runtime of its own, on which its shard and the gRPC services of its
//! connections live until the node stops.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use kvorum_node::{ActorId, ControlMessage, Shard, ShardIndex};
use kvorum_wire::{MAX_REQUEST_BYTES, plain, v1};
use tokio::sync::{Barrier, mpsc, watch};
use tonic::service::interceptor::InterceptedService;
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::Server as TonicServer;
use tower::util::MapResponseLayer;
use v1::admin_server::AdminServer;
use v1::cluster_server::ClusterServer;
use v1::kv_server::KvServer;
use v1::maintenance_server::MaintenanceServer;
use v1::peer_server::PeerServer;

use crate::frontend::grpc::admin::AdminService;
use crate::frontend::grpc::call_time;
use crate::frontend::grpc::cluster_guard::ClusterGuard;
use crate::frontend::grpc::health;
use crate::frontend::grpc::kv::KvService;
use crate::frontend::grpc::outcome;
use crate::frontend::grpc::session::SessionStream;
use crate::frontend::peer::PeerService;
use crate::host::clock::Clock;
use crate::net::accept::{Accepted, for_grpc};
use crate::net::arrival::{Arrivals, StallWatch};
use crate::net::wrong_port::WrongPort;
use crate::peer::lane::MAX_MESSAGE;
use crate::peer::seal::Seal;
use crate::peer::traffic::Traffic;
use crate::runtime::control_loop::{ControlEvent, Snapshot};
use crate::runtime::shard_loop::{self, ShardLoop, Shared, keep_until_read};
use crate::wiring::server::ServerError;

/// How long a stopping node lets requests finish, those of all its threads.
const DRAIN_TIME: Duration = Duration::from_secs(5);
/// Connections a shard thread has been handed and not yet taken up.
const ACCEPT_QUEUE: usize = 64;
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;
/// The largest that leaves: a record merged from siblings of several replicas may be larger than
/// any that was written.
const MAX_CLIENT_ANSWER: usize = 16 << 20;
/// The longest health or reflection request, which holds only a name.
const MAX_LOOKUP: usize = 16 << 10;
const STREAMS_PER_CONNECTION: u32 = 256;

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
    pub(crate) name: String,
    pub(crate) wrong_port: WrongPort,
    pub(crate) process: ActorId,
    pub(crate) control: mpsc::Sender<ControlEvent>,
    pub(crate) peer_messages: mpsc::Sender<ControlMessage>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) clock: Clock,
    pub(crate) warnings: Vec<String>,
    pub(crate) last_event: watch::Receiver<u64>,
    pub(crate) seal: Seal,
    pub(crate) protocols: RangeInclusive<u32>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) stopped: watch::Receiver<bool>,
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
    const COMPILED: &str = "the descriptors were compiled with this crate";
    let Services {
        name,
        wrong_port,
        process,
        control,
        peer_messages,
        snapshot,
        clock,
        warnings,
        last_event,
        seal,
        protocols,
        traffic,
        mut stopped,
        all_drained,
    } = services;
    let stalls = StallWatch::start();
    let (reporter, health_service) = tonic_health::server::health_reporter();
    health::begin(&reporter).await;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(kvorum_wire::CLIENT_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let admin = AdminService {
        name,
        control,
        snapshot: snapshot.clone(),
        clock,
        warnings,
        last_event,
        stopped: stopped.clone(),
    };
    let kv = KvServer::new(KvService::new(process))
        .max_decoding_message_size(MAX_REQUEST_BYTES)
        .max_encoding_message_size(MAX_CLIENT_ANSWER);
    // Each plain session holds a receiver until its last answer has left.
    let (plain_sessions, is_open) = watch::channel(());
    let guard = ClusterGuard(snapshot.clone());
    let plain_guard = guard.clone();
    let clients = for_grpc(clients, Arc::clone(&stalls), move |socket, backlog| {
        let guard = plain_guard.clone();
        let is_open = is_open.clone();
        async move {
            let open = |metadata: &_, requests: plain::Incoming<_>| {
                let requests = Arrivals::plain(requests.limited(), backlog);
                guard.open_plain(metadata, || SessionStream::open(requests, process))
            };
            plain::serve(socket, plain::SESSION, MAX_REQUEST_BYTES, open).await;
            drop(is_open);
        }
    });
    let interceptor = InterceptorLayer::new(guard.clone());
    let client_server = builder()
        .layer(MapResponseLayer::new(move |response| guard.stamp(response)))
        .layer(interceptor)
        .layer(MapResponseLayer::new(keep_until_read))
        .layer(MapResponseLayer::new(outcome::mark_refusal))
        .add_service(InterceptedService::new(kv, call_time::note))
        .add_service(AdminServer::new(admin.clone()))
        .add_service(ClusterServer::new(admin.clone()))
        .add_service(MaintenanceServer::with_interceptor(admin, call_time::note))
        .add_service(health_service.max_decoding_message_size(MAX_LOOKUP))
        .add_service(reflection().build_v1().expect(COMPILED).max_decoding_message_size(MAX_LOOKUP))
        // What grpc_cli, Postman and others still speak.
        .add_service(
            reflection().build_v1alpha().expect(COMPILED).max_decoding_message_size(MAX_LOOKUP),
        )
        .serve_with_incoming_shutdown(clients, until(stopped.clone()));
    let peer_service = PeerService {
        protocols,
        process,
        control: peer_messages,
        snapshot: snapshot.clone(),
        seal,
        traffic,
    };
    let peer_service = Arc::new(peer_service);
    let lanes = Arc::clone(&peer_service);
    let peers = for_grpc(peers, stalls, move |socket, backlog| {
        let lanes = Arc::clone(&lanes);
        let open = move |metadata: &_, frames: plain::Incoming<_>| {
            lanes.open_lane(metadata, Arrivals::plain(frames.limited(), backlog))
        };
        plain::serve(socket, plain::LANE, MAX_MESSAGE, open)
    });
    let peer_service = PeerServer::from_arc(peer_service)
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE);
    let peer_routes = wrong_port.explain(Routes::new(peer_service).into_axum_router(), "peer");
    let peer_server = builder().add_routes(peer_routes.into()).serve_with_incoming(peers);
    let peers_task = tokio::spawn(peer_server);
    let health_task = tokio::spawn(health::follow(reporter, snapshot, stopped.clone()));
    let clients_task = tokio::spawn(client_server);
    let _ = stopped.wait_for(|stopped| *stopped).await;
    let drained = async {
        while shard_loop::with(|shard_loop| shard_loop.sessions.in_flight()) > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let _ = clients_task.await;
        plain_sessions.closed().await;
    };
    let until = tokio::time::Instant::now() + DRAIN_TIME;
    if tokio::time::timeout_at(until, drained).await.is_err() {
        tracing::warn!("some clients did not end their connections in time");
    }
    // Clients of the other threads need this one's shard, and the answers of peers that come here.
    let _ = tokio::time::timeout_at(until, all_drained.wait()).await;
    peers_task.abort();
    health_task.abort();
}

fn builder() -> TonicServer {
    TonicServer::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
}

async fn until(mut stopped: watch::Receiver<bool>) {
    let _ = stopped.wait_for(|stopped| *stopped).await;
}
