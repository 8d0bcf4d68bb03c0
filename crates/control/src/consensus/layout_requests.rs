//! Layout changes requested by operators: resolves node names, applies the safety check, and
//! records which nodes must stay out afterwards. Automatic joins are in `joining.rs`.

use core::fmt;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{
    ChangeId, Cluster, ExclusionReason, Layout, LayoutChange, LayoutError, LayoutMember,
    TransferRate,
};
use kvorum_record::NodeId;
use kvorum_ring::Replication;

use crate::membership::candidate;
use crate::topology::Topology;
use crate::{ChangeError, ChangeErrorKind};

/// An operator's change to the nodes that hold data.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeChange {
    /// Adds a node, which takes over its share of the partitions.
    Add {
        /// The node's name.
        name: Arc<str>,
        /// Overrides the weight that the node was started with.
        weight: Option<u32>,
    },
    /// Decommissions nodes: they hand off their replicas.
    Leave {
        /// The nodes' names.
        names: Vec<Arc<str>>,
        /// Proceeds even if a data centre is left with fewer nodes than its replication factor.
        is_forced: bool,
    },
    /// Removes a permanently lost node.
    Remove {
        /// The node's name.
        name: Arc<str>,
        /// Proceeds even if the node has the only complete replica of some partitions.
        is_forced: bool,
    },
    /// Removes several permanently lost nodes: all of them, or none.
    RemoveMany {
        /// The nodes.
        nodes: LostNodes,
        /// Proceeds even if they have the only complete replicas of some partitions.
        is_forced: bool,
    },
    /// Moves all replicas of one node to another.
    Replace {
        /// The name of the node to replace.
        old: Arc<str>,
        /// The name of the replacement.
        new: Arc<str>,
    },
    /// Changes a node's weight or location.
    Set {
        /// The node's name.
        name: Arc<str>,
        /// The new weight.
        weight: Option<u32>,
        /// The new data centre.
        dc: Option<Arc<str>>,
        /// The new rack.
        rack: Option<Arc<str>>,
    },
    /// Changes the replication factors.
    Replicate(Replication),
}

/// The nodes of a [`NodeChange::RemoveMany`].
#[derive(Clone, Debug, PartialEq)]
pub enum LostNodes {
    /// The members with these names.
    Named(Vec<Arc<str>>),
    /// All members in a rack.
    Rack {
        /// The rack.
        rack: Arc<str>,
        /// Its data centre, which is needed if several have a rack of that name.
        dc: Option<Arc<str>>,
    },
}

impl fmt::Display for LostNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(names) => f.write_str(&names.join(" ")),
            Self::Rack { rack, dc: None } => write!(f, "rack {rack}"),
            Self::Rack { rack, dc: Some(dc) } => write!(f, "rack {rack} in {dc}"),
        }
    }
}

/// An operator's request to change the layout, with its options. See
/// [`ControlInput::propose`](crate::ControlInput::propose).
#[derive(Clone, Debug, PartialEq)]
pub struct LayoutRequest {
    action: Action,
    force: bool,
    keep_out: bool,
    is_loss_confirmed: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Action {
    Nodes(NodeChange),
    TransferRate(u64),
    LeadingCentre(Option<Arc<str>>),
    AcceptDataLoss,
}

impl From<NodeChange> for LayoutRequest {
    fn from(change: NodeChange) -> Self {
        let force = matches!(change, NodeChange::Leave { is_forced: true, .. });
        Self { force, ..Self::new(Action::Nodes(change)) }
    }
}

impl LayoutRequest {
    fn new(action: Action) -> Self {
        Self { action, force: false, keep_out: false, is_loss_confirmed: false }
    }

    /// Limits the bytes that each node fetches per second while rebalancing; 0 means automatic.
    #[must_use]
    pub fn transfer_rate(bytes_per_second: u64) -> Self {
        Self::new(Action::TransferRate(bytes_per_second))
    }

    /// Names the data centre whose replicas should lead; `None` spreads the leaders over all.
    #[must_use]
    pub fn leading_centre(dc: Option<Arc<str>>) -> Self {
        Self::new(Action::LeadingCentre(dc))
    }

    /// Lets the partitions that have no complete copy go on with the keys that are left.
    #[must_use]
    pub fn accept_data_loss() -> Self {
        Self::new(Action::AcceptDataLoss)
    }

    /// Applies the change even if it reduces the number or the spread of replicas, or abandons
    /// copies of journals that a node has set aside.
    #[must_use]
    pub fn forced(self) -> Self {
        Self { force: true, ..self }
    }

    /// With [`NodeChange::Leave`]: the nodes do not rejoin after a restart until they are added.
    #[must_use]
    pub fn keeping_out(self) -> Self {
        Self { keep_out: true, ..self }
    }

    /// With [`NodeChange::Replace`]: if the old node is down, it is removed as lost. Otherwise the
    /// request is refused then.
    #[must_use]
    pub fn confirming_loss(self) -> Self {
        Self { is_loss_confirmed: true, ..self }
    }

    pub(super) fn is_removal(&self) -> bool {
        matches!(
            self.action,
            Action::Nodes(NodeChange::Remove { .. } | NodeChange::RemoveMany { .. })
        )
    }
}

impl fmt::Display for LayoutRequest {
    /// A summary for logs, such as `remove n3 (forced)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.action {
            Action::TransferRate(bytes) => write!(f, "transfer rate {bytes}"),
            Action::LeadingCentre(dc) => write!(f, "leaders {}", dc.as_deref().unwrap_or("any")),
            Action::AcceptDataLoss => write!(f, "accept data loss"),
            Action::Nodes(NodeChange::Add { name, .. }) => write!(f, "add {name}"),
            Action::Nodes(NodeChange::Leave { names, .. }) => {
                write!(f, "leave {}", names.join(" "))
            }
            Action::Nodes(NodeChange::Remove { name, .. }) => write!(f, "remove {name}"),
            Action::Nodes(NodeChange::RemoveMany { nodes, .. }) => write!(f, "remove {nodes}"),
            Action::Nodes(NodeChange::Replace { old, new }) => write!(f, "replace {old} {new}"),
            Action::Nodes(NodeChange::Set { name, .. }) => write!(f, "set {name}"),
            Action::Nodes(NodeChange::Replicate(factors)) => write!(f, "replicate {factors}"),
        }?;
        f.write_str(if self.force { " (forced)" } else { "" })
    }
}

impl From<LayoutError> for ChangeError {
    fn from(error: LayoutError) -> Self {
        let kind = match error {
            LayoutError::NameTaken { .. } => ChangeErrorKind::Exists,
            LayoutError::LastReplica { .. }
            | LayoutError::LastReplicas { .. }
            | LayoutError::Keyspace { .. }
            | LayoutError::Unsafe { .. } => ChangeErrorKind::Refused,
            LayoutError::Ring(kvorum_ring::Error::NoHolder) => {
                let message = "no other node can hold the data; add a node first".to_owned();
                return Self { kind: ChangeErrorKind::Refused, message };
            }
            _ => ChangeErrorKind::Invalid,
        };
        Self { kind, message: error.to_string() }
    }
}

/// The layout that a request would produce, for a dry run.
pub(crate) fn plan_layout(
    topo: Topology<'_>,
    request: &LayoutRequest,
) -> Result<Arc<Layout>, ChangeError> {
    let current =
        topo.current().filter(|current| current.layout.is_some()).ok_or_else(no_layout)?;
    let id = ChangeId { node: topo.me, ticket: 0 };
    with_request(topo, current, id, request)?.layout.ok_or_else(no_layout)
}

/// The next state, with the request applied.
pub(crate) fn with_request(
    topo: Topology<'_>,
    current: &Cluster,
    id: ChangeId,
    request: &LayoutRequest,
) -> Result<Cluster, ChangeError> {
    let change = match &request.action {
        Action::LeadingCentre(dc) => return with_leading_centre(current, id, dc.clone()),
        Action::AcceptDataLoss => {
            return Ok(current.with_layout(id, |layout, now| Ok(layout.with_loss_accepted(now)))?);
        }
        Action::TransferRate(rate) => {
            return Ok(current.with_layout(id, |layout, version| {
                let rate = TransferRate::new(*rate, version.0);
                Ok(layout.clone().with_transfer_rate(Some(rate)))
            })?);
        }
        Action::Nodes(change) => resolve(topo, current, change)?,
    };
    check_for_loss(topo, current, request, &change)?;
    let (excluded, reason) = match &change {
        LayoutChange::Leave(nodes) if request.keep_out => (&nodes[..], ExclusionReason::KeptOut),
        LayoutChange::Remove { node, .. }
        | LayoutChange::Replace { old: node, is_lost: true, .. } => {
            (core::slice::from_ref(node), ExclusionReason::Lost)
        }
        LayoutChange::RemoveMany { nodes, .. } => (&nodes[..], ExclusionReason::Lost),
        _ => (&[][..], ExclusionReason::Lost),
    };
    Ok(current.with_layout(id, |before, version| {
        let next = match request.force {
            true => before.changed(&change, version)?,
            false => before.safely_changed(&change, version)?,
        };
        Ok(excluded.iter().fold(next, |next, node| next.excluding(before, *node, reason)))
    })?)
}

/// Refuses a change that may lose acknowledged writes, unless the request names that loss.
fn check_for_loss(
    topo: Topology<'_>,
    current: &Cluster,
    request: &LayoutRequest,
    change: &LayoutChange,
) -> Result<(), ChangeError> {
    let departing = match change {
        LayoutChange::Leave(nodes) => &nodes[..],
        LayoutChange::Replace { old: node, .. }
        | LayoutChange::Set { node, weight: Some(0), .. } => core::slice::from_ref(node),
        _ => return Ok(()),
    };
    let is_lost = matches!(change, LayoutChange::Replace { is_lost: true, .. });
    for member in current.members().iter().filter(|member| departing.contains(&member.id)) {
        let name = &member.name;
        // The node may merely be restarting, and the operator may take it to be up.
        if is_lost && !request.is_loss_confirmed {
            return Err(ChangeError::refused(format!(
                "{name} is down and cannot hand off its data: start it, or pass --lost to give up \
                 the writes that only it has"
            )));
        }
        // Such copies belong to no partition, so nothing hands them off.
        let has_copies =
            topo.members.histories(member.id).is_some_and(|copies| copies.set_aside > 0);
        if has_copies && !is_lost && !request.force {
            return Err(ChangeError::refused(format!(
                "{name} has set aside copies of journals, which do not move, and may hold writes \
                 that no other node has: export and drop them (`kvctl history list`), or pass \
                 --force"
            )));
        }
    }
    Ok(())
}

fn with_leading_centre(
    current: &Cluster,
    id: ChangeId,
    dc: Option<Arc<str>>,
) -> Result<Cluster, ChangeError> {
    let layout = current.layout.as_ref().ok_or_else(no_layout)?;
    let mut centres = Vec::from_iter(layout.centres());
    centres.retain(|centre| layout.uses_centre(centre));
    if let Some(dc) = dc.as_deref().filter(|dc| !centres.contains(dc)) {
        return Err(ChangeError::refused(format!(
            "no data centre called {dc} holds replicas: name one of {}, or `any`",
            centres.join(", ")
        )));
    }
    Ok(current.with_layout(id, |layout, _| Ok(layout.clone().with_leading_centre(dc)))?)
}

fn no_layout() -> ChangeError {
    ChangeError::refused("the cluster is not bootstrapped yet".to_owned())
}

/// Resolves node names to ids, and checks the change against the current membership.
///
/// # Errors
/// Fails if a node is unknown, or in the wrong state for the change.
fn resolve(
    topo: Topology<'_>,
    current: &Cluster,
    change: &NodeChange,
) -> Result<LayoutChange, ChangeError> {
    Ok(match change {
        NodeChange::Add { name, weight } => {
            let mut member = resolve_live_node(topo, current, name)?;
            member.weight = weight.unwrap_or(member.weight.max(1));
            LayoutChange::Add(vec![member])
        }
        NodeChange::Leave { names, .. } => {
            let leavers = names.iter().map(|name| resolve_leaver(topo, current, name));
            LayoutChange::Leave(leavers.collect::<Result<_, _>>()?)
        }
        NodeChange::Remove { name, is_forced } => {
            LayoutChange::Remove { node: resolve_lost(topo, current, name)?, is_forced: *is_forced }
        }
        NodeChange::RemoveMany { nodes, is_forced } => {
            let names = lost_names(current, nodes)?.into_iter();
            let nodes = names.map(|name| resolve_lost(topo, current, name));
            let nodes = nodes.collect::<Result<_, _>>()?;
            LayoutChange::RemoveMany { nodes, is_forced: *is_forced }
        }
        NodeChange::Replace { old, new } => {
            let node = resolve_member(current, old)?;
            let mut member = resolve_live_node(topo, current, new)?;
            if member.id == node {
                return Err(ChangeError::refused(format!(
                    "{old} cannot replace itself: specify a new node, or see `kvctl node leave \
                     {old}`"
                )));
            }
            if current
                .members()
                .iter()
                .any(|layout_member| layout_member.id == member.id && layout_member.weight > 0)
            {
                return Err(ChangeError::refused(format!(
                    "{new} already has a share of the data: specify a node that was started with \
                     --join manual. To remove {old} without a replacement, see `kvctl node leave` \
                     and `kvctl node remove`"
                )));
            }
            let before = current.members().iter().find(|member| member.id == node);
            member.weight = before.map_or(member.weight, |before| before.weight).max(1);
            LayoutChange::Replace { old: node, is_lost: !topo.members.is_live(node), new: member }
        }
        NodeChange::Set { name, weight, dc, rack } => LayoutChange::Set {
            node: match weight {
                Some(0) => resolve_leaver(topo, current, name)?,
                _ => resolve_member(current, name)?,
            },
            weight: *weight,
            dc: dc.clone(),
            rack: rack.clone(),
        },
        NodeChange::Replicate(replication) => LayoutChange::Replicate(replication.clone()),
    })
}

/// Resolves a node to remove as lost. It must be down.
fn resolve_lost(topo: Topology<'_>, current: &Cluster, name: &str) -> Result<NodeId, ChangeError> {
    let node = resolve_member(current, name)?;
    if !topo.members.is_live(node) {
        return Ok(node);
    }
    let has_failed = topo.members.meta_of(&node).is_some_and(|meta| meta.store_failed);
    let remedy = match has_failed {
        true => "its store has failed; stop it, then repeat this command".to_owned(),
        false => format!("decommission it with `kvctl node leave {name}` instead"),
    };
    Err(ChangeError::refused(format!("{name} is up: {remedy}")))
}

/// The distinct names of the nodes to remove.
fn lost_names<'a>(
    current: &'a Cluster,
    nodes: &'a LostNodes,
) -> Result<BTreeSet<&'a str>, ChangeError> {
    let (rack, dc) = match nodes {
        LostNodes::Named(names) => return Ok(names.iter().map(|name| &**name).collect()),
        LostNodes::Rack { rack, dc } => (rack, dc),
    };
    let in_rack = current
        .members()
        .iter()
        .filter(|member| member.rack == *rack && dc.as_ref().is_none_or(|dc| member.dc == *dc));
    // Removed members count here, so that a repeated command cannot select another centre's rack.
    let centres: BTreeSet<&str> = in_rack.clone().map(|member| &*member.dc).collect();
    if centres.len() > 1 {
        return Err(ChangeError::refused(format!(
            "data centres {} each have a rack {rack}: choose one with --dc",
            Vec::from_iter(centres).join(", ")
        )));
    }
    let remaining = in_rack.filter(|member| !is_removed(current, member.id));
    let names: BTreeSet<&str> = remaining.map(|member| &*member.name).collect();
    if names.is_empty() {
        let message = format!("no node in {nodes} holds data; see `kvctl layout show`");
        return Err(ChangeError { kind: ChangeErrorKind::Missing, message });
    }
    Ok(names)
}

/// Resolves a node to decommission. It must be up to hand off its data.
fn resolve_leaver(
    topo: Topology<'_>,
    current: &Cluster,
    name: &str,
) -> Result<NodeId, ChangeError> {
    let node = resolve_member(current, name)?;
    if topo.members.is_live(node) {
        return Ok(node);
    }
    Err(ChangeError::refused(format!(
        "{name} is down and cannot hand off its data: start it, or see `kvctl node remove --lost`"
    )))
}

/// Resolves a live node to the layout member that it would become.
fn resolve_live_node(
    topo: Topology<'_>,
    current: &Cluster,
    name: &str,
) -> Result<LayoutMember, ChangeError> {
    let mut up = topo.members.iter().filter(|(member, meta)| {
        member.state().is_live() && meta.is_complete() && &*meta.name == name
    });
    let Some((member, meta)) = up.next() else {
        let message = format!(
            "no node called {name} is up: first start it with --seeds, and with --join manual if \
             it should not take data automatically"
        );
        return Err(ChangeError { kind: ChangeErrorKind::Missing, message });
    };
    if let Some((other, _)) = up.next() {
        return Err(ChangeError::refused(format!(
            "two nodes are called {name}, at {} and {}: restart one with another --name",
            member.address(),
            other.address()
        )));
    }
    // The layout's location wins: it may have been changed since the node was started.
    let layout_member =
        current.members().iter().find(|layout_member| layout_member.id == *member.id());
    let new = candidate(*member.id(), meta).member;
    Ok(layout_member.map_or(new.clone(), |layout_member| LayoutMember {
        weight: new.weight.max(layout_member.weight),
        ..layout_member.clone()
    }))
}

fn is_removed(current: &Cluster, node: NodeId) -> bool {
    current.layout.as_ref().is_some_and(|layout| layout.is_removed(node))
}

/// Resolves the name of a layout member.
fn resolve_member(current: &Cluster, name: &str) -> Result<NodeId, ChangeError> {
    let mut members = current.members().iter().filter(|member| !is_removed(current, member.id));
    let member = members.find(|member| &*member.name == name);
    member.map(|member| member.id).ok_or_else(|| {
        let message = format!("no node called {name} holds data; see `kvctl status`");
        ChangeError { kind: ChangeErrorKind::Missing, message }
    })
}
