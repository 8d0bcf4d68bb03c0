//! The state of garbage collection, as operators see it.

use core::time::Duration;

use kvorum_record::NodeId;

/// Garbage collection as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcStatus {
    /// This node's grace period.
    pub grace: Duration,
    /// Whether this node takes part, which it does once it has a current cluster state.
    pub is_started: bool,
    /// The horizon, in milliseconds since the Unix epoch; `None` while a member has announced none.
    pub horizon_ms: Option<u64>,
    /// The members that hold collection back, sorted by name.
    pub holdups: Vec<GcHoldup>,
    /// The totals of this node's shards.
    pub counts: GcCounts,
}

/// The sums of the shards' [reports](crate::GcReport).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GcCounts {
    /// Approximate number of stored entries that contain the tombstone of a delete.
    pub tombstones: u64,
    /// Approximate number of other stored entries with an expiry time, expired or not.
    pub expiring: u64,
    /// Number of entries purged since startup.
    pub purged: u64,
    /// Size of the keys and versions purged since startup, in bytes.
    pub purged_bytes: u64,
    /// Number of checkpoints that this node has coordinated since startup.
    pub checkpoints: u64,
}

/// A member that holds garbage collection back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcHoldup {
    /// The member's id.
    pub id: NodeId,
    /// The member's name.
    pub node: String,
    /// The cause.
    pub reason: HoldupReason,
    /// The time that the member has announced; 0 if there is none.
    pub announced_ms: u64,
    /// Whether the delay is longer than that of a restart, and so worth reporting unasked.
    pub is_lasting: bool,
}

/// Why a member holds garbage collection back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldupReason {
    /// It is down or unreachable.
    Down,
    /// It holds hints that counted towards W.
    CountedHints,
    /// Its clock is wrong.
    WrongClock,
    /// Its announcement lags for another reason.
    Behind,
    /// It is down, and the horizon rises without it.
    ReplicaDown,
    /// It is a recovering replica.
    Recovering,
    /// It is a replica that joins or leaves a partition.
    Moving,
    /// It is a replica that does not respond in checkpoints.
    Unresponsive,
}

impl GcStatus {
    /// The holdups that have lasted.
    pub fn lasting_holdups(&self) -> impl Iterator<Item = &GcHoldup> {
        self.holdups.iter().filter(|holdup| holdup.is_lasting)
    }
}

impl GcHoldup {
    /// A sentence with the member, the cause and the remedy.
    #[must_use]
    pub fn message(&self) -> String {
        self.reason.message(&self.node)
    }
}

impl HoldupReason {
    /// The stable name used in gRPC and JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Down | Self::ReplicaDown => "down",
            Self::CountedHints => "counted_hints",
            Self::WrongClock => "clock_wrong",
            Self::Behind => "behind",
            Self::Recovering => "recovering",
            Self::Moving => "moving",
            Self::Unresponsive => "unresponsive",
        }
    }

    /// Whether the member affects only its own partitions, and not the horizon.
    pub(super) fn is_about_replica(self) -> bool {
        matches!(self, Self::ReplicaDown | Self::Recovering | Self::Moving | Self::Unresponsive)
    }

    pub(super) fn message(self, node: &str) -> String {
        let cause = match self {
            Self::Down => {
                "it is down; restart it, or run `kvctl node remove --lost` if it is lost. All \
                 partitions wait, because it may have the only copy of a write"
            }
            Self::ReplicaDown => {
                "it is down; restart it, or run `kvctl node remove --lost` if it is lost. Only its \
                 own partitions wait"
            }
            Self::CountedHints => {
                "it holds hints that counted towards a write quorum; `kvctl hints` shows the \
                 nodes that must return, or be removed"
            }
            Self::WrongClock => "its clock is wrong; correct the clock",
            Self::Behind => {
                "its horizon lags; check that it has the same --gc-grace as the other nodes, \
                 reaches a peer to verify its clock, and can write to its data directory"
            }
            Self::Recovering => {
                "it is a recovering replica; its partitions are collected once it has resynced them"
            }
            Self::Moving => {
                "it is a replica of partitions that are moving; they are collected once \
                 rebalancing has finished"
            }
            Self::Unresponsive => {
                "it is a replica that does not respond in checkpoints; check its log, its disk and \
                 its connections to the other replicas, unless it is rebuilding its Merkle trees \
                 after a crash, which `kvctl repair` speeds up"
            }
        };
        format!("{node} is holding garbage collection back: {cause}")
    }
}
