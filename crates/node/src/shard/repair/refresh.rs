//! Anti-entropy with cursors. One message to each peer compares all shared partitions, and moves
//! the cursors of those that are equal. The others get a pull.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::Divergence;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::pull::{Findings, Pull, Reason};
use super::scheduler::Scheduler;
use super::targets::{AskTargets, max_partitions};
use super::{Env, Outcome, RETRY_DELAY, Turn};
use crate::message::repair::{Targets, TreeNeed};
use crate::shard::context::Context;

/// The rounds with each peer in one `repair_every`. A pair whose pulls are costly joins only one.
const ROUNDS: u32 = 6;

/// A difference that stays the same for this long is audited, once.
const AUDIT_AFTER: Duration = Duration::from_secs(60);

/// The differences that are remembered for each pair.
const MAX_DELTAS: usize = 16;

type PairId = (PartitionId, NodeId);

#[derive(Debug, Default)]
pub(super) struct Refresh {
    rounds: BTreeMap<NodeId, Round>,
    pairs: BTreeMap<PairId, Pair>,
    /// The pulls, by when they continue. Each slot of a pair has at most one.
    queue: BTreeMap<(Duration, PairId, Slot), Pull>,
    /// The pulls that have not reached their target.
    catching_up: BTreeSet<(PairId, Slot)>,
    current: Option<Step>,
    /// Whether pulls have the next turn, so that rounds cannot starve them at a low rate.
    prefers_pulls: bool,
}

/// A thorough pull may wait long for trees, so it runs beside the routine one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Routine,
    Thorough,
}

#[derive(Debug)]
enum Step {
    Round(NodeId),
    Pull(PairId, Slot, Box<Pull>),
}

#[derive(Debug, Default)]
struct Round {
    next: Duration,
    started: Option<Duration>,
    /// The partitions that the peer has not answered for. It may have them in several shards.
    left: BTreeSet<PartitionId>,
}

#[derive(Debug, Default)]
struct Pair {
    has_routine_pull: bool,
    /// The thorough pull in progress, and the one to follow it.
    thorough: Option<Reason>,
    requested: Option<Reason>,
    /// Whether writes are likely to be missing.
    is_wanted: bool,
    rests_until: Duration,
    /// When each lasting difference is to be audited.
    deltas: BTreeMap<u64, Duration>,
    divergence: Option<Divergence>,
}

impl Refresh {
    pub(super) fn adopt(&mut self, env: &Env<'_>) {
        let mut shared = BTreeSet::new();
        for partition in env.store.trees().partitions() {
            let peers = env.cx.peers_in(*partition).filter(|peer| !peer.removed);
            shared.extend(peers.map(|peer| (*partition, peer.id)));
        }
        self.pairs.retain(|id, _| shared.contains(id));
        self.queue.retain(|(_, id, _), _| shared.contains(id));
        self.catching_up.retain(|(id, _)| shared.contains(id));
        self.current.take_if(|step| matches!(step, Step::Pull(id, ..) if !shared.contains(id)));
        self.rounds.retain(|node, _| env.cx.view().members.contains_key(node));
        for id in shared {
            self.pairs.entry(id).or_default();
            self.rounds.entry(id.1).or_default();
        }
    }

    /// Schedules thorough pulls of a partition from all its other replicas.
    pub(super) fn request(&mut self, env: &Env<'_>, partition: PartitionId, reason: Reason) {
        for peer in env.cx.peers_in(partition) {
            self.request_from(env, (partition, peer.id), reason);
        }
    }

    fn request_from(&mut self, env: &Env<'_>, id: PairId, reason: Reason) {
        let Some(pair) = self.pairs.get_mut(&id) else { return };
        if pair.thorough.is_none() {
            pair.thorough = Some(reason);
            self.enqueue(
                env.cx.now().elapsed,
                id,
                Slot::Thorough,
                Pull::new(env, id.1, id.0, reason),
            );
        } else if pair.requested != Some(Reason::Audit) {
            pair.requested = Some(reason);
        }
    }

    fn enqueue(&mut self, at: Duration, id: PairId, slot: Slot, pull: Pull) {
        if pull.is_catching_up() {
            self.catching_up.insert((id, slot));
        } else {
            self.catching_up.remove(&(id, slot));
        }
        self.queue.insert((at, id, slot), pull);
    }

    pub(super) fn is_catching_up(&self, id: PairId) -> bool {
        self.catching_up.range((id, Slot::Routine)..=(id, Slot::Thorough)).next().is_some()
    }

    /// Whether the thorough pulls of a partition have ended, and found no divergence.
    pub(super) fn is_verified(&self, partition: PartitionId) -> bool {
        let mut pairs = self.pairs.range((partition, NodeId(0))..=(partition, NodeId(u64::MAX)));
        pairs.all(|(_, pair)| pair.thorough.is_none() && pair.divergence.is_none())
    }

    /// Whether the step in progress belongs to a verification.
    pub(super) fn is_verifying(&self) -> bool {
        matches!(&self.current, Some(Step::Pull(.., pull)) if pull.reason == Reason::Verify)
    }

    pub(super) fn divergences(&self) -> impl Iterator<Item = &Divergence> {
        self.pairs.values().filter_map(|pair| pair.divergence.as_ref())
    }

    /// The pulls that an operator waits for. Routine ones never end while there are writes.
    pub(super) fn awaited(&self) -> impl Iterator<Item = PairId> {
        let is_awaited = |pair: &Pair| {
            pair.is_wanted || [pair.thorough, pair.requested].contains(&Some(Reason::Audit))
        };
        self.pairs.iter().filter(move |(_, pair)| is_awaited(pair)).map(|(id, _)| *id)
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, scheduler: &mut Scheduler) -> Turn {
        let now = env.cx.now().elapsed;
        for id in scheduler.take_wanted() {
            if let Some((pair, round)) = self.pairs.get_mut(&id).zip(self.rounds.get_mut(&id.1)) {
                pair.is_wanted = true;
                pair.rests_until = now;
                round.next = round.next.min(round.started.map_or(now, |at| at + RETRY_DELAY));
            }
        }
        let has_started = self.prefers_pulls && self.start_pull(env, scheduler)
            || self.start_round(env, scheduler)
            || self.start_pull(env, scheduler);
        if has_started {
            self.prefers_pulls = matches!(self.current, Some(Step::Round(_)));
            return Turn::Started;
        }
        let rounds = self.rounds.values().map(|round| round.next).filter(|at| *at > now);
        let pull = self.queue.keys().next().map(|(at, ..)| *at);
        Turn::Wait(rounds.chain(pull).fold(now.saturating_add(RETRY_DELAY), Duration::min))
    }

    fn start_round(&mut self, env: &mut Env<'_>, scheduler: &Scheduler) -> bool {
        let now = env.cx.now().elapsed;
        loop {
            let due = self.rounds.iter_mut().filter(|(node, round)| {
                (round.next <= now || !round.left.is_empty()) && scheduler.can_ask(now, **node)
            });
            let Some((node, round)) = due.min_by_key(|(_, round)| round.next) else { return false };
            if round.left.is_empty() {
                round.started = Some(now);
                round.next = now.saturating_add(period(env.cx) / ROUNDS);
                let pairs = self.pairs.iter().filter(|(id, pair)| {
                    id.1 == *node
                        && !pair.has_routine_pull
                        && pair.rests_until <= now
                        && !scheduler.is_resyncing(**id)
                });
                round.left = pairs.map(|(id, _)| id.0).collect();
            }
            let asked: Vec<_> = round.left.iter().copied().take(max_partitions(env.cx)).collect();
            // The first one decides the peer's shard, so no later request would get its answer.
            if round.left.pop_first().is_some() {
                env.spawn(AskTargets::new(env.cx, *node, asked, TreeNeed::No));
                self.current = Some(Step::Round(*node));
                return true;
            }
        }
    }

    fn start_pull(&mut self, env: &mut Env<'_>, scheduler: &mut Scheduler) -> bool {
        let now = env.cx.now().elapsed;
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((_, id, slot), mut pull) = entry.remove_entry();
            if !pull.is_current(env.cx) {
                pull = Pull::new(env, id.1, id.0, pull.reason);
            }
            let turn = if scheduler.can_ask(now, id.1) && !scheduler.is_resyncing(id) {
                pull.advance(env)
            } else {
                Some(Turn::Wait(now.saturating_add(RETRY_DELAY)))
            };
            match turn {
                Some(Turn::Started) => {
                    self.current = Some(Step::Pull(id, slot, Box::new(pull)));
                    return true;
                }
                Some(Turn::Wait(until)) => self.enqueue(until, id, slot, pull),
                None => self.finish(env, scheduler, (id, slot), pull.found),
            }
        }
        false
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, scheduler: &mut Scheduler, outcome: Outcome) {
        let Some(step) = self.current.take() else { return };
        let (Step::Round(node) | Step::Pull((_, node), ..)) = step;
        let now = env.cx.now().elapsed;
        let has_failed = outcome.bytes().is_none();
        scheduler.set_failed(now, node, has_failed);
        match (step, outcome) {
            (Step::Round(_), Outcome::Targets(Some(targets))) => {
                self.on_targets(env, scheduler, node, &targets);
            }
            (Step::Round(_), _) => {
                self.rounds.insert(node, Round { next: now, ..Round::default() });
            }
            (Step::Pull(id, slot, mut pull), outcome) => {
                if matches!(&outcome, Outcome::Fetched(Some(fetched)) if fetched.rows > 0) {
                    scheduler.set_in_sync(env.cx, id, false);
                }
                pull.done(env, outcome);
                // A pull keeps its turn, so that the next source has less to send.
                let at = if has_failed { now + 5 * RETRY_DELAY } else { Duration::ZERO };
                self.enqueue(at, id, slot, *pull);
            }
        }
    }

    fn on_targets(
        &mut self,
        env: &mut Env<'_>,
        scheduler: &mut Scheduler,
        node: NodeId,
        targets: &Targets,
    ) {
        for summary in &targets.partitions {
            let id = (summary.partition, node);
            self.rounds.entry(node).or_default().left.remove(&id.0);
            let pair = self.pairs.get_mut(&id).filter(|pair| !pair.has_routine_pull);
            let Some(pair) = pair else { continue };
            let can_move = summary.is_complete && targets.target.is_some();
            if !can_move && summary.sum.is_none() && !summary.awaits_trees {
                // With neither a cursor nor trees, each pull would read the whole partition.
                pair.is_wanted = false;
                continue;
            }
            pair.has_routine_pull = true;
            let mut pull = Pull::new(env, node, id.0, Reason::Refresh);
            pull.begin(env, targets, summary);
            if pull.is_finished() {
                self.finish(env, scheduler, (id, Slot::Routine), pull.found);
                continue;
            }
            if !can_move {
                pair.rests_until = env.cx.now().elapsed.saturating_add(period(env.cx));
            }
            self.enqueue(env.cx.now().elapsed, id, Slot::Routine, pull);
        }
    }

    fn finish(
        &mut self,
        env: &Env<'_>,
        scheduler: &mut Scheduler,
        (id, slot): (PairId, Slot),
        mut found: Findings,
    ) {
        let now = env.cx.now().elapsed;
        self.catching_up.remove(&(id, slot));
        let Some(pair) = self.pairs.get_mut(&id) else { return };
        let is_same = !found.differs && !found.lacked_trees;
        if is_same || found.divergence.is_some() {
            pair.divergence = found.divergence;
        }
        scheduler.set_in_sync(env.cx, id, pair.divergence.is_none());
        if is_same {
            scheduler.agree(env.cx, id.1, id.0);
            pair.deltas.clear();
        }
        let mut next = None;
        if slot == Slot::Thorough {
            pair.thorough = None;
            next = pair.requested.take();
        } else {
            pair.has_routine_pull = false;
            pair.is_wanted = false;
            found.deltas.sort_unstable();
            found.deltas.truncate(MAX_DELTAS);
            let lasts = found.deltas.iter().any(|delta| pair.deltas.contains_key(delta));
            if lasts || found.lacked_trees {
                pair.rests_until = now.saturating_add(period(env.cx));
            }
            if !found.deltas.is_empty() {
                let due = |delta| pair.deltas.get(&delta).copied().unwrap_or(now + AUDIT_AFTER);
                pair.deltas = found.deltas.iter().map(|delta| (*delta, due(*delta))).collect();
            }
            if lasts && pair.deltas.values().any(|due| *due <= now) {
                pair.deltas.values_mut().for_each(|due| *due = Duration::MAX);
                next = Some(Reason::Audit);
            }
        }
        if let Some(reason) = next {
            self.request_from(env, id, reason);
        }
    }
}

fn period(cx: &Context) -> Duration {
    cx.limits().repair_every.unwrap_or(Duration::MAX).max(Duration::from_millis(6))
}
