//! Runs with garbage collection: their configuration, scenarios and sabotages.
//!
//! `gc::faults` generates the faults of a scenario, and `world::gc` executes them. `gc::watch`
//! checks what the nodes purge.

pub(crate) mod faults;
pub(crate) mod marks;
pub(crate) mod violation;
pub(crate) mod watch;

use core::time::Duration;

use clap::ValueEnum;
use kvorum_cluster::{Consistency, GcMutant};
use kvorum_node::Limits;
use kvorum_quorum::Level;

use crate::config::scenario::Scenario;
use crate::config::{Clocks, Levels, SimConfig};
use crate::faults::{FaultRates, LosableDisks};
use crate::random::{Purpose, Random};
use crate::workload::Mix;

/// The grace period of simulated nodes: the shortest that a real node accepts.
pub(crate) const GRACE: Duration = Duration::from_secs(10);
/// The anti-entropy interval of runs that would otherwise have none. Checkpoints need Merkle trees.
pub(crate) const SLOW_REPAIR: Duration = Duration::from_secs(3600);

/// The garbage collection settings of a run. The default only switches it on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GcConfig {
    /// The scenario, which replaces the workload and adds faults.
    pub scenario: Option<GcScenario>,
    /// A rule that the nodes ignore.
    pub sabotage: Option<GcMutant>,
}

/// A run of several grace periods, in which keys are written, deleted and then mostly left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GcScenario {
    /// The faults of the directed scenarios, long absences, lost disks, wrong clocks and crashes
    /// during checkpoints, in random order.
    Mixed,
    /// Like `mixed`, while operators add and remove nodes.
    Moves,
    /// Writes and hints from or to one node are lost, so only checkpoints replicate them.
    MissedWrites,
    /// A coordinator crashes before its writes are durable. Their copies reach the other replicas
    /// during or after the checkpoint that covers them.
    LateWrites,
    /// Nodes without a replica accept sloppy writes, and then cannot deliver the hints for several
    /// grace periods.
    LateHints,
    /// Sloppy writes reach only fallbacks, after more than the grace period.
    LateFallbacks,
    /// A node restarts from a backup that contains values whose tombstones have been purged.
    OldDirectory,
    /// Like `old-directory`, but the backup has writes that no replica kept, and one replica
    /// misses the latest floor.
    StaleSource,
}

impl GcScenario {
    /// Whether the scenario has all kinds of faults, as opposed to one directed situation.
    pub(crate) fn is_mixed(self) -> bool {
        matches!(self, Self::Mixed | Self::Moves)
    }

    /// Adapts a generated configuration. The keyspace mode is kept.
    pub(crate) fn configure(self, drawn: SimConfig) -> SimConfig {
        let mut random = Random::stream(drawn.seed, Purpose::GcShape);
        let is_mixed = self.is_mixed();
        let needs_fallbacks = matches!(self, Self::LateHints | Self::LateFallbacks);
        let is_sloppy = needs_fallbacks || is_mixed && random.permille(400);
        let write = if is_sloppy && random.permille(500) { Level::One } else { Level::Quorum };
        let loses_disks = !is_sloppy || is_mixed && write == Level::Quorum && random.permille(500);
        let nodes = match self {
            Self::Moves => 6,
            // A write needs two fallbacks, so both nodes that are cut off must be no replicas.
            Self::LateHints => 7,
            _ if is_sloppy || is_mixed && random.permille(400) => 5,
            _ => 3,
        };
        let background = if is_mixed && random.permille(600) {
            FaultRates { mean_gap: Duration::from_secs(6), lost_disk: 0, ..drawn.faults }
        } else {
            FaultRates::NONE
        };
        // Backups are old enough for their node to detect the restore.
        let losable_disks =
            if loses_disks { LosableDisks { known: 1, unknown: 1 } } else { LosableDisks::NONE };
        let max_jump_ms = if is_mixed { [0, 12_000, 20_000][random.index(3)] } else { 0 };
        let seconds = if is_mixed { 150 } else { 70 };
        SimConfig {
            nodes,
            replication: 3,
            centres: if is_mixed { drawn.centres } else { 1 },
            ticks: seconds * 1000,
            clients: 24,
            keys: seconds as usize * crate::client::churn::KEYS_PER_SECOND,
            mix: Mix { get: 25, put: 35, delete: 25, expiring_put: 15, scan: 0, ..Mix::ORDINARY },
            levels: Levels { read: Level::Quorum, write },
            consistency: if is_sloppy { Consistency::Sloppy } else { Consistency::Strict },
            retries: drawn.retries.filter(|_| is_mixed),
            limits: Limits::default(),
            repairs: if is_mixed { drawn.repairs } else { self == Self::StaleSource },
            clocks: Clocks { max_jump_ms, ..drawn.clocks },
            engine: drawn.engine.clone().memtable_bytes(32 << 10),
            syncs_late: is_mixed && drawn.syncs_late,
            rough_start: false,
            faults: FaultRates { losable_disks, ..background },
            scenario: (self == Self::Moves).then_some(Scenario::Growth),
            ..drawn
        }
    }
}
