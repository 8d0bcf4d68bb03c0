//! Who holds the data, as operators see and change it: what the `Cluster` service tells of the
//! layout. What a change means, and who decides about it, is in `kvorum-node`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_node::control::{LayoutRequest, MemberStatus, NodeChange, Status as NodeStatus};
use kvorum_node::{Layout, NodeId};
use kvorum_ring::Replication;
use kvorum_wire::v1;
use tonic::Status;

use crate::config::is_name;
use crate::frontend::grpc::admin::keyspaces::{invalid, refused};
use crate::frontend::grpc::admin::{AdminService, layout};
use crate::runtime::control_loop::ControlEvent;

impl AdminService {
    pub(crate) async fn shown_layout(&self) -> Result<v1::ShowLayoutResponse, Status> {
        let view = self.snapshot.borrow().view.clone();
        self.told_layout(&Arc::new(layout(&view)?.clone())).await
    }

    pub(crate) async fn changed_nodes(
        &self,
        request: v1::ChangeNodesRequest,
    ) -> Result<v1::ShowLayoutResponse, Status> {
        let change = request_from_wire(request.change)?;
        let change = if request.force { change.forced() } else { change };
        if request.plan {
            let plan = |reply| ControlEvent::PlanNodes { change, reply };
            let planned = self.ask(plan).await?.map_err(refused)?;
            return self.told_layout(&planned).await;
        }
        let event = |timeout, reply| ControlEvent::ChangeNodes { change, timeout, reply };
        self.decide(event, request.timeout_ms).await?;
        self.shown_layout().await
    }

    async fn told_layout(&self, layout: &Arc<Layout>) -> Result<v1::ShowLayoutResponse, Status> {
        let status = self.ask(ControlEvent::Status).await?;
        let stalls = |reply| ControlEvent::Stalls { layout: Arc::clone(layout), reply };
        let stalls = self.ask(stalls).await?.into_iter().map(|stall| stall.message);
        let members: BTreeMap<NodeId, &MemberStatus> =
            status.members.iter().map(|member| (member.id, member)).collect();
        let name = |id: Option<NodeId>| {
            let placed = layout.members().iter().find(|member| Some(member.id) == id);
            placed.map(|member| member.name.to_string()).unwrap_or_default()
        };
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let nodes = layout.members().iter().map(|member| v1::LayoutNode {
            name: member.name.to_string(),
            id: member.id.to_string(),
            dc: member.dc.to_string(),
            rack: member.rack.to_string(),
            weight: member.weight,
            state: match members.get(&member.id) {
                _ if layout.is_removed(member.id) => "removed".to_owned(),
                Some(member) => member.state.to_string(),
                None => State::Down.to_string(),
            },
            partitions: count(layout.share(member.id)),
            wanted: count(layout.wanted_share(member.id)),
        });
        let mut nodes: Vec<v1::LayoutNode> = nodes.collect();
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let moves = layout.moves().map(|it| v1::ReplicaMove {
            partition: it.partition.0.into(),
            from_node: name(it.from),
            to_node: name(it.to),
            begun: it.has_begun,
        });
        let come = layout.moves().filter(|it| it.to.is_some()).count() as u64;
        Ok(v1::ShowLayoutResponse {
            epoch: layout.epoch(),
            partitions: layout.partitions().count(),
            replication: layout.replication().to_string(),
            nodes,
            moves: moves.collect(),
            bytes: come * partition_bytes(&status),
            warnings: stalls.chain(warnings(layout)).collect(),
            answered_by: self.name.clone(),
        })
    }
}

/// What one replica of a partition takes, about.
fn partition_bytes(status: &NodeStatus) -> u64 {
    let holders = status.members.iter().filter(|member| member.partitions > 0 && member.bytes > 0);
    let sum = holders.fold((0, 0), |(bytes, partitions), member| {
        (bytes + member.bytes, partitions + member.partitions as u64)
    });
    sum.0 / sum.1.max(1)
}

/// What is less safe than it should be.
fn warnings(layout: &Layout) -> Vec<String> {
    let mut warnings = Vec::new();
    for member in layout.members().iter().filter(|member| layout.is_removed(member.id)) {
        warnings.push(format!(
            "{} is given up, and what it alone had acknowledged with it: others take its places",
            member.name
        ));
    }
    warnings.extend(shortfalls(layout));
    warnings.extend(layout.rack_warnings());
    warnings
}

/// Where nodes and replication factors do not fit together.
fn shortfalls(layout: &Layout) -> Vec<String> {
    let mut warnings = Vec::new();
    let willing = layout.members().iter().filter(|member| member.weight > 0);
    for member in willing.clone().filter(|member| layout.replication().factor(&member.dc) == 0) {
        warnings.push(format!(
            "{} is to hold nothing: its data centre {} has no replicas; see `kvctl layout \
             replicate`",
            member.name, member.dc
        ));
    }
    let centres: BTreeSet<&str> = willing.clone().map(|member| &*member.dc).collect();
    if let Replication::Centres(factors) = layout.replication() {
        let empty = factors.iter().filter(|(dc, factor)| **factor > 0 && !centres.contains(&***dc));
        warnings.extend(empty.map(|(dc, _)| {
            format!("data centre {dc} is to have replicas, and has no node that takes any")
        }));
    }
    let factor: usize = centres.iter().map(|dc| usize::from(layout.replication().factor(dc))).sum();
    let rows = layout.partitions().iter().map(|partition| layout.wanted(partition).len());
    let thinnest = rows.min().unwrap_or(0);
    if thinnest < factor {
        warnings.push(format!(
            "partitions are to have {thinnest} replicas, fewer than the replication factor \
             {factor}: there are too few nodes"
        ));
    } else if thinnest == 1 && willing.count() > 1 {
        warnings.push("partitions are to have one replica: a lost disk loses data".to_owned());
    }
    warnings
}

fn place(name: String) -> Result<Arc<str>, Status> {
    if is_name(&name) {
        return Ok(name.into());
    }
    Err(invalid(&format!("`{name}` is not a valid data centre or rack: omit spaces, `,` and `=`")))
}

fn request_from_wire(
    change: Option<v1::change_nodes_request::Change>,
) -> Result<LayoutRequest, Status> {
    use v1::change_nodes_request::Change;
    let keep_out = matches!(change, Some(Change::Leave(v1::LeaveNodes { keep_out: true, .. })));
    let request =
        LayoutRequest::from(match change.ok_or_else(|| invalid("there is nothing to change"))? {
            Change::TransferRate(rate) => return Ok(LayoutRequest::transfer_rate(rate)),
            Change::Add(v1::AddNode { name, weight }) => {
                NodeChange::Add { name: name.into(), weight }
            }
            Change::Leave(v1::LeaveNodes { names, force, .. }) => NodeChange::Leave {
                names: names.into_iter().map(Into::into).collect(),
                is_forced: force,
            },
            Change::Remove(v1::RemoveNode { name, force }) => {
                NodeChange::Remove { name: name.into(), is_forced: force }
            }
            Change::Replace(v1::ReplaceNode { old, new }) => {
                NodeChange::Replace { old: old.into(), new: new.into() }
            }
            Change::Set(v1::SetNode { name, weight, dc, rack }) => NodeChange::Set {
                name: name.into(),
                weight,
                dc: dc.map(place).transpose()?,
                rack: rack.map(place).transpose()?,
            },
            Change::Replication(text) => {
                let replication = text.parse();
                let refuse = |error: kvorum_ring::Error| invalid(&error.to_string());
                NodeChange::Replicate(replication.map_err(refuse)?)
            }
        });
    Ok(if keep_out { request.keeping_out() } else { request })
}
