//! The client port: the gRPC services, and sessions over raw TCP.

mod admin;
mod batch;
mod call;
mod call_time;
mod chunks;
mod cluster_guard;
mod convert;
mod guests;
mod health;
mod journal;
mod kv;
mod memory;
mod outcome;
pub(super) mod relay;
mod rules;
mod session;
mod status;
mod strong;
mod update;

use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::Http2Guest;
use kvorum_frontend::arrival::StallWatch;
use kvorum_record::ActorId;
use kvorum_wire::v1;
use kvorum_wire::{MAX_REQUEST_BYTES, plain};
use tokio::sync::{mpsc, watch};
use tonic::service::InterceptorLayer;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tower::layer::layer_fn;
use tower::util::{MapRequestLayer, MapResponseLayer};
use v1::admin_server::AdminServer;
use v1::backup_server::BackupServer;
use v1::cluster_server::ClusterServer;
use v1::keyspaces_server::KeyspacesServer;
use v1::kv_server::KvServer;
use v1::maintenance_server::MaintenanceServer;
use v1::monitor_server::MonitorServer;
use v1::security_server::SecurityServer;
use v1::strong_server::StrongServer;

use crate::api::admin::NodeHandle;
use crate::api::data;
use crate::net::accept::{Accepted, for_grpc};
use crate::net::arrivals::Arrivals;
use crate::peer::relay::RelayClient;
use crate::runtime::usage::Port;
use admin::AdminService;
use cluster_guard::ClusterGuard;
use guests::WithGuests;
use kv::KvService;
use memory::Metered;
use relay::Relaying;
use rules::Enforcer;
use session::SessionStream;
use strong::StrongService;

pub(super) use admin::why::why;

/// The flow-control windows of the peer port.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;
/// The maximum response size. A record that merges siblings from several replicas can be larger
/// than any single write.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// The maximum size of a health or reflection request, which holds only a name.
const MAX_LOOKUP: usize = 16 << 10;
const STREAMS_PER_CONNECTION: u32 = 256;
/// How many calls of one connection may be cancelled before the node has seen them. More close the
/// connection, as a "rapid reset" attack (CVE-2023-44487). A cancelled call frees its stream for
/// the next, so a client with short deadlines cancels several rounds during one pause of the node.
const CANCELLED_PER_CONNECTION: usize = 16 * STREAMS_PER_CONNECTION as usize;

/// Serves the client connections of one shard thread. Returns when the node is stopping and all of
/// them have ended.
pub(crate) async fn serve(
    connections: mpsc::Receiver<Accepted>,
    stalls: Arc<StallWatch>,
    node: Arc<NodeHandle>,
    process: ActorId,
    guests: Arc<[Arc<dyn Http2Guest>]>,
    relay: Arc<RelayClient>,
) {
    const COMPILED: &str = "the descriptors were compiled with this crate";
    let (reporter, health_service) = tonic_health::server::health_reporter();
    health::init(&reporter).await;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(kvorum_wire::CLIENT_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    tokio::spawn(health::follow(reporter, node.snapshot.clone(), node.stopped.clone()));
    let mut stopped = node.stopped.clone();
    let stopping = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
    let guard = ClusterGuard(node.snapshot.clone());
    let enforcer = Enforcer(Arc::clone(&node.gate));
    let strong = StrongService { stopped: node.stopped.clone() };
    let admin = AdminService(Arc::clone(&node));
    let kv = KvServer::new(KvService::new(process))
        .max_decoding_message_size(MAX_REQUEST_BYTES)
        .max_encoding_message_size(MAX_RESPONSE_BYTES);
    let strong = StrongServer::new(strong).max_decoding_message_size(MAX_REQUEST_BYTES);
    // Each raw TCP session holds a receiver until its last response has been sent.
    let (plain_sessions, is_open) = watch::channel(());
    let plain_guards = (guard.clone(), enforcer.clone());
    let meter = data::meter(Port::CLIENT);
    let allowance = data::allowance();
    let clients = for_grpc(connections, stalls, meter, move |socket, remote, backlog| {
        let (guard, enforcer) = plain_guards.clone();
        let is_open = is_open.clone();
        async move {
            let open = |metadata: &_, requests: plain::Incoming<_, _>| {
                let requests =
                    Arrivals::client_plain(requests.limited(), backlog, &data::allowance());
                guard.open_plain(metadata, || {
                    let principal = enforcer.admit(&remote, metadata, data::SESSION)?;
                    let priority = call_time::priority(metadata)?;
                    Ok(SessionStream::open(principal, requests, process, priority))
                })
            };
            plain::serve_stream(socket, plain::SESSION, MAX_REQUEST_BYTES, open).await;
            drop(is_open);
        }
    });
    let interceptor = InterceptorLayer::new(guard.clone());
    let window = allowance.limits.window as u32;
    let server = builder()
        .initial_stream_window_size(window)
        // Calls that wait for memory must not use up the window of the one that has it.
        .initial_connection_window_size(STREAMS_PER_CONNECTION * window)
        .layer(layer_fn(move |grpc| WithGuests { grpc, guests: Arc::clone(&guests) }))
        .layer(MapResponseLayer::new(move |response| guard.stamp(response)))
        .layer(interceptor)
        .layer(MapRequestLayer::new(rules::attach))
        .layer(InterceptorLayer::new(enforcer))
        .layer(layer_fn(move |inner| Metered { inner, allowance: Arc::clone(&allowance) }))
        .layer(layer_fn(move |grpc| Relaying {
            grpc,
            node: Arc::clone(&node),
            client: Arc::clone(&relay),
        }))
        .layer(MapResponseLayer::new(outcome::mark_rejection))
        .add_service(InterceptedService::new(kv, call_time::note))
        .add_service(InterceptedService::new(strong, call_time::note))
        .add_service(AdminServer::new(admin.clone()))
        .add_service(KeyspacesServer::new(admin.clone()))
        .add_service(ClusterServer::new(admin.clone()))
        .add_service(MonitorServer::new(admin.clone()))
        .add_service(SecurityServer::new(admin.clone()))
        .add_service(BackupServer::new(admin.clone()))
        .add_service(MaintenanceServer::with_interceptor(admin, call_time::note))
        .add_service(health_service.max_decoding_message_size(MAX_LOOKUP))
        .add_service(reflection().build_v1().expect(COMPILED).max_decoding_message_size(MAX_LOOKUP))
        // grpc_cli, Postman and other tools still use v1alpha.
        .add_service(
            reflection().build_v1alpha().expect(COMPILED).max_decoding_message_size(MAX_LOOKUP),
        )
        .serve_with_incoming_shutdown(clients, stopping);
    let _ = server.await;
    plain_sessions.closed().await;
}

/// The HTTP/2 settings of the client and peer ports.
pub(super) fn builder() -> Server {
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_PER_CONNECTION))
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
}
