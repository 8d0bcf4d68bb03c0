//! Runs in which something particular happens besides what a seed draws.

use core::time::Duration;

use clap::ValueEnum;
use kvorum_node::{Consistency, Limits, MAX_DRIFT, Mode};
use kvorum_quorum::Level;

use crate::config::retries::Retries;
use crate::config::{Clocks, Levels, SimConfig};
use crate::environment::network::{Cut, HostSet, Weather};
use crate::faults::{Fault, FaultRates, LosableDisks};
use crate::workload::Mix;

/// The bound of a clock's offset from its peers' median is half of what replicas allow.
const BOUND_MS: i64 = MAX_DRIFT.as_millis() as i64 / 2;
/// A second after the faults begin.
const SECOND: Duration = Duration::from_secs(1);

/// A run in which one particular thing happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// The clocks of two nodes are off all the time, either way, by almost as much as they may be.
    ClocksAtTheBound,
    /// The clock of one node leaps far beyond the bound, a second after the faults begin, and is
    /// mended when they end.
    ClockBeyondTheBound,
    /// One node of three, or two of five, dies a second after writing has begun, and starts again
    /// when that has ended. Nobody reads, so that only hints bring it what it missed.
    HintedHandoff,
    /// As in `HintedHandoff`, and a node that keeps hints dies while it delivers them.
    InterruptedHandoff,
    /// No hints are kept, and nobody reads: whatever goes wrong, only comparing replicas brings
    /// them what they missed.
    Repair,
    /// Three nodes of five are cut off from the other two for ten seconds, with clients on either
    /// side.
    Bank,
    /// A disk is lost, and another one set back to an old copy, so that two nodes are in doubt at a
    /// time.
    LostDisk,
    /// A node misses what the two others acknowledge, and its clock is some seconds behind theirs.
    /// Then one of them hangs, and the other one loses its disk.
    LostWitness,
    /// Replicas lose their disks and are back at once, while writes that they have answered for
    /// are still on their way to the others.
    LostVote,
    /// Three replicas of five take writes that the others miss. Then two of the three lose their
    /// disks and fill slowly, while the third is still cut off from those others.
    TwoLostDisks,
    /// All machines go down at once, with logs that are synced only now and then: what was
    /// acknowledged last may be lost everywhere. They go on by themselves with what is left.
    Blackout,
    /// Operators change keyspaces all the time, through any node, and nodes lose what they know of
    /// the cluster.
    Agreement,
    /// Operators have nodes come and go all the time, through any node.
    Growth,
    /// As in `Growth`, while one node after the other learns of no change for some seconds.
    StaleRows,
    /// Clients ask again for writes of which they do not know what became, by the names of these,
    /// and requests are often lost.
    RetriedWrites,
    /// As in `RetriedWrites`, but each attempt is a write of its own, through any node, and all are
    /// one version.
    Copies,
}

impl Scenario {
    /// The node whose clock leaps, and by how much, in milliseconds: so far that what it should not
    /// have minted is still out of reach when all keys are written in the end.
    pub(crate) const RUNAWAY: (usize, i64) = (1, 100_000);

    /// Its name on the command line.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// How many nodes, the last ones, die and are spared by clients: who coordinates a write when
    /// it dies keeps no hint.
    pub(crate) fn victims(self, nodes: usize) -> usize {
        match self {
            Self::HintedHandoff | Self::InterruptedHandoff => nodes / 2,
            _ => 0,
        }
    }

    /// Whether hints alone must bring every acknowledged write to all of its replicas.
    pub(crate) fn rests_on_hints(self) -> bool {
        matches!(self, Self::HintedHandoff | Self::InterruptedHandoff | Self::Bank)
    }

    /// What happens: when, and for how long, reckoned from when the faults begin, which goes on for
    /// `ticks`.
    pub(crate) fn troubles(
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
            | Self::Copies => Vec::new(),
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
    /// Plays this scenario.
    #[must_use]
    pub fn with_scenario(self, scenario: Scenario) -> Self {
        let clocks = Clocks { max_jump_ms: 0, ..self.clocks };
        let alone = Self { faults: FaultRates::NONE, clocks, rough_start: false, ..self.clone() };
        let config = match scenario {
            Scenario::ClocksAtTheBound => {
                // What a message takes on its way counts as a part of the offset.
                let most = BOUND_MS - 1_000;
                let skew = |host| [-most, most].get(host).copied().unwrap_or(0);
                let clocks = Clocks { max_skew_ms: most.unsigned_abs(), max_jump_ms: 0 };
                let config = self.with_overlapping_levels();
                let skews = Some((0..config.nodes).map(skew).collect());
                Self { clocks, skews, ..config }
            }
            Scenario::ClockBeyondTheBound => {
                let FaultRates { cut, storm, pause, mean_gap, .. } = self.faults;
                let faults = FaultRates { cut, storm, pause, mean_gap, ..FaultRates::NONE };
                let mut mix = self.mix;
                // That node takes values for expired long before the others do, and is asked only
                // once.
                (mix.expiring_put, mix.retries) = (0, 0);
                mix.put = mix.put.max(1);
                Self { faults, mix, repairs: false, ..alone.with_overlapping_levels() }
            }
            Scenario::HintedHandoff | Scenario::InterruptedHandoff => {
                let nodes = if self.nodes == 5 { 5 } else { 3 };
                let (mode, levels) = (self.mode, Levels::QUORUM);
                let mix = Mix { get: 0, put: 60, scan: 0, ..Mix::ORDINARY };
                // Whoever deletes in a keyspace of siblings has read.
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
                // Whoever deletes in a keyspace of siblings has read.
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
                // What a vote is about is over within milliseconds, so much must happen.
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
                // One disk less costs no data then.
                let levels = Levels { read: Level::One, write: Level::All };
                let config = self.with_replication(3, nodes).with_levels(levels);
                let config = config.with_consistency(Consistency::Strict).with_mode(Mode::Lww);
                let clocks = Clocks { max_jump_ms: 0, ..config.clocks };
                let (keys, clients, limits) = (1, 1, Limits::default());
                let config = Self { clocks, keys, clients, limits, retries: None, ..config };
                if config.restores_voter() {
                    // The copy is so old that its node finds out, if the others can be asked.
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
                config.with_disks_that_can_be_spared()
            }
            Scenario::Bank => {
                let mix = Mix { get: 40, put: 60, delete: 10, scan: 0, ..Mix::ORDINARY };
                let config = alone.with_replication(3, 5).with_levels(Levels::QUORUM);
                let (limits, ticks) = (Limits::default(), 14_000);
                Self { mix, limits, ticks, keys: 16, clients: 10, repairs: false, ..config }
            }
            Scenario::LostDisk => {
                let nodes = if self.nodes == 5 { 5 } else { 3 };
                let levels = Levels { read: Level::One, write: Level::All };
                let config = alone
                    .with_consistency(Consistency::Strict)
                    .with_replication(nodes as u8, nodes);
                let mut config = config.with_levels(levels);
                // The copy is so old that its node finds out.
                config.faults.losable_disks = LosableDisks { known: 2, unknown: 1 };
                let mix = Mix { get: config.mix.get.max(20), ..config.mix };
                let (limits, ticks) = (Limits::default(), 10_000);
                Self { mix, limits, ticks, syncs_late: false, ..config }
            }
            Scenario::Blackout => {
                let (nodes, replication) = (self.nodes.max(2), self.replication.max(2));
                let config = alone.with_mode(Mode::Lww).with_consistency(Consistency::Strict);
                let config = config.with_replication(replication, nodes);
                // What is written in the end must win over what was lost.
                let clocks = Clocks { max_skew_ms: 0, max_jump_ms: 0 };
                let (limits, ticks) = (Limits::default(), 6000);
                Self { clocks, limits, ticks, syncs_late: true, retries: None, ..config }
            }
            Scenario::LostWitness => {
                let mut config = alone.with_scenario(Scenario::ClocksAtTheBound);
                // Most voters are there all the time.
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
                // A record remembers a few dozen names; so many that it forgets some are not
                // written at once.
                let (retries, clients, limits) =
                    (Some(retries), self.clients.min(8), Limits::default());
                let mut config = self.with_overlapping_levels().with_mode(mode);
                config.faults.lost_clients_permille = config.faults.lost_clients_permille.max(20);
                Self { mix, retries, clients, limits, ..config }
            }
            Scenario::Copies => {
                let config = self.with_mode(Mode::Causal).with_scenario(Scenario::RetriedWrites);
                let mix = Mix { expiring_put: 0, ..config.mix };
                // A key remembers a few dozen writers of what was replaced, and each copy has one
                // of its own.
                Self { mix, keys: 40, ticks: 3000, ..config }
            }
        };
        Self { scenario: Some(scenario), ..config }
    }

    /// Whether nodes come and go.
    pub(crate) fn grows(&self) -> bool {
        matches!(self.scenario, Some(Scenario::Growth | Scenario::StaleRows))
    }

    /// Whether an old copy of a voter's disk comes back, where nodes agree on something.
    fn restores_voter(&self) -> bool {
        self.seed.is_multiple_of(4)
    }

    /// Takes three replicas or five, of which majorities read and write, and one version that
    /// wins.
    fn with_overlapping_levels(self) -> Self {
        let nodes = if self.nodes == 5 { 5 } else { 3 };
        let replication = if self.replication == 5 && nodes == 5 { 5 } else { 3 };
        let config = self.with_mode(Mode::Lww).with_consistency(Consistency::Strict);
        config.with_replication(replication, nodes).with_levels(Levels::QUORUM)
    }
}
