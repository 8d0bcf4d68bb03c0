//! Owns who holds the data, as operators see and change it.

use core::time::Duration;

use kvorum_wire::v1;
use kvorum_wire::v1::cluster_client::ClusterClient;

use crate::change::change;
use crate::channel::Channel;
use crate::{Client, Error, admin};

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

impl Client {
    /// Who holds the data, as one of the endpoints knows it.
    ///
    /// # Errors
    /// As [`Client::status`].
    pub async fn layout(&self) -> Result<Layout, Error> {
        let core = self.core();
        admin::layout(&core.routes, core.config.timeout).await.map(Layout::from)
    }

    /// Changes who holds the data. It returns when the nodes have agreed on that; the data then
    /// moves by itself, while requests go on. Several changes may be under way at once.
    ///
    /// # Errors
    /// As [`Client::create_keyspace`].
    pub async fn change_nodes(&self, change: NodeChange) -> Result<Layout, Error> {
        self.ask_for_nodes(change, false).await
    }

    /// What would follow on such a change. Nothing is changed.
    ///
    /// # Errors
    /// As [`Client::change_nodes`].
    pub async fn plan_nodes(&self, change: NodeChange) -> Result<Layout, Error> {
        self.ask_for_nodes(change, true).await
    }

    async fn ask_for_nodes(&self, wanted: NodeChange, plan: bool) -> Result<Layout, Error> {
        let (core, wanted) = (self.core(), to_wire(wanted));
        let timeout: Duration = core.config.timeout;
        let call = async |mut node: ClusterClient<Channel>, timeout_ms| {
            let change = Some(wanted.clone());
            node.change_nodes(v1::ChangeNodesRequest { change, plan, timeout_ms }).await
        };
        change(&core.routes, timeout, ClusterClient::new, call).await.map(Layout::from)
    }
}

fn to_wire(change: NodeChange) -> v1::change_nodes_request::Change {
    use v1::change_nodes_request::Change;
    match change {
        NodeChange::Add { name, weight } => Change::Add(v1::AddNode { name, weight }),
        NodeChange::Leave { names, force } => Change::Leave(v1::LeaveNodes { names, force }),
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
