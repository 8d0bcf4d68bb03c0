//! Protects changes that go through a node of an earlier version, which has no safety check.

use std::collections::BTreeMap;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Layout, NodeChange, NodeChangeOptions};

use crate::target::Target;

/// Refuses an unforced change that an old node would apply although it removes replicas.
pub(super) async fn check(
    target: &Target,
    change: &NodeChange,
    options: NodeChangeOptions,
    deed: &str,
) -> Result<(), Failure> {
    // Old nodes check a decommission themselves, and a removal only records a loss.
    let is_unchecked = matches!(
        change,
        NodeChange::Replicate(_) | NodeChange::Set { .. } | NodeChange::Replace { .. }
    );
    // The health call and the safety check came with the same version.
    if !is_unchecked
        || options == options.force(true)
        || !matches!(target.client.health().await, Ok(None))
    {
        return Ok(());
    }
    let before = super::ask(target).await?;
    let after = target.client.plan_nodes_with(change.clone(), options).await;
    match reduction(&before, &after.map_err(|error| Failure::of(deed, &error))?) {
        Some(why) => Err(Failure::new(Exit::Refused, format!("cannot {deed}: {why}"))),
        None => Ok(()),
    }
}

/// Describes the first data centre that would have fewer replicas of each partition.
fn reduction(before: &Layout, after: &Layout) -> Option<String> {
    let planned = replicas(after);
    replicas(before).into_iter().find_map(|(dc, now)| {
        let left = planned.get(dc).copied().unwrap_or(0);
        (left < now).then(|| {
            format!(
                "of {now} replicas of each partition in {dc}, {left} would be left; if that is \
                 intended, add --force"
            )
        })
    })
}

/// The replicas of each partition by data centre, once all moves are done.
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
    use kvorum_client::LayoutNode;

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
        assert!(why(&[("paris", 2), ("paris", 2), ("rome", 4)]).contains("in paris, 1 would"));
        assert!(why(&[("paris", 4), ("paris", 4), ("roma", 4)]).contains("in rome, 0 would"));
        assert_eq!(why(&[("paris", 3), ("paris", 3), ("paris", 2), ("rome", 4)]), "");
    }
}
