//! Converts the cluster state, Paxos votes and the saved state to and from protobuf.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{
    Candidate, ChangeId, Cluster, ClusterVersion, Exclusion, ExclusionReason, Layout, LayoutMember,
    Plan, PoolOwner, Pools, Row, TransferRate, Voter,
};
use kvorum_control::{SavedState, Seat, VoteAnswer, VoteRequest};
use kvorum_paxos::{Acceptor, Answer, Ballot, Request};
use kvorum_quorum::ReplicaSet;
use kvorum_record::{ActorId, ClusterId, DirectoryId, NodeId, RowVersion};
use kvorum_ring::{PartitionId, Partitions};
use kvorum_wire::v1;

use crate::codec::catalog::{BadCatalog, catalog_from_wire, catalog_to_wire};

/// The highest accepted version number, which leaves headroom for later versions.
const MAX_VERSION_NUMBER: u64 = 1 << 60;

/// Why a message is not a valid cluster state or vote.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadCluster {
    /// A required field is missing.
    #[error("it has no {0}")]
    Missing(&'static str),
    /// The layout is inconsistent.
    #[error("its layout: {0}")]
    Layout(#[from] kvorum_cluster::LayoutError),
    /// The partition count or replication factor is invalid.
    #[error("its layout: {0}")]
    Ring(#[from] kvorum_ring::Error),
    /// A member index in the layout is out of range.
    #[error("its layout has the invalid member index {0}")]
    MemberIndex(u32),
    /// The version number is implausibly high.
    #[error("its version {0} is out of range")]
    Version(u64),
    /// The catalog is invalid.
    #[error("its keyspaces: {0}")]
    Catalog(#[from] BadCatalog),
}

pub(crate) fn version_to_wire(version: ClusterVersion) -> v1::ClusterVersion {
    let ClusterVersion { recoveries, line, number } = version;
    v1::ClusterVersion { recoveries, line, number }
}

pub(crate) fn version_from_wire(version: Option<v1::ClusterVersion>) -> ClusterVersion {
    let v1::ClusterVersion { recoveries, line, number } = version.unwrap_or_default();
    ClusterVersion { recoveries, line, number }
}

pub(crate) fn cluster_to_wire(cluster: &Cluster) -> v1::ClusterState {
    let Plan { nodes, partitions, replication, pair_bytes } = &cluster.plan;
    v1::ClusterState {
        id: cluster.id.0,
        version: Some(version_to_wire(cluster.version)),
        protocol: cluster.protocol,
        voters: cluster
            .voters
            .iter()
            .map(|voter| v1::Voter { node: voter.node.0, directory: voter.directory.0 })
            .collect(),
        plan: Some(v1::Plan {
            nodes: *nodes,
            partitions: partitions.count(),
            replication: replication.to_string(),
            pair_bytes: *pair_bytes,
        }),
        layout: cluster.layout.as_deref().map(layout_to_wire),
        catalog: Some(catalog_to_wire(&cluster.catalog)),
        changes: cluster
            .changes
            .iter()
            .map(|change| v1::ChangeId { node: change.node.0, ticket: change.ticket })
            .collect(),
    }
}

pub(crate) fn cluster_from_wire(state: v1::ClusterState) -> Result<Cluster, BadCluster> {
    let version = version_from_wire(state.version);
    if version.number > MAX_VERSION_NUMBER {
        return Err(BadCluster::Version(version.number));
    }
    let plan = state.plan.ok_or(BadCluster::Missing("plan"))?;
    let voter = |voter: v1::Voter| Voter {
        node: NodeId(voter.node),
        directory: DirectoryId(voter.directory),
    };
    let change = |it: v1::ChangeId| ChangeId { node: NodeId(it.node), ticket: it.ticket };
    Ok(Cluster {
        id: ClusterId(state.id),
        version,
        protocol: state.protocol,
        voters: state.voters.into_iter().map(voter).collect(),
        plan: Plan {
            nodes: plan.nodes,
            partitions: Partitions::new(plan.partitions)?,
            replication: plan.replication.parse()?,
            pair_bytes: plan.pair_bytes,
        },
        layout: state.layout.map(layout_from_wire).transpose()?.map(Arc::new),
        catalog: Arc::new(catalog_from_wire(state.catalog.ok_or(BadCluster::Missing("catalog"))?)?),
        changes: state.changes.into_iter().map(change).collect(),
    })
}

fn layout_to_wire(layout: &Layout) -> v1::Layout {
    let indexes = |row: &[u16]| row.iter().map(|index| u32::from(*index)).collect();
    v1::Layout {
        epoch: layout.epoch(),
        replication: layout.replication().to_string(),
        pools: pools_to_wire(layout.pools()),
        partitions: layout.hash_space().count(),
        pair_bytes: layout.pair_bytes(),
        members: layout
            .members()
            .iter()
            .map(|member| {
                let removed = layout.is_removed(member.id);
                v1::LayoutMember { removed, ..member_to_wire(member) }
            })
            .collect(),
        rows: layout
            .table()
            .rows()
            .map(|(partition, replicas)| {
                let Row { since, silent, blank, joining, leaving, fetching } =
                    layout.row(partition);
                let wanted = Some(layout.wanted(partition)).filter(|wanted| *wanted != replicas);
                v1::LayoutRow {
                    replicas: indexes(replicas),
                    fallbacks: indexes(layout.table().fallbacks(partition)),
                    since: since.0,
                    silent: bits(silent),
                    blank: bits(blank),
                    joining: bits(joining),
                    leaving: bits(leaving),
                    fetching: bits(fetching),
                    wanted: wanted.map_or_default(indexes),
                }
            })
            .collect(),
        exclusions: layout.exclusions().iter().map(exclusion_to_wire).collect(),
        leading_centre: layout.leading_centre().map(str::to_owned),
        transfer_rate: layout.transfer_rate().map(|rate| v1::TransferRate {
            bytes_per_second: rate.bytes_per_second.map_or(0, u64::from),
            version: rate.version,
        }),
    }
}

/// A free pool has neither a keyspace nor a replication.
pub(crate) fn pools_to_wire(pools: &Pools) -> Vec<v1::Pool> {
    let to_wire = |(number, owner): (u32, &Option<PoolOwner>)| v1::Pool {
        number,
        keyspace: owner.as_ref().map_or_default(|owner| owner.keyspace.to_string()),
        replication: owner.as_ref().map_or_default(|owner| owner.replication.to_string()),
    };
    (1..).zip(&pools.owners).map(to_wire).collect()
}

fn owner_from_wire(pool: v1::Pool) -> Result<Option<PoolOwner>, BadCluster> {
    if pool.keyspace.is_empty() {
        return Ok(None);
    }
    Ok(Some(PoolOwner { keyspace: pool.keyspace.into(), replication: pool.replication.parse()? }))
}

fn exclusion_to_wire(exclusion: &Exclusion) -> v1::Exclusion {
    v1::Exclusion {
        node: exclusion.node.0,
        name: exclusion.name.to_string(),
        kept_out: exclusion.reason == ExclusionReason::KeptOut,
        partitions: exclusion.partitions.iter().map(|partition| partition.0.into()).collect(),
    }
}

fn exclusion_from_wire(exclusion: v1::Exclusion) -> Exclusion {
    let reason = if exclusion.kept_out { ExclusionReason::KeptOut } else { ExclusionReason::Lost };
    let partitions = exclusion.partitions.into_iter().filter_map(|it| u16::try_from(it).ok());
    let partitions = partitions.map(PartitionId).collect();
    Exclusion::new(NodeId(exclusion.node), exclusion.name.into(), reason, partitions)
}

/// Encodes replica slots as a bit mask, with the first slot in the lowest bit.
fn bits(slots: ReplicaSet) -> u64 {
    slots.iter().fold(0, |bits, slot| bits | 1 << slot)
}

fn slots(bits: u64) -> ReplicaSet {
    (0..64).filter(|slot| bits >> slot & 1 == 1).collect()
}

fn layout_from_wire(layout: v1::Layout) -> Result<Layout, BadCluster> {
    let indexes = |row: Vec<u32>| {
        row.into_iter()
            .map(|index| u16::try_from(index).map_err(|_| BadCluster::MemberIndex(index)))
            .collect::<Result<Vec<_>, _>>()
    };
    let partitions = Partitions::new(layout.partitions)?;
    let owners = layout.pools.into_iter().map(owner_from_wire).collect::<Result<_, _>>()?;
    let pools = Pools { shared: layout.replication.parse()?, owners };
    let row = |row: &v1::LayoutRow| Row {
        since: RowVersion(row.since),
        silent: slots(row.silent),
        blank: slots(row.blank & row.silent),
        joining: slots(row.joining),
        leaving: slots(row.leaving),
        fetching: slots(row.fetching),
    };
    let removed = layout.members.iter().filter(|member| member.removed);
    let removed = removed.map(|member| NodeId(member.id)).collect();
    let wanted = |row: &v1::LayoutRow| match row.wanted.is_empty() {
        true => row.replicas.clone(),
        false => row.wanted.clone(),
    };
    let wanted: Vec<Vec<u32>> = layout.rows.iter().map(wanted).collect();
    let wanted = wanted.into_iter().map(indexes).collect::<Result<_, _>>()?;
    let states: Vec<Row> = layout.rows.iter().map(row).collect();
    let (replicas, fallbacks): (Vec<_>, Vec<_>) =
        layout.rows.into_iter().map(|row| (row.replicas, row.fallbacks)).unzip();
    let rows = replicas.into_iter().map(indexes).collect::<Result<_, _>>()?;
    let fallbacks = fallbacks.into_iter().map(indexes).collect::<Result<_, _>>()?;
    let members = layout.members.into_iter().map(member_from_wire).collect();
    let decoded = Layout::from_parts(layout.epoch, pools, members, partitions, rows, fallbacks)?;
    let decoded = decoded.with_rows(states).with_plan(wanted, removed)?;
    let exclusions = layout.exclusions.into_iter().map(exclusion_from_wire).collect();
    let rate = layout.transfer_rate.map(|it| TransferRate::new(it.bytes_per_second, it.version));
    let decoded = decoded.with_exclusions(exclusions).with_transfer_rate(rate);
    let decoded = decoded.with_leading_centre(layout.leading_centre.map(Into::into));
    Ok(decoded.with_pair_bytes(layout.pair_bytes)?)
}

pub(crate) fn member_to_wire(member: &LayoutMember) -> v1::LayoutMember {
    v1::LayoutMember {
        id: member.id.0,
        name: member.name.to_string(),
        dc: member.dc.to_string(),
        rack: member.rack.to_string(),
        weight: member.weight,
        removed: false,
    }
}

fn member_from_wire(member: v1::LayoutMember) -> LayoutMember {
    LayoutMember {
        id: NodeId(member.id),
        name: member.name.into(),
        dc: member.dc.into(),
        rack: member.rack.into(),
        weight: member.weight,
    }
}

pub(crate) fn founder_from_wire(greeted: v1::Greeted) -> Result<Candidate, BadCluster> {
    let member = member_from_wire(greeted.founder.ok_or(BadCluster::Missing("founder"))?);
    Ok(Candidate { member, directory: DirectoryId(greeted.directory) })
}

type Accepted = (Ballot<ActorId>, Arc<Cluster>);

fn ballot_to_wire(ballot: Ballot<ActorId>) -> v1::Ballot {
    v1::Ballot { round: ballot.round, by: ballot.by.0 }
}

fn ballot_from_wire(ballot: Option<v1::Ballot>) -> Result<Ballot<ActorId>, BadCluster> {
    let v1::Ballot { round, by } = ballot.ok_or(BadCluster::Missing("ballot"))?;
    Ok(Ballot { round, by: ActorId(by) })
}

fn accepted_to_wire((ballot, cluster): &Accepted) -> v1::Accepted {
    let (ballot, state) = (Some(ballot_to_wire(*ballot)), Some(cluster_to_wire(cluster)));
    v1::Accepted { ballot, state }
}

fn accepted_from_wire(accepted: v1::Accepted) -> Result<Accepted, BadCluster> {
    let state = accepted.state.ok_or(BadCluster::Missing("state"))?;
    Ok((ballot_from_wire(accepted.ballot)?, Arc::new(cluster_from_wire(state)?)))
}

pub(crate) fn request_to_wire(
    version: ClusterVersion,
    directory: DirectoryId,
    request: &VoteRequest,
) -> v1::AskVote {
    let (ballot, accept) = match request {
        Request::Prepare(ballot) => (ballot, None),
        Request::Accept(ballot, cluster) => (ballot, Some(cluster_to_wire(cluster))),
    };
    let (version, ballot) = (Some(version_to_wire(version)), Some(ballot_to_wire(*ballot)));
    v1::AskVote { version, directory: directory.0, ballot, accept }
}

pub(crate) fn request_from_wire(
    ballot: Option<v1::Ballot>,
    accept: Option<v1::ClusterState>,
) -> Result<VoteRequest, BadCluster> {
    let ballot = ballot_from_wire(ballot)?;
    Ok(match accept {
        Some(state) => Request::Accept(ballot, Arc::new(cluster_from_wire(state)?)),
        None => Request::Prepare(ballot),
    })
}

pub(crate) fn vote_to_wire(version: ClusterVersion, answer: &VoteAnswer) -> v1::Vote {
    use v1::vote::Answer as Wire;
    let (ballot, answer) = match answer {
        Answer::Promised { ballot, accepted } => {
            let accepted = accepted.as_ref().map(accepted_to_wire);
            (ballot, Wire::Promise(v1::Promise { accepted }))
        }
        Answer::Accepted(ballot) => (ballot, Wire::Accepted(v1::Nothing {})),
        Answer::Refused { ballot, promised } => (ballot, Wire::Refused(ballot_to_wire(*promised))),
    };
    let (version, ballot) = (Some(version_to_wire(version)), Some(ballot_to_wire(*ballot)));
    v1::Vote { version, ballot, answer: Some(answer) }
}

pub(crate) fn vote_from_wire(
    ballot: Option<v1::Ballot>,
    answer: Option<v1::vote::Answer>,
) -> Result<VoteAnswer, BadCluster> {
    use v1::vote::Answer as Wire;
    let ballot = ballot_from_wire(ballot)?;
    Ok(match answer.ok_or(BadCluster::Missing("vote of a kind that this version supports"))? {
        Wire::Promise(promise) => {
            let accepted = promise.accepted.map(accepted_from_wire).transpose()?;
            Answer::Promised { ballot, accepted }
        }
        Wire::Accepted(_) => Answer::Accepted(ballot),
        Wire::Refused(higher) => {
            Answer::Refused { ballot, promised: ballot_from_wire(Some(higher))? }
        }
    })
}

fn votes_to_wire(seat: &Seat) -> v1::Votes {
    v1::Votes {
        version: Some(version_to_wire(*seat.place())),
        promised: seat.acceptor().promised().copied().map(ballot_to_wire),
        accepted: seat.acceptor().accepted().map(accepted_to_wire),
    }
}

fn votes_from_wire(votes: v1::Votes) -> Result<Seat, BadCluster> {
    let promised = votes.promised.map(|it| ballot_from_wire(Some(it))).transpose()?;
    let accepted = votes.accepted.map(accepted_from_wire).transpose()?;
    let acceptor = Acceptor::from_parts(promised, accepted);
    Ok(Seat::from_parts(version_from_wire(votes.version), acceptor))
}

pub(crate) fn saved_state_to_wire(state: &SavedState) -> v1::SavedState {
    let known = |(id, address): (&NodeId, &kvorum_cluster::Address)| v1::KnownMember {
        id: id.0,
        address: address.to_string(),
    };
    v1::SavedState {
        state: state.cluster.as_deref().map(cluster_to_wire),
        votes: state.votes.as_ref().map(votes_to_wire),
        known: state.known.iter().map(known).collect(),
        ..v1::SavedState::default()
    }
}

pub(crate) fn saved_state_from_wire(mut saved: v1::SavedState) -> Result<SavedState, BadCluster> {
    let known = core::mem::take(&mut saved.known);
    let known: BTreeMap<_, _> =
        known.into_iter().map(|member| (NodeId(member.id), member.address.into())).collect();
    let votes = saved.votes.take().map(votes_from_wire).transpose()?;
    let cluster = match saved.state.take() {
        Some(state) => Some(cluster_from_wire(state)?),
        None => cluster_from_format_1(saved)?,
    };
    Ok(SavedState { cluster: cluster.map(Arc::new), votes, known })
}

/// Reads the cluster state from format 1, in which the bootstrap node decided alone. That node
/// becomes the only voter, with no directory id. Without a layout no node held data, so the cluster
/// bootstraps again.
fn cluster_from_format_1(saved: v1::SavedState) -> Result<Option<Cluster>, BadCluster> {
    let v1::SavedState { cluster: Some(id), layout: Some(layout), catalog, .. } = saved else {
        return Ok(None);
    };
    let layout = layout_from_wire(layout)?;
    let founder = catalog.as_ref().and_then(|catalog| catalog.charter.as_ref());
    let founder = founder.map(|charter| NodeId(charter.founder));
    let catalog = catalog.map(catalog_from_wire).transpose()?.unwrap_or_default();
    Ok(Some(Cluster {
        id: ClusterId(id),
        version: ClusterVersion { recoveries: 0, line: 0, number: catalog.version().max(1) },
        protocol: 0,
        voters: founder.map(|node| Voter { node, directory: DirectoryId(0) }).into_iter().collect(),
        plan: Plan {
            nodes: u32::try_from(layout.members().len()).unwrap_or(u32::MAX),
            partitions: layout.hash_space(),
            replication: layout.replication().clone(),
            pair_bytes: layout.pair_bytes(),
        },
        layout: Some(Arc::new(layout)),
        catalog: Arc::new(catalog),
        changes: Vec::new(),
    }))
}

#[cfg(test)]
pub(crate) mod tests;
