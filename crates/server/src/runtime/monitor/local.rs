//! This node's own statistics: reads its counters once a second, follows its events, and builds
//! its reports.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_cluster::{Agreement, View};
use kvorum_control::{ControlInput, MemberStatus, PartitionUsage, Status, UsageUnit};
use kvorum_engine::Engine;
use kvorum_frontend::{Service, lock};
use kvorum_gossip::State;
use kvorum_monitor::{ClusterEvent, NodeDiagnostics, NodeGauges, SeenMember};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;

use super::events::Events;
use super::latency::{self, LatencyHistory};
use super::reading::{out_of_sync, read, streaming};
use super::sampler::Sampler;
use super::{ask, clients, held_up, long_locks};
use crate::host::clock::Clock;
use crate::host::resident::resident_bytes;
use crate::peer::credentials::PeerCredentials;
use crate::report::{
    ClientsReport, ContactsReport, Content, HotKeysReport, NodeReport, PartitionSummary,
    SAMPLE_ONE_IN, SUMMARY_KEYS, StatsReport, Topic,
};
use crate::runtime::big_keys::BigKeys;
use crate::runtime::control_loop::{ControlEvent, RepairChange, Snapshot};
use crate::runtime::disk_usage::DiskUsage;
use crate::runtime::load::{self, Shards};
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::usage::Usage;
use crate::storage::disk_space::DiskSpace;

const VERSION: &str = kvorum_wire::RELEASE;
/// Diagnostics include this much of the metrics text.
const MAX_METRICS_BYTES: usize = 2 << 20;
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);

/// The parts of a running node that its statistics come from.
pub(crate) struct Sources {
    pub(crate) name: String,
    /// The address at which clients reach the HTTP port.
    pub(crate) http: String,
    /// As TOML, without secrets.
    pub(crate) settings: String,
    pub(crate) metrics_text: Box<dyn Fn() -> String + Send + Sync>,
    pub(crate) memory_budget: u64,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) shards: Shards,
    pub(crate) clock: Clock,
    pub(crate) usage: Arc<Usage>,
    pub(crate) big_keys: Arc<BigKeys>,
    pub(crate) disk_usage: Arc<DiskUsage>,
    pub(crate) services: Vec<Arc<dyn Service>>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) mailboxes: Arc<[Arc<Mailbox>]>,
    pub(crate) control: mpsc::Sender<ControlEvent>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    /// The number of the latest membership event.
    pub(crate) last_event: watch::Receiver<u64>,
    pub(crate) credentials: PeerCredentials,
    pub(crate) protocols: RangeInclusive<u32>,
}

pub(super) struct Local {
    pub(super) sources: Sources,
    cores: u32,
    latency: Mutex<LatencyHistory>,
    sampler: Mutex<Sampler>,
    events: Mutex<Events>,
}

fn contacts(snapshot: &Snapshot) -> ContactsReport {
    let view = &snapshot.view;
    let why = snapshot.not_ready_because.as_deref().unwrap_or("it is starting");
    let peers = view.members.iter().filter(|(id, _)| **id != view.me);
    let unreachable = peers
        .filter(|(_, peer)| !peer.state.is_live() || snapshot.disconnected.contains(&peer.peer));
    ContactsReport {
        node: view.me,
        not_ready: if snapshot.ready { None } else { Some(why.to_owned()) },
        stopping: view.members.keys().copied().filter(|id| view.is_stopping(*id)).collect(),
        unreachable: unreachable.map(|(id, _)| *id).collect(),
    }
}

impl Local {
    pub(super) fn new(sources: Sources) -> Self {
        let (name, mut events) = (&sources.name, Events::default());
        let message = format!("{name} has started, with version {VERSION}");
        let now = sources.clock.now();
        let began_ms = now.unix_ms.saturating_sub(now.elapsed.as_millis() as u64);
        events.add(began_ms, "started", Some(name), message);
        Self {
            cores: std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32),
            latency: Mutex::default(),
            sampler: Mutex::new(Sampler::new(read(&sources))),
            events: Mutex::new(events),
            sources,
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(&self) {
        tokio::join!(
            self.keep_sampling(),
            latency::keep_sampling(&self.sources, &self.latency),
            self.follow_members(),
            self.follow_views(),
            self.announce_load(),
            clients::keep_marking(&self.sources),
            held_up::keep_announcing(&self.sources),
            long_locks::keep_announcing(&self.sources)
        );
    }

    /// `None` if the node is stopping.
    pub(super) async fn report(&self, topic: Topic) -> Option<NodeReport> {
        let content = match topic {
            Topic::Stats { step } => {
                let gauges = self.gauges().await?;
                let mut report = StatsReport { gauges, ..lock(&self.sampler).report(step) };
                let mut caches = load::caches(&self.sources.shards, &self.view());
                for keyspace in &mut report.keyspaces {
                    keyspace.cache = caches.remove(&keyspace.name);
                }
                Content::Stats(Box::new(report))
            }
            Topic::Latency { step, selection } => {
                let report = lock(&self.latency).report(&self.sources.name, step, &selection);
                Content::Latency(Box::new(report))
            }
            Topic::HotKeys => Content::HotKeys(self.hot_keys().await?),
            Topic::Diagnostics => Content::Diagnostics(self.diagnostics().await?),
            Topic::BigKeys { keyspace } => {
                Content::BigKeys(self.sources.big_keys.report(&self.view(), keyspace.as_deref()))
            }
            Topic::Clients { limit } => {
                Content::Clients(clients::report(&self.sources, limit).await)
            }
            Topic::SlowCommands { forget } => {
                let slow = &self.sources.usage.slow_commands;
                slow.forget(&forget);
                Content::Clients(ClientsReport {
                    slow_commands: slow.latest(),
                    ..Default::default()
                })
            }
            Topic::Disk { keyspace } => {
                let now = self.sources.clock.elapsed();
                Content::Disk(self.sources.disk_usage.report(keyspace.as_deref(), now))
            }
            Topic::Contacts => Content::Contacts(contacts(&self.sources.snapshot.borrow())),
        };
        let (version, http) = (VERSION.to_owned(), self.sources.http.clone());
        Some(NodeReport { node: self.view().me, version, http, content })
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.sources.snapshot.borrow().view)
    }

    pub(super) fn events(&self) -> Vec<ClusterEvent> {
        lock(&self.events).to_vec()
    }

    pub(super) async fn status(&self) -> Option<Status> {
        ask(&self.sources.control, ControlEvent::Status).await
    }

    async fn keep_sampling(&self) {
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            seconds.tick().await;
            let reading = read(&self.sources);
            lock(&self.sampler).push(reading);
        }
    }

    /// Tells the control thread which partitions this node's clients use most.
    async fn announce_load(&self) -> Option<()> {
        loop {
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
            let mut merged = PartitionSummary::new(SUMMARY_KEYS);
            let mut window = ANNOUNCE_INTERVAL;
            for mailbox in &*self.sources.mailboxes {
                let (reply, response) = oneshot::channel();
                mailbox.post([Mail::BusyPartitions(reply)]);
                let (summary, covered) = response.await.ok()?;
                merged.merge(&summary);
                window = window.max(covered);
            }
            let rate = |samples: u64| samples * SAMPLE_ONE_IN / window.as_secs();
            let mut usage =
                PartitionUsage { total: rate(merged.total()), ..PartitionUsage::default() };
            for entry in merged.entries() {
                usage.amounts.push((entry.key.0, entry.key.1, rate(entry.guaranteed())));
            }
            self.sources
                .control
                .send(ControlInput::Usage(UsageUnit::Requests, usage).into())
                .await
                .ok()?;
        }
    }

    async fn follow_members(&self) -> Option<()> {
        let (mut last_event, mut after) = (self.sources.last_event.clone(), 0);
        loop {
            last_event.wait_for(|last| *last > after).await.ok()?;
            match ask(&self.sources.control, |reply| ControlEvent::Events { after, reply }).await? {
                Ok(events) => {
                    after = events.last().map_or(after, |event| event.number);
                    let view = self.view();
                    events.iter().for_each(|event| lock(&self.events).on_member(event, &view));
                }
                Err(missed) => after += missed,
            }
        }
    }

    async fn follow_views(&self) {
        let mut snapshot = self.sources.snapshot.clone();
        let mut before = self.view();
        let mut known_copies = Arc::default();
        while snapshot.changed().await.is_ok() {
            let after = self.view();
            let at_ms = self.sources.clock.now().unix_ms;
            if !Arc::ptr_eq(&before, &after) {
                lock(&self.events).on_view(at_ms, &before, &after);
            }
            let copies = Arc::clone(&snapshot.borrow().journal_copies);
            if !Arc::ptr_eq(&copies, &known_copies) {
                lock(&self.events).on_copies(at_ms, &known_copies, &copies);
                known_copies = copies;
            }
            before = after;
        }
    }

    async fn gauges(&self) -> Option<NodeGauges> {
        let Sources { clock, disk_space, control, .. } = &self.sources;
        let Snapshot { view, figures, in_step, .. } = self.sources.snapshot.borrow().clone();
        let out_of_sync: Vec<u32> = out_of_sync(&in_step).collect();
        let mut repairing = Vec::new();
        if !out_of_sync.is_empty() {
            let query = |reply| ControlEvent::Repair { change: RepairChange::default(), reply };
            let is_up = |node| view.members.get(&node).is_some_and(|it| it.state == State::Up);
            // A partition that has not been compared yet may well be in sync.
            let is_repairing =
                |it: &&Agreement| it.since_ms.is_none() && it.seen_ms > 0 && is_up(it.node);
            let agreements = ask(control, query).await?.agreements;
            repairing
                .extend(agreements.iter().filter(is_repairing).map(|it| u32::from(it.partition.0)));
            repairing.dedup();
            repairing.retain(|partition| out_of_sync.binary_search(partition).is_ok());
        }
        let (disk_used_bytes, disk_bytes) = disk_space.used().unzip();
        let mut gauges = NodeGauges::default();
        gauges.uptime = Duration::from_secs(clock.elapsed().as_secs());
        gauges.connections = self.sources.usage.totals().connections;
        gauges.cores = self.cores;
        gauges.memory_bytes = resident_bytes();
        gauges.memory_budget_bytes = self.sources.memory_budget;
        gauges.store_bytes = self.store_bytes().await?;
        gauges.disk_used_bytes = disk_used_bytes;
        gauges.disk_bytes = disk_bytes;
        gauges.hints = figures.hints;
        gauges.hint_bytes = figures.hint_bytes;
        gauges.repair_waiting = figures.repair.waiting;
        gauges.leads = view.layout.as_ref().map(|layout| layout.leads(view.me) as u32);
        gauges.streaming = streaming(&view).collect();
        gauges.out_of_sync = out_of_sync;
        gauges.repairing = repairing;
        Some(gauges)
    }

    /// As the control thread has last measured it, which does not wait for the disk.
    async fn store_bytes(&self) -> Option<u64> {
        let (me, members) = (self.view().me, self.status().await?.members);
        Some(members.iter().find(|member| member.id == me).map_or(0, |member| member.bytes))
    }

    /// Merges the shards' summaries, whose windows all follow the same clock.
    async fn hot_keys(&self) -> Option<HotKeysReport> {
        let ask = |mailbox: &Arc<Mailbox>| {
            let (reply, response) = oneshot::channel();
            mailbox.post([Mail::HotKeys(reply)]);
            response
        };
        let mut responses = self.sources.mailboxes.iter().map(ask).collect::<Vec<_>>().into_iter();
        let mut merged = responses.next()?.await.ok()?;
        for response in responses {
            let HotKeysReport { duration, reads, writes } = response.await.ok()?;
            merged.duration = merged.duration.max(duration);
            merged.reads.merge(&reads);
            merged.writes.merge(&writes);
        }
        Some(merged)
    }

    async fn diagnostics(&self) -> Option<NodeDiagnostics> {
        let Status { members, epoch, warnings, .. } = self.status().await?;
        let seen = |member: MemberStatus| {
            let mut seen = SeenMember::default();
            seen.name = member.name;
            seen.id = member.id.to_string();
            seen.peer = member.peer.to_string();
            seen.state = member.state.to_string();
            seen.heartbeat_age_ms = member.heartbeat_age.map(|age| age.as_millis() as u64);
            seen
        };
        let mut metrics = (self.sources.metrics_text)();
        metrics.truncate(metrics.floor_char_boundary(MAX_METRICS_BYTES));
        let mut diagnostics = NodeDiagnostics::default();
        diagnostics.settings = self.sources.settings.clone();
        diagnostics.metrics = metrics;
        diagnostics.events = self.events();
        diagnostics.members = members.into_iter().map(seen).collect();
        diagnostics.epoch = epoch;
        diagnostics.warnings = warnings;
        Some(diagnostics)
    }
}
