//! Schedules anti-entropy: each partition in turn with a random replica, and immediately when
//! writes may be missing.
//!
//! Replicas differ briefly while writes are in flight. Differences are therefore rechecked a few
//! seconds later, and fetched only if they persist.
//!
//! With cursors, `refresh` replaces the sessions. The trees, the state of the peers and the reports
//! remain here.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvorum_cluster::{Agreement, RepairProgress, Replica, Report};
use kvorum_record::{ActorId, NodeId};
use kvorum_ring::PartitionId;

use super::session::{Finding, Purpose, Session};
use super::steps::{Permit, Turn};
use super::sweep::Sweep;
use super::{Env, Outcome, RETRY_DELAY};
use crate::shard::context::Context;

/// Delay before rechecking a difference.
const RECHECK_DELAY: Duration = Duration::from_secs(3);
/// Initial backoff for a node that rejected a request or did not respond. It doubles each time.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A node with a longer backoff no longer counts as pending in progress reports.
const MAX_PENDING_BACKOFF: Duration = Duration::from_secs(8);
/// Maximum number of sessions awaiting a recheck. Further differences are found in a later round,
/// except in a requested repair.
const MAX_RECHECKS: usize = 256;
/// How often a requested repair repeats a session that ends with a difference.
const MAX_REPEATS: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// Partitions to compare with each node as soon as it is reachable. `last_served_node` is the
    /// node that was served last.
    wanted: BTreeMap<NodeId, BTreeSet<PartitionId>>,
    /// The entries of `wanted` that are known to differ, which have priority.
    first: BTreeSet<(NodeId, PartitionId)>,
    last_served_node: Option<NodeId>,
    /// Pairs in which one side is already resyncing. They are compared afterwards.
    resyncing: BTreeSet<(PartitionId, NodeId)>,
    /// The end and length of the backoff for nodes that rejected a request or did not respond.
    avoided: BTreeMap<NodeId, (Duration, Duration)>,
    /// Sessions awaiting a recheck, with their due times.
    later: VecDeque<(Duration, Session)>,
    /// The repeats that are left for each pair in a requested repair.
    repeats: BTreeMap<(PartitionId, NodeId), u8>,
    /// The current session, and whether it is a recheck.
    session: Option<(Session, bool)>,
    /// Round-robin index into the partitions. `next` is when the next one is due.
    turn: usize,
    next: Duration,
    /// The live peers and their incarnations.
    live: BTreeMap<NodeId, ActorId>,
    /// The last incarnation of each node that was seen live.
    known: BTreeMap<NodeId, ActorId>,
    agreements: BTreeMap<(PartitionId, NodeId), Agreement>,
    /// The time and content of the last report. `report_pending` is set if it may be outdated.
    reported: (Duration, RepairProgress),
    report_pending: bool,
}

impl Scheduler {
    /// Updates the live peers, and schedules a full comparison with each peer that is reachable
    /// again.
    pub(super) fn adopt(&mut self, env: &Env<'_>) {
        if env.cx.limits().repair_every.is_none() {
            return;
        }
        let view = env.cx.view();
        let members = view.members.iter();
        let others = members.filter(|(id, _)| **id != env.cx.me().node);
        let live = others.filter(|(id, _)| view.is_up(**id));
        let live: BTreeMap<NodeId, ActorId> = live.map(|(id, it)| (*id, it.actor)).collect();
        // A process that started after this one compares itself with all peers, so it is skipped
        // here.
        let is_first = self.agreements.is_empty();
        let is_back = |id: &NodeId| {
            let is_known = self.known.get(id).is_some_and(|before| Some(before) == live.get(id));
            live.contains_key(id) && !self.live.contains_key(id) && (is_first || is_known)
        };
        let (mut is_shared, mut resyncing, mut wanted) =
            (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for partition in env.store.trees().partitions() {
            let replicas = view.replicas(*partition);
            let is_filled = |it: &Replica| it.silent || it.joins;
            let me = env.cx.me().node;
            let am_filled = replicas.clone().any(|replica| replica.id == me && is_filled(&replica));
            // Resync cannot finish until all replicas are up.
            let can_be_filled = replicas.clone().all(|it| view.is_up(it.id));
            for replica in replicas.filter(|replica| replica.id != me && !replica.removed) {
                let pair = (*partition, replica.id);
                is_shared.insert(pair);
                if can_be_filled && (am_filled || is_filled(&replica)) {
                    resyncing.insert(pair);
                }
                if is_back(&replica.id) {
                    self.avoided.remove(&replica.id);
                    wanted.push(pair);
                }
            }
        }
        let filled = core::mem::replace(&mut self.resyncing, resyncing);
        wanted.extend(filled.difference(&self.resyncing).filter(|pair| is_shared.contains(pair)));
        wanted.into_iter().for_each(|(partition, node)| self.want(node, partition));
        for (partition, node) in &self.resyncing {
            if let Some(partitions) = self.wanted.get_mut(node) {
                partitions.remove(partition);
            }
        }
        self.wanted.retain(|_, partitions| !partitions.is_empty());
        self.agreements.retain(|pair, _| is_shared.contains(pair));
        self.repeats.retain(|pair, _| is_shared.contains(pair));
        for ((_, node), agreement) in &mut self.agreements {
            if !live.contains_key(node) {
                // A node that is down may accept or miss writes unobserved.
                agreement.since_ms = None;
            }
        }
        for (partition, node) in is_shared {
            let (since_ms, seen_ms, same_ms) = (None, 0, 0);
            let fresh = Agreement { partition, node, since_ms, seen_ms, same_ms };
            self.agreements.entry((partition, node)).or_insert(fresh);
        }
        self.known.extend(&live);
        self.live = live;
    }

    /// Schedules all shared partitions for comparison with all their replicas.
    pub(super) fn want_everything(&mut self, env: &Env<'_>) {
        for partition in env.store.trees().partitions() {
            for replica in env.cx.peers_in(*partition) {
                self.want(replica.id, *partition);
                self.repeats.insert((*partition, replica.id), MAX_REPEATS);
            }
        }
    }

    /// Schedules a partition that may differ from `node`'s.
    pub(super) fn want(&mut self, node: NodeId, partition: PartitionId) {
        if !self.resyncing.contains(&(partition, node)) {
            self.wanted.entry(node).or_default().insert(partition);
        }
    }

    /// Schedules, with priority, a partition that is known to differ from `node`'s.
    pub(super) fn want_first(&mut self, node: NodeId, partition: PartitionId) {
        self.want(node, partition);
        self.first.insert((node, partition));
    }

    /// Hands the scheduled pairs over to pulls with cursors.
    pub(super) fn take_wanted(&mut self) -> impl Iterator<Item = (PartitionId, NodeId)> + use<> {
        self.session = None;
        self.later.clear();
        self.first.clear();
        let wanted = core::mem::take(&mut self.wanted).into_iter();
        wanted.flat_map(|(node, partitions)| partitions.into_iter().map(move |id| (id, node)))
    }

    pub(super) fn is_resyncing(&self, pair: (PartitionId, NodeId)) -> bool {
        self.resyncing.contains(&pair)
    }

    pub(super) fn can_ask(&self, now: Duration, node: NodeId) -> bool {
        self.live.contains_key(&node) && self.avoided.get(&node).is_none_or(|(at, _)| *at <= now)
    }

    /// Whether a node is up, and has not failed so often that no work waits for it any more.
    pub(super) fn is_responsive(&self, node: NodeId) -> bool {
        let pause = self.avoided.get(&node).map(|(_, pause)| *pause);
        self.live.contains_key(&node) && pause.is_none_or(|pause| pause <= MAX_PENDING_BACKOFF)
    }

    /// Backs off from a node after a failed step, or ends that.
    pub(super) fn set_failed(&mut self, now: Duration, node: NodeId, has_failed: bool) {
        // Steps that overlap fail together, which counts as one failure.
        if has_failed && self.avoided.get(&node).is_some_and(|(until, _)| *until > now) {
            return;
        }
        let before = self.avoided.remove(&node);
        if has_failed {
            let pause = before.map_or(MIN_BACKOFF, |(_, pause)| MAX_BACKOFF.min(pause * 2));
            self.avoided.insert(node, (now.saturating_add(pause), pause));
        }
    }

    /// Records whether this node has all of a peer's writes.
    pub(super) fn set_in_sync(&mut self, cx: &Context, pair: (PartitionId, NodeId), has_all: bool) {
        if let Some(agreement) = self.agreements.get_mut(&pair) {
            agreement.seen_ms = cx.now().unix_ms;
            agreement.since_ms = has_all.then(|| agreement.since_ms.unwrap_or(agreement.seen_ms));
        }
    }

    /// The next wake-up. `step` is when the next step may start.
    pub(super) fn next_timeout(&self, step: Duration) -> Option<Duration> {
        let report_at = self.report_pending.then(|| self.reported.0.saturating_add(RETRY_DELAY));
        (step < Duration::MAX).then_some(step).into_iter().chain(report_at).min()
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Turn {
        let Some(every) = env.cx.limits().repair_every else { return Turn::IDLE };
        let now = env.cx.now().elapsed;
        if !env.store.trees().are_kept() || env.cx.view().fitness().bar.is_some() {
            return Turn::Wait(now.saturating_add(RETRY_DELAY));
        }
        if let Some(tree) = env.store.trees_mut().next_unread(now, None) {
            return Sweep::new(tree).start(env, permit);
        }
        if env.cx.uses_cursors() {
            return Turn::IDLE;
        }
        loop {
            // Either node may have stopped being a replica, in which case the session can never
            // succeed.
            self.session.take_if(|(session, _)| {
                let mut replicas = env.cx.view().replicas(session.partition);
                !env.cx.holds(session.partition) || !replicas.any(|peer| peer.id == session.node)
            });
            if let Some((session, _)) = &mut self.session {
                if !env.state.is_free(session.partition) {
                    return Turn::IDLE;
                }
                if env.cx.view().is_up(session.node) && session.start(env, permit) {
                    return Turn::Started;
                }
                self.end_session(env);
            }
            self.session = self.next_session(env, every);
            if self.session.is_none() {
                let second = self.later.front().map(|(at, _)| *at);
                let avoided = self.avoided.iter().filter(|(node, _)| {
                    self.wanted.contains_key(node) && self.live.contains_key(node)
                });
                let again = avoided.map(|(_, (until, _))| *until);
                return Turn::Wait(again.chain(second).fold(self.next, Duration::min));
            }
        }
    }

    /// Picks the next session: a due recheck, then a scheduled partition, then the round-robin one.
    fn next_session(&mut self, env: &mut Env<'_>, every: Duration) -> Option<(Session, bool)> {
        let now = env.cx.now().elapsed;
        if let Some((_, session)) = self.later.pop_front_if(|(at, _)| *at <= now) {
            return Some((session, true));
        }
        let count = env.store.trees().partitions().len();
        let interval = every / u32::try_from(count.max(1)).unwrap_or(u32::MAX);
        // Serve the nodes round-robin.
        let is_avoided =
            |node: &NodeId| self.avoided.get(node).is_some_and(|(until, _)| *until > now);
        let can_be_asked = |node: &NodeId| self.live.contains_key(node) && !is_avoided(node);
        let nodes = self.wanted.keys().filter(|node| can_be_asked(node));
        let next = nodes
            .clone()
            .find(|node| Some(**node) > self.last_served_node)
            .or(nodes.min())
            .copied();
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
            self.last_served_node = Some(node);
            self.next = self.next.max(now.saturating_add(interval));
            return Some((Session::new(env, node, partition, Purpose::Routine), false));
        }
        if count == 0 {
            self.next = now.saturating_add(every);
        }
        if self.next > now {
            return None;
        }
        self.next = now.saturating_add(interval);
        self.turn = (self.turn + 1) % count;
        let partition = env.store.trees().partitions()[self.turn];
        let is_resyncing = |node| self.resyncing.contains(&(partition, node));
        let replicas = env.cx.view().replicas(partition);
        let replicas = replicas.filter(|it| can_be_asked(&it.id) && !is_resyncing(it.id));
        let nodes: Vec<NodeId> = replicas.map(|replica| replica.id).collect();
        let drawn = env.cx.draw() % nodes.len().max(1) as u64;
        let node = *nodes.get(drawn as usize)?;
        Some((Session::new(env, node, partition, Purpose::Routine), false))
    }

    /// Records the result of the current session, which has finished or cannot continue.
    fn end_session(&mut self, env: &Env<'_>) {
        let Some((session, _)) = self.session.take() else { return };
        let pair = (session.partition, session.node);
        let repeats = self.repeats.remove(&pair).unwrap_or(0);
        match session.standing() {
            Finding::Same => self.agree(env.cx, session.node, session.partition),
            Finding::InSync => self.set_in_sync(env.cx, pair, true),
            Finding::Lacking if !env.cx.view().is_up(session.node) => {
                self.want(session.node, session.partition);
            }
            Finding::Lacking if repeats > 0 => {
                self.repeats.insert(pair, repeats - 1);
                let mut again =
                    Session::new(env, session.node, session.partition, Purpose::Routine);
                again.is_last_repeat = repeats == 1;
                self.later.push_back((env.cx.now().elapsed.saturating_add(RECHECK_DELAY), again));
            }
            Finding::Lacking => {}
        }
    }

    /// Marks all partitions as out of sync, because this node may now miss writes.
    pub(super) fn disagree(&mut self) {
        self.agreements.values_mut().for_each(|agreement| agreement.since_ms = None);
    }

    /// Records that a partition is identical here and on `node`.
    pub(super) fn agree(&mut self, cx: &Context, node: NodeId, partition: PartitionId) {
        if let Some(agreement) = self.agreements.get_mut(&(partition, node)) {
            agreement.seen_ms = cx.now().unix_ms;
            agreement.same_ms = cx.now().unix_ms;
            agreement.since_ms.get_or_insert(agreement.seen_ms);
        }
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, cx: &Context, outcome: Outcome) {
        let now = cx.now().elapsed;
        match outcome {
            Outcome::Compared(Some(compared)) => {
                let Some((session, is_second)) = &mut self.session else { return };
                self.avoided.remove(&session.node);
                session.compared(compared);
                if !session.has_gaps() || *is_second {
                    return;
                }
                session.recheck();
                if let Some((session, _)) = self.session.take()
                    && (self.later.len() < MAX_RECHECKS
                        || self.repeats.contains_key(&(session.partition, session.node)))
                {
                    self.later.push_back((now.saturating_add(RECHECK_DELAY), session));
                }
            }
            Outcome::Fetched(Some(fetched)) => {
                if let Some((session, _)) = &mut self.session {
                    let pair = (session.partition, session.node);
                    let has_rows = fetched.rows > 0;
                    session.fetched(fetched);
                    if has_rows {
                        self.set_in_sync(cx, pair, false);
                    }
                }
            }
            // Back off from this node, and retry later.
            Outcome::Compared(None) | Outcome::Fetched(None) => {
                if let Some((session, _)) = self.session.take() {
                    self.set_failed(now, session.node, true);
                    self.want(session.node, session.partition);
                }
            }
            _ => {}
        }
    }

    /// Reports progress if it has changed. `done` has the totals, and `pulls` are pending too.
    pub(super) fn report(
        &mut self,
        env: &mut Env<'_>,
        done: RepairProgress,
        pulls: impl Iterator<Item = (PartitionId, NodeId)>,
    ) {
        if env.cx.limits().repair_every.is_none() {
            return;
        }
        let now = env.cx.now().elapsed;
        let (reported_at, reported) = self.reported;
        if now.saturating_sub(reported_at) < RETRY_DELAY {
            self.report_pending = true;
            return;
        }
        self.report_pending = false;
        // A node that cannot store data does not run comparisons either.
        let is_blocked = env.store.space().is_low()
            || env.store.log().failure().is_some()
            || env.cx.view().fitness().bar.is_some();
        let is_waited_for = |node: &NodeId| self.is_responsive(*node) && !is_blocked;
        let wanted = self.wanted.iter().filter(|(node, _)| is_waited_for(node));
        let wanted: usize = wanted.map(|(_, partitions)| partitions.len()).sum();
        let pulls = pulls.filter(|pair| is_waited_for(&pair.1) && !self.is_resyncing(*pair));
        let under_way = pulls.count() + self.later.len() + usize::from(self.session.is_some());
        let waiting = if is_blocked { 0 } else { wanted + under_way };
        let (trees, tree_bytes) = env.store.trees().count();
        let progress = RepairProgress { waiting: waiting as u64, trees, tree_bytes, ..done };
        if progress == reported {
            return;
        }
        self.reported = (now, progress);
        let agreements = self.agreements.values().copied().collect();
        env.cx.report(Report::Repair { shard: env.cx.me().shard, progress, agreements });
    }
}
