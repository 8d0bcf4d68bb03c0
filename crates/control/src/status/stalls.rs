//! Why rebalancing is stuck: the node, the cause and the remedy.
//!
//! A partition moves only while its receiver and all of its current replicas work
//! (`shard/repair/streaming.rs`), the voters can commit the result, and every member that is up has
//! adopted the move (`identity/data_loss.rs`). The moves that do not need a node that is down go on
//! (`consensus/moves.rs`). Messages contain no counters, so a client that polls can print each of
//! them once.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::Layout;
use kvorum_record::NodeId;

use super::Inspector;
use crate::consensus::quorum::why_undecidable;
use crate::membership::transfer::STALLED_AFTER;
use crate::{Problem, ProblemKind};

/// The facts about a member that can block a move.
#[derive(Clone, Debug, Default)]
struct Condition {
    name: String,
    is_down: bool,
    store_failed: bool,
    disk_full: bool,
    owes_hints: bool,
    /// The member itself reports that it makes no progress.
    is_stalled: bool,
    /// The outdated cluster version at which the member is stuck.
    lags_at: Option<u64>,
}

impl Inspector<'_> {
    pub(crate) fn stalls(&self, layout: &Layout) -> Vec<Problem> {
        let mut members = BTreeMap::new();
        for (member, meta) in self.topo.members.iter() {
            let condition = Condition {
                name: meta.name.to_string(),
                is_down: !member.state().is_live(),
                store_failed: meta.store_failed,
                disk_full: meta.disk_low,
                owes_hints: meta.owes_hints,
                is_stalled: self.topo.members.reports_stall(*member.id()),
                lags_at: None,
            };
            members.insert(*member.id(), condition);
        }
        for (id, meta) in self.lagging_members() {
            members.entry(id).and_modify(|it| it.lags_at = Some(meta.version.number));
        }
        for layout_member in layout.members() {
            let unheard = || Condition {
                is_down: !self.topo.members.unheard(layout_member.id, self.topo.now).1.is_live(),
                ..Condition::default()
            };
            // Commands take the name in the layout.
            members.entry(layout_member.id).or_insert_with(unheard).name =
                layout_member.name.to_string();
        }
        let no_majority =
            why_undecidable(self.topo).map(|(why, remedy)| format!("{why}; {remedy}"));
        let mut stalls = blocked_moves(layout, &members, no_majority);
        stalls.extend(blocked_hints(layout, &members));
        stalls
    }
}

/// The nodes that the remaining moves depend on.
#[derive(Debug, Default)]
struct Participants {
    /// Each node that fetches partitions, with the nodes that it fetches from.
    receivers: BTreeMap<NodeId, BTreeSet<NodeId>>,
    sources: BTreeSet<NodeId>,
    /// The cluster version in which the latest move started.
    version: u64,
}

impl Participants {
    fn of(layout: &Layout) -> Self {
        let mut all = Self::default();
        for step in layout.moves() {
            let holders = layout.holders(step.partition).into_iter();
            let holders = holders.map(|index| layout.members()[usize::from(index)].id);
            let sources: Vec<NodeId> = holders.filter(|id| !layout.is_removed(*id)).collect();
            // Before a replica is dropped, the remaining ones fetch from it.
            let staying = || sources.iter().copied().filter(|id| Some(*id) != step.from).collect();
            for receiver in step.to.map_or_else(staying, |to| vec![to]) {
                let others = sources.iter().filter(|id| **id != receiver);
                all.receivers.entry(receiver).or_default().extend(others);
            }
            all.sources.extend(sources);
            all.version = all.version.max(layout.row(step.partition).since.0);
        }
        all
    }
}

fn blocked_moves(
    layout: &Layout,
    members: &BTreeMap<NodeId, Condition>,
    no_majority: Option<String>,
) -> Vec<Problem> {
    if !layout.is_moving() {
        return Vec::new();
    }
    let Participants { receivers, sources, version } = Participants::of(layout);
    let mut stalls = Vec::new();
    for (id, member) in members {
        let name = &member.name;
        let receives = receivers.contains_key(id);
        let role = if receives {
            Some("must receive data")
        } else if sources.contains(id) && layout.wanted_share(*id) == 0 {
            Some("must hand off its data")
        } else {
            sources.contains(id).then_some("must send data")
        };
        // A node with a full disk still serves reads.
        let fault = role.zip(member.fault().filter(|_| receives || !member.can_send()));
        if let Some((role, fault)) = fault {
            stalls.push(stall(Some(name), &format!("{name} {role}, but {fault}")));
        } else if member.lags_at.is_some_and(|adopted| adopted < version) {
            let cause = format!(
                "{name} is up but does not adopt the cluster state; check its log and its disk, \
                 then restart it"
            );
            stalls.push(stall(Some(name), &cause));
        }
    }
    stalls.sort_by(|a, b| {
        let [a, b] = [a, b].map(|stall| stall.node.as_deref().unwrap_or_default());
        crate::compare_names(a, b)
    });
    stalls.extend(no_majority.map(|why| stall(None, &format!("no majority of voters: {why}"))));
    if !stalls.is_empty() {
        return stalls;
    }
    let stalled = receivers.iter().filter(|(id, _)| members[*id].is_stalled);
    let unexplained = |(id, sources): (&NodeId, &BTreeSet<NodeId>)| {
        let name = &members[id].name;
        let sources: BTreeSet<&str> = sources.iter().map(|id| &*members[id].name).collect();
        let cause = format!(
            "{name} has made no progress for over {} s; check its log and its connections to {}, \
             then restart it",
            STALLED_AFTER.as_secs(),
            Vec::from_iter(sources).join(", ")
        );
        stall(Some(name), &cause)
    };
    stalled.map(unexplained).collect()
}

/// Decommissioned nodes that have handed off their partitions but still hold hints that counted
/// towards W.
fn blocked_hints(layout: &Layout, members: &BTreeMap<NodeId, Condition>) -> Vec<Problem> {
    let member_ids =
        || layout.members().iter().map(|it| it.id).filter(|id| !layout.is_removed(*id));
    let mut stalls = Vec::new();
    for id in member_ids().filter(|id| members[id].owes_hints && layout.share(*id) == 0) {
        let leaver = &members[&id];
        let name = &leaver.name;
        if let Some(fault) = leaver.fault().filter(|_| !leaver.can_send()) {
            stalls.push(stall(Some(name), &format!("{name} must deliver its hints, but {fault}")));
            continue;
        }
        // Gossip does not carry hint targets, so any replica that rejects writes may be one.
        let targets = member_ids().filter(|id| layout.share(*id) > 0).map(|id| &members[&id]);
        let before = stalls.len();
        stalls.extend(targets.filter_map(|target| {
            let (other, fault) = (&target.name, target.fault()?);
            let cause =
                format!("{name} must deliver hints to {other} before it leaves, but {fault}");
            Some(stall(Some(other), &cause))
        }));
        if stalls.len() == before && leaver.is_stalled {
            let cause = format!(
                "{name} has delivered no hints for over {} s; see `kvctl hints`, and check its log \
                 and its connections",
                STALLED_AFTER.as_secs()
            );
            stalls.push(stall(Some(name), &cause));
        }
    }
    stalls
}

impl Condition {
    fn can_send(&self) -> bool {
        !self.is_down && !self.store_failed
    }

    /// Why the member cannot store data, and the remedy.
    fn fault(&self) -> Option<String> {
        let name = &self.name;
        let remove = format!("`kvctl node remove --lost {name}`");
        if self.is_down {
            Some(format!("{name} is down; start it, or run {remove} if it is permanently lost"))
        } else if self.store_failed {
            Some(format!(
                "the store of {name} has failed; see its log, or stop it and run {remove}"
            ))
        } else if self.disk_full {
            Some(format!(
                "the disk of {name} is almost full; free some space, or run `kvctl node leave \
                 {name}`"
            ))
        } else {
            None
        }
    }
}

fn stall(node: Option<&str>, cause: &str) -> Problem {
    Problem::new(ProblemKind::RebalanceStuck, node, format!("rebalancing is stuck: {cause}"))
}
