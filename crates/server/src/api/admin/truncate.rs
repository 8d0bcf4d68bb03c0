//! Truncation. In a strong keyspace it must be linearizable, so it is complete only once no quorum
//! of any partition can still serve the old keys.

use std::sync::Arc;
use std::time::Duration;

use kvorum_node::control::ChangeErrorKind;
use kvorum_node::{KeyspaceChange, NodeId, Replica, View};
use kvorum_ring::PartitionId;
use tokio::time::{Instant, timeout_at};

use super::changes::MAX_TIMEOUT;
use super::{Admin, AdminError};

impl Admin {
    /// Removes all keys of the keyspaces. Returns the names of the members that have not confirmed.
    pub(crate) async fn truncate_keyspaces(
        &self,
        names: Vec<Arc<str>>,
        timeout: Duration,
    ) -> Result<Vec<String>, AdminError> {
        if names.is_empty() {
            return Err(AdminError::invalid("there is nothing to truncate: name a keyspace"));
        }
        let deadline = Instant::now() + timeout.min(MAX_TIMEOUT);
        let change = KeyspaceChange::Truncate { names: names.clone() };
        let version = self.change_catalog(change, timeout).await?.version;
        let mut snapshot = self.node.snapshot.clone();
        let complete = snapshot.wait_for(|it| is_complete(&it.view, &names, version));
        let is_complete = matches!(timeout_at(deadline, complete).await, Ok(Ok(_)));
        let unconfirmed = self.node.unconfirmed(version);
        if is_complete {
            return Ok(unconfirmed);
        }
        let message = format!(
            "the truncation is agreed, but a strong keyspace may still serve its old keys, because \
             too few replicas have confirmed it. It completes by itself once these nodes are \
             reachable: {}",
            unconfirmed.join(", ")
        );
        Err(AdminError::change(ChangeErrorKind::Indeterminate, message))
    }
}

/// Whether the truncation in this catalog version may be reported as a success.
fn is_complete(view: &View, names: &[Arc<str>], version: u64) -> bool {
    let catalog = &view.catalog;
    let is_plain = |name| catalog.by_name(name).is_some_and(|it| !catalog.is_strong(it.id));
    if names.iter().all(|name| is_plain(name)) {
        return true;
    }
    let Some(layout) = view.layout.as_deref().filter(|_| catalog.version() >= version) else {
        return false;
    };
    let has_applied =
        |node| node == view.me || view.members.get(&node).is_some_and(|it| it.catalog >= version);
    (0..=u16::MAX)
        .take(layout.partitions().count() as usize)
        .all(|partition| has_quorum(view.replicas(PartitionId(partition)), has_applied))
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
    use kvorum_auth::Security;

    use super::*;
    use crate::api::fixtures::view;

    #[test]
    fn a_move_needs_a_majority_of_the_old_and_of_the_new_replicas() {
        let complete = view(Security::default()).replicas(PartitionId(0)).next().unwrap();
        let replicas = [1, 2, 3, 4].map(|id| {
            let mut replica = complete;
            (replica.id, replica.leaves, replica.joins) = (NodeId(id), id == 1, id == 4);
            replica
        });
        let suffices = |ids: &[u64]| has_quorum(replicas.into_iter(), |it| ids.contains(&it.0));
        assert!(suffices(&[2, 3]) && suffices(&[1, 2, 4]));
        assert!(!suffices(&[1, 2]) && !suffices(&[2, 4]) && !suffices(&[1, 4]));
    }
}
