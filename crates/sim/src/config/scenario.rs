//! Scripted scenarios, which add specific events to a randomly generated run.

use core::time::Duration;

use clap::ValueEnum;
use kvorum_cluster::{Consistency, MAX_DRIFT, Mode};
use kvorum_node::Limits;
use kvorum_quorum::Level;

use crate::config::retries::Retries;
use crate::config::{Clocks, Levels, SimConfig};
use crate::environment::network::{Cut, HostSet, Weather};
use crate::faults::{Fault, FaultRates, LosableDisks};
use crate::workload::Mix;

/// The maximum offset of a clock from its peers' median: half of the drift that replicas accept.
const BOUND_MS: i64 = MAX_DRIFT.as_millis() as i64 / 2;
/// The time unit of scenario scripts.
const SECOND: Duration = Duration::from_secs(1);

/// A scripted scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Two nodes' clocks are permanently skewed in opposite directions, almost to the allowed
    /// bound.
    ClocksAtTheBound,
    /// One node's clock jumps far beyond the bound a second into the fault phase, and is corrected
    /// when that ends.
    ClockBeyondTheBound,
    /// One of three nodes, or two of five, crash a second into the workload and restart after it.
    /// There are no reads, so only hints can deliver the missed writes.
    HintedHandoff,
    /// Like `HintedHandoff`, but a node crashes while delivering its hints.
    InterruptedHandoff,
    /// Hints are disabled and there are no reads, so only anti-entropy can deliver missed writes.
    Repair,
    /// A network partition splits five nodes three to two for ten seconds, with clients on both
    /// sides.
    Bank,
    /// One disk is lost and another is restored from an old backup, so two nodes recover
    /// concurrently.
    LostDisk,
    /// A node whose clock is seconds behind misses writes that the other two replicas acknowledge.
    /// Then one of those hangs, and the other loses its disk.
    LostWitness,
    /// Replicas lose their disks and restart immediately, while writes that they acknowledged are
    /// still in flight to the other replicas.
    LostVote,
    /// Three of five replicas accept writes that the others miss. Two of the three then lose their
    /// disks and resync slowly, while the third stays partitioned from the others.
    TwoLostDisks,
    /// All machines lose power at once while the WAL is synced only periodically, so the latest
    /// acknowledged writes may be lost everywhere. The cluster resumes automatically with the
    /// remaining data.
    Blackout,
    /// Operators continuously change keyspaces through random nodes, while nodes lose their cluster
    /// state.
    Agreement,
    /// Operators continuously add and remove nodes, through random nodes.
    Growth,
    /// Like `Growth`, but nodes take turns missing all layout changes for several seconds.
    StaleRows,
    /// Requests are often lost, and clients retry indeterminate writes by write id.
    RetriedWrites,
    /// Like `RetriedWrites`, but with idempotent copies: each attempt is an independent write
    /// through any node, and all produce the same version.
    Copies,
    /// Like `RetriedWrites`, but as over HTTP: a random node issues each id, and all attempts go
    /// through other random nodes, none of which knows whether it has the first.
    IssuedIds,
    /// Clients name neither a level nor a kind of quorum. Five nodes with different clocks have
    /// fallbacks, and a network partition splits them three to two until the faults end.
    Defaults,
    /// The same with three replicas in each of two data centres, which the partition separates.
    DefaultsInTwoCentres,
    /// All replicas return without their data. Seconds later, one of them gets its old disk back.
    LostPartitions,
    /// One disk is restored from an old backup while all nodes are down.
    RestoredWhileDown,
    /// One of five nodes is paused again and again, or has a very slow disk. Reads through the
    /// others must succeed within a bound.
    SickNode,
    /// One of seven nodes stays down, and a second fault follows; the seed chooses which. Requests,
    /// moves and purges that need neither must go on.
    Outage,
    /// The same with four nodes and three replicas in each of two data centres.
    OutageInTwoCentres,
    /// The clocks of one of two equal data centres jump or drift by 20 s, and are corrected later.
    /// Clients use `local_quorum`.
    CentreClocks,
    /// One of two data centres at `local_quorum` misses a write to every key, and returns.
    ReturningCentre,
}

impl Scenario {
    /// The node whose clock jumps, and the jump in milliseconds. It is so large that a wrongly
    /// issued version would still win over the final writes of the run.
    pub(crate) const RUNAWAY: (usize, i64) = (1, 100_000);

    /// The longest time that a read may take beside a sick node. The simulated network and disks
    /// delay single messages and loads by up to 80 ms even when they are healthy.
    pub(crate) const READ_BOUND: Duration = Duration::from_millis(400);

    /// The name on the command line.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether clients leave the level and the kind of quorum to the nodes.
    pub(crate) fn uses_defaults(self) -> bool {
        matches!(self, Self::Defaults | Self::DefaultsInTwoCentres)
    }

    /// Whether a strong keyspace keeps its guarantee in the scenario, and is concerned by it.
    #[must_use]
    pub fn suits_strong_keyspaces(self) -> bool {
        !matches!(self, Self::Blackout | Self::LostPartitions | Self::SickNode | Self::IssuedIds)
            && self != Self::RestoredWhileDown
            && !self.uses_defaults()
            && !self.is_staged()
    }

    /// Whether the scenario replaces the fault phase with stages that wait for their results.
    pub(crate) fn is_staged(self) -> bool {
        matches!(
            self,
            Self::Outage | Self::OutageInTwoCentres | Self::CentreClocks | Self::ReturningCentre
        )
    }

    /// The number of nodes, counted from the end, that crash or are sick. Clients avoid them,
    /// because a coordinator that crashes mid-write stores no hint.
    pub(crate) fn victims(self, nodes: usize) -> usize {
        match self {
            Self::HintedHandoff | Self::InterruptedHandoff => nodes / 2,
            Self::SickNode => 1,
            _ => 0,
        }
    }

    /// Whether hints alone must deliver every acknowledged write to all of its replicas.
    pub(crate) fn relies_on_hints(self) -> bool {
        matches!(self, Self::HintedHandoff | Self::InterruptedHandoff | Self::Bank)
    }

    /// The scripted faults as (start, duration, fault). Starts are relative to the fault phase,
    /// which lasts `ticks`.
    pub(crate) fn scripted_faults(
        self,
        config: &SimConfig,
        ticks: Duration,
    ) -> Vec<(Duration, Duration, Fault)> {
        let left = ticks.saturating_sub(SECOND);
        match self {
            Self::Agreement if config.restores_voter() => {
                vec![(SECOND / 2, 6 * SECOND, Fault::RestoredDisk(1))]
            }
            Self::ClocksAtTheBound
            | Self::Repair
            | Self::Agreement
            | Self::Growth
            | Self::RetriedWrites
            | Self::Copies
            | Self::IssuedIds
            | Self::Outage
            | Self::OutageInTwoCentres
            | Self::CentreClocks
            | Self::ReturningCentre => Vec::new(),
            Self::ClockBeyondTheBound => {
                let (host, by_ms) = Self::RUNAWAY;
                vec![(SECOND, left, Fault::ClockJump { host, by_ms })]
            }
            Self::HintedHandoff | Self::InterruptedHandoff => {
                let all = HostSet::first(config.nodes);
                let victims =
                    all.without(HostSet::first(config.nodes - self.victims(config.nodes)));
                vec![(SECOND, left, Fault::Crash(victims))]
            }
            Self::Bank => {
                let from = HostSet::first(3);
                let to = HostSet::first(config.nodes).without(from);
                let cut = Cut { from, to, both_ways: true, reset: config.seed.is_multiple_of(2) };
                vec![(SECOND, 10 * SECOND, Fault::Cut(cut))]
            }
            Self::Defaults | Self::DefaultsInTwoCentres => {
                let from = match self {
                    Self::Defaults => HostSet::first(3),
                    _ => (0..config.nodes).step_by(2).fold(HostSet::EMPTY, HostSet::with),
                };
                let to = HostSet::first(config.nodes).without(from);
                let cut = Cut { from, to, both_ways: true, reset: config.seed.is_multiple_of(2) };
                vec![(ticks / 2, ticks / 2, Fault::Cut(cut))]
            }
            Self::LostPartitions => {
                // The backup is taken while all nodes are down, so it has every acknowledged write.
                let mut faults = vec![
                    (2 * SECOND, SECOND, Fault::Crash(HostSet::first(config.nodes))),
                    (9 * SECOND / 4, 6 * SECOND, Fault::RestoredDisk(0)),
                ];
                for host in 0..config.nodes {
                    faults.push((5 * SECOND / 2, SECOND / 4, Fault::LostDisk(host)));
                }
                faults
            }
            Self::RestoredWhileDown => vec![
                (SECOND / 2, 13 * SECOND, Fault::RestoredDisk(0)),
                (13 * SECOND, SECOND, Fault::Crash(HostSet::first(config.nodes))),
            ],
            Self::SickNode if config.seed % 4 == 3 => {
                vec![(SECOND, left, Fault::SlowDisk(config.nodes - 1))]
            }
            Self::SickNode => {
                let pause = Fault::Pause(HostSet::single(config.nodes - 1));
                let turns = 1..ticks.as_secs() as u32;
                turns.step_by(2).map(|turn| (turn * SECOND, 9 * SECOND / 10, pause)).collect()
            }
            Self::Blackout => {
                vec![(3 * SECOND, SECOND / 2, Fault::Crash(HostSet::first(config.nodes)))]
            }
            Self::LostWitness => {
                let (misses, hangs) = (HostSet::single(0), HostSet::single(1));
                let cut = Cut { from: hangs.with(2), to: misses, both_ways: true, reset: false };
                vec![
                    (SECOND, 2 * SECOND, Fault::Cut(cut)),
                    (3 * SECOND, 5 * SECOND, Fault::Pause(hangs)),
                    (3 * SECOND, SECOND / 4, Fault::LostDisk(2)),
                ]
            }
            Self::LostVote => {
                let late = Fault::Storm(Weather { drop: 0, repeat: 0, late: 100 });
                let loss = |turn: u32| {
                    (turn * SECOND, SECOND / 100, Fault::LostDisk(turn as usize % config.nodes))
                };
                (1..10).map(loss).chain([(Duration::ZERO, ticks, late)]).collect()
            }
            Self::TwoLostDisks => {
                let from = HostSet::first(3);
                let to = HostSet::first(config.nodes).without(from);
                let cut = Cut { from, to, both_ways: true, reset: true };
                vec![
                    (SECOND, 2 * SECOND, Fault::Cut(cut)),
                    (SECOND, left, Fault::Cut(Cut { from: HostSet::single(2), ..cut })),
                    (3 * SECOND, SECOND / 4, Fault::LostDisk(0)),
                    (3 * SECOND, SECOND / 4, Fault::LostDisk(1)),
                ]
            }
            Self::StaleRows => {
                let stuck = |turn: u32| {
                    let host = config.seed.wrapping_add(turn.into()) % config.nodes as u64;
                    (turn * 5 * SECOND, 5 * SECOND, Fault::StuckState(host as usize))
                };
                (0..2).map(stuck).collect()
            }
            Self::LostDisk => {
                vec![
                    (SECOND / 2, 6 * SECOND, Fault::RestoredDisk(2)),
                    (6 * SECOND, SECOND, Fault::LostDisk(1)),
                ]
            }
        }
    }
}

impl SimConfig {
    /// Adapts the configuration to a scenario.
    #[must_use]
    pub fn with_scenario(self, scenario: Scenario) -> Self {
        let clocks = Clocks { max_jump_ms: 0, ..self.clocks };
        let alone = Self { faults: FaultRates::NONE, clocks, rough_start: false, ..self.clone() };
        let config = match scenario {
            Scenario::ClocksAtTheBound => {
                // Network delay counts towards the measured offset.
                let max = BOUND_MS - 1_000;
                let skew = |host| [-max, max].get(host).copied().unwrap_or(0);
                let clocks = Clocks { max_skew_ms: max.unsigned_abs(), max_jump_ms: 0 };
                let config = self.with_overlapping_levels();
                let skews = Some((0..config.nodes).map(skew).collect());
                Self { clocks, skews, ..config }
            }
            Scenario::ClockBeyondTheBound => {
                let FaultRates { cut, storm, pause, mean_gap, .. } = self.faults;
                let faults = FaultRates { cut, storm, pause, mean_gap, ..FaultRates::NONE };
                let mut mix = self.mix;
                // That node would expire values long before the others, and its requests must not
                // be retried elsewhere.
                (mix.expiring_put, mix.retries) = (0, 0);
                mix.put = mix.put.max(1);
                Self { faults, mix, repairs: false, ..alone.with_overlapping_levels() }
            }
            Scenario::HintedHandoff | Scenario::InterruptedHandoff => {
                let nodes = if self.nodes == 5 { 5 } else { 3 };
                let (mode, levels) = (self.mode, Levels::QUORUM);
                let mix = Mix { get: 0, put: 60, scan: 0, ..Mix::ORDINARY };
                // A delete in a causal keyspace requires a read.
                let mix = if mode == Mode::Causal { Mix { delete: 0, ..mix } } else { mix };
                let mut limits = Limits::default();
                if scenario == Scenario::InterruptedHandoff {
                    (limits.hints.in_flight, limits.hints.bytes_per_second) = (1, 8 << 10);
                }
                let config = alone.with_replication(nodes as u8, nodes).with_levels(levels);
                let config = config.with_consistency(Consistency::Strict);
                Self { mix, limits, keys: 24, repairs: false, ..config }
            }
            Scenario::Repair => {
                let mode = self.mode;
                let mix = Mix { get: 0, put: 60, scan: 0, ..self.mix };
                // A delete in a causal keyspace requires a read.
                let mix = if mode == Mode::Causal { Mix { delete: 0, ..mix } } else { mix };
                let (nodes, replication) = (self.nodes.max(2), self.replication.max(2));
                let config = self.with_consistency(Consistency::Strict);
                let mut config = config.with_replication(replication, nodes);
                config.limits.hints.bytes = 0;
                Self { mix, retries: None, repairs: true, ..config }
            }
            Scenario::Agreement => {
                let nodes = self.nodes.max(3);
                let losable_disks = LosableDisks { known: 1, unknown: 0 };
                // A consensus round takes milliseconds, so faults must be frequent to hit one.
                let faults = FaultRates {
                    mean_gap: Duration::from_millis(60),
                    crash: 40,
                    cut: 40,
                    storm: 20,
                    pause: 20,
                    losable_disks,
                    failed_saves_permille: self.faults.failed_saves_permille,
                    ..FaultRates::NONE
                };
                // With these levels, losing one disk loses no data.
                let levels = Levels { read: Level::One, write: Level::All };
                let config = self.with_replication(3, nodes).with_levels(levels);
                let config = config.with_consistency(Consistency::Strict).with_mode(Mode::Lww);
                let clocks = Clocks { max_jump_ms: 0, ..config.clocks };
                let (keys, clients, limits) = (1, 1, Limits::default());
                let config = Self { clocks, keys, clients, limits, retries: None, ..config };
                if config.restores_voter() {
                    // The backup is old enough for its node to detect the restore, if peers are
                    // reachable.
                    let losable_disks = LosableDisks { known: 2, unknown: 1 };
                    let faults = FaultRates { losable_disks, ..FaultRates::NONE };
                    Self { faults, ticks: 10_000, rough_start: false, ..config }
                } else {
                    Self { faults, ticks: 5000, ..config }
                }
            }
            Scenario::Growth | Scenario::StaleRows => {
                let replication = self.replication.min(3);
                let config = self.with_replication(replication, 7);
                let config = Self { rough_start: false, scenario: Some(scenario), ..config };
                config.with_tolerable_disk_loss()
            }
            Scenario::Bank => {
                let mix = Mix { get: 40, put: 60, delete: 10, scan: 0, ..Mix::ORDINARY };
                let config = alone.with_replication(3, 5).with_levels(Levels::QUORUM);
                let (limits, ticks) = (Limits::default(), 14_000);
                Self { mix, limits, ticks, keys: 16, clients: 10, repairs: false, ..config }
            }
            Scenario::Defaults | Scenario::DefaultsInTwoCentres => {
                let (centres, replication, nodes) = match scenario {
                    Scenario::Defaults => (1, 3, 5),
                    _ => (2, 6, 8),
                };
                // Odd seeds keep their random faults.
                let config = if self.seed.is_multiple_of(2) { alone } else { self };
                // The checkers demand of the defaults what strict quorums guarantee.
                let config = Self { centres, ..config }.with_replication(replication, nodes);
                let config = config.with_levels(Levels::QUORUM);
                let config = config.with_consistency(Consistency::Strict);
                let skews = Some((0..nodes).map(|host| [500, 0][host % 2]).collect());
                let clocks = Clocks { max_skew_ms: 500, ..config.clocks };
                let mix = Mix { get: 40, put: 60, ..Mix::ORDINARY };
                Self { skews, clocks, mix, keys: 16, rough_start: false, ..config }
            }
            Scenario::LostPartitions => {
                let levels = Levels { read: Level::One, write: Level::All };
                let config =
                    Self { centres: 1, ..alone }.with_replication(3, 3).with_levels(levels);
                let config = config.with_consistency(Consistency::Strict);
                let losable_disks = LosableDisks { known: 3, unknown: 1 };
                let faults = FaultRates { losable_disks, ..FaultRates::NONE };
                let mix = Mix { get: 40, put: 60, ..Mix::ORDINARY };
                let limits = Limits::default();
                Self { faults, mix, limits, ticks: 12_000, syncs_late: false, ..config }
            }
            Scenario::RestoredWhileDown => {
                Self { keys: 40, ticks: 18_000, ..self.with_scenario(Scenario::LostPartitions) }
            }
            Scenario::Outage => alone.for_outage(1),
            Scenario::OutageInTwoCentres => alone.for_outage(2),
            Scenario::CentreClocks => alone.for_centre_clocks(),
            Scenario::ReturningCentre => alone.for_returning_centre(),
            Scenario::SickNode => {
                let config = Self { centres: 1, ..alone }.with_replication(3, 5);
                let config = config.with_levels(Levels::QUORUM);
                let config = config.with_consistency(Consistency::Strict);
                let mix = Mix { get: 70, put: 30, scan: 0, ..Mix::ORDINARY };
                let limits = Limits::default();
                Self { mix, limits, keys: 60, ticks: 10_000, slow_disks: false, ..config }
            }
            Scenario::LostDisk => {
                let nodes = if self.nodes == 5 { 5 } else { 3 };
                let levels = Levels { read: Level::One, write: Level::All };
                let config = alone
                    .with_consistency(Consistency::Strict)
                    .with_replication(nodes as u8, nodes);
                let mut config = config.with_levels(levels);
                // The backup is old enough for its node to detect the restore.
                config.faults.losable_disks = LosableDisks { known: 2, unknown: 1 };
                let mix = Mix { get: config.mix.get.max(20), ..config.mix };
                let (limits, ticks) = (Limits::default(), 10_000);
                Self { mix, limits, ticks, syncs_late: false, ..config }
            }
            Scenario::Blackout => {
                let (nodes, replication) = (self.nodes.max(2), self.replication.max(2));
                let config = alone.with_mode(Mode::Lww).with_consistency(Consistency::Strict);
                let config = config.with_replication(replication, nodes);
                // The final writes must supersede the lost ones.
                let clocks = Clocks { max_skew_ms: 0, max_jump_ms: 0 };
                let (limits, ticks) = (Limits::default(), 6000);
                Self { clocks, limits, ticks, syncs_late: true, retries: None, ..config }
            }
            Scenario::LostWitness => {
                let mut config = alone.with_scenario(Scenario::ClocksAtTheBound);
                // Five nodes keep a majority of voters available throughout.
                config = config.with_replication(3, 5);
                config.faults.losable_disks = LosableDisks { known: 1, unknown: 0 };
                let mix = Mix { get: 40, put: 60, scan: 0, ..Mix::ORDINARY };
                let (limits, skews) = (Limits::default(), Some(vec![-6_000, 4_000, 4_000, 0, 0]));
                Self { mix, limits, skews, ticks: 10_000, ..config }
            }
            Scenario::LostVote => {
                let config = alone.with_replication(3, 5).with_levels(Levels::QUORUM);
                let losable_disks = LosableDisks { known: 1, unknown: 0 };
                let faults = FaultRates { losable_disks, ..FaultRates::NONE };
                let mix = Mix { get: 40, put: 60, ..Mix::ORDINARY };
                let limits = Limits::default();
                Self { faults, mix, limits, clients: 16, syncs_late: false, ..config }
            }
            Scenario::TwoLostDisks => {
                let config = alone.with_consistency(Consistency::Strict).with_replication(5, 5);
                let config = config.with_levels(Levels::QUORUM);
                let losable_disks = LosableDisks { known: 2, unknown: 0 };
                let faults = FaultRates { losable_disks, ..FaultRates::NONE };
                let mix = Mix { get: 40, put: 60, scan: 0, ..Mix::ORDINARY };
                let limits = Limits { transfer_rate: Some(4 << 10), ..Limits::default() };
                Self { faults, mix, limits, keys: 60, repairs: false, syncs_late: false, ..config }
            }
            Scenario::RetriedWrites => {
                let mode = self.mode;
                let retries = Retries {
                    most: 1 + (self.seed % 4) as u8,
                    storms: self.seed.is_multiple_of(3),
                };
                let mix = Mix { get: 60, put: 40, ..self.mix };
                // A record stores a few dozen write ids. Limit concurrency so that none is evicted
                // too early.
                let (retries, clients, limits) =
                    (Some(retries), self.clients.min(8), Limits::default());
                let mut config = self.with_overlapping_levels().with_mode(mode);
                config.faults.lost_clients_permille = config.faults.lost_clients_permille.max(20);
                Self { mix, retries, clients, limits, ..config }
            }
            Scenario::IssuedIds => self.with_scenario(Scenario::RetriedWrites),
            Scenario::Copies => {
                let config = self.with_mode(Mode::Causal).with_scenario(Scenario::RetriedWrites);
                let mix = Mix { expiring_put: 0, ..config.mix };
                // A key's context holds a few dozen actors, and each copy uses its own.
                Self { mix, keys: 40, ticks: 3000, ..config }
            }
        };
        // With cursors, a replica in another data centre gets no hints, and pulls instead.
        let needs_remote_hints = scenario.relies_on_hints() && config.centres > 1;
        let has_sequence_numbers = config.has_sequence_numbers && !needs_remote_hints;
        Self { scenario: Some(scenario), has_sequence_numbers, ..config }
    }

    /// Whether the scenario adds and removes nodes.
    pub(crate) fn grows(&self) -> bool {
        matches!(self.scenario, Some(Scenario::Growth | Scenario::StaleRows))
    }

    /// Whether the `Agreement` scenario restores a voter from an old backup.
    fn restores_voter(&self) -> bool {
        self.seed.is_multiple_of(4)
    }

    /// Uses three or five replicas, strict quorum reads and writes, and last-writer-wins.
    fn with_overlapping_levels(self) -> Self {
        let nodes = if self.nodes == 5 { 5 } else { 3 };
        let replication = if self.replication == 5 && nodes == 5 { 5 } else { 3 };
        let config = self.with_mode(Mode::Lww).with_consistency(Consistency::Strict);
        config.with_replication(replication, nodes).with_levels(Levels::QUORUM)
    }
}
