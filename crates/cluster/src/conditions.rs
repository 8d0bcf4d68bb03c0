//! What the control plane has learned of the members: round trips, clocks, disks and labels.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_quorum::Latency;
use kvorum_record::NodeId;

use crate::{MAX_DRIFT, Now};

/// The longest round trip that timeouts allow for.
pub const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);

/// The measurements in a view. They are coarse, because each change costs a new view.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Conditions {
    /// The measured round trip from this node to each peer.
    pub round_trips: BTreeMap<NodeId, Duration>,
    /// Each peer's wall clock at this node's monotonic time 0, as last heard. `None` in a view that
    /// no control plane has built.
    pub clocks_at_zero_ms: Option<BTreeMap<NodeId, i64>>,
    /// The members whose disks are stalled, which may include this node.
    pub stalled_disks: BTreeSet<NodeId>,
    /// Those that have announced a planned stop.
    pub stopping: BTreeSet<NodeId>,
    /// How long each has usually kept work waiting, for its disk or for a CPU. Prompt members have
    /// no entry.
    pub delays: BTreeMap<NodeId, Duration>,
    /// Those whose disks are almost full.
    pub full_disks: BTreeSet<NodeId>,
    /// Those that have missed writes of a live member, and have not fetched them yet.
    pub behind: BTreeSet<NodeId>,
    /// The labels of each member, by name.
    pub labels: BTreeMap<NodeId, BTreeMap<Arc<str>, Arc<str>>>,
}

impl Conditions {
    /// The round trip to a peer: at most one second, and zero on a LAN or if it is unknown.
    #[inline]
    pub fn round_trip(&self, peer: NodeId) -> Duration {
        self.round_trips.get(&peer).copied().unwrap_or_default()
    }

    /// Whether a member's usual delay would be overdue at the speed of another.
    pub fn is_much_slower(&self, member: NodeId, other: NodeId) -> bool {
        let delay = |node| self.delays.get(&node).copied().unwrap_or_default();
        delay(member) > Latency::new(delay(other)).patience(Duration::ZERO)
    }

    /// The time on a peer's wall clock, if this process has ever heard from it.
    pub fn clock_ms(&self, peer: NodeId, now: Now) -> Option<u64> {
        let Some(clocks) = &self.clocks_at_zero_ms else { return Some(now.unix_ms) };
        Some(crate::gc::millis(now.elapsed).saturating_add_signed(*clocks.get(&peer)?))
    }
}

/// Whether two readings of wall clocks, in milliseconds, are close enough to each other.
pub fn clocks_agree(one_ms: u64, other_ms: u64) -> bool {
    u128::from(one_ms.abs_diff(other_ms)) <= MAX_DRIFT.as_millis() / 2
}
