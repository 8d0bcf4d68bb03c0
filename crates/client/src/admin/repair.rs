//! Owns what operators are told of repair: what each member has compared with other replicas. Only
//! a member itself knows, so every one is asked.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_wire::v1;
use tokio::time::Instant;

use crate::admin::calls;
use crate::routing::node::Node;
use crate::{Client, Error, Unanswered};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What the members are asked to do beside telling how far they are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RepairOptions {
    /// Compare everything with all other replicas now.
    pub begin: bool,
    /// What each reads and fetches in a second from now on, until it is started again; 0: as much
    /// as requests leave room for.
    pub bytes_per_second: Option<u64>,
    /// The same for partitions that come to it when nodes come and go.
    pub transfer_bytes_per_second: Option<u64>,
}

/// What the members have compared with each other.
#[derive(Debug, Clone)]
pub struct Repairs {
    /// The members that told, in the order of [`Status::members`](crate::Status::members).
    pub nodes: Vec<NodeRepair>,
    /// Those that did not, in the same order.
    pub unanswered: Vec<Unanswered>,
}

/// What one member has compared with others, and fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRepair {
    /// Its name.
    pub name: String,
    /// Whether all that it was asked to compare is counted in [`Self::waiting`]. It is a moment
    /// later.
    pub counted: bool,
    /// How many comparisons of a partition with another node are to be made.
    pub waiting: u64,
    /// How many were made.
    pub compared: u64,
    /// How many keys it has fetched since it was started.
    pub keys: u64,
    /// What it has read and fetched for that.
    pub bytes: u64,
    /// What it reads and fetches in a second; 0: as much as requests leave room for.
    pub bytes_per_second: u64,
    /// The same for partitions that come to it.
    pub transfer_bytes_per_second: u64,
    /// The memory by which it compares.
    pub tree_bytes: u64,
    /// Each of its partitions, with each other replica.
    pub agreements: Vec<Agreement>,
}

/// A partition of a node beside that of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agreement {
    /// The partition.
    pub partition: u32,
    /// The name of the other node.
    pub node: String,
    /// For how long the node has lacked nothing of it; none if it does, or if they were not
    /// compared yet.
    pub in_step_for: Option<Duration>,
    /// How long ago they were compared; none if never.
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
    /// What each member has compared with other replicas. All do so all the time; they can be asked
    /// to compare everything now, and to do it faster or slower. Every member that one of the
    /// endpoints lists and that has not left is asked.
    ///
    /// # Errors
    /// As [`Client::status`], when there is no list of members. That a member does not answer is no
    /// error but said in [`Repairs::unanswered`].
    pub async fn repair(&self, options: RepairOptions) -> Result<Repairs, Error> {
        let deadline = Instant::now() + self.core().config.timeout;
        let ask =
            |_, node: Arc<Node>, name| async move { ask(&node, name, options, deadline).await };
        let (nodes, unanswered) = self.ask_each(self.present().await?, ask).await;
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

/// What the member of this name tells.
async fn ask(
    node: &Node,
    asked: String,
    options: RepairOptions,
    deadline: Instant,
) -> Result<NodeRepair, Error> {
    let RepairOptions { begin, bytes_per_second, transfer_bytes_per_second } = options;
    let request = v1::RepairRequest { begin, bytes_per_second, transfer_bytes_per_second };
    let told = calls::repair(node, request, deadline).await?;
    calls::expect_name(node, &asked, &told.name)?;
    Ok(NodeRepair {
        name: told.name,
        counted: told.counted,
        waiting: told.waiting,
        compared: told.compared,
        keys: told.keys,
        bytes: told.bytes,
        bytes_per_second: told.bytes_per_second,
        transfer_bytes_per_second: told.transfer_bytes_per_second,
        tree_bytes: told.tree_bytes,
        agreements: told.agreements.into_iter().map(Agreement::from).collect(),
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
