//! The configurations of the scenarios in which a node stays down, or a whole data centre fails.

use kvorum_cluster::{Consistency, Mode};
use kvorum_node::Limits;
use kvorum_quorum::Level;

use crate::config::{Clocks, Levels, SimConfig};
use crate::faults::{FaultRates, LosableDisks};
use crate::workload::Mix;

/// How wrong a wrong clock is: beyond the bound, but within the drift that replicas accept.
pub(crate) const CLOCK_ERROR_MS: i64 = 20_000;

const LOCAL_QUORUM: Levels = Levels { read: Level::LocalQuorum, write: Level::LocalQuorum };

/// What happens to a second node while the first is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecondFault {
    /// An operator raises its weight.
    Growth,
    /// It crashes.
    Crash,
    /// It is cut off from the others.
    Cut,
    /// The whole network drops, repeats and delays messages.
    Storm,
    /// It is paused.
    Pause,
    /// Its clock jumps.
    ClockJump,
    /// Its disk is very slow.
    SlowDisk,
    /// Its disk is full.
    FullDisk,
    /// A sync of its engine fails.
    FailedSync,
    /// A write of its engine fails.
    FailedWrite,
    /// It cannot save the cluster state.
    StuckState,
    /// It loses its disk.
    LostDisk,
    /// An operator decommissions it.
    Decommission,
    /// It crashes, and an operator removes it as lost.
    Removal,
}

impl SecondFault {
    /// All faults. Consecutive seeds take them in this order.
    pub const ALL: [Self; 14] = [
        Self::Growth,
        Self::Crash,
        Self::Cut,
        Self::Storm,
        Self::Pause,
        Self::ClockJump,
        Self::SlowDisk,
        Self::FullDisk,
        Self::FailedSync,
        Self::FailedWrite,
        Self::StuckState,
        Self::LostDisk,
        Self::Decommission,
        Self::Removal,
    ];

    pub(crate) fn of(seed: u64) -> Self {
        Self::ALL[(seed % Self::ALL.len() as u64) as usize]
    }

    /// Whether the node's counted hints may be gone. All purging then waits for the first node.
    pub(crate) fn may_lose_hints(self) -> bool {
        matches!(self, Self::LostDisk | Self::Decommission | Self::Removal)
    }
}

impl SimConfig {
    pub(super) fn for_outage(self, centres: usize) -> Self {
        let is_local = centres == 2 && self.seed % 3 == 1;
        let levels = if is_local { LOCAL_QUORUM } else { Levels::QUORUM };
        // So many moves wait that they could take all the places of the growing node.
        let is_large = centres == 1 && SecondFault::of(self.seed) == SecondFault::Growth;
        let losable_disks = LosableDisks { known: 1, unknown: 0 };
        let mut config = Self {
            nodes: 6 + centres,
            replication: 3 * centres as u8,
            centres,
            racks: 1,
            levels,
            partitions: if is_large { 128 } else { 16 },
            keys: 32,
            faults: FaultRates { losable_disks, ..FaultRates::NONE },
            ..self.for_stages()
        };
        // Only anti-entropy brings the missed writes, as after the hints have expired.
        config.limits.hints.bytes = 0;
        config
    }

    pub(super) fn for_centre_clocks(self) -> Self {
        let levels = LOCAL_QUORUM;
        Self { nodes: 6, replication: 6, centres: 2, levels, keys: 1, ..self.for_stages() }
    }

    pub(super) fn for_returning_centre(self) -> Self {
        Self { keys: 96, partitions: 16, ..self.for_centre_clocks() }
    }

    /// Leaves out all that could fail a request, except the scenario's own faults.
    fn for_stages(self) -> Self {
        Self {
            mode: Mode::Lww,
            consistency: Consistency::Strict,
            mix: Mix { scan: 0, ..Mix::ORDINARY },
            clients: 1,
            retries: None,
            limits: Limits::default(),
            repairs: true,
            clocks: Clocks { max_skew_ms: 50, max_jump_ms: CLOCK_ERROR_MS.unsigned_abs() },
            slow_disks: false,
            syncs_late: false,
            ..self
        }
    }
}
