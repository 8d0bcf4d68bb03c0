//! Anti-entropy with cursors. One message to each peer compares all shared partitions, and moves
//! the cursors of those that are equal. The others get a pull.

mod absences;
mod catch_up;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{BacklogReport, Divergence, Report};
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::pull::{Findings, Pull, Reason};
use super::scheduler::Scheduler;
use super::steps::{Permit, Shape, Subject, Turn};
use super::targets::{AskTargets, max_partitions};
use super::{Env, Outcome, RETRY_DELAY};
use crate::message::repair::{Summary, Targets, TreeNeed};
use crate::shard::context::Context;
use crate::shard::store::cursors::Freshness;
use absences::Absences;
use catch_up::{CatchUp, Sources, Verdict};

/// The rounds with each peer in one `repair_every`. A pair whose pulls are costly joins only one.
const ROUNDS: u32 = 6;

/// A difference that stays the same for this long is audited, once.
const AUDIT_AFTER: Duration = Duration::from_secs(60);

/// The differences that are remembered for each pair.
const MAX_DELTAS: usize = 16;

/// The time between two rounds with a neighbour while a replica is behind. It is twice that with a
/// peer in another data centre.
const PRESSING_PAUSE: Duration = Duration::from_millis(200);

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
    catch_up: CatchUp,
    absences: Absences,
    /// When the missed writes are next reviewed, and what was last reported about them.
    review_at: Duration,
    reported: BacklogReport,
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
    /// When all pairs are next compared, and when only the pressing and wanted ones are.
    next: Duration,
    early: Option<Duration>,
    started: Option<Duration>,
    /// Whether the current round is one of all pairs.
    is_routine: bool,
    /// The partitions that the peer has not answered for. It may have them in several shards.
    left: BTreeSet<PartitionId>,
}

impl Round {
    fn due(&self) -> Duration {
        self.early.map_or(self.next, |early| early.min(self.next))
    }

    /// Asks for an early round, at least `pause` after the last one.
    fn hurry(&mut self, pause: Duration) {
        let at = self.started.map_or(Duration::ZERO, |started| started + pause);
        self.early = Some(self.early.map_or(at, |early| early.min(at)));
    }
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

impl Pair {
    /// Whether a round should compare the pair, even if no writes are known to be missing.
    fn is_due(&self, round: &Round, now: Duration) -> bool {
        self.rests_until <= now && (round.is_routine || self.is_wanted)
    }
}

impl Refresh {
    pub(super) fn adopt(&mut self, env: &mut Env<'_>) {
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
        for id in &shared {
            self.pairs.entry(*id).or_default();
            self.rounds.entry(id.1).or_default();
        }
        self.absences.review(env);
        let returned = self.catch_up.adopt(env.cx, &shared);
        // A pull from before the outage would fetch all that was missed, whichever source is best.
        self.queue.retain(|(_, id, slot), _| {
            let is_dropped = *slot == Slot::Routine && returned.contains(id);
            if is_dropped && let Some(pair) = self.pairs.get_mut(id) {
                pair.has_routine_pull = false;
                self.catching_up.remove(&(*id, *slot));
            }
            !is_dropped
        });
        self.review_soon();
    }

    pub(super) fn review_soon(&mut self) {
        self.review_at = Duration::ZERO;
    }

    pub(super) fn next_review(&self) -> Duration {
        self.review_at
    }

    /// Looks at the writes that this shard and its peers have missed, and reports them.
    pub(super) fn review(&mut self, env: &mut Env<'_>, scheduler: &Scheduler) {
        let now = env.cx.now().elapsed;
        if now < self.review_at {
            return;
        }
        self.absences.review(env);
        let sources = Sources { cx: env.cx, scheduler };
        let progress = self.catch_up.review(sources);
        let pressing = self.catch_up.pressing_peers(sources);
        for node in &pressing {
            let centre = env.cx.view().standing_of(*node).map(|peer| peer.centre);
            let is_near = centre == Some(env.cx.view().local_centre());
            let pause = if is_near { PRESSING_PAUSE } else { 2 * PRESSING_PAUSE };
            self.rounds.entry(*node).or_default().hurry(pause);
        }
        for partition in env.store.trees().partitions().to_vec() {
            self.publish_freshness(env, scheduler, partition);
        }
        let report = BacklogReport { peers: absences::summary(env), catch_up: progress };
        let is_busy = progress.is_some()
            || !pressing.is_empty()
            || report.peers.iter().any(|peer| env.cx.view().is_up(peer.node));
        self.review_at = now + if is_busy { PRESSING_PAUSE } else { RETRY_DELAY };
        if report != self.reported {
            self.reported = report.clone();
            env.cx.report(Report::Backlog { shard: env.cx.me().shard, report });
        }
    }

    /// Tells the coordinators of reads, and the peers that ask, whether a partition lacks writes.
    fn publish_freshness(&self, env: &mut Env<'_>, scheduler: &Scheduler, partition: PartitionId) {
        let mut freshness = self.catch_up.freshness(Sources { cx: env.cx, scheduler }, partition);
        // No neighbour may wait for a replica that cannot store what it would fetch.
        let is_blocked = env.store.space().is_low() || env.store.log().failure().is_some();
        if is_blocked && freshness == Freshness::AwaitsRemote {
            freshness = Freshness::CatchingUp;
        }
        if let Some(state) = env.store.cursors_mut().get_mut(partition) {
            state.freshness = freshness;
        }
    }

    /// Whether this shard is known to have missed writes.
    pub(super) fn is_behind(&self) -> bool {
        self.reported.catch_up.is_some()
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
                round.hurry(RETRY_DELAY);
            }
        }
        if self.prefers_pulls && self.start_pull(env, scheduler, permit)
            || self.start_round(env, scheduler, permit)
            || self.start_pull(env, scheduler, permit)
        {
            return Turn::Started;
        }
        let rounds = self.rounds.values().map(Round::due).filter(|at| *at > now);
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
                (round.due() <= now || !round.left.is_empty())
                    && scheduler.can_ask(now, **node)
                    && !env.state.is_busy(Subject::Round(**node))
            });
            let Some((node, round)) = due.min_by_key(|(_, round)| round.due()) else {
                return false;
            };
            if round.left.is_empty() {
                round.started = Some(now);
                round.early = None;
                round.is_routine = round.next <= now;
                if round.is_routine {
                    round.next = now.saturating_add(period(env.cx) / ROUNDS);
                }
                let sources = Sources { cx: env.cx, scheduler };
                let pairs = self.pairs.iter().filter(|(id, pair)| {
                    id.1 == *node
                        && !pair.has_routine_pull
                        && !scheduler.is_resyncing(**id)
                        && (pair.is_due(round, now) || self.catch_up.is_pressing(sources, **id))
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
            if let Outcome::Fetched(Some(fetched)) = &outcome
                && fetched.rows > 0
            {
                scheduler.set_in_sync(env.cx, id, false);
                self.catch_up.count_keys(id, fetched.rows);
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
        env.store.cursors_mut().set_puller(node, targets.target.is_some());
        for summary in &targets.partitions {
            let id = (summary.partition, node);
            self.rounds.entry(node).or_default().left.remove(&id.0);
            if let Some(reason) = self.reason_to_pull(env, scheduler, id, (targets, summary)) {
                let mut pull = Pull::new(env, node, id.0, reason);
                pull.begin(env, targets, summary);
                if pull.is_finished() {
                    self.finish(env, scheduler, (id, Slot::Routine), pull.found);
                } else {
                    self.enqueue(Due::Unbegun, id, Slot::Routine, pull);
                }
            }
        }
        if targets.partitions.iter().any(|summary| summary.has_backlog) {
            self.review_at = self.review_at.min(env.cx.now().elapsed + PRESSING_PAUSE / 4);
        }
    }

    /// Decides whether a summary starts a routine pull, and if so marks the pair as having one.
    fn reason_to_pull(
        &mut self,
        env: &mut Env<'_>,
        scheduler: &Scheduler,
        id: PairId,
        (targets, summary): (&Targets, &Summary),
    ) -> Option<Reason> {
        let now = env.cx.now().elapsed;
        self.pairs.get(&id).filter(|pair| !pair.has_routine_pull)?;
        let is_equal = summary.sum.is_some() && env.store.trees().sum(id.0) == summary.sum;
        let verdict = self.catch_up.judge(Sources { cx: env.cx, scheduler }, id, summary, is_equal);
        self.publish_freshness(env, scheduler, id.0);
        let (pair, round) = self.pairs.get_mut(&id).zip(self.rounds.get(&id.1))?;
        let can_move = summary.is_complete && targets.target.is_some();
        let reason = match verdict {
            Verdict::Pull(reason) => reason,
            Verdict::Wait => return None,
            Verdict::Routine if !is_equal && !pair.is_due(round, now) => return None,
            Verdict::Routine if !can_move && summary.sum.is_none() && !summary.awaits_trees => {
                // With neither a cursor nor trees, each pull would read the whole partition.
                pair.is_wanted = false;
                return None;
            }
            // An incomplete replica gets here while a source of its stream is down. If that is back
            // within the usual rechecks, a mirror would fetch the same records a second time.
            Verdict::Routine if pair.is_wanted && env.cx.is_complete(id.0, env.cx.me().node) => {
                Reason::Wanted
            }
            Verdict::Routine => Reason::Refresh,
        };
        pair.has_routine_pull = true;
        if !can_move && !is_equal {
            pair.rests_until = now.saturating_add(period(env.cx));
        }
        Some(reason)
    }

    fn finish(
        &mut self,
        env: &mut Env<'_>,
        scheduler: &mut Scheduler,
        (id, slot): (PairId, Slot),
        mut found: Findings,
    ) {
        let now = env.cx.now().elapsed;
        self.catching_up.remove(&(id, slot));
        if slot == Slot::Routine {
            self.catch_up.finish(id, found.has_moved_cursor);
            self.publish_freshness(env, scheduler, id.0);
        }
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
