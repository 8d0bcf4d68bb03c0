//! What the measured round trips, clocks and disks of its replicas mean for a partition.

use core::time::Duration;

use kvorum_ring::PartitionId;

use super::partitions::{group, places};
use crate::cluster::conditions::clocks_agree;
use crate::shard::Common;
use crate::strong::StrongMutant;
use crate::{Failure, FailureKind, NodeId, Record, Replica};

impl Common {
    /// What a timeout for a node's response needs on top of that for a LAN.
    pub(super) fn allowance_for(&self, node: NodeId) -> Duration {
        if self.strong.omits(StrongMutant::FixedTimeouts) {
            return Duration::ZERO;
        }
        self.view.conditions.round_trip(node) * 3 / 2
    }

    /// The same for the responses of all replicas.
    pub(super) fn allowance(&self, partition: PartitionId) -> Duration {
        let up = self.view.replicas(partition).filter(|replica| replica.up);
        up.map(|replica| self.allowance_for(replica.id)).max().unwrap_or_default()
    }

    pub(super) fn is_stalled(&self, node: NodeId) -> bool {
        self.view.conditions.stalled_disks.contains(&node)
            && !self.strong.omits(StrongMutant::StalledDiskLeads)
    }

    /// Whether a node's disk is stalled, and there is a quorum without such disks. If there is
    /// none, a slow leader is better than no leader.
    pub(super) fn is_bypassed(&self, partition: PartitionId, node: NodeId) -> bool {
        let is_intact = |replica: &Replica| self.responds(replica) && !self.is_stalled(replica.id);
        self.is_stalled(node)
            && group(&self.view, partition).is_quorum(places(&self.view, partition, is_intact))
    }

    /// Whether the clocks of a quorum, as last heard, agree with this replica's.
    pub(in crate::shard) fn is_clock_confirmed(&self, partition: PartitionId) -> bool {
        let agreeing = places(&self.view, partition, |replica| self.has_my_time(replica));
        self.register(partition).is_some_and(|register| register.group().is_quorum(agreeing))
            || self.strong.omits(StrongMutant::UnconfirmedClock)
    }

    /// Why this replica must not depose a leader that responds, if its own clock is no better.
    pub(super) fn obstacle_to_deposing(&self, partition: PartitionId) -> Option<String> {
        let leader = self.node_at(partition, self.register(partition)?.presumed_leader()?)?;
        let defers = leader.id != self.me.node
            && leader.is_complete()
            && !self.is_clock_confirmed(partition)
            && self.responds(&leader)
            && !self.is_stalled(leader.id);
        defers.then(|| self.unconfirmed_clock(partition).message)
    }

    /// Whether a record has a value that can be read without asking the leader about its expiry.
    pub(super) fn is_surely_live(&self, partition: PartitionId, record: &Record) -> bool {
        let never_expires = record.is_live(u64::MAX);
        never_expires
            || record.is_live(self.unix_ms())
                && (self.is_clock_confirmed(partition)
                    || self.peer_clocks_ms(partition).all(|clock_ms| record.is_live(clock_ms)))
    }

    /// The time that the known clocks of all replicas have reached.
    pub(super) fn earliest_clock_ms(&self, partition: PartitionId) -> u64 {
        self.peer_clocks_ms(partition).fold(self.unix_ms(), u64::min)
    }

    fn peer_clocks_ms(&self, partition: PartitionId) -> impl Iterator<Item = u64> {
        let clock = |replica: Replica| self.view.conditions.clock_ms(replica.id, self.now);
        self.view.replicas(partition).filter_map(clock)
    }

    pub(super) fn unconfirmed_clock(&self, partition: PartitionId) -> Failure {
        let others = self.view.replicas(partition).filter(|replica| !self.has_my_time(replica));
        let names: Vec<_> = others.map(|replica| self.view.name_of(replica.id)).collect();
        let why = format!(
            "a key with an expiry needs a majority of its replicas to agree on the time, but {}'s \
             clock is not confirmed by {}. Fix the wrong clock (NTP), or start the nodes that are \
             down",
            self.my_name(),
            names.join(", ")
        );
        Failure::new(FailureKind::Rejected, why)
    }

    fn has_my_time(&self, replica: &Replica) -> bool {
        replica.id == self.me.node
            || (self.view.conditions.clock_ms(replica.id, self.now))
                .is_some_and(|clock_ms| clocks_agree(clock_ms, self.now.unix_ms))
    }
}
