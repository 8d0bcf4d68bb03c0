//! Owns who holds the data, as operators see and change it.

pub(crate) mod estimate;
mod legacy;
pub(crate) mod rebalance;

use core::time::Duration;

use kvorum_wire::v1;
use kvorum_wire::v1::cluster_client::ClusterClient;

use crate::admin::calls;
use crate::admin::change::change;
use crate::transport::channel::Channel;
use crate::{Client, ClusterMember, ClusterState, Error, RepairOptions, Unanswered};

/// The peer protocol from which on nodes can be kept out, and the transfer rate is cluster state.
const EXTENDED_LAYOUT_PROTOCOL: u32 = 8;

/// Who holds the data, and what is on its way from one node to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// Rises when other nodes hold something.
    pub epoch: u64,
    /// How many partitions there are.
    pub partitions: u32,
    /// Replicas per data centre, as `--replication` takes it.
    pub replication: String,
    /// The nodes that hold data or are to, by name.
    pub nodes: Vec<LayoutNode>,
    /// What is to move until everything is where it is wanted.
    pub moves: Vec<ReplicaMove>,
    /// About how many bytes that is.
    pub bytes: u64,
    /// What an operator should know of it, in sentences.
    pub warnings: Vec<String>,
    /// The name of the node that told.
    pub answered_by: String,
}

/// One node in a [`Layout`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayoutNode {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Its data centre.
    pub dc: String,
    /// Its rack.
    pub rack: String,
    /// Its share relative to the others'.
    pub weight: u32,
    /// As in [`Member::state`](crate::Member::state), or `removed`.
    pub state: String,
    /// How many replicas it holds.
    pub partitions: u32,
    /// How many it is to hold in the end.
    pub wanted: u32,
}

/// A replica that is to go from one node to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaMove {
    /// Of this partition.
    pub partition: u32,
    /// Who hands it on; none where there is to be one replica more.
    pub from: Option<String>,
    /// Who gets it; none where there is to be one less.
    pub to: Option<String>,
    /// Whether it is under way. The others of its partition follow.
    pub begun: bool,
}

/// A change of who holds data. Nodes go by their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeChange {
    /// A node that is up takes its share.
    Add {
        /// The node.
        name: String,
        /// Its share relative to the others', if not as it was started.
        weight: Option<u32>,
    },
    /// Nodes hand on what they hold.
    Leave {
        /// The nodes.
        names: Vec<String>,
        /// Even if too few are left in a data centre for as many replicas as there are.
        force: bool,
    },
    /// A node that is down is lost for good: nobody waits for it, and others take its places.
    Remove {
        /// The node.
        name: String,
        /// Even if nobody else holds some partitions: these begin empty.
        force: bool,
    },
    /// One node takes all places of another one, which may be lost.
    Replace {
        /// Who has them.
        old: String,
        /// Who gets them.
        new: String,
    },
    /// A node stands elsewhere, or takes another share. What is absent stays as it is.
    Set {
        /// The node.
        name: String,
        /// Its share relative to the others'.
        weight: Option<u32>,
        /// Its data centre.
        dc: Option<String>,
        /// Its rack.
        rack: Option<String>,
    },
    /// Each data centre keeps so many replicas, as `--replication` takes it.
    Replicate(String),
}

/// Options of a [`NodeChange`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeChangeOptions {
    force: bool,
    keep_out: bool,
}

impl NodeChangeOptions {
    /// Neither forced nor keeping nodes out.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies the change even if it reduces the number or the spread of replicas.
    #[must_use]
    pub fn force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// With [`NodeChange::Leave`]: the nodes do not rejoin after a restart until they are added.
    #[must_use]
    pub fn keep_out(self, keep_out: bool) -> Self {
        Self { keep_out, ..self }
    }
}

impl Client {
    /// Who holds the data, as one of the endpoints knows it.
    ///
    /// # Errors
    /// As [`Client::status`].
    pub async fn layout(&self) -> Result<Layout, Error> {
        let core = self.core();
        calls::layout(&core.routes, core.config.timeout).await.map(Layout::from)
    }

    /// Changes who holds the data. It returns when the nodes have agreed on that; the data then
    /// moves by itself, while requests go on. Several changes may be under way at once.
    ///
    /// # Errors
    /// As [`Client::create_keyspace`]; [`Error::Invalid`] if the change would reduce the number or
    /// the spread of replicas. [`Client::change_nodes_with`] can force it.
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
        self.ask_for_nodes(change, options, false).await
    }

    /// What would follow on such a change. Nothing is changed.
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
        self.ask_for_nodes(change, options, true).await
    }

    /// Limits the bytes that each node fetches per second while rebalancing; 0 uses the capacity
    /// that requests leave. The rate is stored in the cluster state.
    ///
    /// Until a rolling upgrade from peer protocol 7 is complete, only the running nodes get the
    /// rate. The members that did not get it are returned then.
    ///
    /// # Errors
    /// As [`Client::create_keyspace`].
    pub async fn set_transfer_rate(&self, bytes_per_second: u64) -> Result<Vec<Unanswered>, Error> {
        if !has_extended_layout(&self.cluster_state().await?) {
            let transfer_bytes_per_second = Some(bytes_per_second);
            let options = RepairOptions { transfer_bytes_per_second, ..RepairOptions::default() };
            return Ok(self.repair(options).await?.unanswered);
        }
        let change = Some(v1::change_nodes_request::Change::TransferRate(bytes_per_second));
        self.change_layout(v1::ChangeNodesRequest { change, ..Default::default() }).await?;
        Ok(Vec::new())
    }

    async fn ask_for_nodes(
        &self,
        change: NodeChange,
        NodeChangeOptions { force, keep_out }: NodeChangeOptions,
        plan: bool,
    ) -> Result<Layout, Error> {
        if keep_out {
            // An old node would ignore the option.
            let state = self.cluster_state().await?;
            if !has_extended_layout(&state) {
                let message = format!(
                    "keeping nodes out needs peer protocol {EXTENDED_LAYOUT_PROTOCOL}: upgrade all \
                     nodes first; `kvctl cluster show` lists their protocols"
                );
                return Err(Error::Invalid { endpoint: state.answered_by, message });
            }
        }
        let change = Some(to_wire(change, keep_out));
        self.change_layout(v1::ChangeNodesRequest { change, plan, force, timeout_ms: 0 }).await
    }

    async fn change_layout(&self, request: v1::ChangeNodesRequest) -> Result<Layout, Error> {
        let core = self.core();
        let timeout: Duration = core.config.timeout;
        let call = async |mut node: ClusterClient<Channel>, timeout_ms| {
            node.change_nodes(v1::ChangeNodesRequest { timeout_ms, ..request.clone() }).await
        };
        change(&core.routes, timeout, ClusterClient::new, call).await.map(Layout::from)
    }
}

/// Whether the cluster uses the protocol, or will for the next change because all members speak it.
fn has_extended_layout(state: &ClusterState) -> bool {
    let speaks_it = |member: &ClusterMember| member.protocol >= Some(EXTENDED_LAYOUT_PROTOCOL);
    state.protocol >= EXTENDED_LAYOUT_PROTOCOL || state.members.iter().all(speaks_it)
}

fn to_wire(change: NodeChange, keep_out: bool) -> v1::change_nodes_request::Change {
    use v1::change_nodes_request::Change;
    match change {
        NodeChange::Add { name, weight } => Change::Add(v1::AddNode { name, weight }),
        NodeChange::Leave { names, force } => {
            Change::Leave(v1::LeaveNodes { names, force, keep_out })
        }
        NodeChange::Remove { name, force } => Change::Remove(v1::RemoveNode { name, force }),
        NodeChange::Replace { old, new } => Change::Replace(v1::ReplaceNode { old, new }),
        NodeChange::Set { name, weight, dc, rack } => {
            Change::Set(v1::SetNode { name, weight, dc, rack })
        }
        NodeChange::Replicate(replication) => Change::Replication(replication),
    }
}

impl From<v1::ShowLayoutResponse> for Layout {
    fn from(told: v1::ShowLayoutResponse) -> Self {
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
            epoch: told.epoch,
            partitions: told.partitions,
            replication: told.replication,
            nodes: told.nodes.into_iter().map(node).collect(),
            moves: told.moves.into_iter().map(one).collect(),
            bytes: told.bytes,
            warnings: told.warnings,
            answered_by: told.answered_by,
        }
    }
}
