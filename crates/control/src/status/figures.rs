//! The control plane's metrics.

use kvorum_cluster::RepairProgress;

use super::Inspector;
use crate::{EVENT_KINDS, STATES};

/// The control plane's counters and gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Writes that this node declined to coordinate because its clock was wrong.
    pub clock_refusals: u64,
    /// Writes that this node rejected as a replica because their timestamps were too far ahead.
    pub clock_drifts: u64,
    /// How far this node's clock is ahead of its peers' median; `None` with too few samples.
    pub clock_offset_ms: Option<i64>,
    /// Whether this node is recovering from possible data loss.
    pub in_doubt: bool,
    /// Number of partitions resynced so far during recovery.
    pub pulled: u32,
    /// Total number of partitions to resync during recovery.
    pub to_pull: u32,
    /// Number of hints stored for other nodes.
    pub hints: u64,
    /// Total size of the stored hints, in bytes.
    pub hint_bytes: u64,
    /// Number of stored hints that counted towards W.
    pub owed_hints: u64,
    /// Number of hints rejected or dropped since startup.
    pub dropped_hints: u64,
    /// Anti-entropy progress.
    pub repair: RepairProgress,
    /// Number of members in each of [`STATES`], including this node.
    pub members: [u64; STATES.len()],
    /// Number of membership events since startup, by [kind](EVENT_KINDS).
    pub events: [u64; EVENT_KINDS.len()],
    /// Whether this node hears from no peer, and considers them all unreachable.
    pub isolated: bool,
    /// Number of ignored messages from other clusters.
    pub foreign_messages: u64,
}

impl Inspector<'_> {
    pub(crate) fn figures(&self) -> Figures {
        let (members, own) = (self.topo.members, self.topo.own());
        Figures {
            clock_offset_ms: self.clock.offset_ms(self.cx.now()),
            in_doubt: own.in_doubt.is_some(),
            pulled: own.pulled,
            to_pull: own.to_pull,
            members: self.topo.states(),
            events: members.events().counts(),
            isolated: members.gossip().is_isolated(),
            foreign_messages: self.identity.split_brain().foreign_messages(),
            ..self.reports.figures()
        }
    }
}
