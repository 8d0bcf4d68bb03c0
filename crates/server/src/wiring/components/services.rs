//! What clients, peers and operators reach: the API, the protocols, the metrics and the ports.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use kvorum_config::Config;
use kvorum_frontend::NodeFacts;
use kvorum_frontend::memory::Allowance;
use kvorum_tls::Protocol;
use tokio::sync::Barrier;

use super::Parts;
use crate::api::admin::{KeyCounts, NodeHandle, RangeSizes};
use crate::api::{Gate, Listeners, Observer, ProtocolHost};
use crate::frontend::http::console::Console;
use crate::frontend::http::metrics::{Format, Metrics, Sources};
use crate::frontend::peer::PeerService;
use crate::frontend::protocol::RunningProtocol;
use crate::net::accept::Rejections;
use crate::net::wrong_port::WrongPort;
use crate::peer::acceptor::PeerAcceptor;
use crate::peer::relay::RelayClient;
use crate::runtime::monitor::{self, Monitor, Queries};
use crate::runtime::usage::Port;
use crate::storage::compaction::Compactor;
use crate::wiring::client_tls;
use crate::wiring::listener_thread::{Acceptors, Frontends, ListenerThread};
use crate::wiring::monitor_thread::{MonitorThread, reachable_address};
use crate::wiring::ports::Ports;
use crate::wiring::server::ServerError;
use crate::wiring::shard_thread::{Services, ShardThread};
use kvorum_engine::EngineKind;

pub(crate) fn prepare(parts: &Parts<'_>, monitor: Monitor) -> Services {
    let node = node_handle(parts, monitor.clone());
    let peers = PeerService {
        protocols: parts.settings.peer_protocols.clone(),
        process: parts.process.actor,
        control: parts.to_control.peers.clone(),
        snapshot: parts.snapshots.clone(),
        credentials: parts.credentials(),
        traffic: Arc::clone(&parts.traffic),
        monitor,
        node: Arc::clone(&node),
    };
    let relay = RelayClient::new(parts.credentials(), parts.settings.peer_protocols.clone());
    let allowance = Allowance::new(parts.settings.memory);
    Services {
        protocols: start_protocols(parts, &node, &allowance),
        allowance,
        node,
        peers: Arc::new(peers),
        relay: Arc::new(relay),
        all_drained: Arc::new(Barrier::new(parts.settings.shards)),
    }
}

fn node_handle(parts: &Parts<'_>, monitor: Monitor) -> Arc<NodeHandle> {
    let config = parts.settings;
    let clock = parts.process.clock;
    let listens = parts.lasting.ports.iter().flat_map(|settings| &settings.listens);
    let listeners = Listeners {
        client: config.listen,
        peer: config.peer_listen,
        http: config.http_listen,
        protocols: listens.map(|listen| listen.address).collect(),
        protection: parts.settings.security.protection,
    };
    let observer = Observer::new(&config.name, clock, listeners, parts.audit_log.clone());
    let gate = Gate::new(
        parts.snapshots.clone(),
        clock,
        parts.credentials(),
        parts.lasting.certificate.is_some(),
        observer,
    );
    Arc::new(NodeHandle {
        name: config.name.clone(),
        gate,
        control: parts.to_control.operators.clone(),
        snapshot: parts.snapshots.clone(),
        clock,
        warnings: parts.warnings.clone(),
        certificate: parts.lasting.certificate.clone(),
        last_event: parts.last_event.clone(),
        monitor,
        compactor: Compactor::new(
            Arc::downgrade(&parts.store.engine),
            Arc::clone(&parts.store.savepoints),
        ),
        key_counts: KeyCounts::new(Arc::downgrade(&parts.store.engine)),
        range_sizes: RangeSizes::default(),
        stopped: parts.stopping.subscribe(),
        are_ranges_compared: tokio::sync::watch::Sender::new(false),
        database_placement: parts.settings.database_placement(),
        busy_threads: std::sync::Mutex::default(),
        services: OnceLock::new(),
    })
}

fn start_protocols(
    parts: &Parts<'_>,
    node: &Arc<NodeHandle>,
    allowance: &Arc<Allowance>,
) -> Vec<RunningProtocol> {
    let config = parts.settings;
    let facts = NodeFacts {
        name: config.name.clone(),
        id: parts.process.identity.node(),
        process: parts.process.actor,
        release: kvorum_wire::RELEASE,
        shards: config.shards,
        allowance: Arc::clone(allowance),
        slow_commands: Arc::clone(&parts.usage.slow_commands),
        durability: if config.engine == EngineKind::Memory {
            None
        } else {
            Some(config.durability)
        },
    };
    let mut running = Vec::new();
    let mut by_name = BTreeMap::new();
    for (index, protocol) in parts.lasting.protocols.iter().enumerate() {
        let settings = parts.lasting.ports[index].clone();
        let port = Port::of_protocol(index);
        let rejections = Arc::new(Rejections::with_notice(settings.name, settings.rejection));
        let host = ProtocolHost::new(
            Arc::clone(node),
            facts.clone(),
            port,
            Arc::clone(&rejections),
            Arc::clone(&parts.usage),
        );
        let bound: Vec<_> = settings.listens.iter().map(|listen| listen.address).collect();
        let service = protocol.start(Arc::new(host), &bound);
        let earlier = by_name.insert(settings.name, Arc::downgrade(&service));
        assert!(earlier.is_none(), "each protocol has a name of its own");
        running.push(RunningProtocol { service, settings, port, rejections });
    }
    node.services.get_or_init(|| by_name);
    running
}

pub(crate) fn metric_sources(parts: &Parts<'_>, services: &Services) -> Sources {
    let config = parts.settings;
    Sources {
        node: [
            ("name", config.name.clone()),
            ("id", parts.process.identity.node().to_string()),
            ("engine", config.engine.to_string()),
            ("version", kvorum_wire::RELEASE.to_owned()),
        ],
        engine: Arc::clone(&parts.store.engine),
        store_failure: Arc::clone(&parts.store.failure),
        corrupt_tables: Arc::clone(&parts.store.corrupt_tables),
        disk_space: Arc::clone(&parts.disk_space),
        memory: parts.store.memory,
        snapshot: parts.snapshots.clone(),
        clock: parts.process.clock,
        traffic: Arc::clone(&parts.traffic),
        peer_credentials: parts.credentials(),
        rejections: ["client", "peer"].map(|port| Arc::new(Rejections::new(port))),
        protocols: services.protocols.clone(),
        certificate: parts.lasting.certificate.clone(),
        shards: Arc::clone(&parts.shard_stats),
        usage: Arc::clone(&parts.usage),
        disk_usage: Arc::clone(&parts.disk_usage),
        verify_interval: parts.settings.verify.active_interval(),
        gate: Arc::clone(&services.node.gate),
    }
}

pub(crate) fn start_monitor(
    parts: &Parts<'_>,
    queries: Queries,
    sources: Sources,
) -> Result<MonitorThread, ServerError> {
    let config = parts.settings;
    let services = sources.protocols.iter().map(|protocol| Arc::clone(&protocol.service)).collect();
    let metrics = Metrics::new(sources);
    let monitored = monitor::Sources {
        name: config.name.clone(),
        http: reachable_address(config.http_listen, &parts.process.client),
        settings: parts.settings.redacted.clone(),
        services,
        big_keys: Arc::clone(&parts.big_keys),
        metrics_text: Box::new(move || metrics.text(Format::Prometheus)),
        memory_budget: config.memory,
        engine: Arc::clone(&parts.store.engine),
        shards: Arc::clone(&parts.shard_stats),
        usage: Arc::clone(&parts.usage),
        disk_usage: Arc::clone(&parts.disk_usage),
        clock: parts.process.clock,
        disk_space: Arc::clone(&parts.disk_space),
        mailboxes: Arc::clone(&parts.mailboxes),
        control: parts.to_control.operators.clone(),
        snapshot: parts.snapshots.clone(),
        last_event: parts.last_event.clone(),
        credentials: parts.credentials(),
        protocols: parts.settings.peer_protocols.clone(),
    };
    MonitorThread::start(queries, monitored)
}

/// Connections may have been waiting since `opened`.
pub(crate) fn start_listener(
    parts: &Parts<'_>,
    ports: Ports,
    opened: Instant,
    threads: &[ShardThread],
    services: Services,
    sources: Sources,
) -> Result<ListenerThread, ServerError> {
    let config = parts.settings;
    let Config { console, .. } = config;
    let certificate = parts.lasting.certificate.as_ref();
    let acceptor = |protocol, guests| {
        client_tls::acceptor(protocol, guests, certificate, Some(&parts.snapshots))
    };
    let guests = parts.lasting.ports.iter().filter_map(|settings| settings.sharing);
    let acceptors = Acceptors {
        clients: acceptor(Protocol::Grpc, guests.flat_map(|guest| guest.alpn).copied().collect()),
        http: acceptor(Protocol::Http1, Vec::new()),
        protocols: acceptor(Protocol::Other, Vec::new()),
        peers: Arc::new(PeerAcceptor {
            credentials: parts.credentials(),
            traffic: Arc::clone(&parts.traffic),
        }),
    };
    let runtimes = threads.iter().map(|thread| thread.handle.clone()).collect();
    let console = Console::new(services.node, config, console, runtimes);
    let frontends =
        Frontends { sources, console, peer_service: services.peers, allowance: services.allowance };
    let wrong_port = WrongPort { node: config.name.clone(), clients: parts.process.client.clone() };
    let stopped = parts.stopping.subscribe();
    ListenerThread::start(ports, acceptors, opened, threads, frontends, stopped, wrong_port)
}
