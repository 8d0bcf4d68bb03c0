//! [`Write`]: one replicated write, sent to all replicas concurrently.
//!
//! This module decides which replicas to send to, which slots need a fallback, when the write has
//! ended, and which replicas need a hint. The caller holds the data, stores the hints and selects
//! the fallback nodes.

use core::time::Duration;

use crate::fallbacks::Fallbacks;
use crate::tally::Tally;
use crate::{Effect, Input, Outcome, ReplicaSet, Requirement};

#[cfg(test)]
mod tests;

/// The parameters of a [`Write`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteConfig {
    /// The acknowledgements that the write waits for.
    pub requirement: Requirement,
    /// All replicas that should eventually have the write. Other positions never count, even if the
    /// requirement names them.
    pub replicas: ReplicaSet,
    /// Replicas known to be down. They are skipped and count as failed.
    pub down: ReplicaSet,
    /// Number of fallback nodes available; 0 for a strict write.
    pub stand_ins: usize,
    /// When the write times out. Absolute, in the epoch of `now`.
    pub deadline: Duration,
    /// Delay from the start until unresponsive replicas get fallbacks, if the write needs them. A
    /// shorter delay uses more fallbacks; a longer one makes a write wait for a replica that has
    /// just failed. Ignored without fallbacks.
    pub cover_after: Duration,
    /// How long to wait for an unresponsive replica after the write is done before storing a hint
    /// for it, capped at the deadline. A shorter wait stores unnecessary hints; a longer one keeps
    /// the write in memory.
    pub settle_after: Duration,
}

/// One replicated write (Dynamo, sections 4.5, `put`, and 4.6, hinted handoff).
///
/// - **At the start**, the write is sent to all replicas concurrently. The requirement only
///   determines how many acknowledgements the caller waits for.
/// - **A fallback** (stand-in), if available, is requested when the write could not succeed
///   otherwise: for replicas that are down or have failed and, after `cover_after`, for
///   unresponsive ones. The write uses as few as possible, and at most one per slot.
/// - **A hint** is requested for every replica that has missed the write and has no fallback
///   storing one: immediately if it is down or has failed, and after `settle_after` if it is
///   unresponsive.
/// - **After [`Effect::Done`]**, the write emits only hints until
///   [`is_settled`](Write::is_settled). Late inputs are always recorded.
///
/// Each replica has one *slot*, which counts once, whether the replica or its fallback
/// acknowledges.
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::{Effect, Input, Level, Outcome, ReplicaSet, Requirement, Write, WriteConfig};
///
/// let ms = Duration::from_millis;
/// let mut out = Vec::new();
/// // Replica 0 is known to be down and there are no fallbacks, so both others are needed.
/// let config = WriteConfig {
///     requirement: Requirement::resolve(Level::Two, &[0, 0, 0], 0)?,
///     replicas: ReplicaSet::first(3),
///     down: ReplicaSet::single(0),
///     stand_ins: 0,
///     deadline: ms(1000),
///     cover_after: ms(20),
///     settle_after: ms(50),
/// };
/// let mut write = Write::start(ms(0), config, &mut out);
/// assert_eq!(out[..2], [Effect::Send { replica: 1 }, Effect::Send { replica: 2 }]);
/// assert_eq!(out[2..], [Effect::Hint { replica: 0 }]);
///
/// out.clear();
/// write.handle(ms(3), Input::Answer { replica: 1 }, &mut out);
/// write.handle(ms(5), Input::Error { replica: 2 }, &mut out);
/// // The write failed, but replica 1 has it, so replica 2 still gets a hint.
/// assert_eq!(out, [Effect::Done(Outcome::Impossible), Effect::Hint { replica: 2 }]);
/// assert!(write.is_settled());
/// # Ok::<(), kvorum_quorum::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    tally: Tally,
    fallbacks: Fallbacks,
    asked: ReplicaSet,
    hinted: ReplicaSet,
    /// When unresponsive replicas become eligible for fallbacks.
    cover_at: Duration,
    settle_after: Duration,
    /// When unresponsive replicas get hints. Equal to the deadline until the write succeeds.
    settle_at: Duration,
    sloppy: bool,
}

impl Write {
    /// Starts a write to all replicas.
    ///
    /// The effects are, in order: a `Send` for every replica that is not down, a `StandIn` for as
    /// few down replicas as make the requirement possible (lowest positions first), and a `Hint`
    /// for each remaining down replica.
    ///
    /// **A write that cannot succeed is not sent.** If `now` is at or after the deadline, the only
    /// effect is `Done(TimedOut)`. Otherwise, if the live replicas and all available fallbacks
    /// cannot meet the requirement, the only effect is `Done(Impossible)`. The caller may then
    /// report that the write was definitely not applied. [`is_unsent`](Write::is_unsent) is true in
    /// exactly these cases. After any other failure the write is indeterminate.
    pub fn start(now: Duration, config: WriteConfig, out: &mut impl Extend<Effect>) -> Write {
        let WriteConfig {
            requirement,
            replicas,
            down,
            stand_ins,
            deadline,
            cover_after,
            settle_after,
        } = config;
        let mut write = Write {
            tally: Tally::new(requirement, replicas, down, deadline),
            fallbacks: Fallbacks::new(stand_ins),
            asked: ReplicaSet::EMPTY,
            hinted: ReplicaSet::EMPTY,
            cover_at: now.saturating_add(cover_after),
            settle_after,
            settle_at: deadline,
            sloppy: false,
        };
        write.tally.expire(now, out);
        if !write.tally.is_done() {
            let up = write.tally.unsettled();
            match write.cover_failed(up) {
                Some(slots) => {
                    write.asked = up;
                    out.extend(up.iter().map(|replica| Effect::Send { replica }));
                    write.fallbacks.ask(slots, out);
                    write.hint(now, out);
                }
                None => write.tally.end(Outcome::Impossible, out),
            }
        }
        write
    }

    /// Handles an event for a replica slot, which may request fallbacks, end the write, or request
    /// hints.
    ///
    /// At or after the deadline, the write ends as [`Outcome::TimedOut`] regardless of the input,
    /// as if [`handle_timeout`](Write::handle_timeout) had been called first. If the input is an
    /// acknowledgement, that replica gets no hint.
    pub fn handle(&mut self, now: Duration, input: Input, out: &mut impl Extend<Effect>) {
        self.tally.expire(now, out);
        self.tally.note(input);
        self.fallbacks.note(input);
        self.decide(now, out);
        self.hint(now, out);
    }

    /// Handles due timers: requests fallbacks for unresponsive replicas, ends the write at the
    /// deadline, or requests hints for replicas that are still unresponsive after the end. An early
    /// call has no effect.
    pub fn handle_timeout(&mut self, now: Duration, out: &mut impl Extend<Effect>) {
        self.tally.expire(now, out);
        self.decide(now, out);
        self.hint(now, out);
    }

    /// Withdraws a replica's acknowledgement, because the replica may have lost the write since.
    /// Returns whether the caller should send the write to it again. Has no effect once the write
    /// is done.
    pub fn withdraw(&mut self, replica: usize) -> bool {
        !self.tally.is_done() && self.tally.answered.remove(replica)
    }

    /// When to call [`handle_timeout`](Write::handle_timeout); `None` once the write is settled.
    pub fn next_timeout(&self) -> Option<Duration> {
        if self.is_settled() {
            None
        } else if self.tally.is_done() {
            Some(self.settle_at)
        } else {
            let needs_fallback = !self.choose_unresponsive().is_empty();
            Some(if needs_fallback {
                self.cover_at.min(self.tally.deadline)
            } else {
                self.tally.deadline
            })
        }
    }

    /// The replicas to which the write was sent. Excludes slots that were sent only to a fallback;
    /// see [`is_unsent`](Write::is_unsent).
    pub fn asked(&self) -> ReplicaSet {
        self.asked
    }

    /// Whether the write was never sent to a replica or a fallback, and never will be. If so, it
    /// was definitely not applied.
    pub fn is_unsent(&self) -> bool {
        self.asked.is_empty() && self.fallbacks.asked.is_empty()
    }

    /// The replicas that have acknowledged the write themselves, including after the end.
    pub fn answered(&self) -> ReplicaSet {
        self.tally.answered
    }

    /// The replicas that were down at the start or have failed, and have not acknowledged since,
    /// regardless of their fallbacks.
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

    /// The replicas for which a hint was requested.
    pub fn hinted(&self) -> ReplicaSet {
        self.hinted
    }

    /// Whether the write succeeded with a sloppy quorum: at that moment, the replicas' own
    /// acknowledgements did not meet the requirement. Later responses do not change this.
    pub fn is_sloppy(&self) -> bool {
        self.sloppy
    }

    /// Whether the write is done and will emit no more effects, so that the caller can drop it.
    /// Either every slot has an acknowledgement or a hint, or the write was never sent.
    pub fn is_settled(&self) -> bool {
        self.tally.is_done() && (self.is_unsent() || self.missing().is_empty())
    }

    /// The write's outcome, or `None` while it is in progress.
    pub fn outcome(&self) -> Option<Outcome> {
        self.tally.outcome
    }

    /// The write's requirement.
    pub fn requirement(&self) -> &Requirement {
        &self.tally.requirement
    }

    /// Ends the write if its outcome is known, and otherwise requests the fallbacks that it needs.
    fn decide(&mut self, now: Duration, out: &mut impl Extend<Effect>) {
        if self.tally.is_done() {
            return;
        }
        if self.tally.is_met(self.succeeded()) {
            self.sloppy = !self.tally.is_met(self.tally.answered);
            self.settle_at = now.saturating_add(self.settle_after).min(self.tally.deadline);
            return self.tally.end(Outcome::Reached, out);
        }
        let Some(slots) = self.cover_failed(self.open()) else {
            return self.tally.end(Outcome::Impossible, out);
        };
        self.fallbacks.ask(slots, out);
        if now >= self.cover_at {
            self.fallbacks.ask(self.choose_unresponsive(), out);
        }
    }

    /// The failed slots that need fallbacks for the write to remain possible with the `open`
    /// replicas, or `None` if no choice suffices.
    fn cover_failed(&self, open: ReplicaSet) -> Option<ReplicaSet> {
        let expected = self.succeeded().union(self.fallbacks.pending()).union(open);
        // Prefer replicas that have no hint yet.
        let better = self.tally.failed.difference(self.hinted);
        let (requirement, max) = (&self.tally.requirement, self.fallbacks.left);
        let slots = self.fallbacks.choose(requirement, expected, better, self.tally.failed, max);
        self.tally.is_met(expected.union(slots)).then_some(slots)
    }

    /// The unresponsive slots that need fallbacks after `cover_after`.
    fn choose_unresponsive(&self) -> ReplicaSet {
        let certain = self.succeeded().union(self.fallbacks.pending());
        let (requirement, max) = (&self.tally.requirement, self.fallbacks.left);
        self.fallbacks.choose(requirement, certain, self.open(), ReplicaSet::EMPTY, max)
    }

    /// Requests a hint for every replica that the write no longer waits for. A slot with an
    /// outstanding fallback request gets one only when the whole write stops waiting.
    fn hint(&mut self, now: Duration, out: &mut impl Extend<Effect>) {
        if self.is_unsent() {
            return;
        }
        let waits = match self.tally.outcome {
            None => true,
            Some(Outcome::Reached) => now < self.settle_at,
            Some(Outcome::Impossible | Outcome::TimedOut) => false,
        };
        let missing = self.missing();
        let abandoned = self.tally.failed.difference(self.fallbacks.pending());
        let hints = if waits { missing.intersection(abandoned) } else { missing };
        self.hinted = self.hinted.union(hints);
        out.extend(hints.iter().map(|replica| Effect::Hint { replica }));
    }

    /// The slots in which the replica or a fallback has succeeded.
    fn succeeded(&self) -> ReplicaSet {
        self.tally.answered.union(self.fallbacks.done)
    }

    /// The slots that have neither an acknowledgement nor a hint.
    fn missing(&self) -> ReplicaSet {
        self.tally.replicas.difference(self.succeeded()).difference(self.hinted)
    }
}
