//! Finds the members that hold garbage collection back.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_cluster::{GcHoldup, GcStatus, HoldupReason, Layout, millis};
use kvorum_record::NodeId;

use super::Inspector;
use crate::horizon::{announcements, patience};

/// How far a member may fall behind before it is reported without a known cause: three steps of a
/// member with any grace period.
const MAX_UNEXPLAINED_LAG: Duration = Duration::from_secs(90);

impl Inspector<'_> {
    pub(crate) fn gc_status(&self) -> Option<GcStatus> {
        let (grace, times) = (self.horizon.grace()?, self.horizon.times());
        let mut holdups = match self.topo.layout() {
            Some(layout) if times.is_some() => self.gc_holdups(layout, grace),
            _ => Vec::new(),
        };
        holdups.sort_by(|a, b| crate::compare_names(&a.node, &b.node));
        Some(GcStatus {
            grace,
            is_started: times.is_some(),
            horizon_ms: times.map(|times| times.horizon_ms).filter(|time_ms| *time_ms > 0),
            holdups,
            counts: self.horizon.counts(),
        })
    }

    fn gc_holdups(&self, layout: &Layout, grace: Duration) -> Vec<GcHoldup> {
        let members = self.topo.members;
        let live = members.iter().filter(|(member, _)| member.state().is_live());
        let awaited: BTreeSet<NodeId> =
            live.flat_map(|(member, _)| members.gc_obstacles(*member.id()).replicas).collect();
        let holdup = |(id, announced_ms): (NodeId, u64)| {
            let unchanged = self.horizon.delays().unchanged_for(id, announced_ms, self.topo.now);
            let lag_ms = self.horizon.candidate_ms().saturating_sub(announced_ms);
            let is_behind = unchanged >= MAX_UNEXPLAINED_LAG
                || announced_ms > 0 && lag_ms >= millis(MAX_UNEXPLAINED_LAG);
            let lasts = is_behind || unchanged >= patience(grace);
            let (reason, is_lasting) = if !members.is_live(id) {
                (self.absence_reason(id), lasts)
            } else if members.meta_of(&id).is_some_and(|meta| meta.clock_wrong) {
                (HoldupReason::WrongClock, lasts)
            } else if members.gc_obstacles(id).holds_counted_hints {
                (HoldupReason::CountedHints, lasts)
            } else if awaited.contains(&id) {
                (replica_reason(layout, id), true)
            } else if is_behind {
                (HoldupReason::Behind, true)
            } else {
                return None;
            };
            Some(self.holdup(id, reason, announced_ms, is_lasting))
        };
        announcements(members, layout).filter_map(holdup).collect()
    }

    /// Whether a member that is down holds back all partitions, or only its own.
    fn absence_reason(&self, id: NodeId) -> HoldupReason {
        let excused = self.topo.current().and_then(|current| current.catalog.absence().excused);
        if excused == Some(id) && self.topo.down_members().len() == 1 {
            HoldupReason::ReplicaDown
        } else {
            HoldupReason::Down
        }
    }

    fn holdup(
        &self,
        id: NodeId,
        reason: HoldupReason,
        announced_ms: u64,
        is_lasting: bool,
    ) -> GcHoldup {
        GcHoldup { id, node: self.topo.member_name(id), reason, announced_ms, is_lasting }
    }
}

/// Why a replica that is up prevents checkpoints.
fn replica_reason(layout: &Layout, id: NodeId) -> HoldupReason {
    if layout.silent(id).next().is_some() {
        HoldupReason::Recovering
    } else if layout.is_moving() {
        HoldupReason::Moving
    } else {
        HoldupReason::Unresponsive
    }
}
