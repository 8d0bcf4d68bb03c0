//! The warning that strong keyspaces would not survive the loss of a data centre. Such a layout may
//! be deliberate, so it is no problem for `health`.

use std::collections::BTreeMap;

use kvorum_client::Layout;

use crate::target::Target;

/// Judges the target placement, because a data centre with few nodes holds fewer replicas than its
/// replication factor.
pub(crate) fn majority_warning(layout: &Layout) -> Option<String> {
    let mut centres: BTreeMap<&str, u32> = BTreeMap::new();
    for node in layout.nodes.iter().filter(|node| node.wanted > 0) {
        *centres.entry(&node.dc).or_default() += node.wanted;
    }
    if centres.len() < 2 {
        return None;
    }
    // All partitions have the same number of replicas in a data centre.
    let total: u32 = centres.values().sum();
    centres.retain(|_, replicas| 2 * *replicas >= total);
    let left = (total - centres.values().next()?).checked_div(layout.partitions)?;
    Some(format!(
        "strong keyspaces and the Redis port stop if data centre {} is lost: that leaves {left} of \
         {} replicas, and they need a majority. To survive it, use at least three data centres, \
         each with fewer than half of the replicas, such as 2, 2 and 1; see `kvctl layout \
         replicate`",
        Vec::from_iter(centres.into_keys()).join(" or "),
        total / layout.partitions,
    ))
}

/// The warning for the cluster's layout; `None` also if the layout cannot be read.
pub(crate) async fn fetch_majority_warning(target: &Target) -> Option<String> {
    majority_warning(&target.client.layout().await.ok()?)
}

#[cfg(test)]
mod tests {
    use kvorum_client::LayoutNode;

    use super::*;

    /// The warning for data centres `a`, `b` and so on, which hold these numbers of replicas.
    fn warning(replicas: &[u32]) -> Option<String> {
        let nodes = ('a'..).zip(replicas).flat_map(|(dc, replicas)| {
            (0..4).map(move |number| LayoutNode {
                name: format!("{dc}{number}"),
                id: String::new(),
                dc: dc.to_string(),
                rack: String::new(),
                weight: 1,
                state: "up".into(),
                partitions: 0,
                wanted: replicas * 4,
            })
        });
        majority_warning(&Layout {
            epoch: 1,
            partitions: 16,
            replication: "4".into(),
            nodes: nodes.collect(),
            moves: Vec::new(),
            bytes: 0,
            warnings: Vec::new(),
            answered_by: String::new(),
        })
    }

    #[test]
    fn data_centres_with_at_least_half_of_the_replicas_are_named() {
        for (replicas, words) in [
            (&[2, 2][..], "centre a or b is lost: that leaves 2 of 4 "),
            (&[1, 2], "centre b is lost: that leaves 1 of 3 "),
            (&[3, 1, 1], "centre a is lost: that leaves 2 of 5 "),
            (&[1, 1, 2], "centre c is lost: that leaves 2 of 4 "),
        ] {
            let warning = warning(replicas).unwrap();
            assert!(warning.contains(words), "{warning}");
        }
        for replicas in [&[][..], &[3], &[3, 0], &[1, 1, 1], &[2, 2, 1], &[3, 3, 1]] {
            assert_eq!(warning(replicas), None, "{replicas:?}");
        }
    }
}
