//! Anti-entropy with cursors. One message to each peer compares all shared partitions, and moves
//! the cursors of those that are equal. The others get a pull.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::Divergence;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::pull::{Findings, Pull, Reason};
use super::scheduler::Scheduler;
use super::steps::{Permit, Shape, Subject, Turn};
use super::targets::{AskTargets, max_partitions};
use super::{Env, Outcome, RETRY_DELAY};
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
    /// The pulls without a step in flight. Each slot of a pair has at most one pull.
    queue: BTreeMap<(Due, PairId, Slot), Pull>,
    /// The pulls that have not reached their target.
    catching_up: BTreeSet<(PairId, Slot)>,
    /// The pulls that have a step in flight.
    running: BTreeMap<PartitionId, (PairId, Slot, Pull)>,
    /// Whether pulls have the next turn, so that rounds cannot starve them at a low rate.
    prefers_pulls: bool,
}

/// A thorough pull may wait long for trees, so it runs beside the routine one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Routine,
    Thorough,
}

/// When a pull continues. Those that have begun come first, so that a difference is fetched without
/// waiting for the comparisons of all other partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    At(Duration),
    Unbegun,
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
        self.running.retain(|_, (id, ..)| shared.contains(id));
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
            self.enqueue(Due::Unbegun, id, Slot::Thorough, Pull::new(env, id.1, id.0, reason));
        } else if pair.requested != Some(Reason::Audit) {
            pair.requested = Some(reason);
        }
    }

    fn enqueue(&mut self, due: Due, id: PairId, slot: Slot, pull: Pull) {
        if pull.is_catching_up() {
            self.catching_up.insert((id, slot));
        } else {
            self.catching_up.remove(&(id, slot));
        }
        self.queue.insert((due, id, slot), pull);
    }

    pub(super) fn is_catching_up(&self, id: PairId) -> bool {
        self.catching_up.range((id, Slot::Routine)..=(id, Slot::Thorough)).next().is_some()
    }

    /// Whether the thorough pulls of a partition have ended, and found no divergence.
    pub(super) fn is_verified(&self, partition: PartitionId) -> bool {
        let mut pairs = self.pairs.range((partition, NodeId(0))..=(partition, NodeId(u64::MAX)));
        pairs.all(|(_, pair)| pair.thorough.is_none() && pair.divergence.is_none())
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
    pub(super) fn advance(
        &mut self,
        env: &mut Env<'_>,
        scheduler: &mut Scheduler,
        permit: Permit,
    ) -> Turn {
        let now = env.cx.now().elapsed;
        for id in scheduler.take_wanted() {
            if let Some((pair, round)) = self.pairs.get_mut(&id).zip(self.rounds.get_mut(&id.1)) {
                pair.is_wanted = true;
                pair.rests_until = now;
                round.next = round.next.min(round.started.map_or(now, |at| at + RETRY_DELAY));
            }
        }
        if self.prefers_pulls && self.start_pull(env, scheduler, permit)
            || self.start_round(env, scheduler, permit)
            || self.start_pull(env, scheduler, permit)
        {
            return Turn::Started;
        }
        let rounds = self.rounds.values().map(|round| round.next).filter(|at| *at > now);
        let pull = self.queue.keys().find_map(|(due, ..)| match due {
            Due::At(at) if *at > now => Some(*at),
            _ => None,
        });
        Turn::Wait(rounds.chain(pull).fold(now.saturating_add(RETRY_DELAY), Duration::min))
    }

    fn start_round(&mut self, env: &mut Env<'_>, scheduler: &Scheduler, permit: Permit) -> bool {
        let now = env.cx.now().elapsed;
        loop {
            let due = self.rounds.iter_mut().filter(|(node, round)| {
                (round.next <= now || !round.left.is_empty())
                    && scheduler.can_ask(now, **node)
                    && !env.state.is_busy(Subject::Round(**node))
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
                let subject = Subject::Round(*node);
                let ask = AskTargets::new(env.cx, subject, *node, asked, TreeNeed::No);
                permit.start(env, subject, Shape::Messages, ask);
                self.prefers_pulls = true;
                return true;
            }
        }
    }

    fn start_pull(&mut self, env: &mut Env<'_>, scheduler: &mut Scheduler, permit: Permit) -> bool {
        let now = env.cx.now().elapsed;
        while let Some(((_, id, slot), mut pull)) = self.take_due(env) {
            if !pull.is_current(env.cx) {
                pull = Pull::new(env, id.1, id.0, pull.reason);
            }
            let turn = if scheduler.can_ask(now, id.1) && !scheduler.is_resyncing(id) {
                pull.advance(env, permit)
            } else {
                Some(Turn::Wait(now.saturating_add(RETRY_DELAY)))
            };
            match turn {
                Some(Turn::Started) => {
                    self.running.insert(id.0, (id, slot, pull));
                    self.prefers_pulls = false;
                    return true;
                }
                Some(Turn::Wait(until)) => self.enqueue(Due::At(until), id, slot, pull),
                None => self.finish(env, scheduler, (id, slot), pull.found),
            }
        }
        false
    }

    /// Takes the first pull that is due, and whose partition has no step in flight.
    fn take_due(&mut self, env: &Env<'_>) -> Option<((Due, PairId, Slot), Pull)> {
        let now = env.cx.now().elapsed;
        let key = *self.queue.keys().find(|(due, (partition, _), _)| {
            !matches!(due, Due::At(at) if *at > now) && env.state.is_free(*partition)
        })?;
        self.queue.remove_entry(&key)
    }

    /// Handles the result of a step.
    pub(super) fn done(
        &mut self,
        env: &mut Env<'_>,
        scheduler: &mut Scheduler,
        subject: Subject,
        outcome: Outcome,
    ) {
        let now = env.cx.now().elapsed;
        let has_failed = outcome.bytes().is_none();
        if let Subject::Round(node) = subject {
            scheduler.set_failed(now, node, has_failed);
            if let Outcome::Targets(Some(targets)) = outcome {
                self.on_targets(env, scheduler, node, &targets);
            } else {
                self.rounds.insert(node, Round { next: now, ..Round::default() });
            }
        } else if let Subject::Partition(partition) = subject
            && let Some((id, slot, mut pull)) = self.running.remove(&partition)
        {
            scheduler.set_failed(now, id.1, has_failed);
            if matches!(&outcome, Outcome::Fetched(Some(fetched)) if fetched.rows > 0) {
                scheduler.set_in_sync(env.cx, id, false);
            }
            pull.done(env, outcome);
            // A pull keeps its turn, so that the next source has less to send.
            let at = if has_failed { now + 5 * RETRY_DELAY } else { Duration::ZERO };
            self.enqueue(Due::At(at), id, slot, pull);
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
            // An incomplete replica gets here while a source of its stream is down. If that is back
            // within the usual rechecks, a mirror would fetch the same records a second time.
            let is_urgent = pair.is_wanted && env.cx.is_complete(id.0, env.cx.me().node);
            let reason = if is_urgent { Reason::Wanted } else { Reason::Refresh };
            let mut pull = Pull::new(env, node, id.0, reason);
            pull.begin(env, targets, summary);
            if pull.is_finished() {
                self.finish(env, scheduler, (id, Slot::Routine), pull.found);
                continue;
            }
            if !can_move {
                pair.rests_until = env.cx.now().elapsed.saturating_add(period(env.cx));
            }
            self.enqueue(Due::Unbegun, id, Slot::Routine, pull);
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
