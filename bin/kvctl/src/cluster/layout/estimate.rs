//! How long the moves of a layout take: as long as the node needs that is done last.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use kvorum_client::{Layout, NodeRepair, RepairOptions};

use crate::output::{age, size};
use crate::target::Target;

/// About what a node fetches in a second without a rate and without requests, if values are small.
const USUAL_RATE: u64 = 16 << 20;
/// How long the nodes may take to tell their rates: one that hangs must not hold up the layout.
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Estimate {
    pub(super) ms: u64,
    /// Who is done last, and the rate that it was given.
    node: String,
    rate: Option<u64>,
}

impl Estimate {
    /// None if nothing is to be fetched, or the nodes do not tell their rates in time.
    pub(super) async fn ask(target: &Target, layout: &Layout) -> Option<Self> {
        if layout.moves.is_empty() {
            return None;
        }
        let told = target.client.repair(RepairOptions::default());
        let nodes = tokio::time::timeout(PATIENCE, told).await.ok()?.ok()?.nodes;
        let rate = |it: &NodeRepair| {
            [it.transfer_bytes_per_second, it.bytes_per_second].into_iter().find(|rate| *rate > 0)
        };
        Self::of(layout, |name| nodes.iter().find(|node| node.name == name).and_then(rate))
    }

    /// `rate_of` gives the bytes a second that a node was given, which are more than 0.
    pub(super) fn of(layout: &Layout, rate_of: impl Fn(&str) -> Option<u64>) -> Option<Self> {
        let mut coming: BTreeMap<&str, u64> = BTreeMap::new();
        for node in layout.moves.iter().filter_map(|it| it.to.as_deref()) {
            *coming.entry(node).or_default() += 1;
        }
        let replica_bytes = layout.bytes.checked_div(coming.values().sum())?;
        let estimate = |(node, replicas): (&str, u64)| {
            let (bytes, rate) = (replicas * replica_bytes, rate_of(node));
            let ms = bytes.saturating_mul(1000) / rate.unwrap_or(USUAL_RATE);
            Self { ms: ms.max(1000), node: node.to_owned(), rate }
        };
        coming.into_iter().map(estimate).max_by_key(|estimate| estimate.ms)
    }
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ms, node, rate } = self;
        write!(f, "that takes about {}", age(*ms))?;
        if let Some(rate) = rate {
            write!(f, " at {} a second to {node}", size(*rate))?;
        }
        write!(f, ", and longer while there are requests")
    }
}
