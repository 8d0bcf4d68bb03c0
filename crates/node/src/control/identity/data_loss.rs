//! What this node may have lost of what it had acknowledged: its disk, or the last writes before
//! its machine went down.
//!
//! 1. Before it serves anything, the cluster agrees that it may lack something: all its places are
//!    silent from then on, and their rows have a new version (`shard/replica_sets.rs`). Until then
//!    the reason stands in its identity, for it may be ended at any moment.
//! 2. It takes writes, and fetches partition by partition what the others hold
//!    (`shard/repair/streaming.rs`).
//! 3. The cluster agrees that these are whole again, many at a time. Their answers count.
//!
//! Who holds the only replica has nobody to ask: it goes on with what is there, and says so.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_ring::PartitionId;

use super::incarnation::IncarnationGuard;
use crate::control::Note;
use crate::control::agreed::AgreedState;
use crate::control::context::Context;
use crate::control::membership::Membership;
use crate::control::topology::Topology;
use crate::{ChangeId, Cluster, Layout, NodeId, PullProgress, RowVersion, ShardIndex};

/// How long partitions that are whole again wait for others, to be agreed on together.
const TOGETHER: Duration = Duration::from_secs(1);
/// The same while there are requests. When the cluster has agreed on something, every node saves it
/// and changes over to it within some milliseconds, and requests wait for that.
const SELDOM: Duration = Duration::from_secs(5);
/// So many requests a second are some.
const SOME_REQUESTS: u64 = 50;

const STOPPED: &str = "it was stopped before it had fetched again what it may lack";

#[derive(Debug, Default)]
pub(in crate::control) struct DataLoss {
    /// Why this node may have lost something, while the cluster has not agreed on that.
    untold: Option<Arc<str>>,
    /// How far each shard is, and what is whole again there.
    fills: BTreeMap<ShardIndex, (PullProgress, Vec<(PartitionId, RowVersion)>)>,
    /// Since when something is whole again and does not count.
    waiting: Option<Duration>,
    /// When something that this node had fetched last came to count.
    proposed: Option<Duration>,
    /// How many losses the cluster has taken note of that this process found out about.
    told: u64,
    shards: usize,
}

impl DataLoss {
    pub(in crate::control) fn new(untold: Option<Arc<str>>, shards: usize) -> Self {
        Self { untold, shards, ..Self::default() }
    }

    /// Whether the cluster must agree on something before this node serves anything.
    pub(in crate::control) fn is_unrecorded(&self) -> bool {
        self.untold.is_some()
    }

    /// The reason for a possible loss that the cluster has not recorded yet.
    pub(in crate::control) fn unrecorded(&self) -> Option<Arc<str>> {
        self.untold.clone()
    }

    /// This node may have lost something.
    pub(in crate::control) fn suspect(
        &mut self,
        why: &str,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) {
        let is_told = state.held().is_some_and(|held| held.changes.contains(&self.loss(members)));
        if self.untold.is_none() && !is_told {
            self.untold = Some(why.into());

            announce_recovery(why, members, cx);
        }
    }

    /// What a process has lost it had lost when it began: it is told once. But a recovery may go on
    /// from a state of before.
    fn loss(&self, members: &Membership) -> ChangeId {
        ChangeId { node: members.me(), ticket: members.own().actor.0.wrapping_add(self.told) }
    }

    /// A newer state may say that this node has partitions which this process has not fetched, and
    /// the one before did not know: its directory is a copy from before that, or a recovery went on
    /// from an older state. Then it may lack them. Its identity says so before that state is saved.
    /// Returns whether the identity must be saved.
    pub(in crate::control) fn check_next_state(
        &mut self,
        topo: Topology<'_>,
        after: &Cluster,
    ) -> bool {
        let Some((before, after_it)) = topo.layout().zip(after.layout.as_ref()) else {
            return false;
        };
        let told: BTreeSet<_> = self.fills.values().flat_map(|(_, filled)| filled).collect();
        let had: BTreeSet<PartitionId> = before.whole(topo.me).collect();
        let is_there = |partition: &PartitionId| {
            let row = before.row(*partition).since;
            had.contains(partition) || told.contains(&(*partition, row))
        };
        let lacks = after_it.whole(topo.me).any(|partition| !is_there(&partition));
        if lacks {
            self.told += u64::from(after.changes.contains(&self.loss(topo.members)));
            self.untold.get_or_insert_with(|| STOPPED.into());
        }
        lacks
    }

    /// A shard tells how far it is with fetching what this node may lack.
    pub(in crate::control) fn pulled(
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

    /// Whether the cluster is to agree on something about what this node has.
    pub(in crate::control) fn wants_change(&mut self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let Some(layout) = topo.layout() else { return false };
        if self.is_unrecorded() {
            return true;
        }
        let filled = self.filled(topo, layout);
        if filled.is_empty() {
            self.waiting = None;
            return false;
        }
        let waiting = *self.waiting.get_or_insert(now);
        let is_all = layout.to_fill(topo.me).count() == filled.len();
        // Reads wait for replicas that are silent, and nobody for those that move.
        let is_urgent = layout.silent(topo.me).next().is_some();
        (is_all || now >= waiting + TOGETHER) && (is_urgent || self.is_time_for_rows(topo))
    }

    /// Something that this node has proposed is agreed on.
    pub(in crate::control) fn has_proposed(&mut self, now: Duration) {
        if self.waiting.take().is_some() {
            self.proposed = Some(now);
        }
    }

    /// Whether it is time to have something agreed on that nobody waits for. While there are
    /// requests nodes do that seldom, and one right after the other.
    fn is_time_for_rows(&self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let has_requests = topo.members.iter().any(|(member, meta)| {
            member.state() == State::Up && meta.load.operations >= SOME_REQUESTS
        });
        let has_rested = |since: Duration| now >= since + SELDOM;
        let since = topo.state.adopted_at();
        let joins_others = now < since + TOGETHER && self.proposed.is_none_or(has_rested);
        !has_requests || has_rested(since) || joins_others
    }

    /// What is whole again and does not count yet, as far as all that are up have learned that it
    /// was lost. Whoever coordinates, or stands in for a replica, counts no answer from before by
    /// then.
    fn filled(&self, topo: Topology<'_>, layout: &Layout) -> BTreeSet<(PartitionId, RowVersion)> {
        let up =
            topo.members.iter().filter(|(it, meta)| it.state() == State::Up && meta.is_whole());
        let known = up.map(|(_, meta)| meta.version.number).min().unwrap_or(0);
        let told = self.fills.values().flat_map(|(_, filled)| filled);
        let told: BTreeSet<_> = told.filter(|(_, row)| row.0 <= known).collect();
        layout.to_fill(topo.me).filter(|row| told.contains(row)).collect()
    }

    /// What to propose about what this node has.
    pub(in crate::control) fn next_state(
        &self,
        topo: Topology<'_>,
        held: &Cluster,
    ) -> Option<Cluster> {
        if self.is_unrecorded() {
            return held.layout.is_some().then(|| held.with_lost(self.loss(topo.members)));
        }
        held.with_filled(topo.me, &self.filled(topo, held.layout.as_ref()?))
    }

    /// What follows from what the cluster has agreed on.
    /// Returns whether the identity must be saved.
    pub(in crate::control) fn settle(
        &mut self,
        incarnation: &IncarnationGuard,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) -> bool {
        let Some(held) = state.held().filter(|_| !state.is_changing()) else {
            return false;
        };
        let Some(layout) = &held.layout else { return false };
        // A newer state may name others, of which an old copy of the directory does not know.
        let has_others = incarnation.may_be_behind(Topology::new(members, state, cx), held)
            || shares(layout, members.me());
        let is_resolved =
            self.is_unrecorded() && (held.changes.contains(&self.loss(members)) || !has_others);
        if is_resolved {
            self.untold = None;
        }
        let lacks = self.is_unrecorded() || layout.silent(members.me()).next().is_some();
        if lacks && members.own().in_doubt.is_none() {
            announce_recovery(STOPPED, members, cx);
        } else if !lacks && members.own().in_doubt.is_some() {
            self.fills.clear();
            members.update(cx, |own| (own.in_doubt, own.pulled, own.to_pull) = (None, 0, 0));
            let how = if has_others { DoubtEnd::Pulled } else { DoubtEnd::Alone };
            cx.note(Note::DoubtEnded { how });
        }
        is_resolved
    }
}

fn announce_recovery(why: &str, members: &mut Membership, cx: &mut Context) {
    members.update(cx, |own| own.in_doubt = Some(why.into()));
    cx.note(Note::InDoubt { why: why.to_owned() });
}

/// Whether a node holds a replica beside others.
fn shares(layout: &Layout, node: NodeId) -> bool {
    let Some(me) = layout.index_of(node) else { return false };
    layout.table().rows().any(|(_, row)| row.len() > 1 && row.contains(&me))
}

/// Why a doubt is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoubtEnd {
    /// The node has fetched what it lacked.
    Pulled,
    /// No other node holds what this one holds.
    Alone,
}
