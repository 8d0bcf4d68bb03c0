//! [`Repair`]: blocking read repair, which writes back a strict read's result before it is
//! returned.
//!
//! This module decides which replicas are sent the merged record, and when enough of them have it.
//! It follows a [`Read`](crate::Read), from which the caller knows which replicas are stale.

use core::time::Duration;

use crate::tally::Tally;
use crate::{Effect, Input, Outcome, ReplicaSet, Requirement};

#[cfg(test)]
mod tests;

/// The write-back phase of a strict read (Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in
/// Message-Passing Systems", 1995). Before the read returns, enough replicas must have its result
/// durably. Otherwise a later read could reach only stale replicas and return an older value.
///
/// - **Stale replicas** found by the read are always sent the merged record, even if the
///   requirement does not need them.
/// - **All other replicas** that are not known to be down are sent it too if the up-to-date and
///   stale replicas are not enough, initially or after failures.
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::{Effect, Input, Level, Outcome, Repair, ReplicaSet, Requirement};
///
/// // Replicas 0 and 1 were read; 1 had an older version.
/// let two = Requirement::resolve(Level::Two, &[0, 0, 0], 0)?;
/// let (all, holders) = (ReplicaSet::first(3), ReplicaSet::single(0));
/// let behind = ReplicaSet::single(1);
/// let (ms, down) = (Duration::from_millis, ReplicaSet::EMPTY);
/// let mut out = Vec::new();
/// let mut repair = Repair::start(ms(2), two, all, holders, behind, down, ms(1000), &mut out);
/// assert_eq!(out, [Effect::Repair { replica: 1 }]);
///
/// out.clear();
/// repair.handle(ms(3), Input::Error { replica: 1 }, &mut out);
/// assert_eq!(out, [Effect::Repair { replica: 2 }]);
/// out.clear();
/// repair.handle(ms(5), Input::Answer { replica: 2 }, &mut out);
/// assert_eq!(out, [Effect::Done(Outcome::Reached)]); // The read may return.
/// # Ok::<(), kvorum_quorum::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repair {
    tally: Tally,
    asked: ReplicaSet,
}

impl Repair {
    /// Starts a repair.
    ///
    /// `requirement` is a *write* requirement, so that every read with R + W > N sees the record.
    /// `holders` already have the record and count as having responded. `behind` returned an older
    /// record or none; a replica in both sets counts as up to date. `down` replicas are skipped and
    /// count as failed, unless they are in `behind`, since a response is better evidence.
    /// `deadline` is absolute, in the same epoch as `now`.
    ///
    /// If `now` is at or after the deadline, the only effect is `Done(TimedOut)`. Otherwise there
    /// is a `Repair` for each replica in `behind`. If the outcome is known at the start, `Done`
    /// comes **before** these: `Done(Reached)` if `holders` already meet the requirement, or
    /// `Done(Impossible)` if the replicas that are not down cannot. This is the only case in which
    /// effects follow `Done`.
    #[expect(
        clippy::too_many_arguments,
        reason = "four sets of replicas, each with its own meaning, and the time"
    )]
    pub fn start(
        now: Duration,
        requirement: Requirement,
        replicas: ReplicaSet,
        holders: ReplicaSet,
        behind: ReplicaSet,
        down: ReplicaSet,
        deadline: Duration,
        out: &mut impl Extend<Effect>,
    ) -> Repair {
        let behind = behind.intersection(replicas).difference(holders);
        let failed = down.difference(holders).difference(behind);
        let mut repair = Repair {
            tally: Tally::new(requirement, replicas, failed, deadline),
            asked: ReplicaSet::EMPTY,
        };
        repair.tally.answered = holders.intersection(replicas);
        repair.tally.expire(now, out);
        if !repair.tally.is_done() {
            repair.end_if_decided(out);
            repair.send(behind, out);
            repair.widen(out);
        }
        repair
    }

    /// Handles a replica's response or failure. Sends the record to all remaining replicas once
    /// those contacted are not enough, and ends the repair once its outcome is known. Inputs about
    /// fallbacks are ignored.
    ///
    /// At or after the deadline, the repair ends as [`Outcome::TimedOut`] regardless of the input,
    /// as if [`handle_timeout`](Repair::handle_timeout) had been called first.
    pub fn handle(&mut self, now: Duration, input: Input, out: &mut impl Extend<Effect>) {
        self.tally.expire(now, out);
        self.tally.note(input);
        self.end_if_decided(out);
        self.widen(out);
    }

    /// Ends the repair at the deadline. An early call has no effect.
    pub fn handle_timeout(&mut self, now: Duration, out: &mut impl Extend<Effect>) {
        self.tally.expire(now, out);
    }

    /// Sends the record to all other replicas that are not down, because a stale one is slow.
    pub fn hedge(&mut self, out: &mut impl Extend<Effect>) {
        if !self.tally.is_done() {
            self.send(self.tally.unsettled().difference(self.asked), out);
        }
    }

    /// When to call [`handle_timeout`](Repair::handle_timeout); `None` once the repair has ended.
    pub fn next_timeout(&self) -> Option<Duration> {
        (!self.tally.is_done()).then_some(self.tally.deadline)
    }

    /// The replicas that have the record: the initial `holders`, and those that have responded,
    /// including after the end.
    pub fn answered(&self) -> ReplicaSet {
        self.tally.answered
    }

    /// The replicas that were down at the start or have failed, and have not succeeded since.
    pub fn failed(&self) -> ReplicaSet {
        self.tally.failed
    }

    /// The replicas with an outstanding request.
    pub fn open(&self) -> ReplicaSet {
        self.asked.intersection(self.tally.unsettled())
    }

    /// The repair's outcome, or `None` while it is in progress.
    pub fn outcome(&self) -> Option<Outcome> {
        self.tally.outcome
    }

    /// The repair's write requirement.
    pub fn requirement(&self) -> &Requirement {
        &self.tally.requirement
    }

    fn end_if_decided(&mut self, out: &mut impl Extend<Effect>) {
        if self.tally.is_met(self.tally.answered) {
            self.tally.end(Outcome::Reached, out);
        } else if !self.tally.is_met(self.tally.answered.union(self.tally.unsettled())) {
            self.tally.end(Outcome::Impossible, out);
        }
    }

    /// Sends to all remaining replicas, unless those already contacted are enough.
    fn widen(&mut self, out: &mut impl Extend<Effect>) {
        if !self.tally.is_met(self.tally.answered.union(self.open())) {
            self.hedge(out);
        }
    }

    fn send(&mut self, replicas: ReplicaSet, out: &mut impl Extend<Effect>) {
        self.asked = self.asked.union(replicas);
        out.extend(replicas.iter().map(|replica| Effect::Repair { replica }));
    }
}
