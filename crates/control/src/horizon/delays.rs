//! Measures how long members have delayed garbage collection, so that brief delays go unreported.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_record::NodeId;

#[derive(Debug, Default)]
pub(crate) struct Delays {
    /// Each member's announcement, and when it was first seen.
    announcements: BTreeMap<NodeId, (u64, Duration)>,
    /// Since when each replica has prevented checkpoints of this node's shards.
    replicas: BTreeMap<NodeId, Duration>,
}

impl Delays {
    pub(super) fn observe(
        &mut self,
        now: Duration,
        announcements: impl Iterator<Item = (NodeId, u64)>,
        replicas: impl Iterator<Item = NodeId>,
    ) {
        let seen_at = |id, time_ms| now.saturating_sub(self.unchanged_for(id, time_ms, now));
        self.announcements =
            announcements.map(|(id, time_ms)| (id, (time_ms, seen_at(id, time_ms)))).collect();
        self.replicas = replicas.map(|id| (id, *self.replicas.get(&id).unwrap_or(&now))).collect();
    }

    /// How long a member's announcement has been `time_ms`.
    pub(crate) fn unchanged_for(&self, id: NodeId, time_ms: u64, now: Duration) -> Duration {
        let seen = self.announcements.get(&id).filter(|(seen_ms, _)| *seen_ms == time_ms);
        seen.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(*since))
    }

    /// The replicas that have prevented checkpoints for at least `span`.
    pub(super) fn lasting_replicas(&self, now: Duration, span: Duration) -> Vec<NodeId> {
        let lasting = self.replicas.iter().filter(|(_, since)| now >= **since + span);
        lasting.map(|(id, _)| *id).collect()
    }
}
