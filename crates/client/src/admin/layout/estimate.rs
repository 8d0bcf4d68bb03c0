//! Estimates the duration of rebalancing, which is that of the slowest node.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_wire::v1;

use crate::{Client, Layout, NodeRepair, RepairOptions};

/// Typical transfer rate for small values, in bytes per second, on an idle node without a limit.
const TYPICAL_RATE: u64 = 16 << 20;
/// Timeout for fetching the nodes' rates, so that a hung node does not delay the layout report.
const RATES_TIMEOUT: Duration = Duration::from_secs(1);

/// The expected duration of rebalancing: at its pace so far, or else on an idle cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RebalanceEstimate {
    /// The time until the last node has finished; at least a second.
    pub duration: Duration,
    /// The name of that node.
    pub node: String,
    /// That node's rate limit, if it has one.
    pub bytes_per_second: Option<u64>,
    /// What that node is doing or waiting for, if the estimate follows real progress.
    pub held_up_by: Option<String>,
}

impl RebalanceEstimate {
    /// Returns `None` if no data needs to move, or the nodes do not report their rates in time.
    pub(super) async fn ask(
        client: &Client,
        layout: &Layout,
        forecast: Option<v1::MoveForecast>,
    ) -> Option<Self> {
        if layout.moves.is_empty() {
            return None;
        }
        let request = client.repair(RepairOptions::default());
        let nodes = tokio::time::timeout(RATES_TIMEOUT, request).await.ok()?.ok()?.nodes;
        let rate = |it: &NodeRepair| {
            [it.transfer_bytes_per_second, it.bytes_per_second].into_iter().find(|rate| *rate > 0)
        };
        let rate_of = |name: &str| nodes.iter().find(|node| node.name == name).and_then(rate);
        let Some(forecast) = forecast else { return Self::new(layout, rate_of) };
        Some(Self {
            duration: Duration::from_millis(forecast.remaining_ms.max(1000)),
            bytes_per_second: rate_of(&forecast.node),
            node: forecast.node,
            held_up_by: Some(forecast.held_up_by),
        })
    }

    /// Estimates from each node's rate limit in bytes per second, which `rate_of` looks up by name;
    /// `None` or 0 means unlimited. Returns `None` if no replica needs to be fetched.
    pub fn new(layout: &Layout, rate_of: impl Fn(&str) -> Option<u64>) -> Option<Self> {
        let mut coming: BTreeMap<&str, u64> = BTreeMap::new();
        for node in layout.moves.iter().filter_map(|it| it.to.as_deref()) {
            *coming.entry(node).or_default() += 1;
        }
        let replica_bytes = layout.bytes.checked_div(coming.values().sum())?;
        let estimate = |(node, replicas): (&str, u64)| {
            let (bytes, rate) = (replicas * replica_bytes, rate_of(node).filter(|rate| *rate > 0));
            let ms = bytes.saturating_mul(1000) / rate.unwrap_or(TYPICAL_RATE);
            Self {
                duration: Duration::from_millis(ms.max(1000)),
                node: node.to_owned(),
                bytes_per_second: rate,
                held_up_by: None,
            }
        };
        coming.into_iter().map(estimate).max_by_key(|estimate| estimate.duration)
    }
}
