//! The blocked clients of a node, and the order in which they try again.
//!
//! A change that leaves elements in a key wakes the first of its waiters. Their pop is such a
//! change too, until the key is empty. Those that are awake send their attempts in [`turns`].

mod fairness;
mod queue;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::Feed;
use kvorum_frontend::pipeline_collector::Member;
use kvorum_redis::{Blocking, Kind, Reply};
use kvorum_redis_leader::Database;
use tokio::sync::Notify;

use crate::shared::Key;
use crate::shared::caller::RedisCaller;
use fairness::Fairness;
use queue::{Line, Queue};
pub(crate) use turns::Sender;
use turns::{Prepared, Turns};

/// A key, and the type of its new value.
pub(crate) type Change = (Key, Option<Kind>);

/// The memory of a waiter's key in its command and here, besides its bytes; and that of a queue.
const BYTES_PER_KEY: usize = 96;
const BYTES_PER_QUEUE: usize = 256;
/// So many keys count as a part of their connection.
const FEW_KEYS: usize = 16;

#[derive(Default)]
pub(crate) struct Waiters {
    /// The memory of those with many keys, and its limit.
    bytes: usize,
    max_bytes: usize,
    pub(crate) fairness: Fairness,
    /// By their numbers, which rise in the order of arrival.
    all: BTreeMap<u64, Waiter>,
    arrivals: u64,
    /// The numbers of the connections whose first attempt has found nothing, or could not run.
    blocked: BTreeMap<u64, u64>,
    queues: BTreeMap<Key, Queue>,
    /// Those that are to make an attempt.
    turns: Turns<Member<RedisCaller>>,
    polls: BTreeSet<Feed>,
}

struct Waiter {
    connection: u64,
    database: Database,
    keys: Vec<Bytes>,
    line: Line,
    bytes: usize,
    has_tried: bool,
    wake: Arc<Notify>,
    /// The journals that it waits for. There are none while an attempt is in flight.
    sleeps_on: BTreeSet<Feed>,
    /// Whether a change has chosen it since its last attempt began, and whether one did before.
    is_woken: bool,
    was_woken: bool,
    /// The key whose new element has woken it, until it prepares its attempt.
    awaited: Option<Bytes>,
    interruption: Option<Reply>,
}

/// When a new waiter makes its first attempt.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FirstAttempt {
    Now,
    /// After the earlier waiters for its keys.
    InTurn,
    /// Others are blocked on all its keys, so any elements are theirs.
    WhenWoken,
}

impl Waiters {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    pub(crate) fn blocked(&self) -> usize {
        self.blocked.len()
    }

    /// The number of keys that have waiters, and of those whose deletion ends a wait.
    pub(crate) fn awaited_keys(&self) -> (usize, usize) {
        let is_group = |(line, _): &(Line, _)| matches!(line, Line::Group(_));
        let with_groups = self.queues.values().filter(|queue| queue.lines.iter().any(is_group));
        (self.queues.len(), with_groups.count())
    }

    /// The first key of a blocked connection.
    pub(crate) fn awaited_key(&self, connection: u64) -> Option<Bytes> {
        self.all[self.blocked.get(&connection)?].keys.first().cloned()
    }

    /// Counts a waiter as blocked, so that it can be interrupted.
    pub(crate) fn set_blocked(&mut self, number: u64) {
        self.blocked.insert(self.all[&number].connection, number);
    }

    /// Ends the wait of a connection with this reply, unless a request in flight serves it.
    pub(crate) fn interrupt(&mut self, connection: u64, reply: Reply) -> bool {
        let Some(number) = self.blocked.remove(&connection) else { return false };
        let waiter = self.get(number);
        waiter.interruption = Some(reply);
        waiter.wake.notify_one();
        true
    }

    pub(crate) fn take_interruption(&mut self, number: u64) -> Option<Reply> {
        self.get(number).interruption.take()
    }

    /// Returns the waiter's number, or `None` if there is no memory for its keys.
    pub(crate) fn join(
        &mut self,
        connection: u64,
        database: Database,
        blocking: Blocking,
        wake: Arc<Notify>,
    ) -> Option<u64> {
        let line = Line::of(&blocking);
        let keys = blocking.keys;
        let mut bytes = 0;
        for key in keys.iter().skip(FEW_KEYS) {
            let is_new = !self.queues.contains_key(&(database, key.clone()));
            bytes += BYTES_PER_KEY + key.len() + if is_new { BYTES_PER_QUEUE } else { 0 };
        }
        if self.bytes + bytes > self.max_bytes {
            return None;
        }
        self.bytes += bytes;
        self.arrivals += 1;
        for key in &keys {
            self.queues
                .entry((database, key.clone()))
                .or_default()
                .line(&line)
                .insert(self.arrivals);
        }
        let waiter = Waiter {
            connection,
            database,
            keys,
            line,
            bytes,
            has_tried: false,
            wake,
            sleeps_on: BTreeSet::new(),
            is_woken: false,
            was_woken: false,
            awaited: None,
            interruption: None,
        };
        self.all.insert(self.arrivals, waiter);
        Some(self.arrivals)
    }

    /// Keeps a new waiter from taking an element of which the earlier ones have not heard yet.
    pub(crate) fn first_attempt(&mut self, number: u64) -> FirstAttempt {
        let waiter = &self.all[&number];
        let mut sleepers = Vec::new();
        let mut is_covered = true;
        for key in &waiter.keys {
            let queue =
                self.queues.get_mut(&(waiter.database, key.clone())).expect("it has joined");
            // Its client must learn of a key of another type.
            is_covered &= queue.kind.is_none_or(|kind| kind == waiter.line.kind());
            let has_backlog = queue.has_backlog;
            let earlier = queue.line(&waiter.line).range(..number);
            let ends = [earlier.clone().next(), earlier.clone().next_back()];
            // One whose attempt is in flight counts too, because that may have come too early.
            let is_blocked = |other: &&u64| self.blocked.contains_key(&self.all[other].connection);
            let sleeper = ends.into_iter().flatten().find(is_blocked);
            // With a backlog there is enough for all, so a wait for a wake-up only costs time.
            let is_idle = |other: &Waiter| !other.sleeps_on.is_empty() && !other.is_woken;
            is_covered &= sleeper.is_some_and(|other| !has_backlog || is_idle(&self.all[other]));
            sleepers.extend(sleeper.copied());
        }
        if sleepers.is_empty() || waiter.line == Line::Readers {
            self.get(number).has_tried = true;
            return FirstAttempt::Now;
        }
        if is_covered {
            return FirstAttempt::WhenWoken;
        }
        for sleeper in sleepers {
            self.wake(sleeper);
        }
        self.wake(number);
        FirstAttempt::InTurn
    }

    /// Passes on a wake-up that the waiter may not have used.
    pub(crate) fn leave(&mut self, number: u64, is_served: bool) {
        self.turns.remove(number);
        self.on_sent(Sender::Waiter(number));
        let Some(waiter) = self.all.remove(&number) else { return };
        self.blocked.remove(&waiter.connection);
        self.bytes -= waiter.bytes;
        let owes = waiter.is_woken || waiter.was_woken && (!is_served || waiter.keys.len() > 1);
        // A pop is a change of its key, so the feed will show whether it has left any elements.
        let has_changed_key = is_served && !owes && waiter.keys.len() == 1;
        let feed_will_tell = has_changed_key && matches!(waiter.line, Line::Pops(_));
        for key in waiter.keys {
            let key = (waiter.database, key);
            let Some(queue) = self.queues.get_mut(&key) else { continue };
            queue.has_served |= is_served;
            let line = queue.line(&waiter.line);
            line.remove(&number);
            let Some(first) = line.first().copied() else {
                queue.lines.retain(|(_, line)| !line.is_empty());
                if queue.lines.is_empty() {
                    self.queues.remove(&key);
                }
                continue;
            };
            if owes && queue.kind.is_some() {
                self.wake_next(&key, &waiter.line, 1);
            }
            // The first of a line must have looked at its key, because the others rely on that.
            if !self.all[&first].has_tried && !feed_will_tell {
                self.wake(first);
            }
        }
    }

    /// Ends an attempt that has found nothing. Returns the journals that need a poll.
    pub(crate) fn sleep(&mut self, number: u64, feeds: BTreeSet<Feed>) -> Vec<Feed> {
        let unpolled = feeds.iter().copied().filter(|feed| self.polls.insert(*feed)).collect();
        let waiter = self.get(number);
        let tries_again = waiter.is_woken || feeds.is_empty();
        waiter.sleeps_on = feeds;
        waiter.was_woken = false;
        self.set_blocked(number);
        if tries_again {
            self.turns.add(number);
        }
        unpolled
    }

    /// Whether the waiter must now [offer](Self::offer) an attempt, or [ask](Self::ask_for_turn) to
    /// send one alone. The attempts of all others wait for that.
    pub(crate) fn must_prepare(&self, number: u64) -> bool {
        self.turns.is_preparing(number)
    }

    pub(crate) fn take_awaited(&mut self, number: u64) -> Option<Bytes> {
        self.get(number).awaited.take()
    }

    pub(crate) fn offer(&mut self, number: u64, attempt: Member<RedisCaller>) {
        self.turns.on_prepared(number, Prepared::Offered(attempt));
    }

    pub(crate) fn ask_for_turn(&mut self, number: u64) {
        self.turns.on_prepared(number, Prepared::Alone);
        self.announce_turn();
    }

    /// Takes an attempt back, unless it is being sent. The waiter must then leave.
    pub(crate) fn withdraw(&mut self, number: u64) -> bool {
        self.turns.remove(number)
    }

    /// The offered attempts that may leave now. If there are any, [`Self::on_sent`] must follow.
    pub(crate) fn take_turn(&mut self) -> Vec<Member<RedisCaller>> {
        let mut attempts = Vec::new();
        for (number, attempt) in self.turns.take_offers() {
            self.begin_attempt(number);
            attempts.push(attempt);
        }
        // The first may be one that has to go alone.
        self.announce_turn();
        attempts
    }

    /// Whether a waiter may send its own request now. If so, [`Self::on_sent`] must follow.
    pub(crate) fn take_turn_alone(&mut self, number: u64) -> bool {
        let has_turn = self.turns.take_alone(number);
        if has_turn {
            self.begin_attempt(number);
        }
        has_turn
    }

    pub(crate) fn on_sent(&mut self, sender: Sender) {
        self.turns.on_sent(sender);
        self.announce_turn();
    }

    /// Wakes a waiter for each element that a client of this node is about to push. If other nodes
    /// compete for the queue, its waiters get no such head start.
    pub(crate) fn on_push(&mut self, key: &Key, kind: Kind, elements: usize) {
        if !self.queues.contains_key(key) || self.fairness.is_contested(key) {
            return;
        }
        for line in self.lines_of(key) {
            if line != Line::Readers && line.kind() == kind {
                self.wake_next(key, &line, elements);
            }
        }
    }

    /// Wakes the waiters for these changes, except for those of the queues that pause for the sake
    /// of other nodes. Returns each new pause, after which [`Self::release`] must follow.
    pub(crate) fn on_changes(
        &mut self,
        changes: Vec<Change>,
        now: Duration,
        random: u64,
    ) -> Vec<(Key, Duration)> {
        let mut changed = BTreeSet::new();
        for (key, kind) in changes {
            if let Some(queue) = self.queues.get_mut(&key) {
                queue.on_change(kind);
                changed.insert(key);
            }
        }
        let mut pauses = Vec::new();
        for key in changed {
            let queue = self.queues.get_mut(&key).expect("the key has waiters");
            if queue.is_paused {
                continue;
            }
            if queue.has_new_work
                && let Some(pause) = self.fairness.next_pause(&key, now, random)
            {
                queue.is_paused = true;
                pauses.push((key, pause));
            } else {
                self.release(&key, now);
            }
        }
        pauses
    }

    /// Wakes the waiters for the latest changes of a key.
    pub(crate) fn release(&mut self, key: &Key, now: Duration) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        queue.is_paused = false;
        let due = std::mem::take(&mut queue.due);
        let reports_loss = queue.end_work(now);
        let kind = queue.kind;
        for line in self.lines_of(key) {
            let count = match line {
                Line::Pops(_) | Line::Group(_) if kind == Some(line.kind()) => due,
                // The element has gone to another node, which may not know that it has a rival. An
                // attempt finds nothing, but shows the leader that this node waits too.
                Line::Pops(_) if reports_loss => 1,
                Line::Pops(_) => 0,
                // The consumers of a stream that is gone get an error.
                Line::Group(_) | Line::Readers => usize::MAX,
            };
            self.wake_next(key, &line, count);
        }
    }

    /// Wakes all that may have missed a change of this journal.
    pub(crate) fn wake_all(&mut self, feed: Feed) {
        let may_miss = |feeds: &BTreeSet<Feed>| feeds.is_empty() || feeds.contains(&feed);
        let missed = self.all.iter().filter(|(_, waiter)| may_miss(&waiter.sleeps_on));
        for number in missed.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.wake(number);
        }
    }

    pub(crate) fn end_poll(&mut self, feed: Feed) {
        self.polls.remove(&feed);
        self.wake_all(feed);
    }

    pub(crate) fn end_poll_if_unused(&mut self, feed: Feed) -> bool {
        let is_used = self.all.values().any(|waiter| waiter.sleeps_on.contains(&feed));
        !is_used && self.polls.remove(&feed)
    }

    fn lines_of(&self, key: &Key) -> Vec<Line> {
        self.queues[key].lines.iter().map(|(line, _)| line.clone()).collect()
    }

    fn wake_next(&mut self, key: &Key, line: &Line, count: usize) {
        let numbers = self.queues.get_mut(key).expect("the key has waiters").line(line);
        let asleep = numbers.iter().filter(|number| !self.all[number].is_woken);
        for number in asleep.take(count).copied().collect::<Vec<_>>() {
            if *line != Line::Readers {
                self.get(number).awaited = Some(key.1.clone());
            }
            self.wake(number);
        }
    }

    pub(crate) fn wake(&mut self, number: u64) {
        let waiter = self.get(number);
        waiter.is_woken = true;
        if !waiter.sleeps_on.is_empty() {
            waiter.wake.notify_one();
            self.turns.add(number);
        }
    }

    fn begin_attempt(&mut self, number: u64) {
        let waiter = self.get(number);
        waiter.sleeps_on.clear();
        waiter.has_tried = true;
        waiter.was_woken = std::mem::take(&mut waiter.is_woken);
    }

    fn announce_turn(&self) {
        if let Some(next) = self.turns.next() {
            self.all[&next].wake.notify_one();
        }
    }

    fn get(&mut self, number: u64) -> &mut Waiter {
        self.all.get_mut(&number).expect("a waiter leaves last")
    }
}
