//! One run of a node: starts the store, shard threads, control task and ports, serves until the run
//! ends, and shuts them down.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kvorum_node::{Address, Control, HintsConfig, Limits, Shard, ShardIndex, ShardOptions, View};
use kvorum_tls::Protocol;
use tokio::sync::{Barrier, watch};
use tokio::task::JoinHandle;

use crate::api::Gate;
use crate::api::admin::NodeHandle;
use crate::api::{AuditLog, Listeners, Observer, RedisUsage};
use crate::config::{
    Config, ConsoleSettings, RedisPort, RedisSettings, SecuritySettings, Tuning, VerifySettings,
    default_hints,
};
use crate::engine::EngineKind;
use crate::frontend::http::console::Console;
use crate::frontend::http::metrics::{Format, Metrics, Sources};
use crate::frontend::peer::PeerService;
use crate::frontend::redis::memory::store_budget;
use crate::frontend::redis::server::Server;
use crate::frontend::redis::{Interpreter, Runtime, discovery};
use crate::net::accept::Rejections;
use crate::net::certificate::ServerCertificate;
use crate::net::wrong_port::WrongPort;
use crate::peer::acceptor::PeerAcceptor;
use crate::peer::control_lane::SeedWatch;
use crate::peer::seeds::{SeedNotice, Seeds};
use crate::peer::traffic::Traffic;
use crate::runtime::control_inbox::ControlInbox;
use crate::runtime::control_loop::{ControlLoop, HoldSaver, Snapshot};
use crate::runtime::disk_watch::DiskWatch;
use crate::runtime::duplicate;
use crate::runtime::keyspace_sizes;
use crate::runtime::load::{LoadMeter, Shards};
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::monitor::{self, Monitor};
use crate::runtime::readiness;
use crate::runtime::savepoints::Saver;
use crate::runtime::seed_names;
use crate::runtime::shard_loop::Shared;
use crate::runtime::tickets::Tickets;
use crate::runtime::transfer_rate::TransferLimit;
use crate::runtime::usage::Usage;
use crate::runtime::verify_rate::VerifyRate;
use crate::storage::compaction::Compactor;
use crate::storage::corruption::CorruptTables;
use crate::storage::data_dir::{DataDir, Run};
use crate::storage::data_loss;
use crate::storage::disk_space::{self, DiskSpace};
use crate::storage::dropped_data::DroppedData;
use crate::storage::saved_trees;
use crate::storage::scrub::Verifier;
use crate::storage::store_failure::{ReopenBackoff, StoreFailure};
use crate::wiring::audit;
use crate::wiring::bootstrap_settings::{self, BootstrapSetting};
use crate::wiring::client_tls;
use crate::wiring::identity::random;
use crate::wiring::listener_thread::{Acceptors, Frontends, ListenerThread};
use crate::wiring::monitor_thread::{MonitorThread, reachable_address};
use crate::wiring::peer_tls::PeerSecurity;
use crate::wiring::ports::Ports;
use crate::wiring::process::Process;
use crate::wiring::server::{Ready, ServerError, Serving};
use crate::wiring::shard_thread::{Services, ShardThread};
use crate::wiring::store::Store;

/// The retry interval for recording a store failure.
const RECORD_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The most that a source sends for one request of a stream.
const MAX_WINDOW_BYTES: usize = 4 << 20;

/// Why a run ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ended {
    /// The node was asked to stop.
    Stopped,
    /// The node has taken over another member's identity, and restarts with it.
    TookOver,
    /// The store has failed, and can be reopened.
    StoreFailed,
    /// A corrupt table has to be set aside.
    Corrupt,
}

pub(crate) struct Running {
    serving: Serving,
    data_dir: Arc<DataDir>,
    saves: Run,
    store: Store,
    disk_space: Arc<DiskSpace>,
    mailboxes: Arc<[Arc<Mailbox>]>,
    threads: Vec<ShardThread>,
    snapshots: watch::Receiver<Snapshot>,
    took_over: watch::Receiver<bool>,
    stopping: watch::Sender<bool>,
    listener: ListenerThread,
    monitor: MonitorThread,
    tasks: Vec<JoinHandle<()>>,
    audit_log: Option<Arc<AuditLog>>,
}

impl Running {
    /// Starts all components. The ports are already bound, so connections queue in the meantime.
    pub(crate) fn start(
        (config, tuning, console, redis_settings, redis_advertise): (
            &Config,
            &Tuning,
            &ConsoleSettings,
            RedisSettings,
            &BTreeMap<RedisPort, String>,
        ),
        (security, certificate): (&SecuritySettings, Option<ServerCertificate>),
        peer_security: PeerSecurity,
        (gc_grace, verify, slow_request): (Duration, VerifySettings, Option<Duration>),
        ports: Ports,
        (data_dir, corrupt_tables): (Arc<DataDir>, Arc<CorruptTables>),
        redacted_settings: &str,
    ) -> Result<Self, ServerError> {
        let ports_opened = Instant::now();
        let saves = Run::start(&data_dir);
        let saved = data_dir.state()?;
        peer_security.begin(config, saved.cluster.as_deref())?;
        let PeerSecurity { credentials, key_warning } = peer_security;
        let has_layout = saved.cluster.as_ref().is_some_and(|cluster| cluster.layout.is_some());
        let mut process = Process::new(config, &ports, &data_dir, has_layout)?;
        let Process { clock, actor, .. } = process;
        let me = process.identity.node();
        let audit_log = security.audit_log.as_deref();
        let audit_log = audit_log.map(|path| audit::open(path, &config.name, clock)).transpose()?;
        let warnings: Vec<String> = config.warnings().into_iter().chain(key_warning).collect();
        for warning in &warnings {
            tracing::warn!("{warning}");
        }

        let mailboxes: Arc<[Arc<Mailbox>]> = (0..config.shards).map(|_| Arc::default()).collect();
        let shard_stats: Shards = (0..config.shards).map(|_| Arc::default()).collect();
        let damaged = &process.identity.damaged;
        let budget = redis_settings.listen.map_or(config.memory, |_| store_budget(config.memory));
        let mut store =
            Store::open(config, budget, &data_dir, clock, &mailboxes, corrupt_tables, damaged)?;
        if !damaged.is_empty() {
            data_dir.change_identity(|identity| identity.damaged.clear())?;
            store.corrupt_tables.on_set_aside(damaged);
        }
        // Opening the store may have revealed a loss.
        process.identity.in_doubt = data_dir.identity()?.and_then(|identity| identity.in_doubt);
        if let Some(why) = &process.identity.in_doubt {
            tracing::warn!("{}", data_loss::account(why));
        }
        let disk_space = Arc::new(DiskSpace::for_store(&store.memory));
        let traffic = Arc::new(Traffic::default());
        let nothing = View::new(me, None, None, Arc::default(), BTreeMap::new(), &config.dc, None);
        let unpublished = Arc::new(nothing);
        let (to_control, inbox) = ControlInbox::new(config.shards);
        let (snapshot, snapshots) = watch::channel(Snapshot::initial(&unpublished));
        let (taking_over, took_over) = watch::channel(false);
        let (last_event, last_event_receiver) = watch::channel(0);
        let (stopping, stopped) = watch::channel(false);

        let seeds: Vec<Address> = config.seeds.iter().map(|seed| seed.as_str().into()).collect();
        let (unreached, notice) = Seeds::new(seeds.iter().cloned(), &process.peer);
        notice.iter().for_each(SeedNotice::log);
        let requests = to_control.operators.clone();
        let names: Vec<Address> =
            seeds.iter().filter(|seed| seed_names::is_name(seed)).cloned().collect();
        let is_new = saved.cluster.is_none();
        let control_config = process.control_config(config, tuning, seeds, saved)?;
        let mut first_effects = Vec::new();
        let mut control =
            Control::with_gc_grace(control_config, gc_grace, clock.now(), &mut first_effects);
        control.announce_shards(config.shards);
        if let Some(placement) = redis_settings.placement {
            control.announce_redis_placement(placement);
        }
        for (port, mut bound) in redis_settings.ports() {
            if config.advertise.is_some() {
                bound.set_ip(Ipv4Addr::UNSPECIFIED.into());
            }
            let default = reachable_address(bound, &process.client);
            control.announce_label(port.name(), redis_advertise.get(&port).unwrap_or(&default));
        }
        if credentials.offers_tls() {
            control.offer_peer_tls();
        }
        let duplicate_of = data_dir.duplicate_of()?;
        if let Some(member) = duplicate_of {
            control.restore_duplicate_of(member);
        }
        control.restore_upgrade_hold(data_dir.upgrade_hold()?);
        for name in &names {
            control.expect_seed_addresses(Address::clone(name));
        }
        let control_loop = ControlLoop {
            me,
            clock,
            disk: Arc::clone(&store.disks.progress),
            saves: saves.clone(),
            hold: HoldSaver::start(saves.clone(), control.upgrade_hold()),
            engine: Arc::clone(&store.engine),
            mailboxes: Arc::clone(&mailboxes),
            inbox,
            own: to_control.local.clone(),
            protocols: tuning.peer_protocols.clone(),
            snapshot,
            last_event,
            credentials: credentials.clone(),
            traffic: Arc::clone(&traffic),
            seeds: SeedWatch { process: actor, clock, seeds: Arc::new(Mutex::new(unreached)) },
            took_over: taking_over,
            changes: Tickets::new(random()?),
            dropped_data: DroppedData::new(Arc::clone(&store.engine)),
            verified_clock: Arc::clone(&store.verified_clock),
            repair: (0, tuning.repair_rate),
            transfer: TransferLimit::new(tuning.transfer_rate),
            verify_rate: VerifyRate::new(verify.bytes_per_second, config.shards),
            admission_logged: None,
            verifier: Verifier::new(Arc::clone(&store.engine), Arc::clone(&store.corrupt_tables)),
            load: LoadMeter::new(Arc::clone(&disk_space), config.memory, Arc::clone(&shard_stats)),
            save_failure_logged: None,
        };

        let usage = Usage::new(config.shards, snapshots.clone(), slow_request);
        let shared = Shared {
            usage: Arc::clone(&usage),
            me,
            clock,
            engine: Arc::clone(&store.engine),
            disks: Arc::clone(&store.disks),
            disk_space: Arc::clone(&disk_space),
            mailboxes: Arc::clone(&mailboxes),
            reports: to_control.reports,
            credentials: credentials.clone(),
            protocols: tuning.peer_protocols.clone(),
        };
        let wrong_port = WrongPort { node: config.name.clone(), clients: process.client.clone() };
        let [client, peer, http] = [&ports.client, &ports.peer, &ports.http].map(|it| it.address);
        let redis = redis_settings.listen;
        let listeners = Listeners { client, peer, http, redis: redis_settings };
        let redis_usage = redis.map(|address| Arc::new(RedisUsage::new(address, config.shards)));
        let observer = Observer::new(&config.name, clock, listeners, audit_log.clone());
        let gate = Gate::new(
            snapshots.clone(),
            clock,
            credentials.clone(),
            certificate.is_some(),
            observer,
        );
        let (monitor, queries) = Monitor::new();
        let node = Arc::new(NodeHandle {
            name: config.name.clone(),
            gate: Arc::clone(&gate),
            control: to_control.operators,
            snapshot: snapshots.clone(),
            clock,
            warnings,
            certificate: certificate.clone(),
            last_event: last_event_receiver.clone(),
            monitor: monitor.clone(),
            compactor: Compactor::new(Arc::downgrade(&store.engine), Arc::clone(&store.savepoints)),
            stopped: stopped.clone(),
            redis: redis_usage,
            redis_placement: redis_settings.placement,
        });
        let runtime = Runtime::new(config.memory);
        let redis_server = Server::new(&node, me, config, redis_settings, Arc::clone(&runtime));
        let peers = PeerService {
            protocols: tuning.peer_protocols.clone(),
            process: actor,
            control: to_control.peers,
            snapshot: snapshots.clone(),
            credentials: credentials.clone(),
            traffic: Arc::clone(&traffic),
            monitor,
        };
        let peer_service = Arc::new(peers);
        let services = Services {
            node: Arc::clone(&node),
            redis: redis_server.clone(),
            peers: Arc::clone(&peer_service),
            all_drained: Arc::new(Barrier::new(config.shards)),
        };
        let announcer = Arc::clone(&services.node).keep_announcing_clients();
        let limits = limits(config, tuning, &store);
        let mut options = shard_options(config, &process, limits, verify, &mut store)?;
        for (options, mailbox) in options.iter_mut().zip(mailboxes.iter().cloned()) {
            options.audience = Some(Arc::clone(&runtime.channels) as _);
            options.interpreter = Some(Arc::new(Interpreter {
                engine: Arc::clone(&store.engine),
                runtime: Arc::clone(&runtime),
                mailbox,
            }));
        }
        let threads = start_threads(options, &unpublished, shared, services)?;

        let mut tasks = vec![tokio::spawn(control_loop.run(control, first_effects))];
        tasks.push(tokio::spawn(announcer));
        tasks.extend(redis_server.clone().map(discovery::follow).map(tokio::spawn));
        let engine = Arc::downgrade(&store.engine);
        let sizes = keyspace_sizes::measure(
            engine,
            snapshots.clone(),
            Arc::clone(&usage),
            requests.clone(),
        );
        tasks.push(tokio::spawn(sizes));
        if let Some(openings) = store.openings.clone() {
            let saver = Saver {
                engine: Arc::downgrade(&store.engine),
                openings,
                savepoints: Arc::clone(&store.savepoints),
                mailboxes: Arc::clone(&mailboxes),
                disk_space: Arc::clone(&disk_space),
                rebuild_rate: match verify.bytes_per_second {
                    0 => limits.pull_bytes_per_second,
                    rate => rate,
                },
            };
            tasks.push(tokio::spawn(saver.run()));
        }
        tasks.push(tokio::spawn(duplicate::record(snapshots.clone(), saves.clone(), duplicate_of)));
        tasks.push(tokio::spawn(audit::warn_if_exposed(Arc::clone(&gate), snapshots.clone())));
        tasks.extend(audit_log.clone().map(audit::reopen_on_hangup).map(tokio::spawn));
        for name in names.iter().cloned() {
            tasks.push(tokio::spawn(seed_names::resolve(
                name,
                requests.clone(),
                snapshots.clone(),
            )));
        }
        if is_new && !config.seeds.is_empty() {
            let report =
                seed_names::report_bootstrap(names, process.peer.clone(), snapshots.clone());
            tasks.push(tokio::spawn(report));
        }
        if config.engine != EngineKind::Memory {
            let watch = DiskWatch {
                disk_space: Arc::clone(&disk_space),
                directory: data_dir.path().join(config.engine.to_string()),
                engine: Arc::clone(&store.engine),
                mailboxes: Arc::clone(&mailboxes),
                control: to_control.local,
            };
            tasks.push(tokio::spawn(watch.run()));
        }
        let sources = Sources {
            node: [
                ("name", config.name.clone()),
                ("id", me.to_string()),
                ("engine", config.engine.to_string()),
                ("version", kvorum_wire::RELEASE.to_owned()),
            ],
            engine: Arc::clone(&store.engine),
            store_failure: Arc::clone(&store.failure),
            corrupt_tables: Arc::clone(&store.corrupt_tables),
            disk_space: Arc::clone(&disk_space),
            memory: store.memory,
            snapshot: snapshots.clone(),
            clock,
            traffic: Arc::clone(&traffic),
            peer_credentials: credentials.clone(),
            rejections: ["client", "peer"].map(|port| Arc::new(Rejections::new(port))),
            redis: redis_server,
            certificate: certificate.clone(),
            shards: shard_stats,
            usage: Arc::clone(&usage),
            verify_interval: verify.active_interval(),
            gate,
        };
        let metrics = Metrics::new(sources.clone());
        let monitored = monitor::Sources {
            name: config.name.clone(),
            http: reachable_address(http, &process.client),
            settings: redacted_settings.to_owned(),
            metrics_text: Box::new(move || metrics.text(Format::Prometheus)),
            memory_budget: config.memory,
            usage: Arc::clone(&usage),
            clock,
            disk_space: Arc::clone(&disk_space),
            mailboxes: Arc::clone(&mailboxes),
            control: requests,
            snapshot: snapshots.clone(),
            last_event: last_event_receiver,
            credentials: credentials.clone(),
            protocols: tuning.peer_protocols.clone(),
        };
        let monitor = MonitorThread::start(queries, monitored)?;
        let ready = Ready { name: config.name.clone(), id: me, client, peer, http };
        let acceptors = Acceptors {
            clients: client_tls::acceptor(Protocol::Grpc, certificate.as_ref(), &snapshots),
            http: client_tls::acceptor(Protocol::Http1, certificate.as_ref(), &snapshots),
            redis: client_tls::acceptor(Protocol::Other, certificate.as_ref(), &snapshots),
            peers: Arc::new(PeerAcceptor { credentials, traffic }),
        };
        let runtimes = threads.iter().map(|thread| thread.handle.clone()).collect();
        let console = Console::new(node, config, console, runtimes);
        let listener = ListenerThread::start(
            ports,
            acceptors,
            ports_opened,
            &threads,
            Frontends { sources, console, peer_service },
            stopped,
            wrong_port,
        )?;
        Ok(Self {
            serving: Serving {
                ready,
                redis,
                redis_sentinel: redis.and(redis_settings.sentinel_listen),
                redis_cluster: redis.and(redis_settings.cluster_listen),
            },
            data_dir,
            saves,
            store,
            disk_space,
            mailboxes,
            threads,
            snapshots,
            took_over,
            stopping,
            listener,
            monitor,
            tasks,
            audit_log,
        })
    }

    /// Warns, once the cluster is known, if it does not have these settings as configured.
    pub(crate) fn check_bootstrap_settings(
        &mut self,
        config: &Config,
        explicit: &[BootstrapSetting],
    ) {
        let snapshots = self.snapshots.clone();
        let check = bootstrap_settings::warn_if_ignored(
            snapshots,
            config.founding.clone(),
            explicit.to_vec(),
        );
        self.tasks.push(tokio::spawn(check));
    }

    /// A function that returns the current text of `/readyz`.
    pub(crate) fn readiness(&self) -> Box<dyn Fn() -> String + Send> {
        let (snapshots, disk_space) = (self.snapshots.clone(), Arc::clone(&self.disk_space));
        Box::new(move || readiness::describe(&snapshots.borrow(), &disk_space))
    }

    /// Waits until the run ends. Calls `ready` once, when the node starts serving.
    pub(crate) async fn serve(
        &mut self,
        ready: &mut dyn FnMut(&Serving),
        stop: impl Future<Output = ()>,
        backoff: &Mutex<ReopenBackoff>,
    ) -> Ended {
        let ends = async {
            tokio::select! {
                () = stop => Ended::Stopped,
                // The senders live as long as the control loop, which outlives this.
                _ = self.took_over.wait_for(|took_over| *took_over) => Ended::TookOver,
                () = self.store.failure.reopenable(&self.disk_space, backoff) => Ended::StoreFailed,
                () = self.store.corrupt_tables.wait_to_set_aside(&self.data_dir) => Ended::Corrupt,
                never = note_failure(&self.store.failure, &self.saves) => match never {},
            }
        };
        tokio::pin!(ends);
        tokio::select! {
            ended = &mut ends => return ended,
            _ = self.snapshots.wait_for(|snapshot| snapshot.serving) => {}
        }
        ready(&self.serving);
        ends.await
    }

    /// Shuts down gracefully: finishes in-flight requests and closes the store.
    pub(crate) async fn stop(self, ended: Ended) -> Result<(), ServerError> {
        tracing::info!("stopping: finishing in-flight requests");
        let _ = self.stopping.send(true);
        self.listener.stop_accepting();
        self.monitor.stop().await;
        for mailbox in self.mailboxes.iter() {
            mailbox.post([Mail::Drain]);
        }
        let threads: Vec<_> = self.threads.into_iter().map(|thread| thread.thread).collect();
        let join = move || -> Option<Vec<_>> {
            threads.into_iter().map(|thread| thread.join().ok()).collect()
        };
        let joined = tokio::task::spawn_blocking(join).await.ok().flatten();
        if joined.is_none() {
            tracing::error!("a shard thread panicked");
        }
        let states: Option<Vec<Vec<u8>>> = joined.and_then(|states| states.into_iter().collect());
        self.tasks.iter().for_each(JoinHandle::abort);
        self.listener.stop().await;
        for task in self.tasks {
            let _ = task.await;
        }
        if let Some(log) = self.audit_log {
            let _ = tokio::task::spawn_blocking(move || log.flush()).await;
        }
        let Store { engine, disks, failure, corrupt_tables, openings, savepoints, .. } = self.store;
        drop(disks);
        let closing = Arc::clone(&engine);
        let closed =
            tokio::task::spawn_blocking(move || closing.close()).await.map_err(|error| {
                ServerError::System { what: "a thread to close the store", why: error.to_string() }
            })?;
        savepoints.close();
        // Closing may report a corrupt table again, which is not a new failure.
        let has_failed = failure.has_failed() || ended != Ended::Corrupt && closed.is_err();
        let noted = match has_failed {
            true => self.data_dir.change_identity(data_loss::record_store_failure),
            false => Ok(()),
        };
        if matches!(ended, Ended::StoreFailed | Ended::Corrupt) {
            return Ok(noted?); // Ignore `closed`, which repeats the known failure.
        }
        closed?;
        noted?;
        self.data_dir.change_identity(|identity| identity.stopped_cleanly = true)?;
        if ended == Ended::Stopped
            && !has_failed
            && !corrupt_tables.is_any_in_store()
            && let Some(openings) = openings
            && let Some(sequence) = engine.sequence()
            && let Some(states) = states
            && let Err(error) = saved_trees::write(&self.data_dir, openings.seal(sequence, &states))
        {
            tracing::warn!("cannot save the Merkle trees: {error}; the next start rebuilds them");
        }
        tracing::info!("stopped");
        Ok(())
    }
}

/// Persists a store failure as soon as it occurs, so that the next process sees it even after a
/// crash.
async fn note_failure(failure: &StoreFailure, saves: &Run) -> Infallible {
    failure.failed().await;
    loop {
        let saves = saves.clone();
        let note = move || saves.change_identity(data_loss::record_store_failure);
        match tokio::task::spawn_blocking(note).await {
            Ok(Ok(())) => break,
            Ok(Err(error)) => tracing::debug!("cannot record the store failure yet: {error}"),
            Err(error) => tracing::error!("cannot record the store failure: {error}"),
        }
        tokio::time::sleep(RECORD_RETRY_INTERVAL).await;
    }
    std::future::pending().await
}

/// The limits of each shard.
fn limits(config: &Config, tuning: &Tuning, store: &Store) -> Limits {
    let part = |rate: u64| (rate / config.shards.max(1) as u64).max(1);
    let (repair_rate, transfer_rate) =
        (tuning.repair_rate.map(part), tuning.transfer_rate.map(part));
    let limits = store.memory.limits(config.shards);
    let in_flight = part(disk_space::max_in_flight_bytes(store.disk_bytes));
    let undurable_bytes = limits.undurable_bytes.min(in_flight.try_into().unwrap_or(usize::MAX));
    Limits { hints: hints(config), repair_rate, transfer_rate, undurable_bytes, ..limits }
}

/// The options of each shard, which take the store's saved states.
fn shard_options(
    config: &Config,
    process: &Process,
    limits: Limits,
    verify: VerifySettings,
    store: &mut Store,
) -> Result<Vec<ShardOptions>, ServerError> {
    let version_bytes = crate::memory::Shares::of(config.memory).version_bytes() as usize;
    let mut saved = std::mem::take(&mut store.saved).into_iter();
    let options = |index: ShardIndex| {
        let mut options = ShardOptions::new(process.shard_config(index, config.shards, limits)?);
        options.batches = true;
        options.histories = true;
        options.version_cache_bytes = version_bytes / config.shards;
        options.evaluator = Some(crate::frontend::redis::evaluate);
        options.openings.clone_from(&store.openings);
        if let Some(saved) = saved.next() {
            options.saved = Some(saved.state);
            options.unsaved = saved.unsaved;
        }
        options.window_bytes = (limits.undurable_bytes / 3).min(MAX_WINDOW_BYTES) as u32;
        options.verify_rate = verify.bytes_per_second.div_ceil(config.shards as u64);
        options.verify_interval = verify.active_interval().unwrap_or(Duration::MAX);
        Ok(options)
    };
    (0..).map(ShardIndex).take(config.shards).map(options).collect()
}

/// Starts the shard threads, which take ownership of the shared state.
fn start_threads(
    options: Vec<ShardOptions>,
    first_view: &Arc<View>,
    shared: Shared,
    services: Services,
) -> Result<Vec<ShardThread>, ServerError> {
    let start = |options: ShardOptions| {
        let index = options.config.index;
        let shard = Shard::with_options(options, Arc::clone(first_view));
        ShardThread::start(index, shard, shared.clone(), services.clone())
    };
    options.into_iter().map(start).collect()
}

/// One shard's share of the hint limits.
fn hints(config: &Config) -> HintsConfig {
    let (parts, hints) = (config.shards.max(1) as u64, default_hints());
    HintsConfig {
        bytes: config.hint_bytes / parts,
        max_age: config.hint_age,
        bytes_per_second: hints.bytes_per_second / parts,
        ..hints
    }
}
