//! State shared by all simulated processes: virtual time, the event queue, the network, the trace
//! and the counters. It routes messages, but runs no state machine.

pub(crate) mod clock;
pub(crate) mod event;
pub(crate) mod network;
pub(crate) mod packet;
pub(crate) mod trace;

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_cluster::Address;
use kvorum_control::{ControlBody, ControlMessage};
use kvorum_node::{ClientRef, ClientResponse, Lane, PlacementMutant, Work};
use kvorum_record::{ActorId, NodeId, PeerShard};

use crate::config::SimConfig;
use crate::config::repair::RepairConfig;
use crate::config::sabotage::Sabotage;
use crate::config::scenario::Scenario;
use crate::coverage::Coverage;
use crate::environment::clock::WallClock;
use crate::environment::event::{Event, Generation, HostIndex, Local, Queue, Route, Sent};
use crate::environment::network::{Fate, HostSet, Network};
use crate::environment::packet::{Content, Packet};
use crate::environment::trace::{Trace, TraceSink};
use crate::flood::Flood;
use crate::gc::GcConfig;
use crate::gray::GraySchedule;
use crate::random::{Purpose, Random};
use crate::report::Stats;
use crate::strong::StrongConfig;
use crate::strong::messages::Messages;
use crate::verdict::agreement::Agreement;
use crate::verdict::residency::Residency;
use crate::verdict::watch::Watch;

pub(crate) struct Environment {
    pub(crate) now: Duration,
    pub(crate) queue: Queue,
    pub(crate) network: Network,
    pub(crate) trace: Trace,
    pub(crate) stats: Stats,
    pub(crate) coverage: Coverage,
    pub(crate) watch: Watch,
    pub(crate) agreement: Agreement,
    /// Set in runs with pools.
    pub(crate) residency: Option<Residency>,
    pub(crate) messages: Messages,
    pub(crate) disk_random: Random,
    pub(crate) identities: Random,
    batch_random: Random,
    pub(crate) repair_random: Random,
    pub(crate) repair: RepairConfig,
    pub(crate) sabotage: Option<Sabotage>,
    pub(crate) gc: Option<GcConfig>,
    pub(crate) strong: Option<StrongConfig>,
    pub(crate) uses_redis: bool,
    pub(crate) journal: Option<kvorum_journal::Config>,
    pub(crate) placement_sabotage: Option<PlacementMutant>,
    pub(crate) flood: Flood,
    pub(crate) starved: Option<Work>,
    bulk_random: Random,
    /// The share of the clients' requests that are marked as bulk work during the faults.
    bulk_permille: u16,
    /// How much later each shard gets a view than the shard before it.
    pub(crate) view_stagger: Duration,
    pub(crate) gray: GraySchedule,
    /// The size of each shard's cache of versions: 4 to 256 keys, so that it also misses.
    pub(crate) version_cache_bytes: usize,
    /// Whether the fault phase has ended.
    pub(crate) faults_ended: bool,
    /// Per-mille failure rates of state file saves and (`failed_loads`) store reads.
    failed_saves: u16,
    failed_loads: u16,
    slow_disks: bool,
    hosts: Vec<Entry>,
}

struct Entry {
    id: NodeId,
    address: Address,
    generation: Generation,
    /// The current or most recent process.
    process: Option<ActorId>,
    process_started: Duration,
    clock: WallClock,
    /// The end of the process's pause, and the events deferred until then, in arrival order.
    paused_until: Option<Duration>,
    deferred: VecDeque<Event>,
    /// The number of active faults that keep the host down.
    held_down: u32,
}

impl Environment {
    pub(crate) fn new(config: &SimConfig, sink: Option<TraceSink>) -> Self {
        let SimConfig { gc, strong, .. } = *config;
        let mut identities = Random::stream(config.seed, Purpose::Identity);
        let mut shape = Random::stream(config.seed.rotate_left(32), Purpose::Shape);
        let mut repair_random = Random::stream(config.seed, Purpose::Repair);
        let mut bulk_random = Random::stream(config.seed, Purpose::Bulk);
        let skew = config.clocks.max_skew_ms;
        let entry = |host| Entry {
            id: NodeId(identities.next()),
            address: format!("n{host}:7401").into(),
            generation: 0,
            process: None,
            process_started: Duration::ZERO,
            clock: WallClock::new(match (&config.skews, shape.below(2 * skew + 1)) {
                (Some(skews), _) => skews.get(host).copied().unwrap_or(0),
                (None, drawn) => drawn as i64 - skew as i64,
            }),
            paused_until: None,
            deferred: VecDeque::new(),
            held_down: 0,
        };
        let hosts = (0..config.nodes).map(entry).collect();
        Self {
            now: Duration::ZERO,
            queue: Queue::default(),
            network: Network::new(
                Random::stream(config.seed, Purpose::Network),
                config.nodes,
                config.faults.lost_clients_permille,
            ),
            trace: Trace::new(config.traced, sink),
            stats: Stats::default(),
            coverage: Coverage::default(),
            watch: Watch::new(config),
            agreement: Agreement::default(),
            residency: config.pools.map(|_| Residency::new(config)),
            messages: Messages::default(),
            disk_random: Random::stream(config.seed, Purpose::Disk),
            identities,
            batch_random: Random::stream(config.seed, Purpose::Batches),
            repair: RepairConfig::draw(config, &mut repair_random),
            repair_random,
            failed_saves: config.faults.failed_saves_permille,
            failed_loads: config.faults.failed_loads_permille,
            slow_disks: config.slow_disks,
            sabotage: config.sabotage,
            gc,
            strong,
            uses_redis: config.uses_redis(),
            journal: config.journal_config(),
            placement_sabotage: config.placement_sabotage,
            flood: Flood::default(),
            starved: config.starved,
            bulk_permille: draw_bulk_permille(config, &mut bulk_random),
            bulk_random,
            view_stagger: Duration::from_millis(if config.may_convert() { 2 } else { 0 }),
            gray: GraySchedule::default(),
            version_cache_bytes: 256 << shape.below(7),
            faults_ended: false,
            hosts,
        }
    }

    pub(crate) fn id(&self, host: HostIndex) -> NodeId {
        self.hosts[host].id
    }

    pub(crate) fn address(&self, host: HostIndex) -> Address {
        Address::clone(&self.hosts[host].address)
    }

    pub(crate) fn host_of(&self, id: NodeId) -> HostIndex {
        self.hosts
            .iter()
            .position(|host| host.id == id)
            .expect("nodes only address members of their cluster")
    }

    pub(crate) fn generation(&self, host: HostIndex) -> Generation {
        self.hosts[host].generation
    }

    pub(crate) fn is_up(&self, host: HostIndex) -> bool {
        self.generation(host) % 2 == 1
    }

    /// The actor id by which clients know the host's current or most recent process.
    pub(crate) fn process(&self, host: HostIndex) -> Option<ActorId> {
        self.hosts[host].process
    }

    pub(crate) fn set_process(&mut self, host: HostIndex, process: ActorId) {
        self.hosts[host].process = Some(process);
        self.hosts[host].process_started = self.now;
    }

    /// The origin of a write id that the host's process issues now.
    pub(crate) fn issue(&self, host: HostIndex) -> Option<kvorum_node::Issue> {
        let at_ms = (self.now - self.hosts[host].process_started).as_millis() as u64;
        Some(kvorum_node::Issue { process: self.process(host)?, at_ms })
    }

    /// Advances the host's generation when a process starts or dies.
    pub(crate) fn next_generation(&mut self, host: HostIndex) -> Generation {
        let entry = &mut self.hosts[host];
        entry.generation += 1;
        // Requeue the deferred events. Local ones die with the process, but messages may reach its
        // successor.
        if entry.paused_until.take().is_some() {
            for event in entry.deferred.drain(..) {
                self.queue.push(self.now, event);
            }
        }
        entry.generation
    }

    pub(crate) fn down(&self) -> HostSet {
        (0..self.hosts.len()).filter(|host| !self.is_up(*host)).fold(HostSet::EMPTY, HostSet::with)
    }

    /// The wall clock of a host, in milliseconds since the Unix epoch.
    pub(crate) fn unix_ms(&self, host: HostIndex) -> u64 {
        self.hosts[host].clock.unix_ms(self.now)
    }

    pub(crate) fn clock(&mut self, host: HostIndex) -> &mut WallClock {
        &mut self.hosts[host].clock
    }

    /// Adds or removes a reason to keep a host down. Returns whether any remains.
    pub(crate) fn hold_down(&mut self, host: HostIndex, holds: bool) -> bool {
        let held_down = &mut self.hosts[host].held_down;
        *held_down = if holds { *held_down + 1 } else { held_down.saturating_sub(1) };
        *held_down > 0
    }

    /// Pauses the host's process, if there is one, until `until`.
    pub(crate) fn pause(&mut self, host: HostIndex, until: Duration) {
        if self.is_up(host) {
            self.stats.pauses += 1;
            let paused_until = &mut self.hosts[host].paused_until;
            *paused_until = (*paused_until).max(Some(until));
        }
    }

    /// Resumes a process, unless another pause lasts longer, and requeues its deferred events in
    /// order.
    pub(crate) fn resume(&mut self, host: HostIndex) {
        let entry = &mut self.hosts[host];
        if entry.paused_until.is_some_and(|until| until <= self.now) {
            entry.paused_until = None;
            for event in entry.deferred.drain(..) {
                self.queue.push(self.now, event);
            }
        }
    }

    /// Defers an event for a paused process, or returns it if it can run now.
    pub(crate) fn defer(&mut self, event: Event) -> Option<Event> {
        match event.host() {
            Some(host) if self.hosts[host].paused_until.is_some() => {
                self.hosts[host].deferred.push_back(event);
                None
            }
            _ => Some(event),
        }
    }

    /// Ends all faults and resumes paused processes.
    pub(crate) fn clear_faults(&mut self) {
        self.faults_ended = true;
        self.network.clear_faults();
        (self.failed_saves, self.failed_loads) = (0, 0);
        for host in 0..self.hosts.len() {
            let entry = &mut self.hosts[host];
            entry.clock.settle();
            entry.held_down = 0;
            entry.paused_until = entry.paused_until.map(|_| self.now);
            self.resume(host);
        }
    }

    /// Decides whether a state file save fails.
    pub(crate) fn fails_save(&mut self) -> bool {
        let fails = self.disk_random.permille(self.failed_saves);
        self.stats.failed_saves += u64::from(fails);
        fails
    }

    /// Decides whether a store read fails.
    pub(crate) fn fails_load(&mut self) -> bool {
        let fails = self.disk_random.permille(self.failed_loads);
        self.stats.failed_loads += u64::from(fails);
        fails
    }

    /// Decides whether a client marks its request as bulk work.
    pub(crate) fn marks_as_bulk(&mut self) -> bool {
        !self.faults_ended && self.bulk_random.permille(self.bulk_permille)
    }

    /// Records a violation of a range read or a conversion.
    pub(crate) fn report_placement(&mut self, what: String) {
        self.watch.placement.push(format!("at {:.6} s, {what}", self.now.as_secs_f64()));
    }

    pub(crate) fn after(&mut self, delay: Duration, event: Event) {
        self.queue.push(self.now + delay, event);
    }

    /// Schedules an event inside a process. It is discarded if the process dies first.
    pub(crate) fn local(&mut self, host: HostIndex, delay: Duration, local: Local) {
        let generation = self.generation(host);
        let stall = self.gray.disk_delay(host, &local, self.now);
        self.coverage.stalled_io += u64::from(!stall.is_zero());
        self.after(delay + stall, Event::Local { host, generation, local });
    }

    /// The time left until a message's deadline when it arrives.
    pub(crate) fn time_left(&self, Sent { at, timeout }: Sent) -> Duration {
        match self.sabotage {
            Some(Sabotage::DeadlinesStretched) => timeout,
            _ => at.saturating_add(timeout).saturating_sub(self.now),
        }
    }

    /// Whether a fault keeps the host down.
    pub(crate) fn is_held_down(&self, host: HostIndex) -> bool {
        self.hosts[host].held_down > 0
    }

    /// The latency of a WAL group commit, including the sync. `is_slow` is set during a slow-disk
    /// fault.
    pub(crate) fn flush_latency(&mut self, is_slow: bool) -> Duration {
        match (self.disk_random.permille(30), self.slow_disks) {
            _ if is_slow => self.disk_random.millis(50, 800),
            (true, _) => self.disk_random.millis(5, 150),
            (false, true) => self.disk_random.millis(5, 60),
            (false, false) => self.disk_random.micros(100, 3000),
        }
    }

    /// How long a shard collects batches. A real one does so while further inputs are ready.
    pub(crate) fn batch_delay(&mut self) -> Duration {
        match self.batch_random.below(100) {
            0..65 => Duration::ZERO,
            65..88 => self.batch_random.micros(20, 500),
            _ => self.batch_random.millis(1, 6),
        }
    }

    /// The delay until the engine completes its next step of background work.
    pub(crate) fn until_engine_works(&mut self, is_slow: bool) -> Duration {
        match (is_slow, self.slow_disks) {
            (true, _) => self.disk_random.millis(20, 1000),
            (false, true) => self.disk_random.millis(2, 100),
            (false, false) => self.disk_random.micros(200, 20_000),
        }
    }

    pub(crate) fn route(&self, from: HostIndex, to: HostIndex) -> Route {
        Route { from: (from, self.generation(from)), to: (to, self.generation(to)) }
    }

    /// Sends a message to a shard. Returns `false` if the sender knows that it was not sent.
    pub(crate) fn send(
        &mut self,
        from: PeerShard,
        to: NodeId,
        lane: Lane,
        timeout: Duration,
        packet: &Packet,
    ) -> bool {
        let route = self.route(self.host_of(from.node), self.host_of(to));
        let is_forward = matches!(packet.first().content, Content::Forward);
        self.stats.forwarded += u64::from(is_forward) * packet.parts.len() as u64;
        // A forwarded request has no dot, so a duplicate would be written twice; see the README.
        let may_repeat = !is_forward || self.sabotage == Some(Sabotage::RepeatForwards);
        let fate = self.network.fate(route.from.0, route.to.0, may_repeat);
        if packet.has_several_requests() {
            self.coverage.batches_lost += u64::from(matches!(fate, Fate::Lost));
            self.coverage.batches_repeated +=
                u64::from(matches!(fate, Fate::Arrives { again: Some(_), .. }));
        }
        let sent = Sent { at: self.now, timeout };
        self.apply_fate(route, fate, || Event::Peer {
            route,
            from,
            lane,
            sent,
            packet: packet.clone(),
        })
    }

    /// Sends a message to a control plane. Failures are not reported.
    pub(crate) fn send_control(&mut self, from: HostIndex, to: &Address, message: &ControlMessage) {
        let Some(to) = self.hosts.iter().position(|host| host.address == *to) else { return };
        let route = self.route(from, to);
        let fate = self.network.fate(from, to, true);
        self.apply_fate(route, fate, || Event::Control { route, message: round_trip(message) });
    }

    fn apply_fate(&mut self, route: Route, fate: Fate, event: impl Fn() -> Event) -> bool {
        match fate {
            Fate::Unsent => {
                self.stats.unsent += 1;
                return false;
            }
            Fate::Lost => {
                self.stats.messages += 1;
                self.stats.dropped += 1;
            }
            Fate::Arrives { after, again } => {
                self.stats.messages += 1;
                let delay = self.gray.message_delay(route.from.0, route.to.0, self.now);
                self.coverage.delayed_messages += u64::from(!delay.is_zero());
                self.after(after + delay, event());
                if let Some(again) = again {
                    self.stats.repeated += 1;
                    self.after(again + delay, event());
                }
            }
        }
        true
    }

    /// Whether a message reaches its destination: a process must be running there, and the message
    /// must survive any restart of either end.
    pub(crate) fn arrives(&mut self, route: Route) -> bool {
        let unbroken = self.route(route.from.0, route.to.0);
        let survives = (route.from == unbroken.from && route.to == unbroken.to)
            || !self.network.dies_with_its_connection();
        let arrives = self.is_up(route.to.0) && survives;
        self.stats.dropped += u64::from(!arrives);
        arrives
    }

    pub(crate) fn reply(&mut self, to: ClientRef, response: ClientResponse) {
        let delay = self.network.client_delay();
        if self.network.loses_client() {
            self.stats.lost_clients += 1;
            self.after(delay, Event::Disconnected { to });
        } else {
            self.after(delay, Event::Response { to, response });
        }
    }
}

/// A quarter of the seeds have bulk requests, and so have all saturated runs. Scripts and the
/// bounds on response times need requests that start at once.
fn draw_bulk_permille(config: &SimConfig, random: &mut Random) -> u16 {
    let share = [100, 500, 900][random.index(3)];
    let is_chosen = random.permille(250) || config.saturates;
    let may_wait = config.allows_saturation() && config.scenario != Some(Scenario::SickNode);
    if is_chosen && may_wait { share } else { 0 }
}

/// Round-trips gossip messages through their wire encoding, as between real nodes.
fn round_trip(message: &ControlMessage) -> ControlMessage {
    let mut arrives = message.clone();
    if let ControlBody::Gossip(gossip) = &mut arrives.body {
        let mut bytes = Vec::with_capacity(gossip.encoded_len());
        gossip.encode(&mut bytes);
        assert!(
            bytes.len() <= kvorum_gossip::Config::default().message_bytes,
            "a gossip message of {} bytes exceeds the size limit",
            bytes.len()
        );
        let read =
            kvorum_gossip::Message::decode(&bytes).expect("an encoded gossip message must decode");
        assert_eq!(read, *gossip, "a gossip message must round-trip");
        *gossip = read;
    }
    arrives
}
