//! One node process: its control plane, its shards, and the simulated I/O layer that executes their
//! effects. As in the real server, a turn handles one input and its immediate consequences, then
//! submits one group commit to the WAL. The process is dropped without notice when its host
//! crashes.

mod broadcast;
mod centres;
mod engine;
mod flood;
mod gc;
mod perform;
pub(crate) mod pools;
mod repair;

use core::num::NonZeroU8;
use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, mpsc};

use kvorum_cluster::{
    Address, ClusterVersion, Consistency, GcReport, JournalCopy, Layout, Now, StoreError, View,
};
use kvorum_control::{
    ClusterChange, Control, ControlConfig, ControlEffect, ControlInput, Founding, Load, MemberMeta,
    Problem, ProblemKind, UpgradeHold,
};
use kvorum_gossip as gossip;
use kvorum_node::strong::{Interpreter, InterpreterId};
use kvorum_node::{
    ClientOperation, ClientRef, ClientRequest, Limits, Op, RangeDelete, RepairMutant, Shard,
    ShardConfig, ShardInput,
};
use kvorum_quorum::Level;
use kvorum_record::{ActorId, DirectoryId, NodeId, PeerShard, RowVersion, ShardIndex};
use kvorum_ring::PartitionId;
use kvorum_wire::v1;

use crate::config::sabotage::Sabotage;
use crate::coverage::{Observer, reads_failed};
use crate::disk::store::savepoints::SavedShard;
use crate::disk::{Disk, SaveOutcome};
use crate::environment::Environment;
use crate::environment::event::{HostIndex, Local};
use crate::environment::packet::{Content, Packet, message_in};
use crate::gc::GRACE;
use crate::strong::procedure::Probe;
use crate::strong::redis::services;
use crate::verdict::watch::Place;
use crate::workload::attempt_of;
use broadcast::{Heard, Subscribers, Topics};

/// Timestamps further ahead than this are rejected. It exceeds the clock lease and any single clock
/// jump, but not their sum, so nodes occasionally reject each other's writes.
const MAX_DRIFT_MS: u64 = 30_000;
/// The delay before a read is hedged to another replica.
const HEDGE_AFTER: Duration = Duration::from_millis(15);

/// The startup settings of a process.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) host: HostIndex,
    pub(crate) id: NodeId,
    pub(crate) address: Address,
    pub(crate) seeds: Vec<Address>,
    pub(crate) founding: Founding,
    pub(crate) shards: u16,
    pub(crate) dc: String,
    pub(crate) rack: usize,
    pub(crate) misconfiguration: Misconfiguration,
    /// Whether the node joins without an operator's command.
    pub(crate) joins: bool,
    /// The newest peer protocol version that the node supports.
    pub(crate) protocol: u32,
    pub(crate) limits: Limits,
    /// The limits that the node uses under [`Sabotage::Unlimited`].
    pub(crate) unlimited: Limits,
}

/// The setting that an operator gets wrong when starting a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Misconfiguration {
    None,
    DataCentre,
    Rack,
    NameOf(HostIndex),
}

/// The kind of input that has caused some effects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    /// Another coordinator's write.
    Write,
    View,
    Other,
}

pub(crate) struct Process {
    host: HostIndex,
    started: Duration,
    actor: ActorId,
    limits: Limits,
    control: Control,
    published: Arc<View>,
    shards: Vec<Shard>,
    /// Whether the WAL has failed. It accepts no more writes until a restart.
    log_failed: bool,
    /// When the group commit in progress began.
    flushing_since: Option<Duration>,
    /// Whether a step of engine background work is scheduled.
    engine_is_due: bool,
    /// The due time of each state machine's timer: the control plane first, then the shards.
    timers: Vec<Option<Duration>>,
    /// For each shard, since when it has been collecting batches.
    batching_since: Vec<Option<Duration>>,
    /// The latency of a message between threads.
    hop: Duration,
    observer: Observer,
    probe: Arc<Probe>,
    heard: mpsc::Receiver<Heard>,
    topics: Arc<Topics>,
    saved_at: Duration,
    /// For each shard, the time in milliseconds since which it has verified all its partitions.
    verified_ms: Vec<u64>,
    /// The current turn's newest report, and its range delete. They leave when the turn ends.
    gc_report: Option<GcReport>,
    range_delete: Option<RangeDelete>,
    /// Those that are disputed, or set aside.
    pub(crate) journal_copies: Vec<JournalCopy>,
    /// The wall clock at the start of the process, as last verified against its peers.
    verified_epoch_ms: Option<i64>,
    /// The retired storage ids whose deletion has been scheduled.
    retired_ids: Vec<RangeInclusive<u32>>,
    /// The sender and id of the current turn's request, if its partition is unknown here.
    request_for_unknown_partition: Option<(NodeId, Op)>,
}

impl Process {
    /// Starts a process from the state on disk. The store must be open.
    pub(crate) fn start(settings: &Settings, disk: &mut Disk, env: &mut Environment) -> Self {
        env.stats.doubts += u64::from(disk.begin_boot(env.identities.next()));
        let fresh = ActorId(env.identities.next());
        let actor =
            if env.sabotage == Some(Sabotage::SameActor) { ActorId(settings.id.0) } else { fresh };
        env.set_process(settings.host, actor);
        let (name, dc, rack) = match settings.misconfiguration {
            Misconfiguration::None => (settings.host, &*settings.dc, settings.rack),
            Misconfiguration::DataCentre => (settings.host, "stray", settings.rack),
            Misconfiguration::Rack => (settings.host, &*settings.dc, 99),
            Misconfiguration::NameOf(other) => (other, &*settings.dc, settings.rack),
        };
        let meta = MemberMeta {
            client: format!("n{}:7400", settings.host).into(),
            name: format!("n{name}").into(),
            dc: dc.into(),
            rack: format!("rack{rack}").into(),
            weight: 1,
            joins: settings.joins,
            actor,
            version: ClusterVersion::default(),
            directory: DirectoryId(0),
            protocol: 0,
            pulled: 0,
            to_pull: 0,
            bytes: 0,
            disk_low: false,
            store_failed: false,
            clock_wrong: false,
            owes_hints: false,
            load: Load::default(),
            since_ms: env.unix_ms(settings.host),
            began_ms: env.unix_ms(settings.host),
            ceiling: disk.ceiling,
            in_doubt: None,
        };
        // Pose as a first boot, so that the node does not ask its peers about its past.
        let forgets = env.sabotage == Some(Sabotage::VotesForgotten);
        let config = ControlConfig {
            me: settings.id,
            boot: if forgets { 1 } else { disk.boot },
            shards: usize::from(settings.shards),
            in_doubt: disk.in_doubt.clone(),
            is_blank: disk.is_blank,
            peer: Address::clone(&settings.address),
            meta,
            seeds: settings.seeds.clone(),
            saved: disk.state.clone(),
            directory: disk.directory,
            protocols: *crate::PEER_PROTOCOLS.start()..=settings.protocol,
            clock_floor: disk.ceiling,
            peer_ceilings: disk.peer_ceilings.clone(),
            founding: Some(settings.founding.clone()),
            gossip: gossip::Config::default(),
            seed: env.identities.next(),
            gc_grace: env.gc.as_ref().map(|_| GRACE),
            upgrade_hold: UpgradeHold::default(),
            duplicate_of: None,
            seed_names: Vec::new(),
            offers_peer_tls: false,
            bootstraps_closed: false,
            may_bootstrap_alone: true,
            redis_placement: None,
            journal_bytes: None,
            labels: Vec::new(),
        };
        let mut effects = Vec::new();
        let now = Now { elapsed: Duration::ZERO, unix_ms: env.unix_ms(settings.host) };
        let control = Control::new(config, now, &mut effects);
        let first = effects.iter().find_map(|effect| {
            if let ControlEffect::Publish(view) = effect { Some(Arc::clone(view)) } else { None }
        });
        let view = first.expect("a new control plane publishes a view immediately");
        let shard = |index| ShardConfig {
            index: ShardIndex(index),
            shards: usize::from(settings.shards),
            clock_floor: ShardConfig::floor(disk.ceiling, disk.boot),
            max_drift_ms: MAX_DRIFT_MS,
            hedge_after: HEDGE_AFTER,
            limits: if env.sabotage == Some(Sabotage::Unlimited) {
                settings.unlimited
            } else {
                settings.limits
            },
            ..ShardConfig::new(actor, env.identities.next())
        };
        let configs: Vec<ShardConfig> = (0..settings.shards).map(shard).collect();
        let saved = disk.store.take_saved();
        env.coverage.saved_states_loaded += u64::from(saved.is_some());
        let mut saved = saved.into_iter().flatten();
        let probe = Arc::new(Probe::new(disk.store.reader()));
        let (listener, heard) = mpsc::channel();
        let topics = Arc::default();
        env.messages.start_process(settings.host, env.now);
        if env.strong.is_some_and(|strong| strong.has_ranges) {
            env.messages.allow_outdated(settings.host);
        }
        let shards: Vec<Shard> = configs
            .into_iter()
            .map(|config| {
                new_shard(
                    config,
                    saved.next(),
                    &view,
                    &probe,
                    Subscribers { listener: listener.clone(), topics: Arc::clone(&topics) },
                    disk,
                    env,
                )
            })
            .collect();
        let mut process = Self {
            host: settings.host,
            started: env.now,
            actor,
            limits: settings.limits,
            log_failed: false,
            flushing_since: None,
            engine_is_due: false,
            control,
            published: view,
            timers: vec![None; 1 + shards.len()],
            batching_since: vec![None; shards.len()],
            verified_ms: vec![0; shards.len()],
            shards,
            hop: env.disk_random.micros(5, 200),
            observer: Observer::new(disk.ceiling),
            probe,
            heard,
            topics,
            saved_at: Duration::ZERO,
            gc_report: None,
            range_delete: None,
            journal_copies: Vec::new(),
            verified_epoch_ms: None,
            retired_ids: Vec::new(),
            request_for_unknown_partition: None,
        };
        for shard in 0..process.shards.len() {
            env.local(
                settings.host,
                Duration::ZERO,
                Local::Shard { shard, input: ShardInput::Started },
            );
        }
        if env.flood.is_on {
            env.local(settings.host, Duration::ZERO, Local::Flood);
        }
        process.perform_control(effects, disk, env);
        process.set_timer(0, env);
        process.schedule_engine_work(disk, env);
        process
    }

    /// Whether the node reports that it is recovering from possible data loss.
    pub(crate) fn is_recovering(&self) -> bool {
        self.control.figures().in_doubt
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.control.is_ready()
    }

    /// The problems that `health` reports on this node.
    pub(crate) fn problems(&self, env: &Environment) -> Vec<Problem> {
        let mut problems = self.control.health().problems;
        if env.sabotage == Some(Sabotage::BehindIgnored) {
            problems.retain(|problem| problem.kind != ProblemKind::Behind);
        }
        problems
    }

    /// The number of pending hints that the node reports.
    pub(crate) fn hints(&self) -> u64 {
        let (queues, _) = self.control.hints();
        queues.iter().map(|queue| queue.count).sum()
    }

    /// What a conversion may be waiting for, according to this node.
    pub(crate) fn describe_conversion(&self) -> String {
        let status = self.control.conversion_status();
        let bar = self.view().fitness().bar;
        format!("n{}: {status:?}, {} hints, bar {bar:?}", self.host, self.hints())
    }

    /// What the changes of replicas may be waiting for, according to this node.
    pub(crate) fn describe_relocations(&self) -> String {
        let keyspaces = self.view().catalog.keyspaces().iter();
        let statuses: Vec<_> =
            keyspaces.filter_map(|keyspace| self.control.relocation_status(keyspace.id)).collect();
        format!("n{}: {statuses:?}, {} hints", self.host, self.hints())
    }

    /// For each shard, the number of operations in flight and of keys in its overlay.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = (usize, usize)> {
        self.shards.iter().map(|shard| (shard.operations(), shard.overlaid_keys()))
    }

    /// The intents in the journals that it leads.
    pub(crate) fn intents(&self) -> u64 {
        self.shards.iter().map(|shard| shard.journals().intents).sum()
    }

    /// The changes in the journals that it leads which are not flushed yet.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.journals().usage.unflushed_bytes).sum()
    }

    /// Whether the process needs a restart to continue.
    pub(crate) fn has_failed(&self) -> bool {
        self.log_failed
    }

    pub(crate) fn view(&self) -> &View {
        self.shards[0].view()
    }

    /// The control plane's view, which the shards receive a moment later.
    pub(crate) fn published_view(&self) -> &View {
        &self.published
    }

    pub(crate) fn now(&self, env: &Environment) -> Now {
        Now { elapsed: env.now - self.started, unix_ms: env.unix_ms(self.host) }
    }

    fn shard_of(&self, partition: Option<PartitionId>) -> Option<usize> {
        Some(usize::from(partition?.0) % self.shards.len())
    }

    /// Routes a client request to the shard that owns its partition.
    pub(crate) fn request(
        &mut self,
        from: ClientRef,
        mut request: ClientRequest,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        if env.sabotage == Some(Sabotage::AckAfterOne)
            && !env.faults_ended
            && let ClientOperation::Put { level, .. } | ClientOperation::Delete { level, .. } =
                &mut request.operation
        {
            *level = Some(Level::One);
        }
        if env.sabotage == Some(Sabotage::SurvivorsCounted)
            && !env.faults_ended
            && let Some(partition) = request.partition(self.view())
            && let ClientOperation::Get { level, .. } = &mut request.operation
        {
            let survivors = self.view().replicas(partition).filter(|it| !it.silent).count();
            *level = NonZeroU8::new(survivors as u8 / 2 + 1).map(Level::Number);
        }
        if env.sabotage == Some(Sabotage::LevelsLocal)
            && !env.faults_ended
            && let ClientOperation::Get { level, .. }
            | ClientOperation::Put { level, .. }
            | ClientOperation::Delete { level, .. } = &mut request.operation
        {
            *level = Some(Level::LocalQuorum);
        }
        if env.sabotage == Some(Sabotage::StrictIgnored)
            && !env.faults_ended
            && let ClientOperation::Get { consistency, .. }
            | ClientOperation::Put { consistency, .. }
            | ClientOperation::Delete { consistency, .. } = &mut request.operation
        {
            *consistency = Some(Consistency::Sloppy);
        }
        if env.sabotage == Some(Sabotage::AllReplicasAwaited)
            && let ClientOperation::Get { level, .. } = &mut request.operation
        {
            *level = Some(Level::All);
        }
        if env.sabotage == Some(Sabotage::AttemptsForgotten)
            && let ClientOperation::Put { copy, .. } = &mut request.operation
        {
            *copy = None;
        }
        if let Some(attempt) = attempt_of(&mut request.operation) {
            match (env.sabotage, &mut *attempt) {
                (Some(Sabotage::AttemptsForgotten), _) => *attempt = None,
                (Some(Sabotage::RetriesBegun), Some(attempt)) => {
                    attempt.first_asked = Some(self.actor);
                }
                _ => {}
            }
        }
        if env.sabotage == Some(Sabotage::IssuersFaked) && request.issue.is_some() {
            request.issue = env.issue(self.host).map(Box::new);
        }
        let shard = self.shard_of(request.partition(self.view())).unwrap_or(0);
        self.turn(shard, ShardInput::Client { from, request }, disk, env);
        self.broadcast_by_chance(disk, env);
    }

    /// Routes a peer message: a request to the shard that owns its partition, a batch to all
    /// that own a part of it, and a response to the addressed shard.
    pub(crate) fn peer(
        &mut self,
        from: PeerShard,
        timeout: Duration,
        packet: &Packet,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        use v1::frame::Message::{BatchReply, CompareReply, Fetch, Scan, WriteReply};
        let mut frame = packet.decode();
        if env.sabotage == Some(Sabotage::SourcesSkipped) && self.host < 3 {
            match &mut frame.message {
                Some(Scan(scan)) if scan.fetches => scan.end = Some(scan.start.clone()),
                Some(Fetch(fetch)) => fetch.end = Some(fetch.start.clone()),
                _ => {}
            }
        }
        if env.sabotage == Some(Sabotage::ComparisonFaked)
            && let Some(CompareReply(reply)) = &mut frame.message
        {
            const SAME: u32 = 0;
            reply.answers.fill(SAME);
        }
        if env.sabotage == Some(Sabotage::ExceptionsAcknowledged)
            && let Some(BatchReply(reply)) = &mut frame.message
        {
            for exception in message_in(packet.decode()).unbatched() {
                // The upper half of a request's id is that of its batch, plus its position.
                reply.acknowledged |= 1 << ((exception.op().to_bits() - frame.op) >> 32);
            }
        }
        let is_acknowledgement = matches!(frame.message, Some(WriteReply(_)));
        let addressed = frame.shard as usize % self.shards.len();
        let mut row = RowVersion(frame.row);
        let mut message = message_in(frame);
        let partition = message.partition(self.view());
        let mut owners = message.batch_shards(self.shards.len());
        let last_owner = owners.pop().map(|owner| usize::from(owner.0));
        let shard = last_owner.or(self.shard_of(partition)).unwrap_or(addressed);
        let view = self.shards[shard].view();
        if let (Some(Sabotage::RowsIgnored), Some(partition)) = (env.sabotage, partition) {
            row = view.row_version(partition);
        }
        let is_unknown = |(layout, id): (&Arc<Layout>, _)| !layout.has_partition(id);
        // The coordinator of a forwarded request uses its own view. A node that cannot serve
        // refuses a request before it looks at the partition.
        if message.is_request()
            && !matches!(packet.first().content, Content::Forward)
            && view.layout.as_ref().zip(partition).is_some_and(is_unknown)
            && view.fitness().bar.is_none()
            && !self.log_failed
        {
            self.request_for_unknown_partition = Some((from.node, message.op()));
        }
        if let Some(request) = message.forwarded_mut() {
            request.timeout += packet.timeout_fraction;
            env.coverage.forwarded_bulk_writes +=
                u64::from(request.is_bulk && request.operation.is_write());
            env.coverage.reads_of_failed_writes += u64::from(reads_failed(request, view, disk));
        }
        for part in &packet.parts {
            self.observe_late_copy(part, disk, env);
        }
        let until = self.now(env).elapsed.saturating_add(timeout);
        let is_third = |node: &NodeId| *node != from.node && *node != env.id(self.host);
        if env.sabotage == Some(Sabotage::CountTwice)
            && is_acknowledgement
            && let Some(node) = self.view().members.keys().copied().find(is_third)
        {
            let from = PeerShard { node, ..from };
            let message = message.clone();
            self.turn(shard, ShardInput::Peer { from, row, until, message }, disk, env);
        }
        let trigger = match packet.first().content {
            Content::Write { .. } | Content::Leadership(_) | Content::Checkpoint(_) => {
                Trigger::Write
            }
            _ => Trigger::Other,
        };
        self.observer.rejections = 0;
        for owner in &owners {
            let input = ShardInput::Peer { from, row, until, message: message.clone() };
            self.run(usize::from(owner.0), input, trigger, disk, env);
        }
        self.run(shard, ShardInput::Peer { from, row, until, message }, trigger, disk, env);
        self.request_for_unknown_partition = None;
        self.observer.received(packet, owners.len() + 1, self.view(), &mut env.coverage);
    }

    /// Notifies all shards that the connection to a peer broke.
    pub(crate) fn peer_lost(&mut self, node: NodeId, disk: &mut Disk, env: &mut Environment) {
        for shard in 0..self.shards.len() {
            self.turn(shard, ShardInput::PeerLost(node), disk, env);
        }
    }

    /// Handles an event inside the process.
    pub(crate) fn local(&mut self, local: Local, disk: &mut Disk, env: &mut Environment) {
        match local {
            Local::Shard { shard, input } => self.turn(shard, input, disk, env),
            Local::Control(input) => self.control_turn(input, disk, env),
            Local::GcReport(report) => self.gc_reported(report, disk, env),
            Local::Timer { machine, due } => self.timer(machine, due, disk, env),
            Local::SendBatches { shard } => self.send_batches(shard, disk, env),
            Local::Load { shard, op, key, until } => {
                let is_late = self.now(env).elapsed >= until;
                let result =
                    if is_late { Err(StoreError::TooLate) } else { self.load(&key, disk, env) };
                self.turn(shard, ShardInput::Loaded { op, result }, disk, env);
            }
            Local::Scan { shard, op, range, limit_bytes, until } => {
                let is_late = self.now(env).elapsed >= until;
                let result = if is_late {
                    Err(StoreError::TooLate)
                } else {
                    self.scan(&range, limit_bytes, disk, env)
                };
                self.turn(shard, ShardInput::Scanned { op, result }, disk, env);
            }
            Local::ScanSince { shard, op, scan, until } => {
                let is_late = self.now(env).elapsed >= until;
                let result = if is_late {
                    Err(StoreError::TooLate)
                } else {
                    repair::scan_since(*scan, disk, env)
                };
                self.turn(shard, ShardInput::ScannedSince { op, result }, disk, env);
            }
            Local::RangeDelete { shard, delete } => self.delete_ranges(shard, &delete, disk, env),
            Local::DeleteRetired(ids) => self.delete_retired(ids, disk, env),
            Local::Backfill { shard, rows } => self.backfill(shard, &rows, disk, env),
            Local::Flood => self.flood(disk, env),
            Local::LogFlushed => self.log_flushed(disk, env),
            Local::EngineWorks => self.engine_works(disk, env),
            Local::FileWritten => {
                let outcome = match disk.is_full() || env.fails_save() {
                    false => SaveOutcome::Done,
                    true if env.disk_random.permille(300) => SaveOutcome::DoneButReportedFailed,
                    true => SaveOutcome::Failed,
                };
                let (input, more) = disk.end_file(outcome);
                if more {
                    self.write_file(env);
                }
                self.control_turn(input, disk, env);
            }
        }
    }

    /// Runs one turn of a shard: an input and its immediate consequences.
    fn turn(&mut self, shard: usize, input: ShardInput, disk: &mut Disk, env: &mut Environment) {
        let trigger =
            if matches!(input, ShardInput::View(_)) { Trigger::View } else { Trigger::Other };
        self.run(shard, input, trigger, disk, env);
    }

    fn run(
        &mut self,
        shard: usize,
        input: ShardInput,
        mut trigger: Trigger,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        let mut inputs = VecDeque::from([input]);
        let mut effects = Vec::new();
        while let Some(input) = inputs.pop_front() {
            env.trace.record(env.now, format_args!("n{}.{shard} <- {input:?}", self.host));
            let now = self.now(env);
            self.observer.input(shard, &input, self.shards[shard].view(), disk, &mut env.coverage);
            self.shards[shard].step(now, input, &mut effects);
            // Writes that a view causes can be counted only in batches of their own.
            if trigger == Trigger::View && self.batching_since[shard].is_none()
                || env.strong.is_some_and(|strong| strong.script.is_some())
            {
                self.shards[shard].flush(&mut effects);
            }
            self.perform(shard, trigger, &mut effects, &mut inputs, disk, env);
            trigger = Trigger::Other;
        }
        self.end_turn(shard, disk, env);
    }

    fn send_batches(&mut self, shard: usize, disk: &mut Disk, env: &mut Environment) {
        let mut inputs = VecDeque::new();
        let mut effects = Vec::new();
        self.shards[shard].flush(&mut effects);
        self.perform(shard, Trigger::Other, &mut effects, &mut inputs, disk, env);
        self.batching_since[shard] = None;
        for input in inputs {
            self.turn(shard, input, disk, env);
        }
        self.end_turn(shard, disk, env);
    }

    fn timer(&mut self, machine: usize, due: Duration, disk: &mut Disk, env: &mut Environment) {
        if self.timers[machine] != Some(due) {
            return; // The timer was superseded by an earlier one.
        }
        self.timers[machine] = None;
        if let Some(shard) = machine.checked_sub(1) {
            self.turn(shard, ShardInput::Timeout, disk, env);
        } else {
            let now = self.now(env);
            let mut effects = Vec::new();
            self.control.handle(now, ControlInput::DiskWait(self.flushing_since), &mut effects);
            self.control.handle_timeout(now, &mut effects);
            self.perform_control(effects, disk, env);
            self.set_timer(0, env);
        }
    }

    /// Ends a turn: schedules the shard's batches, starts a group commit unless one is in progress,
    /// checks the shard's limits, and sets its timer.
    fn end_turn(&mut self, shard: usize, disk: &mut Disk, env: &mut Environment) {
        self.observer.end_turn();
        env.coverage.situations.extend(self.shards[shard].situations());
        if env.strong.is_some_and(|strong| strong.has_ranges) {
            self.observer.commits(shard, self.shards[shard].journals().commits, &mut env.coverage);
        }
        self.submit_gc_effects(shard, env);
        self.check_heard(env);
        if self.probe.take_busy() {
            let delay = env.disk_random.micros(50, 5000);
            env.local(self.host, delay, Local::Shard { shard, input: ShardInput::Resume });
        }
        if self.shards[shard].needs_flush() && self.batching_since[shard].is_none() {
            self.batching_since[shard] = Some(env.now);
            let delay = env.batch_delay();
            env.local(self.host, delay, Local::SendBatches { shard });
        }
        if disk.begin_flush() {
            self.flushing_since = Some(self.now(env).elapsed);
            let latency = env.flush_latency(disk.is_slow());
            env.local(self.host, latency, Local::LogFlushed);
        }
        env.watch.bounds(
            env.now,
            Place { host: self.host, shard },
            &self.shards[shard],
            &self.limits,
        );
        self.set_timer(1 + shard, env);
    }

    pub(crate) fn control_turn(
        &mut self,
        mut input: ControlInput,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        if env.sabotage == Some(Sabotage::ClockUnchecked)
            && let ControlInput::Message(message) = &mut input
        {
            message.clock_ms = env.unix_ms(self.host);
        }
        env.trace.record(env.now, format_args!("n{} <- {input:?}", self.host));
        let mut effects = Vec::new();
        let now = self.now(env);
        self.control.handle(now, input, &mut effects);
        self.perform_control(effects, disk, env);
        self.set_timer(0, env);
    }

    /// Submits an operator's change to this node.
    pub(crate) fn propose(
        &mut self,
        ticket: u64,
        change: ClusterChange,
        timeout: Duration,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        env.trace.record(env.now, format_args!("n{} <- {change:?}, ticket {ticket}", self.host));
        let mut effects = Vec::new();
        self.control.handle(
            self.now(env),
            ControlInput::propose(ticket, change, timeout),
            &mut effects,
        );
        self.perform_control(effects, disk, env);
        self.set_timer(0, env);
    }

    fn set_timer(&mut self, machine: usize, env: &mut Environment) {
        let next = match machine.checked_sub(1) {
            None => self.control.next_timeout(),
            Some(shard) => self.shards[shard].next_timeout(),
        };
        let Some(at) = next.map(|next| (self.started + next).max(env.now)) else { return };
        if self.timers[machine].is_none_or(|set| at < set) {
            self.timers[machine] = Some(at);
            env.local(self.host, at - env.now, Local::Timer { machine, due: at });
        }
    }
}

fn new_shard(
    mut options: ShardConfig,
    saved: Option<SavedShard>,
    view: &Arc<View>,
    probe: &Arc<Probe>,
    subscribers: Subscribers,
    disk: &Disk,
    env: &Environment,
) -> Shard {
    options.evaluator = Some(kvorum_redis_leader::evaluator::evaluate);
    let interpreter: Arc<dyn Interpreter> = match env.strong {
        Some(strong) if env.uses_redis => {
            let seed = options.seed;
            Arc::new(services::interpreter(Arc::clone(probe), seed, strong.redis_sabotage))
        }
        _ => probe.clone(),
    };
    options.interpreters.insert(InterpreterId::REDIS, interpreter);
    options.version_cache_bytes = env.version_cache_bytes;
    options.batches = !env.sabotage.is_some_and(Sabotage::needs_single_frames);
    options.openings.clone_from(&disk.store.openings);
    if let Some((state, unsaved)) = saved {
        options.saved = Some(state);
        options.unsaved = unsaved;
    }
    options.window_bytes = env.repair.window_bytes;
    options.verify_rate = env.repair.verify_rate;
    options.verify_interval = env.repair.verify_interval;
    options.resume_bytes = env.repair.resume_bytes;
    if env.journal.is_some() {
        options.audience = Some(Arc::new(subscribers));
    }
    let mut shard = Shard::new(options, Arc::clone(view));
    if let Some(sabotage) = env.gc.and_then(|gc| gc.sabotage) {
        shard.mutate_gc(sabotage);
    }
    if let Some(mutant) = env.strong.and_then(|strong| strong.sabotage) {
        shard.mutate_strong(mutant);
    }
    if let Some(mutant) = env.strong.and_then(|strong| strong.broadcast_sabotage) {
        shard.mutate_broadcast(mutant);
    }
    if let Some(config) = env.journal {
        shard.configure_journals(config);
    }
    if env.sabotage == Some(Sabotage::LateNodesAwaited) {
        shard.await_late_nodes();
    }
    match env.sabotage {
        Some(Sabotage::ReadsIgnoreBacklog) => shard.mutate_repair(RepairMutant::ReadsIgnoreBacklog),
        Some(Sabotage::EachReplicaCrosses) => shard.mutate_repair(RepairMutant::EachReplicaCrosses),
        _ => {}
    }
    if let Some(mutant) = env.placement_sabotage {
        shard.mutate_placement(mutant);
    }
    if let Some(work) = env.starved {
        shard.starve(work);
    }
    shard
}
