//! The problems that make a cluster unhealthy. An orderly join, decommission or change of the
//! replication factor is not one.
//!
//! To add a check, add a [`ProblemKind`] and a line to [`Control::health`](crate::Control::health).
//! Clients treat kinds as opaque strings, so they need no change.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::Layout;
use kvorum_gossip::State;
use kvorum_record::NodeId;
use kvorum_ring::Replication;

use super::Inspector;
use super::workload::Hotspot;
use crate::consensus::joining::why_centre_is_unknown;
use crate::membership::disk::Stall;
use crate::{MemberState, MemberStatus};

/// The health of the cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// Empty if the cluster is healthy.
    pub problems: Vec<Problem>,
    /// What needs an operator's attention, although the cluster works.
    pub warnings: Vec<String>,
    /// The load that more nodes cannot divide.
    pub hotspots: Vec<Hotspot>,
    /// The number of members that are up. A decommissioned node that still runs is no member.
    pub nodes_up: usize,
    /// The number of partitions; 0 before there is a layout.
    pub partitions: u32,
    /// The number of replicas that have yet to move.
    pub moves: usize,
}

/// A condition that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The problem's category.
    pub kind: ProblemKind,
    /// The name of the node to look at, if there is a single one.
    pub node: Option<String>,
    /// A human-readable description.
    pub message: String,
}

/// The category of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// A member of the layout is suspect, unreachable or down.
    NodeDown,
    /// A member's store has failed.
    StoreFailed,
    /// A member is recovering writes that it may have lost.
    Recovering,
    /// A member's disk is almost full.
    DiskFull,
    /// A member's clock is wrong.
    ClockWrong,
    /// Two live nodes have the same name.
    DuplicateName,
    /// Two live nodes advertise the same peer address.
    DuplicateAddress,
    /// The bootstrap has not finished, or the responding node serves no data.
    NotReady,
    /// Partitions have fewer replicas than the replication factor.
    UnderReplicated,
    /// A member has a weight, but its data centre gets no replicas.
    UnusedNode,
    /// A node waits to join, because the cluster does not have its data centre.
    NotAdmitted,
    /// Rebalancing makes no progress.
    RebalanceStuck,
    /// A member's disk has made no progress for several seconds.
    DiskStalled,
    /// Two members' clocks disagree, and no third is in contact to tell which is wrong.
    ClocksDisagree,
    /// Requests at the levels of their keyspace have no quorum. It comes before its causes.
    NoQuorum,
    /// Verification has found values that differ between replicas, and are too old to repair.
    Diverged,
    /// A journal is split or torn, and rejects requests until an operator chooses a history.
    JournalBlocked,
    /// Partitions have lost every copy, which comes before all other problems. Or a journal has
    /// only one side of a move or of a transaction. Either rejects requests.
    DataLost,
    /// A member has corrupt data that it cannot replace from other replicas.
    Corrupt,
    /// A member has missed writes, and is fetching them.
    Behind,
    /// All members of a data centre are down. Each of them is also reported by itself.
    CentreDown,
    /// All members of a rack are down. Each of them is also reported by itself.
    RackDown,
    /// No majority of voters is available, so the cluster state cannot change.
    NoMetadataQuorum,
    /// Two live members cannot exchange messages, although gossip reaches both.
    LinkCut,
}

impl ProblemKind {
    /// The stable name used in gRPC and JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NodeDown => "node_down",
            Self::StoreFailed => "store_failed",
            Self::Recovering => "recovering",
            Self::DiskFull => "disk_full",
            Self::ClockWrong => "clock_wrong",
            Self::DuplicateName => "duplicate_name",
            Self::DuplicateAddress => "duplicate_address",
            Self::NotReady => "not_ready",
            Self::UnderReplicated => "under_replicated",
            Self::UnusedNode => "unused_node",
            Self::NotAdmitted => "not_admitted",
            Self::RebalanceStuck => "rebalance_stuck",
            Self::DiskStalled => "disk_stalled",
            Self::ClocksDisagree => "clocks_disagree",
            Self::NoQuorum => "no_quorum",
            Self::Diverged => "diverged",
            Self::JournalBlocked => "journal_blocked",
            Self::DataLost => "data_lost",
            Self::Corrupt => "corrupt",
            Self::Behind => "behind",
            Self::CentreDown => "centre_down",
            Self::RackDown => "rack_down",
            Self::NoMetadataQuorum => "no_metadata_quorum",
            Self::LinkCut => "link_cut",
        }
    }
}

impl Problem {
    pub(crate) fn new(kind: ProblemKind, node: Option<&str>, message: String) -> Self {
        Self { kind, node: node.map(str::to_owned), message }
    }
}

impl Inspector<'_> {
    pub(crate) fn health(&self) -> Health {
        let status = self.status(self.topo.now);
        let mut problems = Vec::from_iter(self.topo.layout().and_then(lost_partitions));
        let upgrade = self.unfinished_upgrade();
        problems.extend(upgrade.map(|why| Problem::new(ProblemKind::NotReady, None, why)));
        problems.extend(self.impact(&status.members));
        if let Some(layout) = self.topo.layout() {
            problems.extend(status.members.iter().filter_map(|it| member_problem(layout, it)));
            let relied_on = layout.members().iter().filter(|member| !layout.is_removed(member.id));
            problems.extend(relied_on.filter_map(|member| self.hung_disk(member.id)));
            problems.extend(self.cut_links());
            problems.extend(self.clock_disagreement());
            problems.extend(self.stalls(layout));
            problems.extend(lost_replicas(layout));
            problems.extend(missing_replicas(layout));
            problems.extend(unused_nodes(layout));
            problems.extend(self.waiting_nodes());
        } else {
            let message = match self.not_ready_because() {
                Some(why) => format!("there is no layout yet: {why}"),
                None => "there is no layout yet".to_owned(),
            };
            problems.push(Problem::new(ProblemKind::NotReady, None, message));
        }
        problems.extend(self.duplicate_names());
        problems.extend(self.duplicate_peer_addresses());
        if let Some(why) = self.not_ready_because().filter(|_| problems.is_empty()) {
            let name = &*self.topo.own().name;
            let message = format!("{name} serves no data: {why}");
            problems.push(Problem::new(ProblemKind::NotReady, Some(name), message));
        }
        problems.extend(self.corruptions());
        problems.extend(self.members_behind());
        problems.extend(self.divergences());
        problems.extend(self.blocked_journals());
        let mut warnings = self.abandoned_copies();
        warnings.extend(self.imbalance_warning());
        warnings.extend(self.clock_warnings());
        let is_up = |member: &&MemberStatus| {
            use MemberState::{Detected, Joining, Leaving};
            matches!(member.state, Joining | Leaving | Detected(State::Up))
        };
        Health {
            problems,
            warnings,
            hotspots: self.hotspots(),
            nodes_up: status.members.iter().filter(is_up).count(),
            partitions: status.partitions,
            moves: self.topo.layout().map_or(0, |layout| layout.moves().count()),
        }
    }

    pub(super) fn hung_disk(&self, id: NodeId) -> Option<Problem> {
        let members = self.topo.members;
        if members.disk_stall(id) != Some(Stall::Hung) || !members.is_live(id) {
            return None;
        }
        let name = members.name_of(id);
        let message = format!(
            "{name}'s disk is stalled: a write or read has not finished for several seconds; check \
             its volume and the kernel log, and stop {name} if the disk does not recover"
        );
        Some(Problem::new(ProblemKind::DiskStalled, Some(&name), message))
    }

    fn waiting_nodes(&self) -> impl Iterator<Item = Problem> {
        let live = self.topo.members.iter().filter(|(member, _)| member.state().is_live());
        live.filter_map(|(member, meta)| {
            let why = why_centre_is_unknown(self.topo, *member.id(), meta)?;
            Some(Problem::new(ProblemKind::NotAdmitted, Some(&meta.name), why))
        })
    }

    pub(crate) fn duplicate_names(&self) -> Vec<Problem> {
        let mut addresses: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (member, meta) in self.topo.members.iter() {
            let is_removed =
                self.topo.layout().is_some_and(|layout| layout.is_removed(*member.id()));
            if member.state().is_live() && !is_removed {
                addresses.entry(&meta.name).or_default().push(member.address().to_string());
            }
        }
        let problem = |(name, addresses): (&str, Vec<String>)| {
            let message = format!(
                "two nodes are called {name}, at {}: stop the one that holds no data, or give it \
                 another --name",
                addresses.join(" and ")
            );
            Problem::new(ProblemKind::DuplicateName, Some(name), message)
        };
        addresses.into_iter().filter(|(_, addresses)| addresses.len() > 1).map(problem).collect()
    }
}

/// The most serious problem of a member. Nodes that the layout does not rely on have none.
fn member_problem(layout: &Layout, member: &MemberStatus) -> Option<Problem> {
    if layout.index_of(member.id).is_none() || layout.is_removed(member.id) {
        return None;
    }
    let (kind, condition) = match member.state {
        MemberState::Detected(State::Left) if member.partitions == 0 => return None,
        MemberState::Detected(state) if state != State::Up => {
            (ProblemKind::NodeDown, &*format!("is {state}"))
        }
        _ if member.store_failed => {
            (ProblemKind::StoreFailed, "serves no data: its store has failed")
        }
        _ if member.in_doubt => (
            ProblemKind::Recovering,
            "is recovering from possible data loss and serves no reads of the affected partitions",
        ),
        _ if member.disk_low => (ProblemKind::DiskFull, "rejects writes: its disk is almost full"),
        _ if member.clock_wrong => {
            (ProblemKind::ClockWrong, "coordinates no writes: its clock is wrong")
        }
        _ => return None,
    };
    Some(Problem::new(kind, Some(&member.name), format!("{} {condition}", member.name)))
}

/// The partitions that have no copy left.
pub(super) fn lost_partitions(layout: &Layout) -> Option<Problem> {
    let lost: Vec<_> = layout.all_partitions().filter(|id| layout.is_lost(*id)).collect();
    if lost.is_empty() {
        return None;
    }
    let message = format!(
        "{} of {} partitions have lost their data, and reject requests: {}",
        lost.len(),
        layout.partition_count(),
        layout.describe_loss(&lost)
    );
    Some(Problem::new(ProblemKind::DataLost, None, message))
}

/// Removed nodes whose replicas have not been rebuilt yet.
fn lost_replicas(layout: &Layout) -> impl Iterator<Item = Problem> {
    let removed = layout.members().iter().filter(|member| layout.is_removed(member.id));
    removed.map(|member| {
        let message = format!("{} was removed, and its replicas are not rebuilt yet", member.name);
        Problem::new(ProblemKind::UnderReplicated, Some(&member.name), message)
    })
}

/// Data centres that will still be below their replication factor when all moves are done.
fn missing_replicas(layout: &Layout) -> impl Iterator<Item = Problem> {
    let weighted = layout.members().iter().filter(|member| member.weight > 0);
    let mut centres: BTreeSet<&str> = weighted.map(|member| &*member.dc).collect();
    if let Replication::Centres(factors) = layout.replication() {
        centres.extend(factors.keys().map(String::as_str));
    }
    let of_keyspaces = layout.keyspace_shortfalls().into_iter();
    let of_keyspaces =
        of_keyspaces.map(|message| Problem::new(ProblemKind::UnderReplicated, None, message));
    let of_cluster = centres.into_iter().filter_map(|dc| {
        let is_there = |index: &u16| *layout.members()[usize::from(*index)].dc == *dc;
        let shared = layout.hash_space().iter();
        let partitions = layout.hash_space().count() as usize;
        let actual = shared.clone().flat_map(|id| layout.holders(id)).filter(is_there).count();
        let target = shared.flat_map(|id| layout.wanted(id)).copied().filter(is_there).count();
        let factor = usize::from(layout.replication().factor(dc));
        // A whole data centre is decommissioned first, and dropped from the setting afterwards.
        let is_leaving = target == 0 && actual > 0;
        if is_leaving || actual.max(target) >= factor * partitions {
            return None;
        }
        let mut message = format!(
            "partitions have {} of {factor} replicas in {dc}, which has {} nodes: add nodes there, \
             or see `kvctl layout replicate`",
            actual / partitions,
            if target == 0 { "no" } else { "too few" },
        );
        if let Some(advice) = stray_advice(layout, dc) {
            message = format!("{message}. {advice}");
        }
        Some(Problem::new(ProblemKind::UnderReplicated, None, message))
    });
    of_cluster.chain(of_keyspaces)
}

/// How to correct a node that is alone in a data centre that no setting names. The initial nodes
/// define the data centres, so a wrong `--dc` among them is accepted.
pub(crate) fn stray_advice(layout: &Layout, dc: &str) -> Option<String> {
    if !matches!(layout.replication(), Replication::PerCentre(factor) if *factor > 1) {
        return None;
    }
    let nodes = |dc: &str| -> Vec<&str> {
        let local = layout.members().iter().filter(|it| it.weight > 0 && *it.dc == *dc);
        local.map(|member| &*member.name).collect()
    };
    let [name] = nodes(dc)[..] else { return None };
    let others = layout.centres().into_iter().filter(|other| *other != dc);
    let largest = others.max_by_key(|other| nodes(other).len())?;
    Some(format!(
        "{name} is the only node in data centre {dc}; if it belongs in {largest}, run `kvctl node \
         set {name} --dc {largest} --force`"
    ))
}

/// Members that are configured to hold data, in a data centre that gets none.
fn unused_nodes(layout: &Layout) -> impl Iterator<Item = Problem> {
    let unused = layout.members().iter().filter(|member| {
        let is_empty = layout.share(member.id) == 0;
        member.weight > 0 && !layout.uses_centre(&member.dc) && is_empty
    });
    unused.map(|member| {
        let (name, dc) = (&member.name, &member.dc);
        let message = format!(
            "{name} holds no data, because data centre {dc} gets no replicas: see `kvctl layout \
             replicate`, `kvctl node set {name} --dc` or `kvctl node leave {name}`"
        );
        Problem::new(ProblemKind::UnusedNode, Some(name), message)
    })
}
