//! Runs on a strong keyspace: their configuration and scenarios.
//!
//! `strong::clients` issues the requests and records them in `strong::history`, which checks them.
//! `world::strong` has the operator and the healing phase.

pub(crate) mod bank;
mod cache;
mod calls;
pub(crate) mod clients;
pub(crate) mod history;
mod journal;
pub(crate) mod messages;
mod pages;
pub(crate) mod pairs;
pub(crate) mod procedure;
pub(crate) mod ranges;
pub(crate) mod recency;
pub(crate) mod redis;
pub(crate) mod script;
pub(crate) mod violation;
mod workload;

use core::time::Duration;

use clap::ValueEnum;
use kvorum_cluster::{Consistency, Mode};
use kvorum_node::Limits;
use kvorum_node::strong::StrongMutant;

use crate::config::retries::Retries;
use crate::config::scenario::Scenario;
use crate::config::{Levels, SimConfig};
use crate::faults::{FaultRates, LosableDisks};
use crate::gc::GcScenario;
use crate::random::{Purpose, Random};
use crate::workload::Mix;
use script::StrongScript;

/// The number of keys that are added to the configured ones, and used rarely. Their records outlive
/// terms, moves and checkpoints.
const COLD_KEYS: usize = 10;

/// The settings of a run on a strong keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StrongConfig {
    /// The scenario.
    pub scenario: Option<StrongScenario>,
    /// The script, which replaces the workload and the faults.
    pub script: Option<StrongScript>,
    /// A rule that the nodes ignore.
    pub sabotage: Option<StrongMutant>,
    /// Whether [`StrongScenario::Any`] chose the run's scenarios.
    pub(crate) is_drawn: bool,
    pub(crate) has_journals: bool,
    pub(crate) has_ranges: bool,
    pub(crate) has_moves: bool,
    /// Whether a conversion may copy the keyspace into a pool of its own.
    pub(crate) is_copied: bool,
    /// Whether the split policy chooses those moves.
    pub(crate) has_splits: bool,
    pub(crate) split_sabotage: Option<kvorum_split::Mutant>,
    pub(crate) journal_sabotage: Option<kvorum_journal::Mutant>,
    pub(crate) broadcast_sabotage: Option<kvorum_node::broadcast::BroadcastMutant>,
    pub(crate) redis_sabotage: Option<kvorum_redis_leader::Mutant>,
}

/// A situation that matters to strong keyspaces. They also run with every [`GcScenario`], and every
/// [`Scenario`] that [suits them](Scenario::suits_strong_keyspaces).
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StrongScenario {
    /// Crashes, pauses and network faults are so frequent that leaders change all the time.
    Elections,
    /// 32 clients update one key, with ids.
    HotKey,
    /// The cluster starts with one node. Operators add and remove nodes, and change the replication
    /// factor between 1 and 5.
    FromOneNode,
    /// Operators truncate the keyspace every second or two.
    Truncations,
    /// Increments are calls, as Redis commands are, so that only nodes retry them. The seed chooses
    /// between a hot key, frequent elections and frequent truncations.
    Calls,
    /// The seed chooses among all scenarios, including the general ones and those of garbage
    /// collection.
    Any,
    /// Operators raise the version floor by an hour every second or two. Even seeds have the
    /// faults of `elections`.
    VersionFloors,
    /// Messages and requests are held for seconds, while leaders crash and clients with long
    /// timeouts update a hot key.
    Delays,
    /// The only fault is a disk that hangs. Updates through the other nodes must succeed.
    HungDisk,
    /// The only fault is a round trip of up to one second. Updates must succeed.
    WideArea,
    /// Clocks are wrong by hours while another node is down, and many values have a TTL.
    WrongClocks,
    /// Operators convert the keyspace between all placements. `any` does not choose this.
    Conversions,
    /// A majority of a journal's replicas is restored from snapshots, or lost and added again.
    /// Later writes must stay. `any` does not choose this.
    Rollbacks,
    /// Single journals of placement `range` are restored from snapshots around moves and
    /// transactions. Every loss must be reported. `any` does not choose this.
    RangeRollbacks,
    /// The only fault is that the disk of a journal's leader is slow, but not stalled. Updates must
    /// succeed. `any` does not choose this.
    SlowLeaderDisk,
    /// Writes cross between two data centres through relays, while operators move the leaders. With
    /// journals, subscribers come and go. `any` does not choose this.
    Centres,
    /// Clients send Redis transactions, watches and scripts, some of them slow. The seed chooses
    /// between frequent elections, growth and ordinary faults. `any` does not choose this.
    Redis,
    /// The keyspace evicts keys with an expiry, while operators change its limit and its policy.
    /// The kinds of faults are those of `redis`, and so are the clients of every fifth seed. `any`
    /// does not choose this.
    Cache,
    /// The keyspace has placement `range`, so transactions cross journals. The seed chooses among
    /// `pairs`, `redis`, `cache`, `elections` and `any`. In half of the runs, ranges move. `any`
    /// does not choose this.
    Ranges,
    /// Patient clients run many short transactions on pairs of ranges, between brief faults and
    /// moves of the leaders. Every fourth seed has only an unreliable network. `any` does not
    /// choose this.
    Pairs,
}

/// How the clients of a run behave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Habits {
    /// Whether increments are calls.
    pub(crate) has_calls: bool,
    /// Whether timeouts outlast the long delays. Each client then keeps to one node, or all would
    /// soon wait for the slowest. All use ids and anchors if any does, because an indeterminate
    /// update with a late deadline can explain away one that ran twice.
    pub(crate) is_patient: bool,
    pub(crate) uses_redis: bool,
    pub(crate) uses_cache: bool,
    pub(crate) uses_ranges: bool,
    pub(crate) uses_pairs: bool,
    /// Whether some of those read slowly, and others lose their reply and are retried late.
    pub(crate) has_slow_pairs: bool,
    /// Whether several journals announce one series of messages. That keeps its order only as long
    /// as no node is given up.
    pub(crate) shares_announcements: bool,
}

impl StrongConfig {
    pub(crate) fn habits(self, seed: u64) -> Habits {
        let mut random = Random::stream(seed, Purpose::StrongHabits);
        let has_calls = random.permille(300) && self.script.is_none();
        let is_patient = random.permille(200);
        let uses_cache = self.scenario == Some(StrongScenario::Cache);
        let uses_redis =
            self.scenario == Some(StrongScenario::Redis) || uses_cache && seed % 5 == 4;
        let uses_pairs = self.scenario == Some(StrongScenario::Pairs);
        let drawn = Habits {
            has_calls,
            is_patient,
            uses_redis,
            uses_cache,
            uses_ranges: self.has_ranges,
            uses_pairs,
            has_slow_pairs: uses_pairs && seed % 20 >= 10,
            shares_announcements: uses_pairs && has_only_storms(seed),
        };
        match self.scenario {
            Some(StrongScenario::Calls) => Habits { has_calls: true, ..drawn },
            Some(StrongScenario::Delays | StrongScenario::WideArea | StrongScenario::Pairs) => {
                Habits { is_patient: true, ..drawn }
            }
            _ => drawn,
        }
    }

    /// Whether an operator moves the leaders between two data centres.
    pub(crate) fn moves_leaders(self, seed: u64) -> bool {
        self.scenario == Some(StrongScenario::Centres)
            || self.scenario == Some(StrongScenario::Pairs) && !has_only_storms(seed)
    }

    /// Whether an operator raises the keyspace's version floor.
    pub(crate) fn raises_floors(self) -> bool {
        self.scenario == Some(StrongScenario::VersionFloors)
            || self.script == Some(StrongScript::StaleVersionFloor)
            || self.converts()
    }

    /// Whether an operator starts conversions of the keyspace.
    pub(crate) fn converts(self) -> bool {
        self.scenario == Some(StrongScenario::Conversions)
            || self.is_copied
            || matches!(
                self.script,
                Some(StrongScript::UnsettledProposal | StrongScript::VersionAhead)
            )
    }
}

impl SimConfig {
    /// Runs on a strong keyspace, with garbage collection. Call this after choosing other
    /// scenarios.
    ///
    /// # Panics
    /// With [`Scenario::Blackout`], which loses committed writes.
    #[must_use]
    pub fn with_strong(self) -> Self {
        if self.strong.is_some() {
            return self;
        }
        let is_churn = self.gc.is_some_and(|gc| gc.scenario.is_some());
        Self { strong: Some(StrongConfig::default()), ..configure(self, is_churn) }.with_gc()
    }

    /// Like [`with_strong`](Self::with_strong), and adapts the configuration to a scenario.
    #[must_use]
    pub fn with_strong_scenario(mut self, scenario: StrongScenario) -> Self {
        if scenario == StrongScenario::Any {
            let mut drawn = self.with_drawn_scenario().with_strong();
            drawn.strong.get_or_insert_default().is_drawn = true;
            return drawn;
        }
        if scenario == StrongScenario::Ranges {
            return self.with_scenario_of_ranges();
        }
        // These consist of gray faults.
        self.gray_faults |= matches!(
            scenario,
            StrongScenario::Delays
                | StrongScenario::HungDisk
                | StrongScenario::SlowLeaderDisk
                | StrongScenario::WideArea
                | StrongScenario::WrongClocks
        );
        self = scenario.configure(self);
        let mut simulation = self.with_strong();
        simulation.strong.get_or_insert_default().scenario = Some(scenario);
        match scenario {
            StrongScenario::Conversions
            | StrongScenario::Redis
            | StrongScenario::Cache
            | StrongScenario::Rollbacks
            | StrongScenario::SlowLeaderDisk => simulation.with_journal(),
            StrongScenario::Pairs | StrongScenario::RangeRollbacks => simulation.with_ranges(),
            _ => simulation,
        }
    }

    fn with_drawn_scenario(self) -> Self {
        let mut random = Random::stream(self.seed, Purpose::StrongScenario);
        let general = |it| self.clone().with_scenario(it);
        match random.below(28) {
            0..3 => self,
            3..6 => self.with_strong_scenario(StrongScenario::Elections),
            6 => self.with_strong_scenario(StrongScenario::HotKey),
            7..9 => self.with_strong_scenario(StrongScenario::FromOneNode),
            9 => self.with_strong_scenario(StrongScenario::Truncations),
            10..12 => general(Scenario::Growth),
            12 => general(Scenario::StaleRows),
            13..17 => {
                let mut all = Scenario::value_variants().to_vec();
                all.retain(|scenario| scenario.suits_strong_keyspaces());
                general(all[random.index(all.len())])
            }
            17 => self.with_gc_scenario(GcScenario::Mixed),
            18 => self.with_gc_scenario(GcScenario::Moves),
            19..21 => self.with_strong_scenario(StrongScenario::Calls),
            21..23 => self.with_strong_scenario(StrongScenario::Delays),
            23 => self.with_strong_scenario(StrongScenario::HungDisk),
            24 => self.with_strong_scenario(StrongScenario::WideArea),
            25 => self.with_strong_scenario(StrongScenario::VersionFloors),
            26 => self.with_strong_scenario(StrongScenario::WrongClocks),
            _ => {
                let all = GcScenario::value_variants();
                self.with_gc_scenario(all[random.index(all.len())])
            }
        }
    }
}

impl StrongScenario {
    fn configure(self, drawn: SimConfig) -> SimConfig {
        let at_least_three = |config: SimConfig| match config.replication {
            ..3 => config.with_replication(3, 3),
            _ => config,
        };
        match self {
            Self::Elections => {
                let mean_gap = Duration::from_millis(if drawn.seed % 4 < 2 { 250 } else { 500 });
                let faults = FaultRates {
                    mean_gap,
                    crash: 30,
                    cut: 60,
                    storm: 40,
                    pause: 20,
                    ..drawn.faults
                };
                SimConfig { faults, limits: Limits::default(), clients: 8, ..at_least_three(drawn) }
            }
            Self::HotKey => {
                let retries = Some(Retries { most: 4, storms: drawn.seed.is_multiple_of(3) });
                let (limits, config) = (Limits::default(), at_least_three(drawn));
                SimConfig { retries, limits, clients: 32, keys: 1, ticks: 5000, ..config }
            }
            Self::FromOneNode => {
                SimConfig { centres: 1, ticks: 15_000, ..drawn.with_replication(1, 5) }
            }
            Self::Delays => {
                let faults = FaultRates { crash: 1, lost_clients_permille: 15, ..FaultRates::NONE };
                let mix =
                    Mix { get: 20, put: 80, delete: 0, expiring_put: 0, scan: 0, ..drawn.mix };
                let config = Self::HotKey.configure(drawn);
                SimConfig { faults, mix, clients: 20, ticks: 10_000, slow_disks: false, ..config }
            }
            Self::WrongClocks => {
                let faults = FaultRates { mean_gap: Duration::from_secs(2), ..drawn.faults };
                let mix = Mix { expiring_put: 60, ..Mix::ORDINARY };
                SimConfig { faults, mix, ticks: 15_000, ..Self::WideArea.configure(drawn) }
            }
            Self::HungDisk => {
                // Only the hung node has these. It reaches one at once, as under heavy load.
                let limits =
                    Limits { operations: 40, undurable_bytes: 4 << 10, ..Limits::default() };
                SimConfig { limits, ticks: 12_000, ..Self::WideArea.configure(drawn) }
            }
            Self::WideArea => SimConfig {
                faults: FaultRates::NONE,
                limits: Limits::default(),
                clients: 6,
                slow_disks: false,
                ticks: 28_000,
                ..at_least_three(drawn)
            },
            Self::Conversions => {
                let faults = FaultRates { mean_gap: Duration::from_secs(3), ..drawn.faults };
                SimConfig {
                    faults,
                    limits: Limits::default(),
                    clients: 3,
                    ticks: 40_000,
                    ..at_least_three(drawn)
                }
            }
            Self::Rollbacks => SimConfig {
                // With six nodes, the voters survive the loss of all replicas.
                nodes: if drawn.seed.is_multiple_of(3) { 6 } else { 3 },
                racks: 1,
                centres: 1,
                replication: 3,
                partitions: 1,
                repairs: true,
                syncs_late: false,
                ..Self::WideArea.configure(drawn)
            },
            Self::RangeRollbacks => {
                let config = Self::Rollbacks.configure(drawn).with_replication(1, 4);
                SimConfig { partitions: 4, ..config }
            }
            Self::SlowLeaderDisk => {
                // A flush has many rows, and a few hundred commits fill the memory for them.
                let limits = Limits { operation_bytes: 1 << 20, ..Limits::default() };
                let config = Self::WideArea.configure(drawn);
                SimConfig { limits, partitions: 1, keys: 100, ticks: 15_000, ..config }
            }
            Self::Centres => {
                let config = SimConfig { centres: 2, limits: Limits::default(), ..drawn };
                config.with_replication(5, 6)
            }
            Self::Redis => {
                let config = match drawn.seed % 3 {
                    0 => drawn,
                    1 => drawn.with_scenario(Scenario::Growth),
                    _ => Self::Elections.configure(drawn),
                };
                SimConfig { limits: Limits::default(), clients: 6, ..config }
            }
            Self::Cache => {
                // The checked keys have no expiry, so they must stay linearizable.
                let config = Self::Redis.configure(drawn);
                let mix = Mix { expiring_put: 0, ..config.mix };
                // The cache needs time to fill between the faults.
                let faults = FaultRates { mean_gap: Duration::from_secs(2), ..config.faults };
                SimConfig { mix, faults, ticks: 15_000, slow_disks: false, ..config }
            }
            Self::Pairs => {
                let mean_gap = Duration::from_millis(1500);
                let mut faults = FaultRates { storm: 10, mean_gap, ..FaultRates::NONE };
                if !has_only_storms(drawn.seed) {
                    faults = FaultRates { crash: 20, cut: 10, pause: 10, ..faults };
                }
                let config = SimConfig { centres: 2, ..drawn }.with_replication(3, 4);
                SimConfig { faults, clients: 8, ticks: 12_000, ..Self::WideArea.configure(config) }
            }
            Self::Calls => Self::with_calls(drawn.seed).configure(drawn),
            Self::VersionFloors if drawn.seed.is_multiple_of(2) => Self::Elections.configure(drawn),
            Self::Truncations | Self::VersionFloors | Self::Any | Self::Ranges => drawn,
        }
    }

    /// The scenario that [`Self::Calls`] runs for a seed.
    pub(crate) fn with_calls(seed: u64) -> Self {
        [Self::HotKey, Self::Elections, Self::Truncations][(seed % 3) as usize]
    }
}

fn has_only_storms(seed: u64) -> bool {
    seed % 4 == 3
}

/// Removes what a strong keyspace does not have, and the faults that its guarantee excludes.
fn configure(drawn: SimConfig, is_churn: bool) -> SimConfig {
    assert!(
        drawn.scenario != Some(Scenario::Blackout),
        "a blackout loses committed writes; choose another scenario for a strong keyspace"
    );
    let mut random = Random::stream(drawn.seed, Purpose::StrongShape);
    let retries = Retries { most: 1 + random.below(4) as u8, storms: random.permille(333) };
    let mut config = SimConfig {
        mode: Mode::Lww,
        levels: Levels::QUORUM,
        consistency: Consistency::Strict,
        rough_start: false,
        keys: drawn.keys + if is_churn { 0 } else { COLD_KEYS },
        mix: Mix { add: 0, remove: 0, list: 0, ..drawn.mix },
        retries: drawn.retries.or(random.permille(400).then_some(retries)),
        ..drawn
    };
    // One replica of every quorum must survive.
    let survivable = u32::from(config.replication / 2);
    let is_scripted = is_churn || config.scenario.is_some() && !config.grows();
    let known = match is_scripted || config.faults.lost_disk == 0 {
        true => survivable.min(config.faults.losable_disks.known),
        false => survivable,
    };
    config.faults.losable_disks = LosableDisks { known, unknown: known };
    config
}
