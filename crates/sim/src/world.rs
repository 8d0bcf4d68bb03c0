//! The event loop over hosts, clients and faults, and the phases of a run: faults, healing, final
//! reads, and checking.

mod cache;
mod cursors;
mod gc;
mod gray;
mod growth;
mod heal;
mod journal;
mod mistakes;
mod moves;
mod operator;
mod placement;
mod pools;
mod purge;
mod ranges;
mod rollback;
mod script;
mod settle;
mod strong;
#[cfg(test)]
mod tests;
mod trouble;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_cluster::{DEFAULT_KEYSPACE, KeyspaceChange, Plan};
use kvorum_control::{ClusterChange, ControlInput, Founding};
use kvorum_node::{Lane, Limits};
use kvorum_record::{ClusterId, DirectoryId, KeyspaceId, NodeId, Secret};
use kvorum_ring::{Partitions, Placement};

use crate::SimConfig;
use crate::client::Clients;
use crate::config::scenario::Scenario;
use crate::disk::Disk;
use crate::disk::store::Work;
use crate::environment::Environment;
use crate::environment::event::{Event, HostIndex, Sent};
use crate::environment::network::HostSet;
use crate::environment::trace::TraceSink;
use crate::faults::{self, Trouble};
use crate::gc::SLOW_REPAIR;
use crate::gray::HUNG_HOST;
use crate::process::{Misconfiguration, Process, Settings};
use crate::random::{Purpose, Random};
use crate::report::Report;
use crate::simulation::{Outcome, PEER_PROTOCOLS};
use crate::strong::StrongScenario;
use crate::strong::bank::Bank;
use crate::strong::clients::StrongClients;
use crate::strong::violation::StrongViolation;
use crate::verdict::watch::moment;
use crate::verdict::{Violation, check_repetition, check_run};
use gc::GcFaults;
use placement::PlacementRun;
use pools::PoolRun;
use strong::StrongRun;

/// The time for every node to become ready, after the last fault or from the start of a fault-free
/// bootstrap.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The polling interval for conditions.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A simulated cluster.
pub struct World {
    config: SimConfig,
    env: Environment,
    hosts: Vec<Host>,
    clients: Clients,
    /// If set, its clients run instead.
    strong: Option<StrongRun>,
    splitter: moves::splits::Splitter,
    schedule: Vec<Trouble>,
    gc_faults: GcFaults,
    placement: PlacementRun,
    pools: PoolRun,
    /// The active rules of a script, oldest first.
    filters: Vec<script::Filter>,
    /// The storage id of the clients' keyspace, which truncations and conversions change.
    storage_id: KeyspaceId,
    /// Active faults that were skipped because the cluster could not tolerate them.
    skipped: BTreeSet<u32>,
    /// The tickets of the operator's layout changes.
    commands: BTreeSet<u64>,
    forces_mistakes: bool,
    /// The hosts whose messages on the bulk connections wait until this time.
    slow_repair: Option<(HostSet, Duration)>,
    /// The records that have crossed between data centres on those connections, while they count.
    crossed_records: Option<usize>,
    violations: Vec<Violation>,
}

/// One machine. Its disk outlives its processes.
struct Host {
    settings: Settings,
    disk: Disk,
    process: Option<Process>,
}

impl World {
    /// Creates a cluster with no running processes. Trace lines go to `sink`.
    ///
    /// # Panics
    /// If the configuration is invalid.
    #[must_use]
    pub fn new(config: SimConfig, sink: Option<TraceSink>) -> Self {
        let SimConfig { gc, strong, .. } = config;
        config.check();
        let partitions = Partitions::new(config.partitions).expect("the configuration was checked");
        let mut env = Environment::new(&config, sink);
        let starts_alone =
            strong.is_some_and(|it| it.scenario == Some(StrongScenario::FromOneNode));
        let plan = Plan {
            nodes: if starts_alone { 1 } else { config.nodes as u32 },
            partitions,
            replication: config.by_centre(config.replication),
            pair_bytes: kvorum_cluster::DEFAULT_PAIR_BYTES,
        };
        let cluster = ClusterId(env.identities.next());
        let founding = Founding { cluster, secret: Secret([7; 32]), plan };
        let limits = |limits| {
            let limits = config.limits(limits);
            Limits { repair_every: limits.repair_every.or(gc.map(|_| SLOW_REPAIR)), ..limits }
        };
        let host = |host: HostIndex| {
            // One node bootstraps the cluster, or all do it together. A sole initial member could
            // bootstrap a second cluster after losing its directory.
            let together = config.scenario == Some(Scenario::Agreement);
            let seeds = match host {
                _ if together => (0..config.nodes).map(|host| env.address(host)).collect(),
                0 => Vec::new(),
                _ => vec![env.address(0)],
            };
            let is_intact = host != HUNG_HOST
                && strong.is_some_and(|strong| strong.scenario == Some(StrongScenario::HungDisk));
            // A batch is split only between nodes with different numbers of shards.
            let has_extra_shard = host % 3 == 2;
            let shards = config.shards + u16::from(has_extra_shard);
            let disk_config = SimConfig { shards, ..config.clone() };
            let settings = Settings {
                host,
                id: env.id(host),
                address: env.address(host),
                seeds,
                founding: founding.clone(),
                shards,
                dc: config.centre(host),
                rack: host % config.racks,
                misconfiguration: Misconfiguration::None,
                joins: config.has_mistakes(),
                protocol: config.protocol,
                limits: limits(if is_intact { Limits::default() } else { config.limits }),
                unlimited: limits(Limits::default()),
            };
            let directory = DirectoryId(host as u64 + 1);
            Host { settings, disk: Disk::new(directory, &disk_config, host), process: None }
        };
        let hosts = (0..config.nodes).map(host).collect();
        let mut clients = Clients::new(&config, partitions);
        let is_churn = config.has_churn();
        if is_churn {
            clients.use_churn();
        }
        let strong_clients = strong.map(|strong| {
            let bank = strong.has_journals.then(|| Bank::new(&config, strong));
            StrongClients::new(&config, partitions, is_churn, strong.habits(config.seed), bank)
        });
        Self {
            storage_id: config.workload_keyspace(),
            strong: strong_clients.map(|clients| StrongRun::new(clients, config.seed)),
            splitter: moves::splits::Splitter::default(),
            gc_faults: GcFaults::new(config.seed),
            filters: Vec::new(),
            placement: PlacementRun::new(config.seed),
            pools: PoolRun::new(config.seed),
            config,
            env,
            hosts,
            clients,
            schedule: Vec::new(),
            skipped: BTreeSet::new(),
            commands: BTreeSet::new(),
            forces_mistakes: false,
            slow_repair: None,
            crossed_records: None,
            violations: Vec::new(),
        }
    }

    /// Executes the whole run. On a panic, prints the replay command.
    #[must_use]
    pub fn run(self) -> Report {
        self.execute().report
    }

    pub(crate) fn execute(mut self) -> Outcome {
        let strong = self.env.strong;
        let _replay = Replay(self.config.replay());
        self.start_all();
        if !self.config.rough_start {
            let ready = self.run_until(READY_TIMEOUT, |world| world.all_ready());
            self.expect_ready(ready);
        }
        if strong.is_some() {
            self.create_strong_keyspace();
        } else if let Some(scenario) = self.config.placement {
            self.create_placed_keyspace(scenario);
        } else {
            self.create_keyspace();
            self.truncate_keyspace();
        }
        let (replicas, strong_violations) = if self.is_in(StrongScenario::Rollbacks) {
            self.run_rollbacks();
            (self.replicas(), self.check_strong())
        } else if self.is_in(StrongScenario::RangeRollbacks) {
            self.run_range_rollbacks();
            (self.replicas(), self.check_strong())
        } else {
            self.run_and_check()
        };
        let report = Report {
            config: self.config,
            stats: self.env.stats,
            virtual_time: self.env.now,
            digest: self.env.trace.digest(),
            trace_lines: self.env.trace.lines(),
            schedule: self.schedule,
            asked: self.clients.asked().to_vec(),
            replicas,
            history: self.clients.into_history(),
            violations: self.violations,
        };
        let gc_violations = self.env.watch.purges.violations;
        Outcome {
            coverage: self.env.coverage,
            repair_violations: self.env.watch.repair,
            placement_violations: self.env.watch.placement,
            placement_log: self.placement.log,
            gray_schedule: self.env.gray.troubles,
            gc_schedule: self.gc_faults.schedule,
            report,
            gc_violations,
            strong_violations,
        }
    }

    /// Runs the faults and heals them. Returns the replicas of each key, and the violations of a
    /// strong keyspace.
    fn run_and_check(&mut self) -> (BTreeMap<Arc<str>, Vec<HostIndex>>, Vec<StrongViolation>) {
        if self.config.has_cursors() {
            self.check_cursors();
        }
        match (self.env.strong.and_then(|strong| strong.script), self.config.placement) {
            _ if let Some(pools) = self.config.pools => self.run_pool_scenario(pools),
            (Some(script), _) => self.run_script(script),
            (None, Some(scenario)) => self.run_placement_scenario(scenario),
            (None, None) => match self.config.scenario {
                Some(Scenario::Outage | Scenario::OutageInTwoCentres) => self.run_outage(),
                Some(Scenario::CentreClocks) => self.run_centre_clocks(),
                Some(Scenario::ReturningCentre) => self.run_returning_centre(),
                _ => self.run_fault_phase(),
            },
        }
        let calm = self.heal();
        self.finish_pool_checks();
        self.collect_engine_reports();
        let replicas = self.replicas();
        self.check_agreement();
        let strong_violations = self.check_strong();
        let Environment { watch, stats, .. } = &mut self.env;
        check_run(&self.config, &self.clients, watch, calm, stats, &mut self.violations);
        check_repetition(&self.config, &self.clients, watch, stats, &mut self.violations);
        (replicas, strong_violations)
    }

    /// The replicas of each key according to a ready node, or an empty map if there is none.
    fn replicas(&self) -> BTreeMap<Arc<str>, Vec<HostIndex>> {
        let mut processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        let Some(view) = processes.find(|process| process.is_ready()).map(Process::view) else {
            return BTreeMap::new();
        };
        let hosts = |name: &Arc<str>| {
            let partition = view.partition_in(self.config.workload_keyspace(), name.as_bytes())?;
            Some(view.replicas(partition).map(|replica| self.env.host_of(replica.id)).collect())
        };
        self.clients
            .keys()
            .iter()
            .filter_map(|name| Some((Arc::clone(name), hosts(name)?)))
            .collect()
    }

    /// In causal mode, creates the keyspace and waits until every node knows it.
    fn create_keyspace(&mut self) {
        let keyspace = self.config.keyspace();
        if keyspace == DEFAULT_KEYSPACE {
            return;
        }
        let known = |host: &Host| {
            host.process.as_ref().is_some_and(|process| process.view().keyspace(keyspace).is_some())
        };
        let all_know = |world: &mut Self| world.hosts.iter().all(known);
        // Retry, because saving the cluster state may fail.
        for ticket in 1..=30 {
            let change = KeyspaceChange::create("siblings", self.config.mode, Placement::Key);
            let input =
                ControlInput::propose(ticket, ClusterChange::Keyspace(change), READY_TIMEOUT);
            let (process, disk) = self.hosts[0].running();
            process.control_turn(input, disk, &mut self.env);
            if self.run_until(Duration::from_secs(1), all_know) {
                return;
            }
        }
        self.violations.extend((0..self.hosts.len()).map(|node| Violation::NotReady { node }));
    }

    /// Collects the engines' counters and unexpected errors. Those errors are listed first, because
    /// they cause other violations.
    fn collect_engine_reports(&mut self) {
        let mut found = Vec::new();
        for (node, Host { disk, .. }) in self.hosts.iter_mut().enumerate() {
            let Work { flushes, compactions, torn_bytes, expired_values } = disk.store.done();
            self.env.stats.flushes += flushes;
            self.env.stats.compactions += compactions;
            self.env.stats.torn_bytes += torn_bytes;
            self.env.coverage.expired_values_compacted += expired_values;
            found.extend(
                disk.store
                    .unexpected_errors()
                    .iter()
                    .map(|what| Violation::Engine { node, what: what.clone() }),
            );
        }
        self.violations.splice(0..0, found);
    }

    fn run_fault_phase(&mut self) {
        let until = self.env.now + Duration::from_millis(self.config.ticks);
        let mut random = Random::stream(self.config.seed, Purpose::Fault);
        self.schedule = faults::schedule(&self.config, &mut random, self.env.now, until);
        self.schedule_gc_faults(until);
        if self.strong.is_some() {
            self.prepare_strong_faults();
        }
        if self.config.gray_faults && self.config.scenario != Some(Scenario::SickNode) {
            self.schedule_gray_faults(until);
        }
        if self.config.upgrades {
            self.schedule_upgrade();
        }
        for trouble in &self.schedule {
            self.env.queue.push(trouble.at, Event::Begins(*trouble));
            if trouble.at + trouble.lasts < until {
                self.env.queue.push(trouble.at + trouble.lasts, Event::Ends(*trouble));
            }
        }
        match &mut self.strong {
            Some(run) => run.clients.start(&mut self.env),
            None => self.clients.start(&mut self.env),
        }
        if self.config.scenario == Some(Scenario::Agreement) || self.grows() {
            self.env.queue.push(self.env.now, Event::Operator);
        }
        if self.env.gc.is_some() {
            self.env.queue.push(self.env.now, Event::Audit);
        }
        if self.config.saturates {
            self.start_flood();
        }
        // A restart or an overload would be a second fault.
        if !self.config.upgrades && !self.config.saturates {
            self.expect_progress();
        }
        self.run_to(until);
        let protocol = self.env.agreement.newest().map(|state| state.protocol);
        self.env.coverage.protocol_switches +=
            u64::from(self.config.upgrades && protocol == Some(*PEER_PROTOCOLS.end()));
    }

    /// Whether operators add and remove nodes.
    fn grows(&self) -> bool {
        self.config.grows() || self.starts_alone()
    }

    fn all_ready(&self) -> bool {
        self.hosts.iter().all(|host| host.process.as_ref().is_some_and(Process::is_ready))
    }

    fn expect_ready(&mut self, ready: bool) {
        if !ready {
            let late = self
                .hosts
                .iter()
                .enumerate()
                .filter(|(_, host)| !host.process.as_ref().is_some_and(Process::is_ready));
            self.violations.extend(late.map(|(node, _)| Violation::NotReady { node }));
        }
    }

    fn run_until(&mut self, at_most: Duration, mut done: impl FnMut(&mut Self) -> bool) -> bool {
        let limit = self.env.now + at_most;
        while !done(self) {
            if self.env.now >= limit {
                return false;
            }
            self.run_to(self.env.now + POLL_INTERVAL);
        }
        true
    }

    fn run_to(&mut self, moment: Duration) {
        while let Some((at, event)) = self.env.queue.pop_by(moment) {
            assert!(at >= self.env.now, "time must be monotonic");
            self.env.now = at;
            self.env.stats.events += 1;
            self.dispatch(event);
        }
        self.env.now = moment;
    }

    /// Reports that a stage of a scenario did not have its result.
    fn fail_stage(&mut self, checker: &'static str, what: &str) {
        let what = format!("at {:.3} s, {what}", self.env.now.as_secs_f64());
        self.violations.push(Violation::Stage { checker, what });
    }

    fn dispatch(&mut self, event: Event) {
        if let Event::Peer { route, lane: Lane::Bulk, .. } = &event
            && let Some((hosts, until)) = self.slow_repair
            && hosts.contains(route.to.0)
            && self.env.now < until
        {
            return self.env.queue.push(until, event);
        }
        self.count_crossing(&event);
        let event = self.env.defer(event).and_then(|event| self.filter(event));
        if let Some(event) = event.and_then(|event| self.intercept(event)) {
            self.handle(event);
        }
    }

    fn handle(&mut self, event: Event) {
        let env = &mut self.env;
        let event = match &mut self.strong {
            Some(run) => run.clients.handle(event, env),
            None => Some(event),
        };
        let Some(event) = event else { return };
        match event {
            Event::Peer { route, from, sent, packet, .. } => {
                if env.arrives(route) {
                    let timeout = env.time_left(sent);
                    let (process, disk) = self.hosts[route.to.0].running();
                    process.peer(from, timeout, &packet, disk, env);
                }
            }
            Event::Control { route, message } => {
                if env.arrives(route) {
                    let (process, disk) = self.hosts[route.to.0].running();
                    process.control_turn(kvorum_control::ControlInput::Message(message), disk, env);
                }
            }
            Event::Broken { at, generation, of } => {
                if !env.is_up(of) {
                    env.network.refuse(at, of);
                }
                if env.generation(at) == generation {
                    let lost: NodeId = env.id(of);
                    let (process, disk) = self.hosts[at].running();
                    process.peer_lost(lost, disk, env);
                }
            }
            Event::Request { host, from, at, mut request, anchor } => {
                if env.is_up(host) {
                    request.timeout = env.time_left(Sent { at, timeout: request.timeout });
                    let (process, disk) = self.hosts[host].running();
                    env.watch.removed_nodes.requested(
                        process.view(),
                        from,
                        &request,
                        moment(env.now),
                    );
                    if let Some(anchor) = anchor {
                        anchor.attach(&mut request, process.view());
                    }
                    if let Some(run) = &mut self.strong {
                        run.clients.offer_anchor(host, process.view(), env);
                    }
                    process.request(from, request, disk, env);
                } else {
                    self.clients.on_bounce(from, env);
                }
            }
            Event::Response { to, response } => self.clients.on_response(to, response, env),
            Event::Disconnected { to } | Event::GiveUp { to } => self.clients.give_up(to, env),
            Event::Think { session } => self.clients.think(session, env),
            Event::Local { host, generation, local } => {
                if env.generation(host) == generation {
                    let (process, disk) = self.hosts[host].running();
                    process.local(local, disk, env);
                }
            }
            Event::Operator if self.grows() => self.submit_layout_change(),
            Event::Operator => self.submit_keyspace_changes(),
            Event::Decided { .. } if self.config.may_convert() => {
                self.follow_conversion();
                self.follow_pools();
            }
            Event::Decided { host } => self.crash_first_learner(host),
            Event::GrayBegins(trouble) => self.begin_gray_fault(trouble),
            Event::Upgrade { host } => self.upgrade(host),
            Event::GcBegins(trouble) => self.begin_gc_fault(trouble),
            Event::GcEnds(id) => self.end_gc_fault(id),
            Event::Released(event) => self.handle(*event),
            Event::PoolOperator => self.run_pool_operator(),
            Event::MoveRange => self.move_range(),
            Event::ChangeLimit => self.change_limit(),
            Event::RaiseFloor => self.submit_floor_raise(),
            Event::RaisingFloor { host, ticket } => self.poll_floor_raise(host, ticket),
            Event::MoveLeaders => self.move_leaders(),
            Event::Truncate => self.submit_truncation(),
            Event::Truncating { host, ticket } => self.poll_truncation(host, ticket),
            Event::Audit => self.audit_floors(),
            Event::CheckCursors => self.check_cursors(),
            Event::Begins(trouble) if !self.env.faults_ended => self.begin(trouble),
            Event::Ends(trouble) if !self.env.faults_ended => self.end(trouble),
            Event::Convert if !self.env.faults_ended => self.submit_conversion(),
            Event::AbortConversion => self.abort_conversion(),
            Event::Begins(_) | Event::Ends(_) | Event::Convert => {}
        }
    }
}

impl Host {
    fn running(&mut self) -> (&mut Process, &mut Disk) {
        (self.process.as_mut().expect("a host that is up has a process"), &mut self.disk)
    }
}

/// Prints the replay command if the run panics.
struct Replay(String);

impl Drop for Replay {
    #[expect(clippy::print_stderr, reason = "a panic message does not identify the run")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the simulation panicked; replay with: {}", self.0);
        }
    }
}
