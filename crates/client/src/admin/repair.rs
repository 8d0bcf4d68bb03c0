//! The state of anti-entropy repair. Only a member knows its own progress, so every member is
//! queried.

pub(crate) mod history;

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_wire::v1;
use kvorum_wire::v1::maintenance_client::MaintenanceClient;
use tokio::time::{Instant, timeout_at};

use crate::admin::calls;
use crate::admin::members::route::MemberRoute;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error, Unanswered};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Actions for the members to take, besides reporting their progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RepairOptions {
    /// Start comparing all partitions with all other replicas now.
    pub begin: bool,
    /// Set each node's repair rate, in bytes read and fetched per second, until it restarts. 0 uses
    /// the capacity that requests leave free.
    pub bytes_per_second: Option<u64>,
    /// Set each node's transfer rate for rebalancing, in the same way.
    pub transfer_bytes_per_second: Option<u64>,
}

/// The anti-entropy state of all members.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Repairs {
    /// The members that responded, in the order of [`Status::members`](crate::Status::members).
    pub nodes: Vec<NodeRepair>,
    /// The members that did not respond, in the same order.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "field::names"))]
    pub unanswered: Vec<Unanswered>,
}

/// The anti-entropy state of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct NodeRepair {
    /// The member's name.
    pub name: String,
    /// Whether [`Self::waiting`] includes all requested comparisons. This becomes true shortly
    /// after a repair starts.
    pub counted: bool,
    /// The number of pending comparisons, each of one partition with one other node.
    pub waiting: u64,
    /// The number of completed comparisons.
    pub compared: u64,
    /// The number of keys fetched since the node started.
    pub keys: u64,
    /// The bytes read and fetched for repair.
    pub bytes: u64,
    /// The repair rate limit in bytes per second; 0 uses the capacity that requests leave free.
    pub bytes_per_second: u64,
    /// The transfer rate limit for rebalancing, with the same meaning.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub transfer_bytes_per_second: u64,
    /// The memory used by Merkle trees, in bytes.
    pub tree_bytes: u64,
    /// The sync state of each of the member's partitions with each other replica.
    #[cfg_attr(feature = "serde", serde(rename = "partitions"))]
    pub agreements: Vec<Agreement>,
}

/// The sync state of one partition between a node and one other replica.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Agreement {
    /// The partition.
    pub partition: u32,
    /// The name of the other node.
    #[cfg_attr(feature = "serde", serde(rename = "with"))]
    pub node: String,
    /// How long the node has been in sync with the other replica, that is, missing none of its
    /// writes. `None` if it is missing some, or they have not been compared yet.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "in_step_for_ms", serialize_with = "field::optional_millis")
    )]
    pub in_step_for: Option<Duration>,
    /// The time since the last comparison; `None` if there was none.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "compared_ms_ago", serialize_with = "field::optional_millis")
    )]
    pub compared_ago: Option<Duration>,
}

/// How many of a node's partitions are in sync with all other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncSummary {
    /// The number of partitions that are in sync.
    pub in_sync: usize,
    /// The number of partitions that the node shares with others.
    pub partitions: usize,
    /// The shortest time for which one of them has been in sync.
    pub in_sync_for: Option<Duration>,
}

impl NodeRepair {
    /// Summarises [`NodeRepair::agreements`] by partition.
    #[must_use]
    pub fn sync_summary(&self) -> SyncSummary {
        let mut partitions: BTreeMap<u32, Option<Duration>> = BTreeMap::new();
        for agreement in &self.agreements {
            // `None` sorts first, so one differing replica makes the partition differ.
            let shortest = partitions.entry(agreement.partition).or_insert(agreement.in_step_for);
            *shortest = agreement.in_step_for.min(*shortest);
        }
        let in_sync = partitions.values().flatten();
        SyncSummary {
            in_sync: in_sync.clone().count(),
            partitions: partitions.len(),
            in_sync_for: in_sync.min().copied(),
        }
    }
}

impl Client {
    /// Returns the anti-entropy state of every member that has not left. Repair runs continuously;
    /// `options` can start a full comparison now, or change the rate limits.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status), if the member list cannot be fetched. An
    /// unresponsive member is not an error, and is listed in [`Repairs::unanswered`].
    pub async fn repair(&self, options: RepairOptions) -> Result<Repairs, Error> {
        let deadline = Instant::now() + self.core().config.timeout;
        let ask = |_, member| ask(member, options, deadline);
        let (nodes, unanswered) = self.ask_each(self.present().await?, ask).await?;
        Ok(Repairs { nodes, unanswered })
    }

    /// Waits until no responding member has comparisons pending. `progress` gets each unfinished
    /// state, starting with `repairs`.
    ///
    /// # Errors
    /// As [`Client::repair`].
    pub async fn wait_for_repair(
        &self,
        mut repairs: Repairs,
        mut progress: impl FnMut(&Repairs),
    ) -> Result<Repairs, Error> {
        while repairs.nodes.iter().any(|node| !node.counted || node.waiting > 0) {
            progress(&repairs);
            tokio::time::sleep(POLL_INTERVAL).await;
            repairs = self.repair(RepairOptions::default()).await?;
        }
        Ok(repairs)
    }
}

/// Sends the repair request to one member.
async fn ask(
    member: MemberRoute,
    options: RepairOptions,
    deadline: Instant,
) -> Result<NodeRepair, Error> {
    let RepairOptions { begin, bytes_per_second, transfer_bytes_per_second } = options;
    let request = v1::RepairRequest { begin, bytes_per_second, transfer_bytes_per_second };
    let (node, channel) = member.connect(deadline).await?;
    let wait = deadline.saturating_duration_since(Instant::now());
    let response = timeout_at(deadline, MaintenanceClient::new(channel).repair(request)).await;
    let response = calls::convert_result(&node, wait, response)?;
    calls::expect_name(&node, &member.name, &response.name)?;
    Ok(NodeRepair {
        name: response.name,
        counted: response.counted,
        waiting: response.waiting,
        compared: response.compared,
        keys: response.keys,
        bytes: response.bytes,
        bytes_per_second: response.bytes_per_second,
        transfer_bytes_per_second: response.transfer_bytes_per_second,
        tree_bytes: response.tree_bytes,
        agreements: response.agreements.into_iter().map(Agreement::from).collect(),
    })
}

impl From<v1::PartitionAgreement> for Agreement {
    fn from(it: v1::PartitionAgreement) -> Agreement {
        Agreement {
            partition: it.partition,
            node: it.node,
            in_step_for: it.for_ms.map(Duration::from_millis),
            compared_ago: it.compared_ms.map(Duration::from_millis),
        }
    }
}
