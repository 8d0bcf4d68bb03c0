//! The scenarios of placements. `client::range` reads the ranges, and `world::placement` converts.

use core::time::Duration;

use clap::ValueEnum;
use kvorum_cluster::Consistency;
use kvorum_node::Limits;
use kvorum_quorum::Level;
use kvorum_ring::{PartitionId, Placement};

use crate::client::churn::KEYS_PER_SECOND;
use crate::config::scenario::Scenario;
use crate::config::{Clocks, Levels, SimConfig};
use crate::faults::{FaultRates, LosableDisks};
use crate::gc::GcScenario;
use crate::random::{Purpose, Random};
use crate::workload::Mix;

/// A run on a keyspace with a placement. The last three are scripts, without random faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PlacementScenario {
    /// Clients read ranges on `tag` or `single`, while replicas take turns missing writes.
    Ranges,
    /// Operators start and abort conversions for several grace periods, and faults hit each phase.
    Conversions,
    /// A conversion starts while some writes exist only as hints, and the copier has missed others.
    MissedWrites,
    /// One node learns of the switch seconds after the others, under load.
    LateSwitch,
    /// Copies arrive again after their keys have been deleted and purged.
    LateCopies,
}

impl PlacementScenario {
    /// Adapts a generated configuration. The keyspace mode is kept.
    pub(crate) fn configure(self, drawn: SimConfig) -> SimConfig {
        let mut random = Random::stream(drawn.seed, Purpose::PlacementShape);
        let moves = drawn.seed % 4 == 1;
        let config = SimConfig {
            shards: drawn.shards + 1,
            ticks: 5000,
            clients: 8,
            keys: 24,
            mix: Mix { get: 15, delete: 20, expiring_put: 5, scan: 25, ..Mix::ORDINARY },
            limits: Limits::default(),
            rough_start: false,
            ..drawn
        };
        match self {
            Self::Ranges => {
                let nodes = config.nodes.max(3);
                let mut config = config.with_replication(3, nodes);
                if random.permille(600) {
                    config =
                        config.with_consistency(Consistency::Strict).with_levels(Levels::QUORUM);
                }
                if moves { config.with_scenario(Scenario::Growth) } else { config }
            }
            Self::Conversions => {
                let rates = config.faults;
                let base = if moves { GcScenario::Moves } else { GcScenario::Mixed };
                let config = base.configure(config);
                // Random backups are too young for their node to detect the restore.
                let losable_disks = LosableDisks { unknown: 0, ..config.faults.losable_disks };
                SimConfig {
                    ticks: 60_000,
                    keys: 60 * KEYS_PER_SECOND,
                    mix: Mix { scan: 8, ..config.mix },
                    faults: FaultRates { mean_gap: Duration::from_secs(3), losable_disks, ..rates },
                    ..config
                }
            }
            Self::MissedWrites => SimConfig {
                nodes: 5,
                consistency: Consistency::Sloppy,
                ..scripted(config, Levels { read: Level::One, write: Level::One })
            },
            Self::LateSwitch => scripted(config, Levels { read: Level::One, write: Level::All }),
            Self::LateCopies => scripted(config, Levels::QUORUM),
        }
    }

    /// The placement with which the keyspace is created.
    pub(crate) fn first_placement(self, config: &SimConfig, random: &mut Random) -> Placement {
        match (self, draw_placement(config.partitions, random)) {
            (Self::MissedWrites, _) => Placement::Single(PartitionId(0)),
            (Self::LateCopies, _) => Placement::Key,
            (Self::LateSwitch, _) | (Self::Ranges, Placement::Key) => Placement::Tag,
            (_, drawn) => drawn,
        }
    }
}

pub(crate) fn draw_placement(partitions: u32, random: &mut Random) -> Placement {
    let partition = PartitionId(random.below(partitions.into()) as u16);
    [Placement::Key, Placement::Tag, Placement::Single(partition)][random.index(3)]
}

fn scripted(config: SimConfig, levels: Levels) -> SimConfig {
    SimConfig {
        nodes: 3,
        replication: 3,
        centres: 1,
        levels,
        consistency: Consistency::Strict,
        retries: None,
        repairs: false,
        clocks: Clocks { max_skew_ms: 0, max_jump_ms: 0 },
        slow_disks: false,
        faults: FaultRates::NONE,
        ..config
    }
}
