//! Mutable replica sets, used to compute the next layout. They refer to nodes by id, because member
//! indices shift when nodes join or leave.
//!
//! A replica set moves towards its target in steps. In each step, a target node that is not yet a
//! replica becomes the *pending* replica, and a replica that is not in the target becomes the
//! *leaving* one. The pending replica streams from all others and then replaces the leaving one. If
//! there is no pending replica, the remaining replicas stream instead. Until the step completes,
//! consistency levels must be met in both the old and the new replica set.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_quorum::ReplicaSet;
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::{MAX_FALLBACKS, Member, PartitionId, Partitions, VirtualNodeRing};

use super::{Exclusion, Layout, LayoutError, LayoutMember, MemberIndex, Pools, Row};

/// Maximum number of concurrent moves per node. Each move adds a replica to its partition's writes.
const MAX_CONCURRENT_MOVES: usize = 16;

/// The replica set of one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Draft {
    since: RowVersion,
    /// The current replicas, excluding the pending one.
    pub(super) holders: Vec<NodeId>,
    recovering: BTreeSet<NodeId>,
    /// The recovering replicas that are known to lack keys.
    blank: BTreeSet<NodeId>,
    pending: Option<NodeId>,
    leaver: Option<NodeId>,
    /// The nodes that must still stream from the other replicas before the step completes.
    fetching: BTreeSet<NodeId>,
    pub(super) wanted: Vec<NodeId>,
}

impl Draft {
    /// A replica set that is already at its target.
    pub(super) fn of(holders: Vec<NodeId>) -> Self {
        Self { wanted: holders.clone(), holders, ..Self::default() }
    }

    /// Picks the next pending and leaving replica. Keeps the current step if it still leads to the
    /// target.
    fn next_step(
        &self,
        removed: &BTreeSet<NodeId>,
        members: &BTreeMap<NodeId, &LayoutMember>,
    ) -> (Option<NodeId>, Option<NodeId>) {
        let centre = |node: &NodeId| members.get(node).map(|member| &member.dc);
        let rack = |node: &NodeId| members.get(node).map(|member| &member.rack);
        let distance = |node: &NodeId, other: Option<NodeId>| {
            other.map(|other| (centre(node) != centre(&other), rack(node) != rack(&other)))
        };
        let incoming = self.wanted.iter().copied().filter(|node| !self.holders.contains(node));
        let outgoing = self.holders.iter().copied().filter(|node| !self.wanted.contains(node));
        // Replace lost nodes first.
        let lost = outgoing.clone().find(|node| removed.contains(node));
        let pending =
            incoming.min_by_key(|node| (Some(*node) != self.pending, distance(node, lost)));
        // A data centre never drops below its target replica count.
        let is_spare = |node: &NodeId| {
            let is_there = |other: &&NodeId| centre(other) == centre(node);
            let slots = self.holders.iter().chain(&pending).filter(is_there).count();
            slots > self.wanted.iter().filter(is_there).count()
        };
        // The nearest replica leaves, so that replicas stay spread over racks.
        let leaver = outgoing.filter(is_spare).min_by_key(|node| {
            (!removed.contains(node), distance(node, pending), Some(*node) != self.leaver)
        });
        // If the replica set is growing, no replica leaves.
        let grows = pending.is_some() && self.holders.len() < self.wanted.len();
        (pending, leaver.filter(|_| !grows))
    }

    /// Takes all remaining steps, and returns the pending and the leaving replica of each.
    pub(super) fn take_steps(
        &mut self,
        removed: &BTreeSet<NodeId>,
        members: &BTreeMap<NodeId, &LayoutMember>,
    ) -> Vec<(Option<NodeId>, Option<NodeId>)> {
        let next = || {
            let step = self.next_step(removed, members);
            (self.pending, self.leaver) = step;
            self.busy()?;
            self.end_step(removed, self.since);
            Some(step)
        };
        core::iter::from_fn(next).collect()
    }

    /// The replicas after all remaining steps.
    pub(super) fn final_holders(
        mut self,
        removed: &BTreeSet<NodeId>,
        members: &BTreeMap<NodeId, &LayoutMember>,
    ) -> Vec<NodeId> {
        self.take_steps(removed, members);
        self.holders
    }

    /// The node whose move limit the current step counts against.
    pub(super) fn busy(&self) -> Option<NodeId> {
        self.pending.or(self.leaver)
    }

    /// Whether a step with this pending replica has to wait for one of the nodes in `down`.
    fn needs_any_of(&self, pending: Option<NodeId>, down: &BTreeSet<NodeId>) -> bool {
        // Every replica is a source, because it may have the only copy of a write at level `one`.
        self.holders.iter().chain(&pending).any(|node| down.contains(node))
    }

    /// Assigns a new replica set version, which invalidates earlier responses and streaming.
    pub(super) fn renew(&mut self, removed: &BTreeSet<NodeId>, now: RowVersion) {
        self.since = now;
        let stays = |node: &NodeId| Some(*node) != self.leaver && !removed.contains(node);
        self.fetching = match (self.pending, self.leaver) {
            (Some(pending), _) => BTreeSet::from([pending]),
            (None, Some(_)) => self.holders.iter().copied().filter(stays).collect(),
            (None, None) => BTreeSet::new(),
        };
    }

    /// Records that `node` may have lost acknowledged writes. A sole replica is not marked as
    /// recovering, because it has no source to resync from.
    pub(super) fn mark_lost(&mut self, node: NodeId, removed: &BTreeSet<NodeId>, now: RowVersion) {
        let others = self.holders.iter().filter(|it| **it != node && !removed.contains(it));
        let has_others = others.count() > 0;
        if self.holders.contains(&node) {
            if has_others {
                self.recovering.insert(node);
            }
            self.renew(removed, now);
        } else if self.pending == Some(node) {
            self.renew(removed, now);
        }
    }

    /// Records that `node` lacks some or all of the partition's keys, even as its sole replica.
    pub(super) fn mark_blank(&mut self, node: NodeId, removed: &BTreeSet<NodeId>, now: RowVersion) {
        self.mark_lost(node, removed, now);
        if self.holders.contains(&node) {
            self.recovering.insert(node);
            self.blank.insert(node);
        }
    }

    /// Whether every replica is known to lack keys, and no operator has accepted that.
    pub(super) fn is_lost(&self, removed: &BTreeSet<NodeId>) -> bool {
        !self.blank.is_empty()
            && self.holders.iter().all(|node| removed.contains(node) || self.blank.contains(node))
    }

    /// Lets a lost partition resync from its blank replicas.
    pub(super) fn accept_loss(&mut self, removed: &BTreeSet<NodeId>, now: RowVersion) {
        if self.is_lost(removed) {
            self.blank.clear();
            self.renew(removed, now);
        }
    }

    /// Records that `node` has streamed from all other replicas under version `since`.
    pub(super) fn mark_streamed(
        &mut self,
        node: NodeId,
        since: RowVersion,
        removed: &BTreeSet<NodeId>,
        now: RowVersion,
    ) {
        // A replica that has streamed only from blank ones is empty, and must not serve reads.
        if since != self.since || self.is_lost(removed) {
            return;
        }
        self.recovering.remove(&node);
        self.blank.remove(&node);
        if self.fetching.remove(&node) && self.fetching.is_empty() {
            self.end_step(removed, now);
        }
    }

    fn end_step(&mut self, removed: &BTreeSet<NodeId>, now: RowVersion) {
        let (pending, leaver) = (self.pending.take(), self.leaver.take());
        let slot = self.holders.iter().position(|node| Some(*node) == leaver);
        match (slot, pending) {
            (Some(slot), Some(pending)) => self.holders[slot] = pending,
            (Some(slot), None) => drop(self.holders.remove(slot)),
            (None, pending) => self.holders.extend(pending),
        }
        self.recovering.retain(|node| Some(*node) != leaver);
        self.blank.retain(|node| Some(*node) != leaver);
        self.renew(removed, now);
    }

    /// Whether no complete replica remains without `removed`. Recovering replicas are incomplete.
    pub(super) fn is_lost_without(&self, removed: &BTreeSet<NodeId>) -> bool {
        self.holders.iter().all(|node| removed.contains(node) || self.recovering.contains(node))
    }

    /// The nodes that accept writes for the partition.
    fn replicas(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.holders.iter().copied().chain(self.pending)
    }

    fn row(&self) -> Row {
        let slots = |is_one: &dyn Fn(NodeId) -> bool| -> ReplicaSet {
            let slots = self.replicas().enumerate().filter(|(_, node)| is_one(*node));
            slots.map(|(slot, _)| slot).collect()
        };
        Row {
            since: self.since,
            silent: slots(&|node| self.recovering.contains(&node)),
            blank: slots(&|node| self.blank.contains(&node)),
            joining: slots(&|node| self.pending == Some(node)),
            leaving: slots(&|node| self.leaver == Some(node)),
            fetching: slots(&|node| self.fetching.contains(&node)),
        }
    }
}

/// A layout under construction.
#[derive(Clone, Debug)]
pub(super) struct Parts {
    pub(super) pools: Pools,
    pub(super) members: Vec<LayoutMember>,
    pub(super) removed: BTreeSet<NodeId>,
    /// In partition order.
    pub(super) drafts: Vec<Draft>,
    pub(super) exclusions: Vec<Exclusion>,
}

impl Parts {
    /// Starts the next steps, up to the limit per node. Partitions with a lost replica come first.
    pub(super) fn start_steps(&mut self, now: RowVersion) {
        let removed = &self.removed;
        let members = self.members.iter().map(|member| (member.id, member)).collect();
        let mut busy: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut next = Vec::new();
        for (slot, draft) in self.drafts.iter_mut().enumerate() {
            let step = draft.next_step(removed, &members);
            if step != (draft.pending, draft.leaver) {
                let has_lost = draft.holders.iter().any(|holder| removed.contains(holder));
                next.push((!has_lost, slot, step));
            } else if let Some(node) = draft.busy().filter(|_| !draft.is_lost(removed)) {
                // A lost partition waits for an operator, and must not hold up the other moves.
                *busy.entry(node).or_default() += 1;
            }
        }
        next.sort_unstable_by_key(|(is_later, slot, _)| (*is_later, *slot));
        for (_, slot, step) in next {
            let draft = &mut self.drafts[slot];
            let count = step.0.or(step.1).map(|node| busy.entry(node).or_default());
            let starts_now = count.is_none_or(|count| {
                *count += 1;
                *count <= MAX_CONCURRENT_MOVES
            });
            let step = if starts_now { step } else { (None, None) };
            if step != (draft.pending, draft.leaver) {
                (draft.pending, draft.leaver) = step;
                draft.renew(removed, now);
            }
        }
    }

    /// Starts further steps of `node`, until it has the limit of steps that can finish without the
    /// nodes in `down`. Returns whether there were any.
    ///
    /// The steps that wait are kept, so that a restart costs none of their progress.
    fn start_steps_around(
        &mut self,
        node: NodeId,
        down: &BTreeSet<NodeId>,
        now: RowVersion,
    ) -> bool {
        let removed = &self.removed;
        let down = down.difference(removed).copied().collect();
        let members = self.members.iter().map(|member| (member.id, member)).collect();
        let mut free = MAX_CONCURRENT_MOVES;
        let mut next = Vec::new();
        for (slot, draft) in self.drafts.iter().enumerate() {
            let (pending, leaver) = match draft.busy() {
                Some(_) => (draft.pending, draft.leaver),
                None => draft.next_step(removed, &members),
            };
            if pending.or(leaver) != Some(node) || draft.needs_any_of(pending, &down) {
                continue;
            }
            if draft.busy().is_some() {
                free = free.saturating_sub(1);
            } else {
                let has_lost = draft.holders.iter().any(|holder| removed.contains(holder));
                next.push((!has_lost, slot, (pending, leaver)));
            }
        }
        next.sort_unstable();
        next.truncate(free);
        for (_, slot, step) in &next {
            let draft = &mut self.drafts[*slot];
            (draft.pending, draft.leaver) = *step;
            draft.renew(removed, now);
        }
        !next.is_empty()
    }

    pub(super) fn layout(
        mut self,
        epoch: u64,
        hash_space: Partitions,
        pair_bytes: u32,
    ) -> Result<Layout, LayoutError> {
        let named =
            |draft: &Draft| draft.replicas().chain(draft.wanted.clone()).collect::<Vec<_>>();
        let placed: BTreeSet<NodeId> = self.drafts.iter().flat_map(named).collect();
        self.end_exclusions();
        // Forget removed members that are no longer in any replica set.
        self.members.retain(|it| placed.contains(&it.id) || !self.removed.contains(&it.id));
        self.members.sort_by_key(|member| member.id);
        self.removed.retain(|id| placed.contains(id));
        let ring = VirtualNodeRing::new(&placement_members(&self.members, &self.removed))?;
        let rows = self.by_index(|draft| draft.replicas().collect());
        let centres: BTreeMap<NodeId, &str> =
            self.members.iter().map(|member| (member.id, &*member.dc)).collect();
        let mut places =
            self.pools.ids().flat_map(|pool| hash_space.iter().map(move |part| (pool, part)));
        let fallbacks = self.by_index(|draft| {
            let (pool, part) = places.next().expect("each pool has a draft for each partition");
            // A fallback stores hints, so it must be in one of the pool's data centres.
            let is_suitable = |node: &NodeId| {
                draft.replicas().all(|replica| replica != *node)
                    && self.pools.may_store(pool, centres[node])
            };
            let walk = ring.walk(hash_space.start(part));
            walk.into_iter().filter(is_suitable).take(MAX_FALLBACKS).collect()
        });
        drop(places);
        let wanted = self.by_index(|draft| draft.wanted.clone());
        let Self { pools, members, removed, drafts, exclusions } = self;
        let layout = Layout::from_parts(epoch, pools, members, hash_space, rows, fallbacks)?;
        let layout = layout.with_rows(drafts.iter().map(Draft::row)).with_exclusions(exclusions);
        layout.with_plan(wanted, removed)?.with_pair_bytes(pair_bytes)
    }

    /// Converts the nodes that `nodes` selects from each partition to member indices.
    fn by_index(&self, mut nodes: impl FnMut(&Draft) -> Vec<NodeId>) -> Vec<Vec<MemberIndex>> {
        let index: BTreeMap<NodeId, MemberIndex> =
            (0..).zip(&self.members).map(|(index, member)| (member.id, index)).collect();
        let slots = |draft| nodes(draft).iter().filter_map(|id| index.get(id).copied()).collect();
        self.drafts.iter().map(slots).collect()
    }
}

/// The members that have not been removed, as input for the placement algorithm.
pub(super) fn placement_members(
    members: &[LayoutMember],
    removed: &BTreeSet<NodeId>,
) -> Vec<Member<NodeId>> {
    let remaining = members.iter().filter(|member| !removed.contains(&member.id));
    let remaining = remaining.map(|member| Member {
        id: member.id,
        weight: member.weight,
        dc: member.dc.to_string(),
        rack: member.rack.to_string(),
    });
    remaining.collect()
}

impl Layout {
    /// The layout that results from applying `revise` to this layout's parts.
    ///
    /// # Errors
    /// Fails if a partition would have no replica.
    pub(super) fn revised(
        &self,
        revise: impl FnOnce(&mut Parts) -> Result<(), LayoutError>,
    ) -> Result<Self, LayoutError> {
        let mut parts = self.parts();
        // Promoting a pending replica is a change too: clients may route to it from then on.
        let slots = |parts: &Parts| -> Vec<_> {
            parts.drafts.iter().map(|draft| (draft.holders.clone(), draft.pending)).collect()
        };
        let before = slots(&parts);
        revise(&mut parts)?;
        let is_same = parts.members == self.members && slots(&parts) == before;
        if !is_same || parts.removed != self.removed || parts.pools != self.pools {
            let layout = parts.layout(self.epoch + 1, self.hash_space, self.pair_bytes)?;
            let layout = layout.with_leading_centre(self.leading_centre.clone());
            return Ok(layout.with_transfer_rate(self.transfer_rate));
        }
        // The placement is unchanged, so the partition table can be reused.
        let wanted = parts.by_index(|draft| draft.wanted.clone());
        let layout = self.clone().with_rows(parts.drafts.iter().map(Draft::row));
        layout.with_plan(wanted, parts.removed)
    }

    fn parts(&self) -> Parts {
        Parts {
            pools: self.pools.clone(),
            members: self.members.clone(),
            removed: self.removed.clone(),
            drafts: self.all_partitions().map(|partition| self.draft(partition)).collect(),
            exclusions: self.exclusions.to_vec(),
        }
    }

    pub(super) fn draft(&self, partition: PartitionId) -> Draft {
        let id = |index: &MemberIndex| self.members[usize::from(*index)].id;
        let (replicas, row) = (self.table.replicas(partition), self.row(partition));
        let nodes = |slots: ReplicaSet| -> BTreeSet<NodeId> {
            slots.iter().filter_map(|slot| replicas.get(slot).map(id)).collect()
        };
        Draft {
            since: row.since,
            holders: self.holders(partition).iter().map(id).collect(),
            recovering: nodes(row.silent),
            blank: nodes(row.blank),
            pending: nodes(row.joining).pop_first(),
            leaver: nodes(row.leaving).pop_first(),
            fetching: nodes(row.fetching),
            wanted: self.wanted(partition).iter().map(id).collect(),
        }
    }

    /// Revises only the state of the replica sets, which leaves every partition with a replica.
    pub(super) fn with_drafts(&self, revise: impl Fn(&mut Draft, &BTreeSet<NodeId>)) -> Self {
        let revised = self.revised(|Parts { drafts, removed, .. }| {
            drafts.iter_mut().for_each(|draft| revise(draft, removed));
            Ok(())
        });
        revised.unwrap_or_else(|_| self.clone())
    }

    /// Records that, as of version `now`, `node` may have lost acknowledged writes, but has a
    /// store with data. If it was blank, its old disk has returned.
    #[must_use]
    pub fn with_lost(&self, node: NodeId, now: RowVersion) -> Self {
        self.with_drafts(|draft, removed| {
            draft.blank.remove(&node);
            draft.mark_lost(node, removed, now);
        })
    }

    /// Records that `node` must stream some of its partitions again.
    pub fn with_lost_partitions(
        &self,
        node: NodeId,
        partitions: &[PartitionId],
        now: RowVersion,
    ) -> Self {
        let revised = self.revised(|parts| {
            for partition in partitions {
                if let Some(draft) = parts.drafts.get_mut(usize::from(partition.0)) {
                    draft.mark_lost(node, &parts.removed, now);
                }
            }
            Ok(())
        });
        revised.unwrap_or_else(|_| self.clone())
    }

    /// Records that `node` has streamed these partitions from all other replicas, under the given
    /// versions. A replica set whose move completes as a result gets version `now`.
    #[must_use]
    pub fn with_filled(
        &self,
        node: NodeId,
        filled: &BTreeSet<(PartitionId, RowVersion)>,
        now: RowVersion,
    ) -> Self {
        let revised = self.revised(|parts| {
            for (partition, since) in filled {
                if let Some(draft) = parts.drafts.get_mut(usize::from(partition.0)) {
                    draft.mark_streamed(node, *since, &parts.removed, now);
                }
            }
            parts.start_steps(now);
            Ok(())
        });
        revised.unwrap_or_else(|_| self.clone())
    }

    /// Starts moves of `node` in the place of those that wait for the nodes in `down`. `None` if
    /// there are none to start.
    #[must_use]
    pub fn with_moves_around(
        &self,
        node: NodeId,
        down: &BTreeSet<NodeId>,
        now: RowVersion,
    ) -> Option<Self> {
        let mut has_started = false;
        let revised = self.revised(|parts| {
            has_started = parts.start_steps_around(node, down, now);
            Ok(())
        });
        revised.ok().filter(|_| has_started)
    }

    /// A copy in which every replica set has version `now`.
    #[must_use]
    pub fn renewed(&self, now: RowVersion) -> Self {
        self.with_drafts(|draft, removed| draft.renew(removed, now))
    }
}
