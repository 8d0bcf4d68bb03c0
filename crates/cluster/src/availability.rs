//! What a view says about the members that are up, and about the quorums of all partitions.

use kvorum_record::{KeyspaceId, NodeId, RowVersion};
use kvorum_ring::PartitionId;

use crate::{Replica, View, ViewMember};

impl View {
    /// The version that a write for a fallback carries: that of the replica set, or of the last
    /// data loss anywhere if that is newer. A fallback refuses an older one, because another
    /// fallback may have acknowledged the write before that loss. Its hint would then be the only
    /// copy, although the cluster counts on a second.
    #[must_use]
    pub fn hint_version(&self, partition: PartitionId) -> RowVersion {
        let intact_since = self.catalog.absence().intact_since.unwrap_or(0);
        self.row_version(partition).max(RowVersion(intact_since))
    }

    /// Whether this node is the first member that it knows to be up. That member does the work of
    /// which one node's is enough. Two members may both think so for a while.
    #[must_use]
    pub fn is_first_member(&self) -> bool {
        let members = self.layout.iter().flat_map(|layout| layout.members());
        let is_up =
            |id: &NodeId| *id == self.me || self.members.get(id).is_some_and(ViewMember::is_usable);
        members.map(|member| member.id).find(is_up) == Some(self.me)
    }

    /// The words that the live members have in a label.
    pub fn label_words<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let live = self.members.iter().filter(|(_, member)| member.state.is_live());
        let labels = live.filter_map(move |(id, _)| self.label(*id, name));
        labels.flat_map(str::split_whitespace)
    }

    /// Whether this node reaches a quorum of at least half of the shared pool. One that does not is
    /// probably cut off, and clients of strong keyspaces are better served by another.
    #[must_use]
    pub fn reaches_most_quorums(&self) -> bool {
        self.layout.as_deref().is_some_and(|layout| {
            let is_reached = |it: &_| has_quorum(self.replicas(*it), |node| self.is_up(node));
            let reached = layout.hash_space().iter().filter(is_reached).count();
            2 * reached >= layout.hash_space().count() as usize
        })
    }

    /// Whether a quorum of every partition is known to have this catalog version.
    #[must_use]
    pub fn quorums_have_catalog(&self, version: u64) -> bool {
        self.have_catalog(version, |_| true)
    }

    /// The same for the partitions that a keyspace may have used. No quorum can then serve the keys
    /// that a truncation in that version has removed.
    #[must_use]
    pub fn keyspace_has_catalog(&self, keyspace: KeyspaceId, version: u64) -> bool {
        self.have_catalog(version, |partition| self.catalog.may_have_used(keyspace, partition))
    }

    fn have_catalog(&self, version: u64, matters: impl Fn(PartitionId) -> bool) -> bool {
        let has_applied = |node| {
            node == self.me || self.members.get(&node).is_some_and(|it| it.catalog >= version)
        };
        let layout = self.layout.as_deref().filter(|_| self.catalog.version() >= version);
        layout.is_some_and(|layout| {
            let mut partitions = layout.all_partitions().filter(|id| matters(*id));
            partitions.all(|partition| has_quorum(self.replicas(partition), has_applied))
        })
    }
}

/// Whether `counts` holds for a majority of the replicas, both before and after a move.
fn has_quorum(
    replicas: impl Iterator<Item = Replica> + Clone,
    counts: impl Fn(NodeId) -> bool,
) -> bool {
    let has_majority = |is_member: fn(&Replica) -> bool| {
        let members = replicas.clone().filter(is_member);
        2 * members.clone().filter(|it| counts(it.id)).count() > members.count()
    };
    has_majority(|it| !it.joins) && has_majority(|it| !it.leaves)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_needs_a_majority_of_the_old_and_of_the_new_replicas() {
        let replicas = [1, 2, 3, 4].map(|id| Replica {
            id: NodeId(id),
            centre: 0,
            up: true,
            silent: false,
            joins: id == 4,
            leaves: id == 1,
            removed: false,
        });
        let suffices = |ids: &[u64]| has_quorum(replicas.into_iter(), |it| ids.contains(&it.0));
        assert!(suffices(&[2, 3]) && suffices(&[1, 2, 4]));
        assert!(!suffices(&[1, 2]) && !suffices(&[2, 4]) && !suffices(&[1, 4]));
    }
}
