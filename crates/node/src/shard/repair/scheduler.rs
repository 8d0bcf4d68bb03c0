//! Comparing with others from time to time: one partition after another with a random replica, and
//! at once where something may be missing.
//!
//! While writes are on their way, replicas differ for a moment. So what differs is looked at again,
//! some seconds later, and fetched if it is still lacking.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvorum_ring::PartitionId;

use super::session::{Finding, Visit};
use super::{AGAIN, Outcome, Sweep, Turn};
use crate::shard::in_flight::Pending;
use crate::shard::{Common, Report};
use crate::{ActorId, KeyspaceId, NodeId, Replica};

/// When what differs is looked at again.
const LOOK_AGAIN: Duration = Duration::from_secs(3);
/// How long a node is left alone that has refused, or not answered; each time twice as long.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(60);
/// Who was left alone for longer is not waited for.
const WAITED_FOR: Duration = Duration::from_secs(8);
/// So many partitions wait for their second look; what else differs is found again later.
const MOST_WAITING: usize = 256;

/// Since when a partition of this node has been in step with that of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Agreement {
    /// The partition.
    pub partition: PartitionId,
    /// The other node.
    pub node: NodeId,
    /// When this node was first found to lack nothing of what the other one holds, in milliseconds
    /// since the Unix epoch; none if it lacks something, or that is not known.
    pub since_ms: Option<u64>,
    /// When they were last compared; 0 if never.
    pub seen_ms: u64,
    /// When both were last found to hold the same; 0 if never.
    pub same_ms: u64,
}

/// What a shard has done to repair its replicas, and what is left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairProgress {
    /// The last run that an operator has begun.
    pub run: u64,
    /// The comparisons of a partition with another node that are to be made now.
    pub waiting: u64,
    /// Those that were made.
    pub compared: u64,
    /// The rows that were fetched.
    pub rows: u64,
    /// The bytes that were read here and fetched.
    pub bytes: u64,
    /// The keyspaces and partitions whose trees are known.
    pub trees: u64,
    /// The bytes that they take.
    pub tree_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Routine {
    /// What is to be compared as soon as the node can be reached; and who was visited last for it.
    wanted: BTreeMap<NodeId, BTreeSet<PartitionId>>,
    /// What of it is known to differ: that comes first.
    first: BTreeSet<(NodeId, PartitionId)>,
    visited: Option<NodeId>,
    /// What one of the two is fetching again anyhow: it is compared when that is done.
    filling: BTreeSet<(PartitionId, NodeId)>,
    /// Who has refused, or not answered, is left alone until then, and for how long.
    avoided: BTreeMap<NodeId, (Duration, Duration)>,
    /// What is looked at again at that moment.
    later: VecDeque<(Duration, Visit)>,
    /// What is under way, and whether it was looked at before.
    visit: Option<(Visit, bool)>,
    /// Whose turn it is among the partitions, and when.
    turn: usize,
    next: Duration,
    /// The others that can be asked, and their processes.
    sound: BTreeMap<NodeId, ActorId>,
    /// The last process of each node that could be asked.
    known: BTreeMap<NodeId, ActorId>,
    agreements: BTreeMap<(PartitionId, NodeId), Agreement>,
    /// When it was last told how far it is, and whether that may have changed since.
    told: (Duration, RepairProgress),
    is_untold: bool,
}

impl Routine {
    /// Who can be asked has changed, perhaps: with whom this node could not talk, it compares
    /// everything.
    pub(super) fn adopt(&mut self, common: &Common) {
        if common.limits.repair_every.is_none() {
            return;
        }
        let view = &common.view;
        let members = view.members.iter();
        let others = members.filter(|(id, _)| **id != common.me.node);
        let sound = others.filter(|(id, _)| view.is_up(**id));
        let sound: BTreeMap<NodeId, ActorId> = sound.map(|(id, it)| (*id, it.actor)).collect();
        // A process that was started after this one compares itself with everybody.
        let is_first = self.agreements.is_empty();
        let is_back = |id: &NodeId| {
            let is_known = self.known.get(id).is_some_and(|before| Some(before) == sound.get(id));
            sound.contains_key(id) && !self.sound.contains_key(id) && (is_first || is_known)
        };
        let (mut is_shared, mut filling, mut wanted) =
            (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for partition in common.trees.partitions() {
            let replicas = view.replicas(*partition);
            let is_filled = |it: &Replica| it.silent || it.joins;
            let am_filled = replicas.clone().any(|it| it.id == common.me.node && is_filled(&it));
            // Otherwise it takes until all are up.
            let can_be_filled = replicas.clone().all(|it| view.is_up(it.id));
            for replica in replicas.filter(|it| it.id != common.me.node && !it.removed) {
                let pair = (*partition, replica.id);
                is_shared.insert(pair);
                if can_be_filled && (am_filled || is_filled(&replica)) {
                    filling.insert(pair);
                }
                if is_back(&replica.id) {
                    self.avoided.remove(&replica.id);
                    wanted.push(pair);
                }
            }
        }
        let filled = core::mem::replace(&mut self.filling, filling);
        wanted.extend(filled.difference(&self.filling).filter(|pair| is_shared.contains(pair)));
        wanted.into_iter().for_each(|(partition, node)| self.want(node, partition));
        for (partition, node) in &self.filling {
            if let Some(partitions) = self.wanted.get_mut(node) {
                partitions.remove(partition);
            }
        }
        self.wanted.retain(|_, partitions| !partitions.is_empty());
        self.agreements.retain(|pair, _| is_shared.contains(pair));
        for ((_, node), agreement) in &mut self.agreements {
            if !sound.contains_key(node) {
                agreement.since_ms = None; // Who knows what it writes, or misses.
            }
        }
        for (partition, node) in is_shared {
            let (since_ms, seen_ms, same_ms) = (None, 0, 0);
            let fresh = Agreement { partition, node, since_ms, seen_ms, same_ms };
            self.agreements.entry((partition, node)).or_insert(fresh);
        }
        self.known.extend(&sound);
        self.sound = sound;
    }

    /// All that is shared with others is to be compared.
    pub(super) fn want_everything(&mut self, common: &Common) {
        for partition in common.trees.partitions() {
            for replica in common.view.replicas(*partition).filter(|it| it.id != common.me.node) {
                self.want(replica.id, *partition);
            }
        }
    }

    /// Something may be missing.
    pub(super) fn want(&mut self, node: NodeId, partition: PartitionId) {
        if !self.filling.contains(&(partition, node)) {
            self.wanted.entry(node).or_default().insert(partition);
        }
    }

    /// Something is missing here or there.
    pub(super) fn want_first(&mut self, node: NodeId, partition: PartitionId) {
        self.want(node, partition);
        self.first.insert((node, partition));
    }

    /// When it wants to be looked at; `step` is when the next step may begin, if none is under way.
    pub(super) fn next_timeout(&self, step: Option<Duration>) -> Option<Duration> {
        let telling = self.is_untold.then(|| self.told.0.saturating_add(AGAIN));
        step.filter(|step| *step < Duration::MAX).into_iter().chain(telling).min()
    }

    /// Begins the next step.
    pub(super) fn go_on(&mut self, common: &mut Common) -> Turn {
        let Some(every) = common.limits.repair_every else { return Turn::Wait(Duration::MAX) };
        let now = common.now.elapsed;
        if !common.trees.are_kept() || common.view.fitness().bar.is_some() {
            return Turn::Wait(now.saturating_add(AGAIN));
        }
        if let Some(tree) = common.trees.next_unread(now, None) {
            common.begin(Pending::Sweep(Sweep::new(tree)));
            return Turn::Begun;
        }
        loop {
            // Either may have lost its place since this was wanted. No try can succeed then.
            self.visit.take_if(|(visit, _)| {
                let mut replicas = common.view.replicas(visit.partition);
                !common.holds(visit.partition) || !replicas.any(|it| it.id == visit.node)
            });
            if let Some((visit, _)) = &mut self.visit {
                if common.view.is_up(visit.node) && visit.begin(common) {
                    return Turn::Begun;
                }
                self.end_visit(common);
            }
            self.visit = self.next_visit(common, every);
            if self.visit.is_none() {
                let second = self.later.front().map(|(at, _)| *at);
                let avoided = self.avoided.iter().filter(|(node, _)| {
                    self.wanted.contains_key(node) && self.sound.contains_key(node)
                });
                let again = avoided.map(|(_, (until, _))| *until);
                return Turn::Wait(again.chain(second).fold(self.next, Duration::min));
            }
        }
    }

    /// What is compared next: what has had its time, what may lack something, or whose turn it is.
    fn next_visit(&mut self, common: &mut Common, every: Duration) -> Option<(Visit, bool)> {
        let now = common.now.elapsed;
        if let Some((_, visit)) = self.later.pop_front_if(|(at, _)| *at <= now) {
            return Some((visit, true));
        }
        let keyspaces = |common: &Common| -> Vec<KeyspaceId> {
            common.view.catalog.keyspaces().iter().map(|keyspace| keyspace.id).collect()
        };
        let count = common.trees.partitions().len();
        let interval = every / u32::try_from(count.max(1)).unwrap_or(u32::MAX);
        // They take turns.
        let is_avoided =
            |node: &NodeId| self.avoided.get(node).is_some_and(|(until, _)| *until > now);
        let can_be_asked = |node: &NodeId| self.sound.contains_key(node) && !is_avoided(node);
        let nodes = self.wanted.keys().filter(|node| can_be_asked(node));
        let next = nodes.clone().find(|node| Some(**node) > self.visited).or(nodes.min()).copied();
        let wanted = &self.wanted;
        self.first.retain(|(node, it)| wanted.get(node).is_some_and(|them| them.contains(it)));
        let first = self.first.iter().find(|(node, _)| can_be_asked(node)).copied();
        let next = first.or_else(|| {
            let node = next?;
            Some((node, *self.wanted.get(&node)?.first()?))
        });
        if let Some((node, partition)) = next
            && let Some(partitions) = self.wanted.get_mut(&node)
        {
            partitions.remove(&partition);
            if partitions.is_empty() {
                self.wanted.remove(&node);
            }
            self.visited = Some(node);
            self.next = self.next.max(now.saturating_add(interval));
            return Some((Visit::new(node, partition, keyspaces(common), false), false));
        }
        if count == 0 {
            self.next = now.saturating_add(every);
        }
        if self.next > now {
            return None;
        }
        self.next = now.saturating_add(interval);
        self.turn = (self.turn + 1) % count;
        let partition = common.trees.partitions()[self.turn];
        let is_filling = |node| self.filling.contains(&(partition, node));
        let replicas = common.view.replicas(partition);
        let replicas = replicas.filter(|it| can_be_asked(&it.id) && !is_filling(it.id));
        let nodes: Vec<NodeId> = replicas.map(|replica| replica.id).collect();
        let drawn = common.draw() % nodes.len().max(1) as u64;
        let node = *nodes.get(drawn as usize)?;
        Some((Visit::new(node, partition, keyspaces(common), false), false))
    }

    /// The visit is over, or cannot be ended.
    fn end_visit(&mut self, common: &Common) {
        let Some((visit, _)) = self.visit.take() else { return };
        match visit.standing() {
            Finding::Same => self.agree(common, visit.node, visit.partition),
            Finding::InStep => {
                if let Some(it) = self.agreements.get_mut(&(visit.partition, visit.node)) {
                    it.seen_ms = common.now.unix_ms;
                    it.since_ms.get_or_insert(it.seen_ms);
                }
            }
            Finding::Lacking if !common.view.is_up(visit.node) => {
                self.want(visit.node, visit.partition);
            }
            Finding::Lacking => {}
        }
    }

    /// This node may lack what is written meanwhile.
    pub(super) fn disagree(&mut self) {
        self.agreements.values_mut().for_each(|agreement| agreement.since_ms = None);
    }

    /// This node and another were found to hold the same.
    pub(super) fn agree(&mut self, common: &Common, node: NodeId, partition: PartitionId) {
        if let Some(it) = self.agreements.get_mut(&(partition, node)) {
            (it.seen_ms, it.same_ms) = (common.now.unix_ms, common.now.unix_ms);
            it.since_ms.get_or_insert(it.seen_ms);
        }
    }

    /// A step is done, or cannot be done now.
    pub(super) fn done(&mut self, common: &Common, outcome: Outcome) {
        let now = common.now.elapsed;
        match outcome {
            Outcome::Compared(Some(compared)) => {
                let Some((visit, is_second)) = &mut self.visit else { return };
                self.avoided.remove(&visit.node);
                visit.compared(compared);
                if !visit.has_gaps() || *is_second {
                    return;
                }
                visit.look_again();
                if let Some((visit, _)) = self.visit.take()
                    && self.later.len() < MOST_WAITING
                {
                    self.later.push_back((now.saturating_add(LOOK_AGAIN), visit));
                }
            }
            Outcome::Fetched(Some(fetched)) => {
                if let Some((visit, _)) = &mut self.visit {
                    let pair = (visit.partition, visit.node);
                    if fetched.rows > 0
                        && let Some(it) = self.agreements.get_mut(&pair)
                    {
                        (it.since_ms, it.seen_ms) = (None, common.now.unix_ms);
                    }
                    visit.fetched(fetched);
                }
            }
            // Another node, or another time.
            Outcome::Compared(None) | Outcome::Fetched(None) => {
                if let Some((visit, _)) = self.visit.take() {
                    let before = self.avoided.get(&visit.node).map(|(_, pause)| *pause * 2);
                    let pause = before.unwrap_or(FIRST_PAUSE).min(LAST_PAUSE);
                    self.avoided.insert(visit.node, (now.saturating_add(pause), pause));
                    self.want(visit.node, visit.partition);
                }
            }
            Outcome::Swept(_) | Outcome::Cleared(_) | Outcome::Wanted(..) | Outcome::Agreed(..) => {
            }
        }
    }

    /// Tells how far it is, if that has changed, and what was `done` in all.
    pub(super) fn report(&mut self, common: &mut Common, done: RepairProgress) {
        if common.limits.repair_every.is_none() {
            return;
        }
        let (now, (told_at, told)) = (common.now.elapsed, self.told);
        if now.saturating_sub(told_at) < AGAIN {
            self.is_untold = true;
            return;
        }
        self.is_untold = false;
        let is_given_up =
            |node: &NodeId| self.avoided.get(node).is_some_and(|(_, pause)| *pause > WAITED_FOR);
        // A node that can store nothing compares nothing either.
        let is_barred = common.disk_is_low
            || common.log.failure().is_some()
            || common.view.fitness().bar.is_some();
        let is_waited_for =
            |node: &NodeId| self.sound.contains_key(node) && !is_given_up(node) && !is_barred;
        let wanted = self.wanted.iter().filter(|(node, _)| is_waited_for(node));
        let wanted: usize = wanted.map(|(_, partitions)| partitions.len()).sum();
        let under_way = self.later.len() + usize::from(self.visit.is_some());
        let waiting = if is_barred { 0 } else { wanted + under_way };
        let (trees, tree_bytes) = common.trees.count();
        let progress = RepairProgress { waiting: waiting as u64, trees, tree_bytes, ..done };
        if progress == told {
            return;
        }
        self.told = (now, progress);
        let agreements = self.agreements.values().copied().collect();
        common.report(Report::Repair { shard: common.me.shard, progress, agreements });
    }
}
