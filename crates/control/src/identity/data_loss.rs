//! Recovery from the possible loss of acknowledged writes, such as after a lost disk or a machine
//! crash.
//!
//! 1. Before the node serves requests, the cluster records the loss: its replicas are marked as
//!    recovering, and their replica sets get a new version (`shard/dispatch/peers.rs`). Until then
//!    the reason is kept in the identity file, since the process may be killed at any time.
//! 2. The node accepts writes, and resyncs each partition from the other replicas
//!    (`shard/repair/streaming.rs`).
//! 3. The cluster records resynced partitions in batches, and they serve reads again.
//!
//! A sole replica has no source to resync from: it keeps serving the data it has, and logs that.
//! A node with no data at all is recorded as *blank*, even then (`cluster/layout/loss.rs`). So is
//! one that has dropped corrupt blocks, but only in their partitions (`corruption.rs`).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_cluster::{ChangeId, Cluster, Layout, PoolId, PullProgress, SAFE_DEFAULTS_PROTOCOL};
use kvorum_gossip::State;
use kvorum_record::{NodeId, RowVersion, ShardIndex};
use kvorum_ring::PartitionId;

use super::corruption::Corruption;
use super::incarnation::IncarnationGuard;
use crate::agreed::AgreedState;
use crate::context::Context;
use crate::membership::Membership;
use crate::topology::Topology;
use crate::{ControlConfig, Note};

/// How long resynced partitions wait so that they can be committed in one batch.
const BATCH_WINDOW: Duration = Duration::from_secs(1);
/// The interval between such commits under load. Each new state makes all nodes save it and switch
/// over, which delays requests by a few milliseconds.
const COMMIT_INTERVAL_UNDER_LOAD: Duration = Duration::from_secs(5);
/// Requests per second at which a member counts as being under load.
const LOADED_OPS_PER_SECOND: u64 = 50;

const RESYNC_INTERRUPTED: &str = "it was stopped before it had finished resyncing";
const DIRECTORY_RETURNED: &str = "it has run on an empty data directory in between";
const COPY_SET_ASIDE: &str = "it has set aside a copy of a journal; see `kvctl history list`";

#[derive(Debug, Default)]
pub(crate) struct DataLoss {
    /// The reason for a possible loss, until the cluster has recorded it.
    unrecorded: Option<Arc<str>>,
    /// Whether the store was created empty in place of a lost one, and has not finished resyncing.
    is_blank: bool,
    corruption: Corruption,
    /// Each shard's progress, and the partitions that it has resynced.
    fills: BTreeMap<ShardIndex, (PullProgress, Vec<(PartitionId, RowVersion)>)>,
    /// The partitions in which each shard has given up a journal's copy, under this version.
    emptied: BTreeMap<ShardIndex, Vec<(PartitionId, RowVersion)>>,
    /// Since when resynced partitions have been waiting to be committed.
    waiting: Option<Duration>,
    /// When this node last had resynced partitions committed.
    proposed: Option<Duration>,
    /// Number of this process's earlier losses that the cluster has recorded; keeps change ids
    /// unique.
    earlier_losses: u64,
    shards: usize,
}

impl DataLoss {
    pub(crate) fn new(config: &ControlConfig, corruption: Corruption) -> Self {
        Self {
            unrecorded: config.in_doubt.clone(),
            is_blank: config.is_blank,
            corruption,
            shards: config.shards,
            ..Self::default()
        }
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.is_blank
    }

    pub(crate) fn corruption(&self) -> &Corruption {
        &self.corruption
    }

    /// Whether a loss is recorded as that of the whole store. Older nodes would drop the mark.
    fn reports_blank(&self, current: &Cluster) -> bool {
        self.is_blank && current.protocol >= SAFE_DEFAULTS_PROTOCOL
    }

    /// Whether the cluster must record a possible loss before this node can serve requests.
    pub(crate) fn is_unrecorded(&self) -> bool {
        self.unrecorded.is_some() || !self.corruption.unrecorded.is_empty()
    }

    /// The reason for a possible loss that the cluster has not recorded yet.
    pub(crate) fn unrecorded(&self) -> Option<Arc<str>> {
        self.unrecorded.clone()
    }

    /// Starts recovery from a possible loss, unless this process has already reported one.
    pub(crate) fn suspect(
        &mut self,
        why: &str,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) {
        let is_recorded =
            state.current().is_some_and(|current| current.changes.contains(&self.loss(members)));
        if self.unrecorded.is_none() && !is_recorded {
            self.unrecorded = Some(why.into());

            announce_recovery(why, members, cx);
        }
    }

    /// The change id that records this process's loss. Any loss predates the process, so it is
    /// reported once, unless a cluster recovery rolls back to an earlier state.
    fn loss(&self, members: &Membership) -> ChangeId {
        ChangeId {
            node: members.me(),
            ticket: members.own().actor.0.wrapping_add(self.earlier_losses),
        }
    }

    /// The change id that records the corruption that this process has started with.
    fn corruption_change(members: &Membership) -> ChangeId {
        ChangeId { node: members.me(), ticket: members.own().actor.0.wrapping_sub(1) }
    }

    /// Detects a newer state that lists this node as a full replica of partitions that it neither
    /// had nor has streamed in this process. Either its directory is an older copy, or a cluster
    /// recovery rolled the state back, so the data may be missing. Returns whether the identity
    /// file must be saved, which has to happen before the new state is saved.
    pub(crate) fn check_next_state(&mut self, topo: Topology<'_>, after: &Cluster) -> bool {
        let Some((before, next_layout)) = topo.layout().zip(after.layout.as_ref()) else {
            return false;
        };
        let reported: BTreeSet<_> = self.fills.values().flat_map(|(_, filled)| filled).collect();
        let had: BTreeSet<PartitionId> = before.whole(topo.me).collect();
        let is_there = |partition: &PartitionId| {
            let row = before.row(*partition).since;
            had.contains(partition)
                || reported.contains(&(*partition, row))
                || topo.current().is_some_and(|current| {
                    starts_empty(next_layout.pool_of(*partition), current, after)
                })
        };
        let is_missing_data = next_layout.whole(topo.me).any(|partition| !is_there(&partition));
        if is_missing_data {
            self.earlier_losses += u64::from(after.changes.contains(&self.loss(topo.members)));
            self.unrecorded.get_or_insert_with(|| RESYNC_INTERRUPTED.into());
        }
        is_missing_data
    }

    /// Records a shard's resync progress.
    pub(crate) fn pulled(
        &mut self,
        shard: ShardIndex,
        progress: PullProgress,
        filled: Vec<(PartitionId, RowVersion)>,
        members: &mut Membership,
        cx: &mut Context,
    ) {
        if usize::from(shard.0) >= self.shards {
            return;
        }
        self.fills.insert(shard, (progress, filled));
        let sum = |of: fn(&PullProgress) -> u32| {
            self.fills.values().map(|(progress, _)| of(progress)).sum::<u32>()
        };
        let (pulled, to_pull) = (sum(|progress| progress.pulled), sum(|progress| progress.of));
        if (members.own().pulled, members.own().to_pull) != (pulled, to_pull) {
            members.update(cx, |own| (own.pulled, own.to_pull) = (pulled, to_pull));
        }
    }

    pub(crate) fn set_emptied(
        &mut self,
        shard: ShardIndex,
        partitions: Vec<(PartitionId, RowVersion)>,
    ) {
        self.emptied.insert(shard, partitions);
    }

    /// Those that the cluster has yet to record.
    fn emptied_in(&self, layout: &Layout) -> Vec<PartitionId> {
        let all = self.emptied.values().flatten();
        let current = all.filter(|(partition, row)| layout.row(*partition).since == *row);
        current.map(|(partition, _)| *partition).collect()
    }

    /// Whether this node should now propose to record a loss or resynced partitions.
    pub(crate) fn wants_change(&mut self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let Some(layout) = topo.layout() else { return false };
        if self.is_unrecorded() || !self.emptied_in(layout).is_empty() {
            return true;
        }
        let filled = self.filled(topo, layout);
        if filled.is_empty() {
            self.waiting = None;
            return false;
        }
        let waiting = *self.waiting.get_or_insert(now);
        // The partitions that wait for a member that is down will not join this batch.
        let down = topo.down_members();
        let can_finish = |(partition, _): &(PartitionId, RowVersion)| {
            let replicas = layout.table().replicas(*partition).iter();
            let mut ids = replicas.map(|index| layout.members()[usize::from(*index)].id);
            ids.all(|id| !down.contains(&id))
        };
        let is_all = completable(layout, topo.me).filter(can_finish).count() <= filled.len();
        // Recovering replicas affect reads, so they are urgent. Moves are not.
        let is_urgent = layout.silent(topo.me).next().is_some();
        // The next moves wait for this commit, so the bytes to stream set the pace.
        if is_all {
            return true;
        }
        now >= waiting + BATCH_WINDOW && (is_urgent || self.may_commit_moves(topo))
    }

    /// Records that a proposal of this node was chosen.
    pub(crate) fn on_chosen(&mut self, now: Duration) {
        if self.waiting.take().is_some() {
            self.proposed = Some(now);
        }
    }

    /// Whether a non-urgent commit may be proposed now. Under load, nodes commit rarely and in
    /// quick succession, to disturb requests as little as possible.
    fn may_commit_moves(&self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let has_requests = topo.members.iter().any(|(member, meta)| {
            member.state() == State::Up && meta.load.operations >= LOADED_OPS_PER_SECOND
        });
        let is_interval_over = |since: Duration| now >= since + COMMIT_INTERVAL_UNDER_LOAD;
        let since = topo.state.adopted_at();
        let joins_others = now < since + BATCH_WINDOW && self.proposed.is_none_or(is_interval_over);
        !has_requests || is_interval_over(since) || joins_others
    }

    /// The resynced partitions that can be committed: all live members have adopted their replica
    /// set version, so no coordinator or fallback node still counts a response from before it.
    fn filled(&self, topo: Topology<'_>, layout: &Layout) -> BTreeSet<(PartitionId, RowVersion)> {
        let up =
            topo.members.iter().filter(|(it, meta)| it.state() == State::Up && meta.is_complete());
        let known = up.map(|(_, meta)| meta.version.number).min().unwrap_or(0);
        let reported = self.fills.values().flat_map(|(_, filled)| filled);
        let reported: BTreeSet<_> = reported.filter(|(_, row)| row.0 <= known).collect();
        // This runs after every input, so a node that resyncs nothing must not search the layout.
        if reported.is_empty() {
            return BTreeSet::new();
        }
        completable(layout, topo.me).filter(|row| reported.contains(row)).collect()
    }

    /// The next state, which records a loss or resynced partitions.
    pub(crate) fn next_state(&self, topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
        let layout = current.layout.as_ref()?;
        if self.unrecorded.is_some() && self.reports_blank(current) {
            return Some(current.with_blank(self.loss(topo.members)));
        }
        let incomplete = &self.corruption.incomplete;
        if self.unrecorded.is_some() {
            // An ordinary loss removes this node's blank marks, but brings no corrupt block back.
            let next = current.with_lost(self.loss(topo.members));
            return Some(next.with_blank_partitions(topo.me, incomplete));
        }
        if !self.corruption.unrecorded.is_empty() {
            let is_affected = |id: &PartitionId| self.corruption.unrecorded.contains(id);
            let affected: Vec<_> = layout.all_partitions().filter(is_affected).collect();
            let next = current.with_lost_in(Self::corruption_change(topo.members), &affected);
            return Some(next.with_blank_partitions(topo.me, incomplete));
        }
        let emptied = self.emptied_in(layout);
        if !emptied.is_empty() {
            return Some(current.with_lost_partitions(topo.me, &emptied));
        }
        current.with_filled(topo.me, &self.filled(topo, layout))
    }

    /// Starts or ends recovery according to the cluster state. Returns whether the identity file
    /// must be saved.
    pub(crate) fn settle(
        &mut self,
        incarnation: &IncarnationGuard,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) -> bool {
        let Some(current) = state.current().filter(|_| !state.is_changing()) else {
            return false;
        };
        let Some(layout) = &current.layout else { return false };
        let saved = (self.unrecorded.is_some(), self.is_blank);
        // The mark is that of another directory. Recording an ordinary loss removes it, so that the
        // other replicas resync from this one.
        let has_returned = !self.is_blank
            && layout.blank(members.me()).any(|id| !self.corruption.incomplete.contains(&id));
        if has_returned {
            self.suspect(DIRECTORY_RETURNED, members, state, cx);
        }
        // A newer state may list other replicas that an old copy of the directory does not know.
        let may_be_behind = incarnation.may_be_behind(Topology::new(members, state, cx), current);
        let has_others = may_be_behind || shares(layout, members.me());
        let must_be_recorded = has_others
            || has_returned
            || self.reports_blank(current) && layout.share(members.me()) > 0;
        if self.unrecorded.is_some()
            && (!must_be_recorded || current.changes.contains(&self.loss(members)))
        {
            self.unrecorded = None;
        }
        let is_member = may_be_behind || layout.index_of(members.me()).is_some();
        let has_recorded_corruption = !self.corruption.unrecorded.is_empty()
            && (!is_member || current.changes.contains(&Self::corruption_change(members)));
        if has_recorded_corruption {
            self.corruption.unrecorded.clear();
        }
        let has_resolved_corruption = self.corruption.forget_resolved(layout, members.me());
        let is_missing_data = self.is_unrecorded() || layout.silent(members.me()).next().is_some();
        if !is_missing_data {
            self.is_blank = false;
        }
        if is_missing_data && members.own().in_doubt.is_none() {
            let has_emptied = self.emptied.values().any(|partitions| !partitions.is_empty());
            let why = if self.corruption != Corruption::default() {
                Corruption::REASON
            } else if has_emptied {
                COPY_SET_ASIDE
            } else {
                RESYNC_INTERRUPTED
            };
            announce_recovery(why, members, cx);
        } else if !is_missing_data && members.own().in_doubt.is_some() {
            self.fills.clear();
            members.update(cx, |own| (own.in_doubt, own.pulled, own.to_pull) = (None, 0, 0));
            let how = if has_others { DoubtEnd::Pulled } else { DoubtEnd::Alone };
            cx.note(Note::DoubtEnded { how });
        }
        saved != (self.unrecorded.is_some(), self.is_blank)
            || has_recorded_corruption
            || has_resolved_corruption
    }
}

/// The partitions whose streaming by `node` can be recorded. A lost one waits for an operator.
fn completable(layout: &Layout, node: NodeId) -> impl Iterator<Item = (PartitionId, RowVersion)> {
    layout.to_fill(node).filter(move |(partition, _)| !layout.is_lost(*partition))
}

/// Whether a pool is free in `after`, or has got its keyspace since `before`. Its replicas are then
/// assigned without streaming, because there is no earlier data that they could lack.
fn starts_empty(pool: PoolId, before: &Cluster, after: &Cluster) -> bool {
    let owner_in = |state: &Cluster| {
        let owner = state.layout.as_ref()?.pools().owner(pool)?;
        Some(state.catalog.by_name(&owner.keyspace)?.id)
    };
    pool != PoolId::SHARED && (owner_in(after).is_none() || owner_in(after) != owner_in(before))
}

fn announce_recovery(why: &str, members: &mut Membership, cx: &mut Context) {
    members.update(cx, |own| own.in_doubt = Some(why.into()));
    cx.note(Note::InDoubt { why: why.to_owned() });
}

/// Whether `node` shares any partition with another replica.
fn shares(layout: &Layout, node: NodeId) -> bool {
    let Some(me) = layout.index_of(node) else { return false };
    layout.table().rows().any(|(_, row)| row.len() > 1 && row.contains(&me))
}

/// How a node's recovery from possible data loss ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoubtEnd {
    /// The node has resynced from the other replicas.
    Pulled,
    /// The node is the only replica of its partitions, so it had no source to resync from.
    Alone,
}
