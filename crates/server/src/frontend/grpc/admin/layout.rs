//! Layout requests and responses in protobuf.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_config::is_name;
use kvorum_control::{LayoutRequest, LostNodes, MemberState, MemberStatus, NodeChange};
use kvorum_gossip::State;
use kvorum_record::NodeId;
use kvorum_wire::v1;

use crate::api::admin::{Admin, AdminError, LayoutReport};
use crate::codec::cluster::pools_to_wire;

pub(super) fn to_wire(admin: &Admin, report: LayoutReport) -> v1::ShowLayoutResponse {
    let LayoutReport { layout, members, workloads, bytes_to_move, forecast, warnings } = report;
    let members: BTreeMap<NodeId, &MemberStatus> =
        members.iter().map(|member| (member.id, member)).collect();
    let name = |id: Option<NodeId>| {
        let placed = layout.members().iter().find(|member| Some(member.id) == id);
        placed.map_or_default(|member| member.name.to_string())
    };
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let workload = |id: NodeId| {
        let workload = workloads.get(&id).copied().unwrap_or_default();
        let live = members.get(&id).filter(|member| match member.state {
            MemberState::Detected(state) => state.is_live(),
            MemberState::Removed => false,
            MemberState::Joining | MemberState::Leaving => true,
        });
        v1::NodeWorkload {
            leads: workload.leads,
            wanted_leads: workload.wanted_leads,
            permille: (1000.0 * workload.share).round() as u32,
            wanted_permille: (1000.0 * workload.wanted_share).round() as u32,
            partners: workload.partners,
            operations: live.map_or(0, |member| member.load.operations),
        }
    };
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
        workload: Some(workload(member.id)),
    });
    let mut nodes: Vec<v1::LayoutNode> = nodes.collect();
    nodes.sort_by(|a, b| kvorum_control::compare_names(&a.name, &b.name));
    let moves = layout.moves().map(|it| v1::ReplicaMove {
        partition: it.partition.0.into(),
        from_node: name(it.from),
        to_node: name(it.to),
        begun: it.has_begun,
    });
    let mut pools = pools_to_wire(layout.pools());
    pools.retain(|pool| !pool.keyspace.is_empty());
    for pool in pools.iter_mut().filter(|pool| !admin.may_see(&pool.keyspace)) {
        pool.keyspace.clear();
    }
    v1::ShowLayoutResponse {
        epoch: layout.epoch(),
        partitions: layout.hash_space().count(),
        pools,
        replication: layout.replication().to_string(),
        nodes,
        moves: moves.collect(),
        bytes: bytes_to_move,
        forecast: forecast.map(|forecast| v1::MoveForecast {
            node: forecast.node,
            remaining_ms: forecast.remaining.as_millis() as u64,
            held_up_by: forecast.held_up_by,
        }),
        warnings,
        leading_centre: layout.leading_centre().unwrap_or_default().to_owned(),
        answered_by: admin.node_name(),
    }
}

fn location_name(name: String) -> Result<Arc<str>, AdminError> {
    if is_name(&name) {
        return Ok(name.into());
    }
    Err(AdminError::invalid(format!(
        "`{name}` is not a valid data centre or rack: omit spaces, `,` and `=`"
    )))
}

pub(super) fn request_from_wire(
    change: Option<v1::change_nodes_request::Change>,
) -> Result<LayoutRequest, AdminError> {
    use v1::change_nodes_request::Change;
    let keep_out = matches!(change, Some(Change::Leave(v1::LeaveNodes { keep_out: true, .. })));
    let request = LayoutRequest::from(
        match change.ok_or_else(|| AdminError::invalid("there is nothing to change"))? {
            Change::TransferRate(rate) => return Ok(LayoutRequest::transfer_rate(rate)),
            Change::AcceptDataLoss(true) => return Ok(LayoutRequest::accept_data_loss()),
            Change::AcceptDataLoss(false) => {
                return Err(AdminError::invalid("`accept_data_loss` must be true"));
            }
            Change::LeadingCentre(dc) => {
                let dc = if dc.is_empty() { None } else { Some(location_name(dc)?) };
                return Ok(LayoutRequest::leading_centre(dc));
            }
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
            Change::RemoveMany(v1::RemoveNodes { names, rack, dc, force }) => {
                NodeChange::RemoveMany { nodes: lost_nodes(names, rack, dc)?, is_forced: force }
            }
            Change::Replace(v1::ReplaceNode { old, new, lost }) => {
                let change = NodeChange::Replace { old: old.into(), new: new.into() };
                let request = LayoutRequest::from(change);
                return Ok(if lost { request.confirming_loss() } else { request });
            }
            Change::Set(v1::SetNode { name, weight, dc, rack }) => NodeChange::Set {
                name: name.into(),
                weight,
                dc: dc.map(location_name).transpose()?,
                rack: rack.map(location_name).transpose()?,
            },
            Change::Replication(text) => {
                let replication = text.parse();
                let reject = |error: kvorum_ring::Error| AdminError::invalid(error.to_string());
                NodeChange::Replicate(replication.map_err(reject)?)
            }
        },
    );
    Ok(if keep_out { request.keeping_out() } else { request })
}

fn lost_nodes(
    names: Vec<String>,
    rack: Option<String>,
    dc: Option<String>,
) -> Result<LostNodes, AdminError> {
    match rack {
        Some(rack) if names.is_empty() => {
            let dc = dc.map(location_name).transpose()?;
            Ok(LostNodes::Rack { rack: location_name(rack)?, dc })
        }
        None if !names.is_empty() && dc.is_none() => {
            Ok(LostNodes::Named(names.into_iter().map(Into::into).collect()))
        }
        _ => Err(AdminError::invalid("give either `names`, or a `rack` with an optional `dc`")),
    }
}
