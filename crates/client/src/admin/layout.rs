//! Inspecting and changing the layout: the placement of replicas on nodes.

pub(crate) mod estimate;
pub(crate) mod pools;
pub(crate) mod rebalance;
pub(crate) mod workload;

use core::time::Duration;

use kvorum_wire::v1;
use kvorum_wire::v1::cluster_client::ClusterClient;

use crate::admin::calls;
use crate::admin::change::change;
use crate::transport::channel::Channel;
use crate::{Client, Error, Pool};

/// The placement of replicas on nodes, and the pending moves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// The layout's version. Increases when replica placement changes.
    pub epoch: u64,
    /// The number of partitions with the cluster's replication. Each pool has as many.
    pub partitions: u32,
    /// The cluster's replication factor per data centre, in the syntax of `--replication`.
    pub replication: String,
    /// The keyspaces with their own replication. `nodes` and `moves` include their replicas.
    pub pools: Vec<Pool>,
    /// The nodes that hold data or are about to, sorted by name.
    pub nodes: Vec<LayoutNode>,
    /// The moves that remain until rebalancing is complete.
    pub moves: Vec<ReplicaMove>,
    /// The approximate total size of those moves, in bytes.
    pub bytes: u64,
    /// Human-readable warnings for operators.
    pub warnings: Vec<String>,
    /// The name of the node that responded.
    pub answered_by: String,
}

/// One node in a [`Layout`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct LayoutNode {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: String,
    /// The node's data centre.
    pub dc: String,
    /// The node's rack.
    pub rack: String,
    /// The node's share of the data, relative to other nodes.
    pub weight: u32,
    /// As in [`Member::state`](crate::Member::state), or `removed`.
    pub state: String,
    /// The number of replicas that the node holds now.
    pub partitions: u32,
    /// The target number of replicas, once rebalancing is complete.
    pub wanted: u32,
}

/// A pending move of one replica between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct ReplicaMove {
    /// The replica's partition.
    pub partition: u32,
    /// The source node; `None` if a replica is being added.
    pub from: Option<String>,
    /// The destination node; `None` if a replica is being removed.
    pub to: Option<String>,
    /// Whether the move has started. Other moves of the same partition follow it.
    pub begun: bool,
}

/// A change to the layout. Nodes are identified by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeChange {
    /// Adds a live node, which then receives its share of the data.
    Add {
        /// The node's name.
        name: String,
        /// The node's relative weight; `None` uses the weight it was started with.
        weight: Option<u32>,
    },
    /// Decommissions nodes: they hand off all their data.
    Leave {
        /// The nodes' names.
        names: Vec<String>,
        /// Proceed even if a data centre would have fewer nodes than its replication factor.
        force: bool,
    },
    /// Removes a node that is down and permanently lost. The cluster stops waiting for it, and
    /// rebuilds its replicas on other nodes.
    Remove {
        /// The node's name.
        name: String,
        /// Proceed even if some partitions have no other replica. They restart empty.
        force: bool,
    },
    /// Like [`NodeChange::Remove`], for several nodes: all of them are removed, or none.
    RemoveMany {
        /// The nodes' names.
        names: Vec<String>,
        /// Proceed even if some partitions have no other replica. They restart empty.
        force: bool,
    },
    /// Like [`NodeChange::RemoveMany`], for all nodes in a rack.
    RemoveRack {
        /// The rack.
        rack: String,
        /// Its data centre, which is needed if several have a rack of that name.
        dc: Option<String>,
        /// Proceed even if some partitions have no other replica. They restart empty.
        force: bool,
    },
    /// Moves all replicas of one node to another node. If the old one is down, this needs
    /// [`NodeChangeOptions::lost`].
    Replace {
        /// The name of the node to replace.
        old: String,
        /// The name of the replacement.
        new: String,
    },
    /// Changes a node's weight or location. Fields that are `None` stay unchanged.
    Set {
        /// The node's name.
        name: String,
        /// The new relative weight.
        weight: Option<u32>,
        /// The new data centre.
        dc: Option<String>,
        /// The new rack.
        rack: Option<String>,
    },
    /// Sets the replication factor per data centre, in the syntax of `--replication`.
    Replicate(String),
}

/// Options of a [`NodeChange`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeChangeOptions {
    force: bool,
    keep_out: bool,
    lost: bool,
}

impl NodeChangeOptions {
    /// Creates the default options, which are all off.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies the change even if it reduces the number or the spread of replicas, or abandons
    /// copies of journals that a node has set aside.
    #[must_use]
    pub fn force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// With [`NodeChange::Leave`]: the nodes do not rejoin after a restart until they are added.
    #[must_use]
    pub fn keep_out(self, keep_out: bool) -> Self {
        Self { keep_out, ..self }
    }

    /// With [`NodeChange::Replace`]: if the old node is down, it is removed, and the writes that
    /// only it has are lost.
    #[must_use]
    pub fn lost(self, lost: bool) -> Self {
        Self { lost, ..self }
    }
}

impl Client {
    /// Returns the layout, as known to one of the endpoints.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status).
    pub async fn layout(&self) -> Result<Layout, Error> {
        let core = self.core();
        calls::layout(&core.routes, core.config.timeout).await.map(Layout::from)
    }

    /// Changes the layout. Returns once the change is committed; rebalancing then runs in the
    /// background while the cluster serves requests. Several changes may be in progress
    /// concurrently.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace); [`Error::Invalid`] if the
    /// change would reduce the number or the spread of replicas. [`Client::change_nodes_with`] can
    /// force it.
    pub async fn change_nodes(&self, change: NodeChange) -> Result<Layout, Error> {
        self.change_nodes_with(change, NodeChangeOptions::new()).await
    }

    /// As [`Client::change_nodes`], with options.
    ///
    /// # Errors
    /// As [`Client::change_nodes`].
    pub async fn change_nodes_with(
        &self,
        change: NodeChange,
        options: NodeChangeOptions,
    ) -> Result<Layout, Error> {
        self.ask_for_nodes(change, options, false).await.map(Layout::from)
    }

    /// Returns the layout that a change would produce, without applying it.
    ///
    /// # Errors
    /// The same as for the change itself.
    pub async fn plan_nodes(&self, change: NodeChange) -> Result<Layout, Error> {
        self.plan_nodes_with(change, NodeChangeOptions::new()).await
    }

    /// As [`Client::plan_nodes`], with options.
    ///
    /// # Errors
    /// The same as for the change itself.
    pub async fn plan_nodes_with(
        &self,
        change: NodeChange,
        options: NodeChangeOptions,
    ) -> Result<Layout, Error> {
        self.ask_for_nodes(change, options, true).await.map(Layout::from)
    }

    /// Limits the bytes that each node fetches per second while rebalancing; 0 uses the capacity
    /// that requests leave free. The rate is stored in the cluster state.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace).
    pub async fn set_transfer_rate(&self, bytes_per_second: u64) -> Result<(), Error> {
        let change = Some(v1::change_nodes_request::Change::TransferRate(bytes_per_second));
        self.change_layout(v1::ChangeNodesRequest { change, ..Default::default() }).await?;
        Ok(())
    }

    /// Names the data centre whose replicas should lead; `None` spreads the leaders over all. That
    /// moves no data, and takes effect once no replica is moving or recovering.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace); [`Error::Invalid`] if that
    /// centre holds no replicas.
    pub async fn set_leading_centre(&self, dc: Option<&str>) -> Result<Layout, Error> {
        let dc = dc.unwrap_or_default().to_owned();
        let change = Some(v1::change_nodes_request::Change::LeadingCentre(dc));
        let request = v1::ChangeNodesRequest { change, ..Default::default() };
        self.change_layout(request).await.map(Layout::from)
    }

    /// Lets the partitions that have no complete copy, after lost disks or corruption, go on with
    /// the keys that are left. So do the journals that a rollback has left with one side of a move
    /// or of a transaction. Until then they reject requests. It does nothing if there are none.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace).
    pub async fn accept_data_loss(&self) -> Result<(), Error> {
        let change = Some(v1::change_nodes_request::Change::AcceptDataLoss(true));
        self.change_layout(v1::ChangeNodesRequest { change, ..Default::default() }).await?;
        self.admin().accept_incomplete_journals().await
    }

    async fn ask_for_nodes(
        &self,
        change: NodeChange,
        NodeChangeOptions { force, keep_out, lost }: NodeChangeOptions,
        plan: bool,
    ) -> Result<v1::ShowLayoutResponse, Error> {
        let change = Some(to_wire(change, keep_out, lost));
        self.change_layout(v1::ChangeNodesRequest { change, plan, force, timeout_ms: 0 }).await
    }

    async fn change_layout(
        &self,
        request: v1::ChangeNodesRequest,
    ) -> Result<v1::ShowLayoutResponse, Error> {
        let core = self.core();
        let timeout: Duration = core.config.timeout;
        let call = async |mut node: ClusterClient<Channel>, timeout_ms| {
            node.change_nodes(v1::ChangeNodesRequest { timeout_ms, ..request.clone() }).await
        };
        change(&core.routes, timeout, ClusterClient::new, call).await
    }
}

fn to_wire(change: NodeChange, keep_out: bool, lost: bool) -> v1::change_nodes_request::Change {
    use v1::change_nodes_request::Change;
    match change {
        NodeChange::Add { name, weight } => Change::Add(v1::AddNode { name, weight }),
        NodeChange::Leave { names, force } => {
            Change::Leave(v1::LeaveNodes { names, force, keep_out })
        }
        NodeChange::Remove { name, force } => Change::Remove(v1::RemoveNode { name, force }),
        // Nodes of the last release know only this request, and reject the one for several.
        NodeChange::RemoveMany { mut names, force } if names.len() == 1 => {
            Change::Remove(v1::RemoveNode { name: names.remove(0), force })
        }
        NodeChange::RemoveMany { names, force } => {
            Change::RemoveMany(v1::RemoveNodes { names, rack: None, dc: None, force })
        }
        NodeChange::RemoveRack { rack, dc, force } => {
            Change::RemoveMany(v1::RemoveNodes { names: Vec::new(), rack: Some(rack), dc, force })
        }
        NodeChange::Replace { old, new } => Change::Replace(v1::ReplaceNode { old, new, lost }),
        NodeChange::Set { name, weight, dc, rack } => {
            Change::Set(v1::SetNode { name, weight, dc, rack })
        }
        NodeChange::Replicate(replication) => Change::Replication(replication),
    }
}

impl From<v1::ShowLayoutResponse> for Layout {
    fn from(response: v1::ShowLayoutResponse) -> Self {
        let node = |node: v1::LayoutNode| LayoutNode {
            name: node.name,
            id: node.id,
            dc: node.dc,
            rack: node.rack,
            weight: node.weight,
            state: node.state,
            partitions: node.partitions,
            wanted: node.wanted,
        };
        let name = |name: String| Some(name).filter(|name| !name.is_empty());
        let one = |it: v1::ReplicaMove| ReplicaMove {
            partition: it.partition,
            from: name(it.from_node),
            to: name(it.to_node),
            begun: it.begun,
        };
        Self {
            epoch: response.epoch,
            partitions: response.partitions,
            replication: response.replication,
            pools: response.pools.into_iter().map(Pool::from_wire).collect(),
            nodes: response.nodes.into_iter().map(node).collect(),
            moves: response.moves.into_iter().map(one).collect(),
            bytes: response.bytes,
            warnings: response.warnings,
            answered_by: response.answered_by,
        }
    }
}
