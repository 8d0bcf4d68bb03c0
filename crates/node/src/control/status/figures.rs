//! The control plane's metrics.

use super::Inspector;
use crate::RepairProgress;
use crate::control::{EVENT_KINDS, STATES};

/// What a control part counts and measures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Writes that this node did not coordinate because of its clock.
    pub clock_refusals: u64,
    /// Writes of others that it refused as a replica because their timestamps lay too far ahead.
    pub clock_drifts: u64,
    /// How far its clock is ahead of its peers' median; none if too few were heard.
    pub clock_offset_ms: Option<i64>,
    /// It may have lost acknowledged writes.
    pub in_doubt: bool,
    /// Of how many partitions it has pulled them, while it is in doubt.
    pub pulled: u32,
    /// And of how many it must.
    pub to_pull: u32,
    /// How many hints it keeps for absent nodes.
    pub hints: u64,
    /// The size of these hints.
    pub hint_bytes: u64,
    /// How many of them stand in for a replica.
    pub owed_hints: u64,
    /// How many it has refused or dropped since it started.
    pub dropped_hints: u64,
    /// What it has compared with other replicas, and fetched.
    pub repair: RepairProgress,
    /// How many members there are in each of [`STATES`], this node included.
    pub members: [u64; STATES.len()],
    /// What has become of them since the start, by [kind](EVENT_KINDS).
    pub events: [u64; EVENT_KINDS.len()],
    /// It hears nobody, and takes all others for unreachable.
    pub isolated: bool,
    /// Messages of other clusters, which it does not listen to.
    pub foreign_messages: u64,
}

impl Inspector<'_> {
    pub(in crate::control) fn figures(&self) -> Figures {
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
