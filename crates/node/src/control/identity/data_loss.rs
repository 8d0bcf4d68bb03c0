//! What this node may have lost of what it had acknowledged: its disk, or the last writes before
//! its machine went down.
//!
//! 1. Before it serves anything, the cluster agrees that it may lack something: all its places are
//!    silent from then on, and their rows have a new version (`shard/replica_sets.rs`). Until then the
//!    reason stands in its identity, for it may be ended at any moment.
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

use crate::control::{Control, ControlEffect, Note, emit, note};
use crate::{ChangeId, Cluster, Layout, NodeId, PullProgress, RowVersion, ShardIndex};

/// How long partitions that are whole again wait for others, to be agreed on together.
const TOGETHER: Duration = Duration::from_secs(1);
/// The same while there are requests. When the cluster has agreed on something, every node saves it
/// and changes over to it within some milliseconds, and requests wait for that.
const SELDOM: Duration = Duration::from_secs(5);
/// So many requests a second are some.
const SOME_REQUESTS: u64 = 50;

/// How soon a member that has answered says by gossip what it knows: some rounds.
const SAID_WITHIN: Duration = Duration::from_secs(3);

const STOPPED: &str = "it was stopped before it had fetched again what it may lack";

#[derive(Debug, Default)]
pub(in crate::control) struct Losses {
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
}

impl Losses {
    pub(in crate::control) fn new(untold: Option<Arc<str>>) -> Self {
        Self { untold, ..Self::default() }
    }

    /// Whether the cluster must agree on something before this node serves anything.
    pub(in crate::control) fn are_untold(&self) -> bool {
        self.untold.is_some()
    }
}

impl Control {
    /// This node may have lost something.
    pub(in crate::control) fn may_have_lost(
        &mut self,
        why: &str,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let is_told = self.held().is_some_and(|held| held.changes.contains(&self.loss()));
        if self.losses.untold.is_none() && !is_told {
            self.losses.untold = Some(why.into());
            self.identity_changed();
            self.is_in_doubt(why, out);
        }
    }

    /// What a process has lost it had lost when it began: it is told once. But a recovery may go on
    /// from a state of before.
    fn loss(&self) -> ChangeId {
        ChangeId { node: self.me, ticket: self.meta.actor.0.wrapping_add(self.losses.told) }
    }

    fn is_in_doubt(&mut self, why: &str, out: &mut impl Extend<ControlEffect>) {
        self.meta.in_doubt = Some(why.into());
        self.tell_meta();
        note(out, Note::InDoubt { why: why.to_owned() });
    }

    /// A newer state may say that this node has partitions which this process has not fetched, and
    /// the one before did not know: its directory is a copy from before that, or a recovery went on
    /// from an older state. Then it may lack them. Its identity says so before that state is saved.
    pub(in crate::control) fn keep_losses(&mut self, after: &Cluster) {
        let Some((before, after_it)) = self.layout().zip(after.layout.as_ref()) else { return };
        let told: BTreeSet<_> = self.losses.fills.values().flat_map(|(_, filled)| filled).collect();
        let had: BTreeSet<PartitionId> = before.whole(self.me).collect();
        let is_there = |partition: &PartitionId| {
            let row = before.row(*partition).since;
            had.contains(partition) || told.contains(&(*partition, row))
        };
        let lacks = after_it.whole(self.me).any(|partition| !is_there(&partition));
        if lacks {
            self.losses.told += u64::from(after.changes.contains(&self.loss()));
            self.losses.untold.get_or_insert_with(|| STOPPED.into());
            self.identity_changed();
        }
    }

    /// A shard tells how far it is with fetching what this node may lack.
    pub(in crate::control) fn pulled(
        &mut self,
        shard: ShardIndex,
        progress: PullProgress,
        filled: Vec<(PartitionId, RowVersion)>,
    ) {
        if usize::from(shard.0) >= self.shards {
            return;
        }
        self.losses.fills.insert(shard, (progress, filled));
        let sum = |of: fn(&PullProgress) -> u32| {
            self.losses.fills.values().map(|(progress, _)| of(progress)).sum::<u32>()
        };
        let (pulled, to_pull) = (sum(|progress| progress.pulled), sum(|progress| progress.of));
        if (self.meta.pulled, self.meta.to_pull) != (pulled, to_pull) {
            (self.meta.pulled, self.meta.to_pull) = (pulled, to_pull);
            self.tell_meta();
        }
    }

    /// Whether the cluster is to agree on something about what this node has.
    pub(in crate::control) fn wants_row_change(&mut self, now: Duration) -> bool {
        let Some(layout) = self.layout().cloned() else { return false };
        if self.losses.are_untold() {
            return true;
        }
        let filled = self.filled(&layout);
        if filled.is_empty() {
            self.losses.waiting = None;
            return false;
        }
        let waiting = *self.losses.waiting.get_or_insert(now);
        let is_all = layout.to_fill(self.me).count() == filled.len();
        // Reads wait for replicas that are silent, and nobody for those that move.
        let is_urgent = layout.silent(self.me).next().is_some();
        (is_all || now >= waiting + TOGETHER) && (is_urgent || self.is_time_for_rows(now))
    }

    /// Something that this node has proposed is agreed on.
    pub(in crate::control) fn has_proposed(&mut self, now: Duration) {
        if self.losses.waiting.take().is_some() {
            self.losses.proposed = Some(now);
        }
    }

    /// Whether it is time to have something agreed on that nobody waits for. While there are
    /// requests nodes do that seldom, and one right after the other.
    fn is_time_for_rows(&self, now: Duration) -> bool {
        let has_requests = self.members().any(|(member, meta)| {
            member.state() == State::Up && meta.load.operations >= SOME_REQUESTS
        });
        let has_rested = |since: Duration| now >= since + SELDOM;
        let since = self.agreed.since;
        let joins_others = now < since + TOGETHER && self.losses.proposed.is_none_or(has_rested);
        !has_requests || has_rested(since) || joins_others
    }

    /// What is whole again and does not count yet, as far as all that are up have learned that it
    /// was lost. Whoever coordinates, or stands in for a replica, counts no answer from before by
    /// then.
    fn filled(&self, layout: &Layout) -> BTreeSet<(PartitionId, RowVersion)> {
        let up = self.members().filter(|(it, meta)| it.state() == State::Up && meta.is_whole());
        let known = up.map(|(_, meta)| meta.version.number).min().unwrap_or(0);
        let told = self.losses.fills.values().flat_map(|(_, filled)| filled);
        let told: BTreeSet<_> = told.filter(|(_, row)| row.0 <= known).collect();
        layout.to_fill(self.me).filter(|row| told.contains(row)).collect()
    }

    /// What to propose about what this node has.
    pub(in crate::control) fn next_by_rows(&mut self, held: &Cluster) -> Option<Cluster> {
        if self.losses.are_untold() {
            return held.layout.is_some().then(|| held.with_lost(self.loss()));
        }
        held.with_filled(self.me, &self.filled(held.layout.as_ref()?))
    }

    /// What follows from what the cluster has agreed on.
    pub(in crate::control) fn settle_losses(&mut self, out: &mut impl Extend<ControlEffect>) {
        let Some(held) = self.held().cloned().filter(|_| !self.agreed.is_changing()) else {
            return;
        };
        let Some(layout) = &held.layout else { return };
        // A newer state may name others, of which an old copy of the directory does not know.
        let has_others = self.may_be_behind(&held) || shares(layout, self.me);
        if self.losses.are_untold() && (held.changes.contains(&self.loss()) || !has_others) {
            self.losses.untold = None;
            self.identity_changed();
        }
        let lacks = self.losses.are_untold() || layout.silent(self.me).next().is_some();
        if lacks && self.meta.in_doubt.is_none() {
            self.is_in_doubt(STOPPED, out);
        } else if !lacks && self.meta.in_doubt.take().is_some() {
            self.losses.fills.clear();
            (self.meta.pulled, self.meta.to_pull) = (0, 0);
            self.tell_meta();
            let how = if has_others { DoubtEnd::Pulled } else { DoubtEnd::Alone };
            note(out, Note::DoubtEnded { how });
        }
    }

    /// Whether others may have agreed on more than this.
    pub(in crate::control) fn may_be_behind(&self, held: &Cluster) -> bool {
        self.members().any(|(_, meta)| meta.version > held.version) || self.awaits_versions()
    }

    /// Whether a member that has answered this new process is yet to say which version it knows.
    pub(in crate::control) fn awaits_versions(&self) -> bool {
        let has_said = |id: &NodeId| self.meta_of(id).is_some_and(|meta| meta.version.number > 0);
        self.tenure.answered().any(|(id, at)| self.now.elapsed < at + SAID_WITHIN && !has_said(id))
    }

    /// The identity on disk must be written again.
    pub(in crate::control) fn identity_changed(&mut self) {
        self.identity_unsaved = true;
        self.view_is_stale = true;
    }

    pub(in crate::control) fn save_identity(&mut self, out: &mut impl Extend<ControlEffect>) {
        if self.identity_unsaved && !self.identity_saving {
            (self.identity_unsaved, self.identity_saving) = (false, true);
            let in_doubt = self.losses.untold.clone();
            let (boot, directory) = (self.boot, self.directory);
            emit(out, ControlEffect::SaveIdentity { boot, in_doubt, directory });
        }
    }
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
