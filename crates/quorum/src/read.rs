//! [`Read`]: one replicated read, which initially contacts only as many replicas as it needs.
//!
//! This module decides which replica or fallback to contact after a failure, after a slow response,
//! and as a last resort. The caller supplies the preference order, merges the versions and does
//! read repair.

use core::time::Duration;

use crate::fallbacks::Fallbacks;
use crate::tally::Tally;
use crate::{Effect, HedgeBudget, Input, Outcome, QuorumSet, ReplicaSet, Requirement};

mod config;
#[cfg(test)]
mod tests;

pub use config::{Hedge, ReadConfig};

/// One replicated read (Dynamo, section 4.5, `get`, but contacting only as many replicas as it
/// needs).
///
/// - **At the start**, each set of the requirement contacts as many replicas as it needs, lowest
///   position first. The caller lists replicas in preference order.
/// - **A failed replica** is replaced immediately: every unmet set that relied on it contacts its
///   next replica.
/// - **A slow response** is hedged: see [`Hedge`].
/// - **A fallback** (stand-in), if available, replaces a replica that is down or has failed when
///   the remaining replicas cannot meet the requirement. The read uses as few as possible, and at
///   most one per replica slot. If a replica is [`late`](Hedge::late) and there is no other replica
///   to contact, one more slot gets a fallback: that of a down or failed replica if there is one,
///   and otherwise the late replica's.
/// - **Replicas known to be down** are contacted last, only when a set cannot be met by its
///   responses, its other replicas and the fallbacks.
///
/// No replica is contacted twice, and none unless an unmet set needs it. The read is impossible
/// only when all replicas, contacted or not, and all remaining fallbacks cannot meet the
/// requirement. It emits no effects after it has ended.
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::{
///     Effect, Hedge, HedgeBudget, Input, Level, Outcome, Read, ReadConfig, ReplicaSet,
///     Requirement,
/// };
///
/// let ms = Duration::from_millis;
/// let (mut budget, mut out) = (HedgeBudget::default(), Vec::new());
/// let config = ReadConfig {
///     requirement: Requirement::resolve(Level::One, &[0, 0, 0], 0)?,
///     replicas: ReplicaSet::first(3),
///     down: ReplicaSet::EMPTY,
///     stand_ins: 0,
///     deadline: ms(1000),
///     hedge: Some(Hedge { early: ms(20), late: ms(200) }),
/// };
/// budget.earn();
/// let mut read = Read::start(ms(0), config, &mut out);
/// assert_eq!(read.next_timeout(), Some(ms(20)));
/// read.handle_timeout(ms(20), &mut budget, &mut out); // Replica 0 is slow: hedge.
/// read.handle(ms(21), Input::Answer { replica: 1 }, &mut out);
/// assert_eq!(out[..2], [Effect::Send { replica: 0 }, Effect::Send { replica: 1 }]);
/// assert_eq!(out[2..], [Effect::Done(Outcome::Reached)]);
/// assert_eq!(read.hedged(), ReplicaSet::single(1));
/// # Ok::<(), kvorum_quorum::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    tally: Tally,
    fallbacks: Fallbacks,
    asked: ReplicaSet,
    down: ReplicaSet,
    hedged: ReplicaSet,
    /// When to try an early hedge. `None` once the budget has been consulted.
    early_at: Option<Duration>,
    /// The time of the next late hedge, and the interval between late hedges. `None` disables
    /// hedging.
    late: Option<(Duration, Duration)>,
    /// The replicas already contacted when the `late` timer started. Those that have not responded
    /// when it fires are late.
    awaited: ReplicaSet,
    sloppy: bool,
}

impl Read {
    /// Starts a read and contacts its first replicas.
    ///
    /// If `now` is at or after the deadline, the only effect is `Done(TimedOut)`. If the replicas
    /// cannot meet the requirement at all, it is `Done(Impossible)`. In both cases no request is
    /// sent.
    pub fn start(now: Duration, config: ReadConfig, out: &mut impl Extend<Effect>) -> Read {
        let ReadConfig { requirement, replicas, down, stand_ins, deadline, hedge } = config;
        let mut read = Read {
            tally: Tally::new(requirement, replicas, ReplicaSet::EMPTY, deadline),
            fallbacks: Fallbacks::new(stand_ins),
            asked: ReplicaSet::EMPTY,
            down: down.intersection(replicas),
            hedged: ReplicaSet::EMPTY,
            early_at: hedge.map(|hedge| now.saturating_add(hedge.early)),
            late: hedge.map(|hedge| (now.saturating_add(hedge.late), hedge.late)),
            awaited: ReplicaSet::EMPTY,
            sloppy: false,
        };
        read.tally.expire(now, out);
        read.decide(out);
        read.ask_enough(out);
        read.awaited = read.asked;
        read
    }

    /// Handles an event for a replica slot. Replaces a failed replica, and ends the read once its
    /// outcome is known.
    ///
    /// At or after the deadline, the read ends as [`Outcome::TimedOut`] regardless of the input, as
    /// if [`handle_timeout`](Read::handle_timeout) had been called first.
    pub fn handle(&mut self, now: Duration, input: Input, out: &mut impl Extend<Effect>) {
        self.tally.expire(now, out);
        let (before, waiting) = (self.taken(), self.open());
        self.tally.note(input);
        self.fallbacks.note(input);
        self.decide(out);
        if let Input::Error { replica } = input
            && waiting.contains(replica)
        {
            self.replace(replica, before, out);
        }
        self.ask_enough(out);
    }

    /// Ends the read at the deadline, or contacts one more replica or fallback if a hedge is due.
    /// An early call has no effect.
    ///
    /// The budget is consulted at most once per read, and only if there is a replica to contact.
    pub fn handle_timeout(
        &mut self,
        now: Duration,
        budget: &mut HedgeBudget,
        out: &mut impl Extend<Effect>,
    ) {
        self.tally.expire(now, out);
        if self.tally.is_done() {
            return;
        }
        let next = self.next_hedge();
        if self.late.is_some_and(|(at, _)| at <= now) {
            if let Some(replica) = next {
                self.hedge(now, replica, out);
            } else if let Some(slot) = self.next_covered(self.awaited) {
                self.fallbacks.ask(ReplicaSet::single(slot), out);
                self.restart_hedging(now);
            } else if self.next_covered(self.asked).is_some() {
                // The outstanding requests were sent after the timer started, so give them a full
                // interval.
                self.restart_hedging(now);
            }
        } else if let Some(replica) = next
            && self.early_at.take_if(|at| *at <= now).is_some()
            && budget.take()
        {
            self.hedge(now, replica, out);
        }
    }

    /// Returns when to call [`handle_timeout`](Read::handle_timeout): at the deadline, or at the
    /// next hedge if that is earlier and a replica or fallback is left to contact. `None` once the
    /// read has ended.
    pub fn next_timeout(&self) -> Option<Duration> {
        if self.tally.is_done() {
            return None;
        }
        let has_candidate = self.next_hedge().is_some();
        let early = self.early_at.filter(|_| has_candidate);
        let late = self
            .late
            .filter(|_| has_candidate || self.next_covered(self.asked).is_some())
            .map(|(at, _)| at);
        [early, late].into_iter().flatten().chain([self.tally.deadline]).min()
    }

    /// The replicas contacted so far.
    pub fn asked(&self) -> ReplicaSet {
        self.asked
    }

    /// The replicas contacted as hedges. Do not use their response times as
    /// [`Latency`](crate::Latency) samples, since hedges are biased towards slow periods.
    pub fn hedged(&self) -> ReplicaSet {
        self.hedged
    }

    /// The replicas that have responded themselves, including after the end.
    pub fn answered(&self) -> ReplicaSet {
        self.tally.answered
    }

    /// The replicas that have failed and not succeeded since. Excludes those that were only known
    /// to be down at the start.
    pub fn failed(&self) -> ReplicaSet {
        self.tally.failed
    }

    /// The replicas with an outstanding request.
    pub fn open(&self) -> ReplicaSet {
        self.asked.intersection(self.tally.unsettled())
    }

    /// The slots in which a fallback succeeded, including after the end.
    pub fn stood_in(&self) -> ReplicaSet {
        self.fallbacks.done
    }

    /// Whether the read succeeded with a sloppy quorum: at that moment, the replicas' own responses
    /// did not meet the requirement. Later responses do not change this.
    pub fn is_sloppy(&self) -> bool {
        self.sloppy
    }

    /// The read's outcome, or `None` while it is in progress.
    pub fn outcome(&self) -> Option<Outcome> {
        self.tally.outcome
    }

    /// The read's requirement.
    pub fn requirement(&self) -> &Requirement {
        &self.tally.requirement
    }

    /// Ends the read if its outcome is known, and otherwise requests the fallbacks that it needs.
    fn decide(&mut self, out: &mut impl Extend<Effect>) {
        if self.tally.is_done() {
            return;
        }
        if self.tally.is_met(self.succeeded()) {
            self.sloppy = !self.tally.is_met(self.tally.answered);
            return self.tally.end(Outcome::Reached, out);
        }
        let viable = self.viable();
        if self.tally.is_met(viable) {
            return;
        }
        // Prefer fallbacks for failed replicas, since a down replica can still be tried.
        let (failed, down) = (self.tally.failed, self.down.intersection(self.tally.unsettled()));
        let (requirement, left) = (&self.tally.requirement, self.fallbacks.left);
        let mut slots = self.fallbacks.choose(requirement, viable, failed, down, left);
        if !self.tally.is_met(viable.union(slots)) {
            // The down replicas are needed too. Only a fallback can replace a failed replica, so
            // assign those first.
            let all = viable.union(down);
            slots = self.fallbacks.choose(requirement, all, failed, ReplicaSet::EMPTY, left);
            if !self.tally.is_met(all.union(slots)) {
                return self.tally.end(Outcome::Impossible, out);
            }
            let (covered, rest) = (viable.union(slots), left - slots.len());
            slots = slots.union(self.fallbacks.choose(requirement, covered, failed, down, rest));
        }
        self.fallbacks.ask(slots, out);
    }

    /// Contacts replicas until the responses and outstanding requests would satisfy every set.
    fn ask_enough(&mut self, out: &mut impl Extend<Effect>) {
        if self.tally.is_done() {
            return;
        }
        for index in 0..self.tally.requirement.sets().len() {
            let set = self.tally.requirement.sets()[index];
            while !set.is_met(self.expected().union(self.open())) {
                let next = self.preferred(self.candidates(&set));
                let replica = next.expect(
                    "while the requirement is possible, every short set has a replica to contact",
                );
                self.ask(replica, out);
            }
        }
    }

    /// Contacts the next replica of every unmet set that relied on `failed`, unless the set has
    /// gained a replica or a fallback since `before`. A replica in several such sets serves all of
    /// them.
    fn replace(&mut self, failed: usize, before: ReplicaSet, out: &mut impl Extend<Effect>) {
        if self.tally.is_done() {
            return;
        }
        for index in 0..self.tally.requirement.sets().len() {
            let set = self.tally.requirement.sets()[index];
            let replaced =
                set.count(self.taken().difference(before)) > 0 || self.expected().contains(failed);
            if !set.members.contains(failed) || set.is_met(self.succeeded()) || replaced {
                continue;
            }
            if let Some(replica) = self.preferred(self.candidates(&set)) {
                self.ask(replica, out);
            }
        }
    }

    /// The target of the next hedge: the most preferred candidate of any unmet set.
    fn next_hedge(&self) -> Option<usize> {
        self.preferred(
            self.unmet().fold(ReplicaSet::EMPTY, |all, set| all.union(self.candidates(set))),
        )
    }

    /// The slot that gets a fallback when no replica is left to contact and the outstanding ones
    /// among `awaited` are late.
    fn next_covered(&self, awaited: ReplicaSet) -> Option<usize> {
        if self.fallbacks.left == 0 {
            return None;
        }
        let late = awaited.intersection(self.open());
        let waiting = self.unmet().filter(|set| set.count(late) > 0);
        let members = waiting.fold(ReplicaSet::EMPTY, |all, set| all.union(set.members));
        let free = members.difference(self.succeeded()).difference(self.fallbacks.asked);
        let missing = self.tally.failed.union(self.down.difference(self.asked));
        free.intersection(missing).lowest().or(free.intersection(late).lowest())
    }

    /// The sets that need more responses.
    fn unmet(&self) -> impl Iterator<Item = &QuorumSet> {
        self.tally.requirement.sets().iter().filter(|set| !set.is_met(self.succeeded()))
    }

    /// The replicas that this set may contact now: not yet contacted, and without a fallback. Down
    /// replicas are included only if the set cannot be met without them.
    fn candidates(&self, set: &QuorumSet) -> ReplicaSet {
        let unasked = set
            .members
            .intersection(self.tally.unsettled())
            .difference(self.asked)
            .difference(self.expected());
        if set.is_met(self.viable()) { unasked.difference(self.down) } else { unasked }
    }

    /// The lowest position, preferring replicas that are not known to be down.
    fn preferred(&self, candidates: ReplicaSet) -> Option<usize> {
        candidates.difference(self.down).lowest().or(candidates.lowest())
    }

    /// The slots in which the replica or a fallback has succeeded.
    fn succeeded(&self) -> ReplicaSet {
        self.tally.answered.union(self.fallbacks.done)
    }

    /// The slots that have succeeded or have an outstanding fallback request.
    fn expected(&self) -> ReplicaSet {
        self.succeeded().union(self.fallbacks.pending())
    }

    /// The slots that have succeeded or still can, without contacting a down replica.
    fn viable(&self) -> ReplicaSet {
        self.expected().union(self.tally.unsettled().difference(self.down))
    }

    /// The slots for which a replica or a fallback has been contacted.
    fn taken(&self) -> ReplicaSet {
        self.asked.union(self.fallbacks.asked)
    }

    fn hedge(&mut self, now: Duration, replica: usize, out: &mut impl Extend<Effect>) {
        self.ask(replica, out);
        self.hedged.insert(replica);
        self.restart_hedging(now);
    }

    fn restart_hedging(&mut self, now: Duration) {
        self.early_at = None;
        self.late = self.late.map(|(_, late)| (now.saturating_add(late), late));
        self.awaited = self.asked;
    }

    fn ask(&mut self, replica: usize, out: &mut impl Extend<Effect>) {
        let unasked = self.asked.insert(replica);
        assert!(unasked, "a read contacts no replica twice");
        out.extend([Effect::Send { replica }]);
    }
}
