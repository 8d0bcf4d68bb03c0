//! Protects changes that go through a node of an earlier version, which has no safety check.

use std::collections::BTreeMap;

use crate::{Client, Error, Layout, NodeChange, NodeChangeOptions};

impl Client {
    /// Checks on the client that a change does not reduce the number of replicas, if the node runs
    /// an earlier version that would apply it unchecked. Call it before
    /// [`Client::change_nodes_with`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if the change is not forced and removes replicas; otherwise as
    /// [`Client::plan_nodes`].
    pub async fn check_replica_reduction(
        &self,
        change: &NodeChange,
        options: NodeChangeOptions,
    ) -> Result<(), Error> {
        // Old nodes check a decommission themselves, and a removal only records a loss.
        let is_unchecked = matches!(
            change,
            NodeChange::Replicate(_) | NodeChange::Set { .. } | NodeChange::Replace { .. }
        );
        // The health call and the safety check were added in the same version.
        if !is_unchecked || options.force || !matches!(self.reported_health().await, Ok(None)) {
            return Ok(());
        }
        let before = self.layout().await?;
        let after = self.plan_nodes_with(change.clone(), options).await?;
        match reduction(&before, &after) {
            Some(message) => Err(Error::Invalid { endpoint: after.answered_by, message }),
            None => Ok(()),
        }
    }
}

/// Describes the first data centre that would have fewer replicas of each partition.
fn reduction(before: &Layout, after: &Layout) -> Option<String> {
    let planned = replicas(after);
    replicas(before).into_iter().find_map(|(dc, now)| {
        let left = planned.get(dc).copied().unwrap_or(0);
        (left < now).then(|| {
            format!(
                "the replicas of each partition in {dc} would drop from {now} to {left}; if that \
                 is intended, add --force"
            )
        })
    })
}

/// Returns the replicas per partition in each data centre, once all moves are done.
fn replicas(layout: &Layout) -> BTreeMap<&str, u32> {
    let mut replicas = BTreeMap::new();
    for node in &layout.nodes {
        *replicas.entry(node.dc.as_str()).or_default() += node.wanted;
    }
    replicas.values_mut().for_each(|total| *total /= layout.partitions.max(1));
    replicas
}

#[cfg(test)]
mod tests {
    use crate::LayoutNode;

    use super::*;

    fn layout(nodes: &[(&str, u32)]) -> Layout {
        let node = |&(dc, wanted): &(&str, u32)| LayoutNode {
            name: "n".into(),
            id: "00ff".into(),
            dc: dc.into(),
            rack: "rack1".into(),
            weight: 1,
            state: "up".into(),
            partitions: 4,
            wanted,
        };
        Layout {
            epoch: 1,
            partitions: 4,
            replication: "2".into(),
            nodes: nodes.iter().map(node).collect(),
            moves: Vec::new(),
            bytes: 0,
            warnings: Vec::new(),
            answered_by: "n".into(),
        }
    }

    #[test]
    fn fewer_replicas_in_any_data_centre_are_a_reduction() {
        let before = layout(&[("paris", 4), ("paris", 4), ("rome", 4)]);
        let why = |nodes| reduction(&before, &layout(nodes)).unwrap_or_default();
        assert!(
            why(&[("paris", 2), ("paris", 2), ("rome", 4)])
                .contains("in paris would drop from 2 to 1")
        );
        assert!(
            why(&[("paris", 4), ("paris", 4), ("roma", 4)])
                .contains("in rome would drop from 1 to 0")
        );
        assert_eq!(why(&[("paris", 3), ("paris", 3), ("paris", 2), ("rome", 4)]), "");
    }
}
