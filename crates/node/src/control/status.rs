//! What a node can tell an operator of the cluster.

pub(super) mod addresses;
pub(super) mod health;
pub(super) mod stalls;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_gossip as gossip;
use kvorum_ring::PartitionId;

use super::membership::Member;
use super::{Control, Load, MemberMeta};
use crate::{
    Address, Agreement, ClusterId, DISK_LOW, HintQueue, NodeId, Phase, RepairProgress, StoreError,
};

/// How long a member may take to save what the cluster has agreed on.
const TAKEN_OVER_WITHIN: Duration = Duration::from_secs(10);

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// The cluster, once this node belongs to one.
    pub cluster: Option<ClusterId>,
    /// The layout's epoch; 0 while there is none.
    pub epoch: u64,
    /// Where a layout change stands.
    pub phase: Phase,
    /// Q; 0 while there is no layout.
    pub partitions: u32,
    /// The members, by name.
    pub members: Vec<MemberStatus>,
    /// What an operator should know, in sentences.
    pub warnings: Vec<String>,
    /// The number of the last event of a member that this is the outcome of.
    pub last_event: u64,
}

/// One member in a [`Status`].
#[derive(Clone, Debug, PartialEq)]
pub struct MemberStatus {
    /// Its name.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// Where clients reach it.
    pub client: Address,
    /// Where peers reach it.
    pub peer: Address,
    /// Its data centre.
    pub dc: String,
    /// Its rack.
    pub rack: String,
    /// Its share relative to the others'.
    pub weight: u32,
    /// How it is.
    pub state: MemberState,
    /// In how many partitions' rows it stands.
    pub partitions: usize,
    /// The bytes its store takes, as it last said.
    pub bytes: u64,
    /// How long ago its heartbeat last rose here; none when it never has since this node started.
    pub heartbeat_age: Option<Duration>,
    /// Whether it may have lost acknowledged writes: until it has fetched a partition again, it
    /// answers no reads of it.
    pub in_doubt: bool,
    /// While it is in doubt: of how many partitions it has pulled what it may have lost, and of how
    /// many it must.
    pub pulled: u32,
    /// See [`MemberStatus::pulled`].
    pub to_pull: u32,
    /// Whether its disk is almost full, so that it takes no writes.
    pub disk_low: bool,
    /// Whether its store has failed, so that it serves nothing until that is opened again.
    pub store_failed: bool,
    /// Its clock is wrong, so it coordinates no writes.
    pub clock_wrong: bool,
    /// How busy it is, as it last said.
    pub load: Load,
}

/// How a member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// Present, and about to get its first places.
    Joining,
    /// Present, and handing on what it holds.
    Leaving,
    /// As failure detection sees it.
    Detected(gossip::State),
}

impl core::fmt::Display for MemberState {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Joining => f.write_str("joining"),
            Self::Leaving => f.write_str("leaving"),
            Self::Detected(state) => state.fmt(f),
        }
    }
}

impl Control {
    /// The cluster as this node sees it now.
    #[must_use]
    pub fn status(&self, now: Duration) -> Status {
        let layout = self.layout().map(|layout| &**layout);
        let mut members: Vec<MemberStatus> =
            self.remaining().map(|(member, meta)| self.member_status(now, member, meta)).collect();
        for placed in layout.map(crate::Layout::members).unwrap_or_default() {
            if self.gossip.member(&placed.id).is_none() {
                let unknown = Address::from("?");
                let (peer, state) = self.unheard(placed.id, now);
                members.push(MemberStatus {
                    name: placed.name.to_string(),
                    id: placed.id,
                    client: Address::clone(&unknown),
                    peer: peer.unwrap_or(unknown),
                    dc: placed.dc.to_string(),
                    rack: placed.rack.to_string(),
                    weight: placed.weight,
                    state: MemberState::Detected(state),
                    partitions: layout.map_or(0, |layout| layout.share(placed.id)),
                    bytes: 0,
                    heartbeat_age: None,
                    in_doubt: false,
                    pulled: 0,
                    to_pull: 0,
                    disk_low: false,
                    store_failed: false,
                    clock_wrong: false,
                    load: Load::default(),
                });
            }
        }
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        Status {
            cluster: self.cluster,
            epoch: self.epoch(),
            phase: if layout.is_some_and(crate::Layout::is_moving) {
                Phase::Moving
            } else {
                Phase::Stable
            },
            partitions: layout.map_or(0, |layout| layout.partitions().count()),
            warnings: self.warnings(&members),
            last_event: self.events.last(),
            members,
        }
    }

    /// Why this node serves no data; none when it does.
    #[must_use]
    pub fn not_ready_because(&self) -> Option<String> {
        if self.is_ready() {
            return None;
        }
        let of_view = || self.published.as_ref().map(|view| view.not_ready_because());
        Some(match &self.store_failed {
            Some(StoreError::Io(why)) => format!("the node's store has failed: {why}"),
            Some(error) => format!("the node's store has failed: {error}"),
            None if self.cluster.is_none()
                && let Some(why) = &self.founding.refused =>
            {
                format!(
                    "no cluster can be founded as this node was told: {why}; correct its settings \
                     and start it again"
                )
            }
            None if self.cluster.is_none() => self.why_no_cluster(),
            None if self.layout().is_none()
                && let Some((why, remedy)) =
                    self.held().and_then(|held| self.why_undecidable_by(held)) =>
            {
                format!("the cluster's founding cannot go on: {why}; {remedy}")
            }
            None if self.layout().is_none()
                && let Some(why) = &self.upkeep.unplaceable =>
            {
                format!(
                    "data cannot be laid out over the nodes that are present: {why}; start nodes \
                     in the data centres that --replication names, or found the cluster anew in \
                     empty directories"
                )
            }
            None if self.fitness().bar.is_none() && self.layout().is_some() => {
                "this node has not yet heard of all nodes of the new cluster".to_owned()
            }
            None => of_view().unwrap_or_else(|| "this node is starting".to_owned()),
        })
    }

    fn member_status(&self, now: Duration, member: Member<'_>, meta: &MemberMeta) -> MemberStatus {
        let layout = self.layout();
        let (partitions, wanted) = layout.map_or((0, 0), |layout| {
            (layout.share(*member.id()), layout.wanted_share(*member.id()))
        });
        let members = self.held().map(|held| held.members()).unwrap_or_default();
        let placed = members.iter().find(|placed| placed.id == *member.id());
        let state = match member.state() {
            gossip::State::Up if layout.is_none() || partitions == 0 && wanted > 0 => {
                MemberState::Joining
            }
            gossip::State::Up if wanted == 0 && (partitions > 0 || meta.owes_hints) => {
                MemberState::Leaving
            }
            // It may be stopped, or was.
            _ if partitions == 0
                && !meta.owes_hints
                && placed.is_some_and(|placed| placed.weight == 0) =>
            {
                MemberState::Detected(gossip::State::Left)
            }
            state => MemberState::Detected(state),
        };
        MemberStatus {
            name: meta.name.to_string(),
            id: *member.id(),
            client: Address::clone(&meta.client),
            peer: Address::clone(member.address()),
            dc: placed.map_or(&meta.dc, |placed| &placed.dc).to_string(),
            rack: placed.map_or(&meta.rack, |placed| &placed.rack).to_string(),
            weight: placed.map_or(meta.weight, |placed| placed.weight),
            state,
            partitions,
            bytes: meta.bytes,
            heartbeat_age: Some(member.heartbeat_age(now)),
            in_doubt: meta.in_doubt.is_some(),
            pulled: meta.pulled,
            to_pull: meta.to_pull,
            disk_low: meta.disk_low,
            store_failed: meta.store_failed,
            clock_wrong: meta.clock_wrong,
            load: meta.load,
        }
    }

    /// What this node keeps for others, one entry for each, and how many hints it has refused or
    /// dropped.
    #[must_use]
    pub fn hints(&self) -> (Vec<HintQueue>, u64) {
        let mut queues: BTreeMap<NodeId, HintQueue> = BTreeMap::new();
        for queue in self.hints.values().flatten() {
            queues
                .entry(queue.target)
                .and_modify(|sum| {
                    let oldest_unix_ms = sum.oldest_unix_ms.min(queue.oldest_unix_ms);
                    let (count, bytes, owed) =
                        (sum.count + queue.count, sum.bytes + queue.bytes, sum.owed + queue.owed);
                    *sum = HintQueue { target: sum.target, count, bytes, owed, oldest_unix_ms };
                })
                .or_insert(*queue);
        }
        (queues.into_values().collect(), self.hints_dropped)
    }

    /// What this node has compared with others, and since when each of its partitions has been in
    /// step with that of each other replica. The run is the last that all shards have begun.
    #[must_use]
    pub fn repairs(&self) -> (RepairProgress, Vec<Agreement>) {
        let mut agreements: Vec<Agreement> =
            self.repairs.values().flat_map(|(_, agreements)| agreements).copied().collect();
        agreements.sort_unstable_by_key(|it| (it.partition, it.node));
        (self.repairs_progress(), agreements)
    }

    pub(super) fn repairs_progress(&self) -> RepairProgress {
        let runs = self.repairs.values().map(|(progress, _)| progress.run);
        let run = runs.min().filter(|_| self.repairs.len() == self.shards).unwrap_or(0);
        let mut sum = RepairProgress { run, ..RepairProgress::default() };
        for (progress, _) in self.repairs.values() {
            sum.waiting += progress.waiting;
            sum.compared += progress.compared;
            sum.rows += progress.rows;
            sum.bytes += progress.bytes;
            sum.trees += progress.trees;
            sum.tree_bytes += progress.tree_bytes;
        }
        sum
    }

    /// Since when each partition of this node has been in step with all other replicas, in
    /// milliseconds since the Unix epoch; none where it was not found to be.
    #[must_use]
    pub fn in_step(&self) -> Arc<[(PartitionId, Option<u64>)]> {
        Arc::clone(&self.in_step)
    }

    /// Works that out from what the shards have told.
    pub(super) fn judge_agreements(&mut self) {
        let mut in_step: BTreeMap<PartitionId, Option<u64>> = BTreeMap::new();
        for agreement in self.repairs.values().flat_map(|(_, agreements)| agreements) {
            let since = in_step.entry(agreement.partition).or_insert(agreement.since_ms);
            // It was not in step before the last of them agreed.
            *since = since.zip(agreement.since_ms).map(|(one, other)| one.max(other));
        }
        self.in_step = in_step.into_iter().collect();
    }

    /// Members that know an older state than they should by now.
    pub(super) fn stragglers(&self) -> impl Iterator<Item = (NodeId, &MemberMeta)> {
        let is_late = self.now.elapsed >= self.agreed.since + TAKEN_OVER_WITHIN;
        let held = self.held().filter(|_| is_late).map(|held| held.version);
        let up = self
            .members()
            .filter(|(member, meta)| member.state() == gossip::State::Up && meta.is_whole());
        // Who has just started has yet to fetch it.
        let runs = |meta: &MemberMeta| {
            Duration::from_millis(self.now.unix_ms.saturating_sub(meta.began_ms))
        };
        let up = up.filter(move |(_, meta)| runs(meta) >= TAKEN_OVER_WITHIN);
        up.filter(move |(_, meta)| held.is_some_and(|held| meta.version < held))
            .map(|(member, meta)| (*member.id(), meta))
    }

    fn warnings(&self, members: &[MemberStatus]) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(error) = &self.store_failed {
            warnings.push(format!("{} serves no data: {error}", self.meta.name));
        }
        if let Some(bar) = self.fitness().bar.filter(|_| self.layout().is_some()) {
            warnings.push(format!("{} serves nothing: {bar}", self.meta.name));
        }
        if let Some(fault) = self.clock_fault {
            warnings.push(fault.account(&self.meta.name));
        }
        for (_, meta) in self.remaining() {
            if let Some(why) = &meta.in_doubt {
                let progress = match (meta.pulled, meta.to_pull) {
                    (_, 0) => String::new(),
                    (pulled, to_pull) => {
                        format!(
                            " until it has pulled them: {pulled} of {to_pull} partitions are done"
                        )
                    }
                };
                warnings.push(format!(
                    "{} is in doubt: {why}; it answers no reads of partitions of which it may have \
                     lost acknowledged writes{progress}",
                    meta.name
                ));
            }
        }
        let duplicates = self.duplicate_names();
        let has_twin = |member: &MemberStatus| {
            duplicates.iter().any(|problem| problem.node.as_ref() == Some(&member.name))
        };
        warnings.extend(duplicates.iter().map(|problem| problem.message.clone()));
        warnings.extend(self.duplicate_peer_addresses().into_iter().map(|it| it.message));
        warnings.extend(self.client_address_warnings());
        for member in members.iter().filter(|it| it.store_failed && it.id != self.me) {
            warnings.push(format!(
                "{} serves no data: its store has failed; its log says why, and what to do",
                member.name
            ));
        }
        for member in members.iter().filter(|member| member.disk_low) {
            warnings.push(format!("{}: {DISK_LOW}", member.name));
        }
        for (_, MemberMeta { name, .. }) in self.stragglers() {
            warnings.push(format!(
                "{name} is up and does not take over what the cluster has agreed on: until it \
                 does, nothing moves, and what was lost and fetched again does not count; its log \
                 says why"
            ));
        }
        let mut lacking: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (target, _) in self.dirty.keys() {
            *lacking.entry(*target).or_default() += 1;
        }
        for (target, partitions) in lacking {
            warnings.push(format!(
                "{} lacks writes of {partitions} partitions that {} could not keep for it: they \
                 come when these are compared, or when their keys are read",
                self.name_of(target),
                self.meta.name
            ));
        }
        let spoken = || self.remaining().filter(|(_, meta)| meta.protocol > 0);
        let newest = spoken().map(|(_, meta)| meta.protocol).max().unwrap_or(0);
        for (_, meta) in spoken().filter(|(_, meta)| meta.protocol < newest) {
            warnings.push(format!(
                "{} does not speak peer protocol {newest} yet, as others do: upgrade it, so that \
                 the cluster can use that",
                meta.name
            ));
        }
        match self.layout() {
            None => {
                let why = self.not_ready_because();
                warnings.extend(why.map(|why| format!("not ready: {why}")));
            }
            Some(layout) => {
                warnings.extend(self.stalls(layout).into_iter().map(|stall| stall.message));
                let factor_of = |dc: &str| usize::from(layout.replication().factor(dc));
                // Who has left keeps its place until it is stopped.
                let holders = layout.members().iter().filter(|member| member.weight > 0);
                let centres: BTreeSet<&str> = holders.map(|member| &*member.dc).collect();
                let factor: usize = centres.into_iter().map(factor_of).sum();
                let thinnest = layout.table().rows().map(|(_, row)| row.len()).min().unwrap_or(0);
                if thinnest < factor {
                    warnings.push(format!(
                        "partitions have {thinnest} replicas, fewer than the replication factor \
                         {factor}: there are too few nodes, or data is still on its way"
                    ));
                }
                let strays = layout.centres().into_iter();
                warnings.extend(
                    strays.filter_map(|dc| super::status::health::stray_advice(layout, dc)),
                );
                warnings.extend(layout.rack_warnings());
                let idle = members.iter().filter(|it| it.partitions == 0 && !has_twin(it));
                for member in idle {
                    let meta = self.meta_of(&member.id).filter(|_| self.is_there(member.id));
                    if let Some(why) = meta.and_then(|it| self.why_not_admitted(member.id, it)) {
                        warnings.push(why);
                    } else if member.weight > 0
                        && matches!(member.state, MemberState::Detected(gossip::State::Up))
                    {
                        let (name, dc) = (&member.name, &member.dc);
                        let remedy = match factor_of(dc) {
                            0 => format!(
                                "no replicas are to be in {dc}; see `kvctl layout replicate`, or \
                                 `kvctl node set --dc` if it stands elsewhere"
                            ),
                            _ if !layout.has_centre(dc) => format!(
                                "the cluster has no data centre {dc}, and `kvctl node add` would \
                                 create it; if that is a mistake, restart it with the right --dc"
                            ),
                            _ => "`kvctl node add` gives it its share".to_owned(),
                        };
                        warnings
                            .push(format!("{name} holds no data, and hands requests on: {remedy}"));
                    }
                }
            }
        }
        warnings
    }
}
