//! The scenarios in which keyspaces choose their replicas. `world::pools` runs them, and
//! `verdict::residency` checks where their data is stored.

use core::time::Duration;

use clap::ValueEnum;
use kvorum_cluster::{Consistency, Mode, OwnReplication};
use kvorum_node::Limits;
use kvorum_quorum::Level;
use kvorum_ring::Replication;

use crate::client::churn::KEYS_PER_SECOND;
use crate::config::placement::PlacementScenario;
use crate::config::{Levels, SimConfig};
use crate::faults::{FaultRates, LosableDisks};
use crate::random::{Purpose, Random};

/// The number of replicas in each of the two data centres.
pub(crate) type Factors = [u8; 2];

/// The factors of the cluster, which give a new keyspace no pool.
const SHARED_FACTORS: Factors = [2, 1];
const FACTORS: [Factors; 11] =
    [[1, 0], [0, 1], [2, 0], [0, 2], [1, 1], [3, 0], [0, 3], [2, 1], [1, 2], [3, 2], [2, 3]];
/// The duration of the faults in [`PoolScenario::Alters`].
const FAULT_SECONDS: usize = 25;

/// A run on six nodes in two data centres, with keyspaces that have their own replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PoolScenario {
    /// Operators change the replicas of the clients' keyspace under faults, and create, alter and
    /// drop others. The seed modulo 5 selects lww, causal, strong, journals or ranges.
    Alters,
    /// A keyspace moves into one data centre and a reused pool. That centre then goes down, while
    /// clients send sloppy writes to the other.
    CentreDown,
    /// Another keyspace has lost its only replica, while a strong one is written and truncated.
    DeadPool,
}

/// The settings of a run with pools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolConfig {
    /// The scenario.
    pub scenario: PoolScenario,
    /// The replicas with which the clients' keyspace is created; `None` shares the cluster's.
    first_factors: Option<Factors>,
    /// The fewest replicas that any keyspace gets: 1, or 3 if disks may be lost.
    pub(crate) min_replicas: u8,
}

impl PoolConfig {
    pub(crate) fn first_replication(self) -> Option<OwnReplication> {
        self.first_factors.map(replication_of)
    }

    pub(crate) fn draw_factors(self, random: &mut Random) -> Factors {
        loop {
            let factors = FACTORS[random.index(FACTORS.len())];
            if factors[0] + factors[1] >= self.min_replicas {
                return factors;
            }
        }
    }
}

/// The request for these replicas, as with `--force`.
pub(crate) fn replication_of(factors: Factors) -> OwnReplication {
    let centres = ["dc1", "dc2"].map(str::to_owned).into_iter().zip(factors);
    let centres = centres.filter(|(_, factor)| *factor > 0).collect();
    OwnReplication { factors: Replication::Centres(centres), is_forced: true }
}

impl SimConfig {
    /// Switches garbage collection on, and adapts the configuration to a scenario of pools. That
    /// also chooses the mode and the placement.
    #[must_use]
    pub fn with_pool_scenario(self, scenario: PoolScenario) -> Self {
        let mut random = Random::stream(self.seed, Purpose::PoolShape);
        let has_few_replicas = scenario == PoolScenario::Alters && random.permille(500);
        let min_replicas = if has_few_replicas { 1 } else { 3 };
        let mut pools = PoolConfig { scenario, first_factors: None, min_replicas };
        let factors = pools.draw_factors(&mut random);
        if scenario != PoolScenario::CentreDown && factors != SHARED_FACTORS && random.permille(350)
        {
            pools.first_factors = Some(factors);
        }

        let drawn = Self { nodes: 6, replication: 3, centres: 2, syncs_late: false, ..self };
        let mut config = match scenario {
            PoolScenario::Alters => drawn.for_alters(),
            PoolScenario::CentreDown => drawn.for_centre_down(),
            PoolScenario::DeadPool => drawn.for_dead_pool(),
        };
        let mut may_truncate = true;
        if let Some(strong) = &mut config.strong {
            strong.is_copied = scenario == PoolScenario::Alters
                && pools.first_factors.is_none()
                && !strong.has_ranges;
            // The bank cannot tell the storage id of a conversion from that of a truncation.
            may_truncate = !(strong.is_copied && strong.has_journals);
        }
        let truncates = config.truncations.unwrap_or(random.permille(400));
        // A restored backup would bring deleted copies back to the nodes outside a pool.
        let loses_disks = !has_few_replicas && config.consistency == Consistency::Strict;
        let losable_disks = LosableDisks { known: u32::from(loses_disks), unknown: 0 };
        Self {
            nodes: 6,
            replication: 3,
            centres: 2,
            partitions: 4,
            scenario: None,
            limits: Limits::default(),
            faults: FaultRates { losable_disks, ..config.faults },
            truncations: Some(truncates && may_truncate),
            pools: Some(pools),
            ..config
        }
    }

    fn for_alters(self) -> Self {
        let faults = FaultRates { mean_gap: Duration::from_secs(3), ..self.faults };
        let converting = |config: Self| Self {
            keys: FAULT_SECONDS * KEYS_PER_SECOND,
            ..config.with_placement_scenario(PlacementScenario::Conversions)
        };
        let config = match self.seed % 5 {
            0 => converting(self.with_mode(Mode::Lww)),
            1 => converting(self.with_mode(Mode::Causal)),
            2 => Self { clients: 3, ..self }.with_strong(),
            3 => Self { clients: 2, ..self }.with_journal(),
            _ => Self { clients: 2, ..self }.with_moves(),
        };
        Self { ticks: FAULT_SECONDS as u64 * 1000, faults, ..config }
    }

    fn for_centre_down(self) -> Self {
        Self {
            levels: Levels { read: Level::Quorum, write: Level::One },
            consistency: Consistency::Sloppy,
            faults: FaultRates::NONE,
            ..self.with_placement_scenario(PlacementScenario::Ranges)
        }
    }

    fn for_dead_pool(self) -> Self {
        let config = Self { clients: 3, faults: FaultRates::NONE, slow_disks: false, ..self };
        match config.seed % 3 {
            0 => config.with_strong(),
            1 => config.with_journal(),
            _ => config.with_ranges(),
        }
    }

    /// The fewest replicas in each data centre that the clients' keyspace has during the run.
    pub(crate) fn fewest_replicas(&self) -> Vec<u8> {
        match self.pools {
            Some(pools) => vec![pools.min_replicas],
            None => self.replicas(self.replication),
        }
    }

    pub(crate) fn alters_at_random(&self) -> bool {
        self.pools.is_some_and(|pools| pools.scenario == PoolScenario::Alters)
    }
}
