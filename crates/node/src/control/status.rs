//! Status, readiness, health and metrics for operators. Nothing here changes state.

mod addresses;
pub(super) mod figures;
pub(super) mod health;
mod stalls;
pub(super) mod voters;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_gossip as gossip;

use super::consensus::Consensus;
use super::consensus::joining::why_not_admitted;
use super::consensus::quorum::why_undecidable_by;
use super::context::Context;
use super::identity::Identity;
use super::membership::clock::PeerClocks;
use super::membership::{Member, UNHEARD_GRACE};
use super::publisher::Publisher;
use super::reports::ShardReports;
use super::topology::Topology;
use super::{Load, MemberMeta};
use crate::{Address, Bar, ClusterId, DISK_LOW, Fitness, Layout, NodeId, Phase, StoreError, View};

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

/// Read-only access to all components, from which the reports for operators are computed.
#[derive(Debug)]
pub(super) struct Inspector<'a> {
    pub(super) cx: &'a Context,
    pub(super) topo: Topology<'a>,
    pub(super) clock: &'a PeerClocks,
    pub(super) identity: &'a Identity,
    pub(super) consensus: &'a Consensus,
    pub(super) reports: &'a ShardReports,
    pub(super) publisher: &'a Publisher,
}

impl Inspector<'_> {
    pub(super) fn status(&self, now: Duration) -> Status {
        let layout = self.topo.layout();
        let mut members: Vec<MemberStatus> = self
            .topo
            .remaining()
            .map(|(member, meta)| self.member_status(now, member, meta))
            .collect();
        for placed in layout.map(Layout::members).unwrap_or_default() {
            if self.topo.members.get(&placed.id).is_none() {
                let unknown = Address::from("?");
                let (peer, state) = self.topo.members.unheard(placed.id, now);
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
            cluster: self.cx.cluster(),
            epoch: self.epoch(),
            phase: if layout.is_some_and(Layout::is_moving) {
                Phase::Moving
            } else {
                Phase::Stable
            },
            partitions: layout.map_or(0, |layout| layout.partitions().count()),
            warnings: self.warnings(&members),
            last_event: self.topo.members.events().last(),
            members,
        }
    }

    pub(super) fn is_serving(&self) -> bool {
        let waits = self.topo.held().is_some_and(|held| {
            // Whoever starts the nodes may wait for this one before it starts the next.
            let has_losses = self.fitness().bar == Some(Bar::Losses);
            held.layout.is_none() || has_losses && why_undecidable_by(self.topo, held).is_some()
        });
        self.is_ready()
            || self.reports.store_failure().is_none()
                && (waits || self.consensus.bootstrap().awaits_initial_nodes(self.topo, self.cx))
    }

    pub(super) fn is_ready(&self) -> bool {
        let is_well = self.reports.store_failure().is_none() && self.fitness().bar.is_none();
        is_well && self.topo.layout().is_some_and(|layout| self.has_met(layout))
    }

    /// Whether it has heard of all that data is laid out on. In a cluster that was just founded it
    /// hears of some a moment later, and could not write until then. Who is gone is not waited for
    /// for long.
    fn has_met(&self, layout: &Layout) -> bool {
        let has_met = |id: &NodeId| *id == self.topo.me || self.topo.members.get(id).is_some();
        let is_new = |at| self.topo.now.saturating_sub(at) < UNHEARD_GRACE;
        !self.topo.state.laid_out_at().is_some_and(is_new)
            || layout.members().iter().all(|member| has_met(&member.id))
    }

    pub(super) fn epoch(&self) -> u64 {
        self.topo.layout().map_or(0, Layout::epoch)
    }

    pub(super) fn not_ready_because(&self) -> Option<String> {
        if self.is_ready() {
            return None;
        }
        let of_view = || self.publisher.published().map(View::not_ready_because);
        Some(match self.reports.store_failure() {
            Some(StoreError::Io(why)) => format!("the node's store has failed: {why}"),
            Some(error) => format!("the node's store has failed: {error}"),
            None if self.cx.cluster().is_none()
                && let Some(why) = self.consensus.bootstrap().refusal() =>
            {
                format!(
                    "no cluster can be founded as this node was told: {why}; correct its settings \
                     and start it again"
                )
            }
            None if self.cx.cluster().is_none() => {
                self.consensus.bootstrap().why_no_cluster(self.topo)
            }
            None if self.topo.layout().is_none()
                && let Some((why, remedy)) =
                    self.topo.held().and_then(|held| why_undecidable_by(self.topo, held)) =>
            {
                format!("the cluster's founding cannot go on: {why}; {remedy}")
            }
            None if self.topo.layout().is_none()
                && let Some(why) = self.consensus.layout_error() =>
            {
                format!(
                    "data cannot be laid out over the nodes that are present: {why}; start nodes \
                     in the data centres that --replication names, or found the cluster anew in \
                     empty directories"
                )
            }
            None if self.fitness().bar.is_none() && self.topo.layout().is_some() => {
                "this node has not yet heard of all nodes of the new cluster".to_owned()
            }
            None => of_view().unwrap_or_else(|| "this node is starting".to_owned()),
        })
    }

    fn member_status(&self, now: Duration, member: Member<'_>, meta: &MemberMeta) -> MemberStatus {
        let layout = self.topo.layout();
        let (partitions, wanted) = layout.map_or((0, 0), |layout| {
            (layout.share(*member.id()), layout.wanted_share(*member.id()))
        });
        let members = self.topo.held().map(|held| held.members()).unwrap_or_default();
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

    /// Members that know an older state than they should by now.
    pub(super) fn stragglers(&self) -> impl Iterator<Item = (NodeId, &MemberMeta)> {
        let is_late = self.topo.now >= self.topo.state.adopted_at() + TAKEN_OVER_WITHIN;
        let held = self.topo.held().filter(|_| is_late).map(|held| held.version);
        let up = self
            .topo
            .members
            .iter()
            .filter(|(member, meta)| member.state() == gossip::State::Up && meta.is_whole());
        // Who has just started has yet to fetch it.
        let runs = |meta: &MemberMeta| {
            Duration::from_millis(self.cx.now().unix_ms.saturating_sub(meta.began_ms))
        };
        let up = up.filter(move |(_, meta)| runs(meta) >= TAKEN_OVER_WITHIN);
        up.filter(move |(_, meta)| held.is_some_and(|held| meta.version < held))
            .map(|(member, meta)| (*member.id(), meta))
    }

    fn warnings(&self, members: &[MemberStatus]) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(error) = self.reports.store_failure() {
            warnings.push(format!("{} serves no data: {error}", self.topo.own().name));
        }
        if let Some(bar) = self.fitness().bar.filter(|_| self.topo.layout().is_some()) {
            warnings.push(format!("{} serves nothing: {bar}", self.topo.own().name));
        }
        if let Some(fault) = self.fitness().clock {
            warnings.push(fault.account(&self.topo.own().name));
        }
        for (_, meta) in self.topo.remaining() {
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
        for member in members.iter().filter(|it| it.store_failed && it.id != self.topo.me) {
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
        for (target, _) in self.reports.dirty() {
            *lacking.entry(*target).or_default() += 1;
        }
        for (target, partitions) in lacking {
            warnings.push(format!(
                "{} lacks writes of {partitions} partitions that {} could not keep for it: they \
                 come when these are compared, or when their keys are read",
                self.topo.members.name_of(target),
                self.topo.own().name
            ));
        }
        let spoken = || self.topo.remaining().filter(|(_, meta)| meta.protocol > 0);
        let newest = spoken().map(|(_, meta)| meta.protocol).max().unwrap_or(0);
        for (_, meta) in spoken().filter(|(_, meta)| meta.protocol < newest) {
            warnings.push(format!(
                "{} does not speak peer protocol {newest} yet, as others do: upgrade it, so that \
                 the cluster can use that",
                meta.name
            ));
        }
        match self.topo.layout() {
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
                    let meta = self
                        .topo
                        .members
                        .meta_of(&member.id)
                        .filter(|_| self.topo.members.is_live(member.id));
                    if let Some(why) =
                        meta.and_then(|it| why_not_admitted(self.topo, member.id, it))
                    {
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

    fn fitness(&self) -> Fitness {
        self.identity.fitness(self.topo, self.clock)
    }
}
