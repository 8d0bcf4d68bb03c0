//! The test harness. Messages arrive immediately unless their link is slow or partitioned, and
//! saves succeed immediately unless they are slow or held.

pub(super) use std::collections::BTreeMap;
use std::collections::{BTreeSet, VecDeque};
pub(super) use std::sync::Arc;

pub(super) use kvorum_gossip::{self as gossip, State};
pub(super) use kvorum_ring::{PartitionId, Partitions, Replication};
pub(super) use kvorum_vclock::Timestamp;

use kvorum_cluster::Mode;

use super::super::*;
pub(super) use kvorum_cluster::{
    ClockFault, ClusterVersion, GcReport, HintQueue, KeyspaceChange, Plan, Report, StoreError,
    View, ViewMember,
};
pub(super) use kvorum_record::{ActorId, ClusterId, DirectoryId, Secret, ShardIndex};

/// The initial wall clock, in milliseconds.
pub(super) const WALL: u64 = 1_000_000;
pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);
pub(super) const SECRET: Secret = Secret([0x5e; 32]);

pub(super) fn address(n: u64) -> Address {
    format!("host{n}:1").into()
}

pub(super) fn meta(n: u64) -> MemberMeta {
    MemberMeta {
        name: format!("n{n}").into(),
        client: format!("host{n}:2").into(),
        dc: "dc".into(),
        rack: "rack".into(),
        weight: 1,
        joins: false,
        actor: ActorId(n),
        since_ms: WALL,
        began_ms: WALL,
        ceiling: Timestamp::MIN,
        in_doubt: None,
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
    }
}

/// A new node with node 1 as its seed.
pub(super) fn new_node(n: u64) -> ControlConfig {
    ControlConfig {
        me: NodeId(n),
        boot: 1,
        shards: 2,
        peer: address(n),
        meta: meta(n),
        seeds: vec![address(1)],
        saved: SavedState::default(),
        in_doubt: None,
        is_blank: false,
        clock_floor: Timestamp::MIN,
        directory: DirectoryId(0xd0 + n),
        protocols: kvorum_cluster::OLDEST_PROTOCOL..=kvorum_cluster::SAFE_DEFAULTS_PROTOCOL,
        founding: Some(founding(n, 1)),
        gossip: gossip::Config::default(),
        seed: n,
        gc_grace: None,
        upgrade_hold: UpgradeHold::default(),
        duplicate_of: None,
        peer_ceilings: PeerCeilings::new(),
        seed_names: Vec::new(),
        offers_peer_tls: false,
        bootstraps_closed: false,
        may_bootstrap_alone: true,
        redis_placement: None,
        journal_bytes: None,
        labels: Vec::new(),
    }
}

/// The bootstrap parameters of node `n`.
pub(super) fn founding(n: u64, nodes: u32) -> Founding {
    let plan = Plan {
        nodes,
        partitions: Partitions::new(8).unwrap(),
        replication: Replication::PerCentre(3),
        pair_bytes: kvorum_cluster::DEFAULT_PAIR_BYTES,
    };
    Founding { cluster: ClusterId(CLUSTER.0 - 1 + n), secret: SECRET, plan }
}

/// A node that bootstraps a cluster alone, and computes the layout once `nodes` are present.
pub(super) fn founder(n: u64, nodes: u32) -> ControlConfig {
    ControlConfig { seeds: Vec::new(), founding: Some(founding(n, nodes)), ..new_node(n) }
}

/// One control plane, with its recorded output and its disk.
pub(super) struct Process {
    pub(super) control: Control,
    pub(super) views: Vec<Arc<View>>,
    /// The outcomes of requested changes, by ticket.
    pub(super) outcomes: BTreeMap<u64, ChangeOutcome>,
    notes: Vec<Note>,
    /// Saves wait for [`Bench::finish_saves`].
    pub(super) hold_saves: bool,
    /// How long a save of the cluster state takes to be reported.
    pub(super) save_time: Duration,
    pub(super) saves: VecDeque<(u64, SavedState)>,
    pub(super) ceiling_saves: VecDeque<(Timestamp, PeerCeilings)>,
    /// The durable state.
    pub(super) disk: SavedState,
    pub(super) disk_ceiling: Timestamp,
    pub(super) disk_peer_ceilings: PeerCeilings,
    pub(super) identity_saves: VecDeque<(u64, Option<Arc<str>>)>,
    /// The boot number and the data loss reason on disk.
    pub(super) disk_identity: (u64, Option<Arc<str>>),
    /// The most recently saved directory id.
    pub(super) directory: DirectoryId,
    /// After a split brain, the cluster that the node belongs to.
    pub(super) strayed: Option<ClusterId>,
    /// The member that the node wants to take over, and that member's last boot number.
    pub(super) taken_over: Option<(NodeId, u64)>,
    pub(super) disk_waits_since: Option<Duration>,
}

impl Process {
    pub(super) fn notes(&mut self) -> Vec<Note> {
        core::mem::take(&mut self.notes)
    }

    /// Whether this node's layout marks node `n` as recovering.
    pub(super) fn knows_recovering(&self, n: u64) -> bool {
        let layout = self.view().layout.as_ref().expect("there is a layout");
        layout.silent(NodeId(n)).next().is_some()
    }

    pub(super) fn view(&self) -> &View {
        self.views.last().expect("the first view is published immediately")
    }
}

#[derive(Default)]
pub(super) struct Bench {
    pub(super) elapsed: Duration,
    processes: BTreeMap<Address, Process>,
    /// The blocked links, as (sender, receiver).
    blocked_links: BTreeSet<(Address, Address)>,
    /// The one-way delay of all links.
    pub(super) delay: Duration,
    /// No message arrives before this time.
    pub(super) held_until: Duration,
    /// Delayed messages, by their time of arrival.
    in_transit: BTreeMap<Duration, Vec<(Address, ControlInput)>>,
    /// Which messages are lost.
    pub(super) loses: Option<fn(&ControlBody) -> bool>,
    /// All sent messages, as (sender, receiver, message).
    pub(super) wire: Vec<(Address, Address, ControlMessage)>,
    /// The skew of each wall clock, in milliseconds.
    pub(super) skews: BTreeMap<Address, i64>,
    /// If set, processes start with garbage collection.
    pub(super) gc_grace: Option<Duration>,
    /// Whether processes that start now offer TLS to their peers.
    pub(super) offers_tls: bool,
}

impl Bench {
    pub(super) fn with_gc_grace(grace: Duration) -> Self {
        Self { gc_grace: Some(grace), ..Self::default() }
    }

    pub(super) fn now(&self) -> Now {
        Now {
            elapsed: self.elapsed,
            unix_ms: WALL + u64::try_from(self.elapsed.as_millis()).unwrap(),
        }
    }

    /// The time on a process's clock.
    fn clock_of(&self, me: &Address) -> Now {
        let Now { elapsed, unix_ms } = self.now();
        Now {
            elapsed,
            unix_ms: unix_ms.saturating_add_signed(self.skews.get(me).copied().unwrap_or(0)),
        }
    }

    pub(super) fn start(&mut self, config: ControlConfig) {
        self.start_with(config, false);
    }

    /// Starts a process, optionally holding its saves.
    pub(super) fn start_with(&mut self, config: ControlConfig, hold_saves: bool) {
        self.start_process(config, Corruption::default(), hold_saves);
    }

    /// Starts a process whose store has dropped corrupt blocks.
    pub(super) fn start_corrupt(&mut self, config: ControlConfig, corruption: Corruption) {
        self.start_process(config, corruption, false);
    }

    fn start_process(&mut self, config: ControlConfig, corruption: Corruption, hold_saves: bool) {
        let mut effects = Vec::new();
        let (peer, disk, disk_ceiling) =
            (Address::clone(&config.peer), config.saved.clone(), config.clock_floor);
        let disk_peer_ceilings = config.peer_ceilings.clone();
        let (disk_identity, directory) = ((config.boot, config.in_doubt.clone()), config.directory);
        let config =
            ControlConfig { gc_grace: self.gc_grace, offers_peer_tls: self.offers_tls, ..config };
        let control =
            Control::with_corruption(config, corruption, self.clock_of(&peer), &mut effects);
        let process = Process {
            control,
            views: Vec::new(),
            outcomes: BTreeMap::new(),
            notes: Vec::new(),
            hold_saves,
            save_time: Duration::ZERO,
            saves: VecDeque::new(),
            ceiling_saves: VecDeque::new(),
            disk,
            disk_ceiling,
            disk_peer_ceilings,
            identity_saves: VecDeque::new(),
            disk_identity,
            directory,
            strayed: None,
            taken_over: None,
            disk_waits_since: None,
        };
        self.processes.insert(Address::clone(&peer), process);
        self.perform(peer, effects);
    }

    /// Kills a process, and returns it with its disk.
    pub(super) fn kill(&mut self, n: u64) -> Process {
        self.processes.remove(&address(n)).expect("the process is running")
    }

    /// Resumes a process returned by [`kill`](Self::kill), as if it had only been paused.
    pub(super) fn resume(&mut self, n: u64, process: Process) {
        self.processes.insert(address(n), process);
    }

    /// A process with an empty disk.
    pub(super) fn blank(&mut self, n: u64) -> Process {
        self.start(new_node(n));
        self.kill(n)
    }

    pub(super) fn at(&mut self, n: u64) -> &mut Process {
        self.processes.get_mut(&address(n)).expect("the process is running")
    }

    pub(super) fn partition_link(&mut self, from: u64, to: u64) {
        self.blocked_links.insert((address(from), address(to)));
    }

    pub(super) fn heal(&mut self, from: u64, to: u64) {
        self.blocked_links.remove(&(address(from), address(to)));
    }

    pub(super) fn input(&mut self, n: u64, input: ControlInput) {
        self.give(address(n), input);
    }

    /// Delivers a message to node `n` as if node `from` of `cluster` had sent it.
    pub(super) fn deliver(
        &mut self,
        n: u64,
        from: u64,
        cluster: Option<ClusterId>,
        body: ControlBody,
    ) {
        let clock_ms = self.now().unix_ms;
        let message =
            ControlMessage { cluster, from: NodeId(from), reply_to: address(from), clock_ms, body };
        self.input(n, ControlInput::Message(message));
    }

    fn propose(&mut self, n: u64, ticket: u64, proposal: Proposal) {
        let proposal = Box::new(proposal);
        self.input(n, ControlInput::Propose { ticket, proposal, timeout: seconds(5) });
    }

    pub(super) fn change_layout(&mut self, n: u64, ticket: u64, request: LayoutRequest) {
        self.propose(n, ticket, Proposal::new(ClusterChange::Layout(request), None));
    }

    pub(super) fn change_keyspaces(
        &mut self,
        n: u64,
        ticket: u64,
        change: kvorum_cluster::KeyspaceChange,
    ) {
        self.propose(n, ticket, Proposal::new(ClusterChange::Keyspace(change), None));
    }

    pub(super) fn change_security(&mut self, n: u64, ticket: u64, request: SecurityRequest) {
        self.propose(n, ticket, Proposal::new(ClusterChange::Security(request), None));
    }

    /// Requests a change on behalf of a user.
    pub(super) fn change_as(
        &mut self,
        n: u64,
        ticket: u64,
        change: kvorum_auth::Change,
        requester: Requester,
    ) {
        let change = ClusterChange::Security(change.into());
        self.propose(n, ticket, Proposal::new(change, Some(requester)));
    }

    pub(super) fn recover(&mut self, n: u64, is_forced: bool) -> Result<(), String> {
        let (now, mut effects) = (self.clock_of(&address(n)), Vec::new());
        let recovered = self.at(n).control.recover(now, is_forced, SECRET, &mut effects);
        self.perform(address(n), effects);
        recovered
    }

    pub(super) fn hold_upgrade(&mut self, n: u64, is_held: bool) -> Result<(), ChangeError> {
        let now = self.clock_of(&address(n));
        let mut effects = Vec::new();
        let held = self.at(n).control.hold_upgrade(now, is_held, &mut effects);
        self.perform(address(n), effects);
        held
    }

    pub(super) fn report_gc(&mut self, n: u64, report: GcReport) {
        self.input(n, ControlInput::GcReport(report));
    }

    fn give(&mut self, to: Address, input: ControlInput) {
        let (now, mut effects) = (self.clock_of(&to), Vec::new());
        let Some(process) = self.processes.get_mut(&to) else { return };
        process.control.handle(now, input, &mut effects);
        self.perform(to, effects);
    }

    pub(super) fn perform(&mut self, me: Address, effects: Vec<ControlEffect>) {
        let mut inputs = Vec::new();
        for effect in effects {
            let process = self.processes.get_mut(&me).expect("the process is running");
            match effect {
                ControlEffect::Send { to, message } => {
                    self.wire.push((Address::clone(&me), Address::clone(&to), message.clone()));
                    let is_lost = self.loses.is_some_and(|loses| loses(&message.body))
                        || self.blocked_links.contains(&(Address::clone(&me), Address::clone(&to)));
                    if !is_lost {
                        inputs.push((to, ControlInput::Message(message)));
                    }
                }
                ControlEffect::Save { version, state } if !process.save_time.is_zero() => {
                    process.disk = state;
                    let due = self.in_transit.entry(self.elapsed + process.save_time).or_default();
                    due.push((Address::clone(&me), ControlInput::Saved { version }));
                }
                ControlEffect::Save { version, state } => process.saves.push_back((version, state)),
                ControlEffect::SaveCeiling { ceiling, peers } => {
                    process.ceiling_saves.push_back((ceiling, peers));
                }
                ControlEffect::Publish(view) => process.views.push(view),
                ControlEffect::Changed { ticket, outcome } => {
                    let twice = process.outcomes.insert(ticket, outcome);
                    assert_eq!(twice, None, "a change has one outcome");
                }
                ControlEffect::SaveIdentity { boot, in_doubt, directory, .. } => {
                    process.directory = directory;
                    process.identity_saves.push_back((boot, in_doubt));
                }
                ControlEffect::Strayed { cluster } => process.strayed = Some(cluster),
                ControlEffect::TakeOver { id, boot } => process.taken_over = Some((id, boot)),
                ControlEffect::Note(note) => process.notes.push(note),
            }
        }
        if !self.processes[&me].hold_saves {
            self.finish_saves_at(&me);
        }
        let arrival = self.held_until.max(self.elapsed + self.delay);
        if arrival > self.elapsed {
            return self.in_transit.entry(arrival).or_default().extend(inputs);
        }
        for (to, input) in inputs {
            self.give(to, input);
        }
    }

    /// Completes all pending saves.
    pub(super) fn finish_saves(&mut self, n: u64) {
        self.finish_saves_at(&address(n));
    }

    fn finish_saves_at(&mut self, me: &Address) {
        loop {
            let process = self.processes.get_mut(me).expect("the process is running");
            if let Some((version, state)) = process.saves.pop_front() {
                process.disk = state;
                self.give(Address::clone(me), ControlInput::Saved { version });
            } else if let Some((ceiling, peers)) = process.ceiling_saves.pop_front() {
                (process.disk_ceiling, process.disk_peer_ceilings) = (ceiling, peers);
                self.give(Address::clone(me), ControlInput::CeilingSaved(ceiling));
            } else if let Some(identity) = process.identity_saves.pop_front() {
                process.disk_identity = identity;
                self.give(Address::clone(me), ControlInput::IdentitySaved(Ok(())));
            } else {
                return;
            }
        }
    }

    /// Advances virtual time.
    pub(super) fn run(&mut self, span: Duration) {
        let end = self.elapsed + span;
        loop {
            let next = self
                .processes
                .iter()
                .filter_map(|(me, it)| Some((it.control.next_timeout()?, Address::clone(me))));
            let next = next.min().filter(|(at, _)| *at <= end);
            let until = next.as_ref().map_or(end, |(at, _)| *at);
            if let Some(due) = self.in_transit.first_entry().filter(|due| *due.key() <= until) {
                self.elapsed = *due.key();
                due.remove().into_iter().for_each(|(to, input)| self.give(to, input));
                continue;
            }
            let Some((at, me)) = next else { break };
            self.elapsed = self.elapsed.max(at);
            let (now, mut effects) = (self.clock_of(&me), Vec::new());
            let process = self.processes.get_mut(&me).expect("the process is running");
            process.control.handle(
                now,
                ControlInput::DiskWait(process.disk_waits_since),
                &mut Vec::new(),
            );
            process.control.handle_timeout(now, &mut effects);
            self.perform(me, effects);
        }
        self.elapsed = end;
    }
}

pub(super) fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A bootstrapped cluster of three nodes.
pub(super) fn bootstrapped() -> Bench {
    bootstrap_on(Bench::default())
}

/// Three stopped nodes with a journal, whose saved state has the peer protocol of release 0.2.0.
pub(super) fn stopped_with_outdated_state() -> (Bench, [Process; 3]) {
    let mut bench = bootstrapped();
    let placement = kvorum_ring::Placement::Single(kvorum_ring::PartitionId(0));
    bench.change_keyspaces(1, 0, KeyspaceChange::create("db0", Mode::Strong, placement));
    bench.run(seconds(2));
    let stopped = [1, 2, 3].map(|n| {
        let mut process = bench.kill(n);
        Arc::make_mut(process.disk.cluster.as_mut().expect("it has joined")).protocol = 14;
        process
    });
    (bench, stopped)
}

pub(super) fn bootstrap_on(mut bench: Bench) -> Bench {
    bench.start(founder(1, 3));
    bench.start(new_node(2));
    bench.start(new_node(3));
    bench.run(seconds(5));
    for n in 1..=3 {
        assert!(bench.at(n).control.is_ready(), "node {n} has the layout");
        bench.at(n).notes();
    }
    bench
}

/// The configuration for restarting node `n` from the disk of `left`.
pub(super) fn again(n: u64, left: &Process) -> ControlConfig {
    let (boot, in_doubt) = left.disk_identity.clone();
    let again = new_node(n);
    // Each process gets a new actor id, which differs in its upper bits.
    let actor = ActorId(again.meta.actor.0 | (boot + 1) << 40);
    ControlConfig {
        boot: boot + 1,
        seeds: Vec::new(),
        saved: left.disk.clone(),
        in_doubt,
        directory: left.directory,
        clock_floor: left.disk_ceiling,
        peer_ceilings: left.disk_peer_ceilings.clone(),
        upgrade_hold: left.control.upgrade_hold(),
        meta: MemberMeta { actor, since_ms: WALL + 5_000 * boot, ..again.meta },
        ..again
    }
}
