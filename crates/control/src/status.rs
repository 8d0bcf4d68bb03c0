//! Status, readiness, health and metrics for operators. This module is read-only.

mod addresses;
mod behind;
mod clocks;
mod contact;
mod corruption;
pub(super) mod figures;
pub(super) mod forecast;
mod gc;
pub(super) mod health;
mod histories;
mod impact;
mod outages;
mod skew;
mod stalls;
mod upgrade;
pub(super) mod verify;
pub(super) mod voters;
pub(super) mod workload;

use core::cmp::Ordering;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{Address, Bar, DISK_LOW, ExclusionReason, Fitness, Layout, StoreError, View};
use kvorum_gossip as gossip;
use kvorum_record::{ClusterId, NodeId, Phase};
use kvorum_ring::{PartitionId, Placement};

use super::consensus::Consensus;
use super::consensus::joining::why_not_admitted;
use super::consensus::quorum::why_undecidable_by;
use super::context::Context;
use super::horizon::Horizon;
use super::identity::Identity;
use super::imbalance::Imbalance;
use super::membership::Member;
use super::membership::clock::PeerClocks;
use super::membership::verify::Verification;
use super::publisher::Publisher;
use super::reports::ShardReports;
use super::topology::Topology;
use super::{ConversionStatus, Load, MemberMeta, UsageUnit};

/// How long a member may take to adopt a new cluster state before it is reported as lagging.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The order in which nodes are listed: numbers count by their value, so n2 comes before n10.
#[must_use]
pub fn compare_names(a: &str, b: &str) -> Ordering {
    alphanumeric_sort::compare_str(a, b)
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// The cluster, once this node belongs to one.
    pub cluster: Option<ClusterId>,
    /// The layout's epoch; 0 while there is none.
    pub epoch: u64,
    /// Whether rebalancing is in progress.
    pub phase: Phase,
    /// The number of partitions; 0 while there is no layout.
    pub partitions: u32,
    /// The members, sorted by name.
    pub members: Vec<MemberStatus>,
    /// Human-readable warnings for the operator.
    pub warnings: Vec<String>,
    /// The number of the last membership event that this status reflects.
    pub last_event: u64,
}

/// One member in a [`Status`].
#[derive(Clone, Debug, PartialEq)]
pub struct MemberStatus {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The address that clients connect to.
    pub client: Address,
    /// The address that peers connect to.
    pub peer: Address,
    /// The member's data centre.
    pub dc: String,
    /// The member's rack.
    pub rack: String,
    /// The member's share of the data, relative to other members.
    pub weight: u32,
    /// The member's state.
    pub state: MemberState,
    /// The number of partitions of which it is a replica.
    pub partitions: usize,
    /// The last reported size of its store, in bytes.
    pub bytes: u64,
    /// Time since this node last saw its heartbeat advance; `None` if not since this node started.
    pub heartbeat_age: Option<Duration>,
    /// Whether the member is recovering from possible data loss. It serves no reads of a partition
    /// until it has resynced that partition.
    pub in_doubt: bool,
    /// Number of partitions resynced so far during recovery.
    pub pulled: u32,
    /// Total number of partitions to resync during recovery.
    pub to_pull: u32,
    /// Whether its disk is almost full, so that it rejects writes.
    pub disk_low: bool,
    /// Whether its store has failed, so that it serves no data until the store is reopened.
    pub store_failed: bool,
    /// Whether its clock is wrong, so that it coordinates no writes.
    pub clock_wrong: bool,
    /// The member's last reported load.
    pub load: Load,
}

/// A member's state, as shown to operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// Up, and about to receive its first replicas.
    Joining,
    /// Up, and handing off its data to be decommissioned.
    Leaving,
    /// Removed as permanently lost.
    Removed,
    /// The state according to the failure detector.
    Detected(gossip::State),
}

impl core::fmt::Display for MemberState {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Joining => f.write_str("joining"),
            Self::Leaving => f.write_str("leaving"),
            Self::Removed => f.write_str("removed"),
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
    pub(super) horizon: &'a Horizon,
    pub(super) imbalance: &'a Imbalance,
    pub(super) verification: &'a Verification,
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
        for layout_member in layout.map_or_default(Layout::members) {
            if self.topo.members.get(&layout_member.id).is_none() {
                let unknown = Address::from("?");
                let (peer, state) = self.topo.members.unheard(layout_member.id, now);
                members.push(MemberStatus {
                    name: layout_member.name.to_string(),
                    id: layout_member.id,
                    client: Address::clone(&unknown),
                    peer: peer.unwrap_or(unknown),
                    dc: layout_member.dc.to_string(),
                    rack: layout_member.rack.to_string(),
                    weight: layout_member.weight,
                    state: MemberState::Detected(state),
                    partitions: layout.map_or(0, |layout| layout.share(layout_member.id)),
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
        for member in &mut members {
            if layout.is_some_and(|layout| is_removed_as_lost(layout, member)) {
                member.state = MemberState::Removed;
            }
        }
        members.sort_by(|a, b| compare_names(&a.name, &b.name).then(a.id.cmp(&b.id)));
        Status {
            cluster: self.cx.cluster(),
            epoch: self.epoch(),
            phase: if layout.is_some_and(Layout::is_moving) {
                Phase::Moving
            } else {
                Phase::Stable
            },
            partitions: layout.map_or(0, Layout::partition_count),
            warnings: self.warnings(&members),
            last_event: self.topo.members.events().last(),
            members,
        }
    }

    pub(super) fn is_serving(&self) -> bool {
        let waits = self.topo.current().is_some_and(|current| {
            // A start script may wait for this node before it starts the next one.
            let has_losses = self.fitness().bar == Some(Bar::Losses);
            current.layout.is_none()
                || current.is_outdated()
                || has_losses && why_undecidable_by(self.topo, current).is_some()
        });
        self.accepts_requests()
            || self.reports.store_failure().is_none()
                && (waits || self.consensus.bootstrap().awaits_initial_nodes(self.topo, self.cx))
    }

    pub(super) fn is_ready(&self) -> bool {
        self.accepts_requests() && self.hung_disk(self.topo.me).is_none()
    }

    fn accepts_requests(&self) -> bool {
        let is_healthy = self.reports.store_failure().is_none() && self.fitness().bar.is_none();
        let is_outdated = self.topo.current().is_some_and(|current| current.is_outdated());
        is_healthy
            && !is_outdated
            && self.topo.layout().is_some_and(|layout| self.knows_all_members(layout))
    }

    /// Whether gossip knows all layout members. Just after bootstrap some may still be unknown, and
    /// writes would fail. The wait ends after a grace period, in case a member is down.
    fn knows_all_members(&self, layout: &Layout) -> bool {
        let is_known = |id: &NodeId| *id == self.topo.me || self.topo.members.get(id).is_some();
        let is_new = |at| self.topo.now.saturating_sub(at) < self.topo.members.startup_grace();
        !self.topo.state.laid_out_at().is_some_and(is_new)
            || layout.members().iter().all(|member| is_known(&member.id))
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
            None if let Some(problem) = self.hung_disk(self.topo.me) => problem.message,
            None if let Some(why) = self.unfinished_upgrade() => why,
            None if self.cx.cluster().is_none()
                && let Some(why) = self.consensus.bootstrap().error() =>
            {
                format!(
                    "cannot bootstrap a cluster with this node's settings: {why}; correct them and \
                     restart the node"
                )
            }
            None if self.cx.cluster().is_none() => self.consensus.why_no_cluster(self.topo),
            None if self.topo.layout().is_none()
                && let Some((why, remedy)) = self
                    .topo
                    .current()
                    .and_then(|current| why_undecidable_by(self.topo, current)) =>
            {
                format!("the cluster's bootstrap cannot continue: {why}; {remedy}")
            }
            None if self.topo.layout().is_none()
                && let Some(why) = self.consensus.layout_error() =>
            {
                format!(
                    "cannot compute a layout over the nodes that are present: {why}; start nodes \
                     in the data centres that --replication names, or bootstrap the cluster again \
                     with empty data directories"
                )
            }
            None if self.fitness().bar.is_none() && self.topo.layout().is_some() => {
                "this node has not yet heard from all nodes of the new cluster".to_owned()
            }
            None => of_view().unwrap_or_else(|| "this node is starting".to_owned()),
        })
    }

    fn member_status(&self, now: Duration, member: Member<'_>, meta: &MemberMeta) -> MemberStatus {
        let layout = self.topo.layout();
        let (partitions, wanted) = layout.map_or((0, 0), |layout| {
            (layout.share(*member.id()), layout.wanted_share(*member.id()))
        });
        let members = self.topo.current().map_or_default(|current| current.members());
        let layout_member = members.iter().find(|layout_member| layout_member.id == *member.id());
        let state = match member.state() {
            gossip::State::Up if layout.is_none() || partitions == 0 && wanted > 0 => {
                MemberState::Joining
            }
            gossip::State::Up if wanted == 0 && (partitions > 0 || meta.owes_hints) => {
                MemberState::Leaving
            }
            // Fully decommissioned: safe to stop, or already stopped.
            _ if partitions == 0
                && !meta.owes_hints
                && layout_member.is_some_and(|layout_member| layout_member.weight == 0) =>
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
            dc: layout_member.map_or(&meta.dc, |layout_member| &layout_member.dc).to_string(),
            rack: layout_member.map_or(&meta.rack, |layout_member| &layout_member.rack).to_string(),
            weight: layout_member.map_or(meta.weight, |layout_member| layout_member.weight),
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

    /// Live members that have failed to adopt the current cluster state in time.
    pub(super) fn lagging_members(&self) -> impl Iterator<Item = (NodeId, &MemberMeta)> {
        let is_late = self.topo.now >= self.topo.state.adopted_at() + ADOPTION_TIMEOUT;
        let current = self.topo.current().filter(|_| is_late).map(|current| current.version);
        let up = self
            .topo
            .members
            .iter()
            .filter(|(member, meta)| member.state() == gossip::State::Up && meta.is_complete());
        // Give a member that has just started time to fetch the state.
        let runs = |meta: &MemberMeta| {
            Duration::from_millis(self.cx.now().unix_ms.saturating_sub(meta.began_ms))
        };
        let up = up.filter(move |(_, meta)| runs(meta) >= ADOPTION_TIMEOUT);
        up.filter(move |(_, meta)| current.is_some_and(|current| meta.version < current))
            .map(|(member, meta)| (*member.id(), meta))
    }

    fn redis_placement_warning(&self) -> Option<String> {
        self.topo.current()?;
        let default = Placement::Single(PartitionId(0));
        let placement = |id| self.topo.members.redis_placement(id).unwrap_or(default);
        let own = placement(self.topo.me);
        self.topo.remaining().find_map(|(member, meta)| {
            let other = placement(*member.id());
            (other != own).then(|| {
                format!(
                    "{} has --redis-placement {own}, but {} has {other}, so a new database's \
                     placement depends on the node that creates it; give all nodes the same value",
                    self.topo.own().name,
                    meta.name
                )
            })
        })
    }

    fn warnings(&self, members: &[MemberStatus]) -> Vec<String> {
        let mut warnings = Vec::new();
        warnings.extend(outages::outages(members).iter().map(|outage| outage.problem().message));
        warnings.extend(self.cut_links().map(|problem| problem.message));
        if let Some(error) = self.reports.store_failure() {
            warnings.push(format!("{} serves no data: {error}", self.topo.own().name));
        }
        if let Some(bar) = self.fitness().bar.filter(|_| self.topo.layout().is_some()) {
            warnings.push(format!("{} is fenced: {bar}", self.topo.own().name));
        }
        if let Some(fault) = self.fitness().clock {
            warnings.push(fault.account(&self.topo.own().name));
        }
        let hung_disks = members.iter().filter_map(|member| self.hung_disk(member.id));
        warnings.extend(hung_disks.chain(self.clock_disagreement()).map(|problem| problem.message));
        for (_, meta) in self.topo.remaining() {
            if let Some(why) = &meta.in_doubt {
                let progress = match (meta.pulled, meta.to_pull) {
                    (_, 0) => String::new(),
                    (pulled, to_pull) => {
                        format!(
                            " until it has resynced them: {pulled} of {to_pull} partitions are done"
                        )
                    }
                };
                warnings.push(format!(
                    "{} is recovering: {why}; it serves no reads of partitions that may be missing \
                     acknowledged writes{progress}",
                    meta.name
                ));
            }
        }
        let duplicates = self.duplicate_names();
        let is_duplicate = |member: &MemberStatus| {
            duplicates.iter().any(|problem| problem.node.as_ref() == Some(&member.name))
        };
        warnings.extend(duplicates.iter().map(|problem| problem.message.clone()));
        warnings.extend(self.duplicate_peer_addresses().into_iter().map(|it| it.message));
        warnings.extend(self.client_address_warnings());
        for member in members.iter().filter(|it| it.store_failed && it.id != self.topo.me) {
            warnings.push(format!(
                "{} serves no data: its store has failed; see its log for the cause and the remedy",
                member.name
            ));
        }
        for member in members.iter().filter(|member| member.disk_low) {
            warnings.push(format!("{}: {DISK_LOW}", member.name));
        }
        for (_, MemberMeta { name, .. }) in self.lagging_members() {
            warnings.push(format!(
                "{name} is up but has not adopted the latest cluster state, which blocks \
                 rebalancing and recovery; see its log for the cause"
            ));
        }
        let mut missed_writes: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (target, _) in self.reports.dirty() {
            *missed_writes.entry(*target).or_default() += 1;
        }
        for (target, partitions) in missed_writes {
            warnings.push(format!(
                "{} is missing writes to {partitions} partitions for which {} could not keep \
                 hints; anti-entropy or read repair will restore them",
                self.topo.members.name_of(target),
                self.topo.own().name
            ));
        }
        warnings.extend(self.clock_warnings());
        warnings.extend(self.corruptions().into_iter().map(|problem| problem.message));
        warnings.extend(self.members_behind().into_iter().map(|problem| problem.message));
        warnings.extend(self.divergences().into_iter().map(|problem| problem.message));
        warnings.extend(self.blocked_journals().into_iter().map(|problem| problem.message));
        warnings.extend(self.abandoned_copies());
        warnings.extend(self.upgrade_warnings());
        let lost = self.topo.layout().and_then(health::lost_partitions);
        warnings.extend(lost.map(|problem| problem.message));
        warnings.extend(self.redis_placement_warning());
        warnings.extend(self.skew_warning(UsageUnit::Bytes));
        warnings.extend(self.skew_warning(UsageUnit::Requests));
        warnings.extend(self.imbalance_warning());
        warnings.extend(self.threads_warning());
        let conversion =
            self.topo.current().and_then(|state| ConversionStatus::of(self.topo, state));
        warnings.extend(conversion.map(|status| status.warning()));
        if let Some(state) = self.topo.current() {
            for (keyspace, _) in state.catalog.relocations() {
                let status = crate::RelocationStatus::of(self.topo, state, keyspace);
                warnings.extend(status.and_then(|status| status.warning()));
            }
        }
        warnings.extend(self.topo.current().and_then(|state| {
            state.catalog.conversion_failure(state.catalog.failed_conversion()?)
        }));
        match self.topo.layout() {
            None => {
                let why = self.not_ready_because();
                warnings.extend(why.map(|why| format!("not ready: {why}")));
            }
            Some(layout) => {
                warnings.extend(self.stalls(layout).into_iter().map(|stall| stall.message));
                let factor_of = |dc: &str| usize::from(layout.replication().factor(dc));
                // A decommissioned node stays in the layout, with weight 0, until it is stopped.
                let holders = layout.members().iter().filter(|member| member.weight > 0);
                let centres: BTreeSet<&str> = holders.map(|member| &*member.dc).collect();
                let factor: usize = centres.into_iter().map(factor_of).sum();
                let shared = layout.hash_space().iter().map(|id| layout.table().replicas(id).len());
                let fewest = shared.min().unwrap_or(0);
                if fewest < factor {
                    warnings.push(format!(
                        "some partitions have only {fewest} of {factor} replicas (the \
                         replication factor): there are too few nodes, or rebalancing is still in \
                         progress"
                    ));
                }
                warnings.extend(layout.keyspace_shortfalls());
                let strays = layout.centres().into_iter();
                warnings.extend(
                    strays.filter_map(|dc| super::status::health::stray_advice(layout, dc)),
                );
                warnings.extend(layout.rack_warnings());
                let idle = members.iter().filter(|it| it.partitions == 0 && !is_duplicate(it));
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
                                "data centre {dc} is configured to hold no replicas; see `kvctl \
                                 layout replicate`, or `kvctl node set --dc` if the node is in \
                                 another data centre"
                            ),
                            _ if !layout.has_centre(dc) => format!(
                                "the cluster has no data centre {dc}, and `kvctl node add` would \
                                 create it; if that is a mistake, restart it with the right --dc"
                            ),
                            _ => "run `kvctl node add` to give it a share of the data".to_owned(),
                        };
                        warnings.push(format!(
                            "{name} holds no data and only forwards requests: {remedy}"
                        ));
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

/// Whether a member was removed as lost. After its replicas are rebuilt, the layout remembers only
/// its exclusion. If it runs again then, it is a live node that waits to be added.
fn is_removed_as_lost(layout: &Layout, member: &MemberStatus) -> bool {
    let is_silent = matches!(member.state, MemberState::Detected(state) if !state.is_live());
    let exclusion = layout.exclusion(member.id, &member.name);
    let was_lost = exclusion.is_some_and(|exclusion| exclusion.reason == ExclusionReason::Lost);
    layout.is_removed(member.id) || is_silent && was_lost
}
