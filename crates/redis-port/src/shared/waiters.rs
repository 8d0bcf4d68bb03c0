//! The blocked clients of a node, and the order in which they try again.
//!
//! A change that leaves elements in a key wakes the first of its waiters. Their pop is such a
//! change too, until the key is empty. Those that are awake send their requests in turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_frontend::Feed;
use kvorum_redis::{Blocking, Kind, Reply};
use kvorum_redis_leader::Database;
use tokio::sync::Notify;

use crate::shared::Key;

#[derive(Default)]
pub(crate) struct Waiters {
    /// By their numbers, which rise in the order of arrival.
    all: BTreeMap<u64, Waiter>,
    arrivals: u64,
    /// The numbers of the connections whose first attempt has found nothing.
    blocked: BTreeMap<u64, u64>,
    queues: BTreeMap<Key, Queue>,
    /// Those that are to send a request. It is the first one's turn.
    turns: BTreeSet<u64>,
    polls: BTreeSet<Feed>,
}

struct Waiter {
    connection: u64,
    database: Database,
    keys: Vec<Bytes>,
    kind: Kind,
    wake: Arc<Notify>,
    /// The journal that it waits for, unless an attempt is in flight.
    sleeps_on: Option<Feed>,
    /// Whether a change has chosen it since its last attempt began, and whether one did before.
    is_woken: bool,
    was_woken: bool,
    interruption: Option<Reply>,
}

#[derive(Default)]
struct Queue {
    waiters: BTreeSet<u64>,
    /// Those that wait for a stream, and so for any change.
    readers: BTreeSet<u64>,
    /// Whether the last change has left elements.
    is_filled: bool,
}

impl Waiters {
    pub(crate) fn blocked(&self) -> usize {
        self.blocked.len()
    }

    pub(crate) fn is_blocked(&self, connection: u64) -> bool {
        self.blocked.contains_key(&connection)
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

    pub(crate) fn join(
        &mut self,
        connection: u64,
        database: Database,
        Blocking { keys, kind, .. }: Blocking,
        wake: Arc<Notify>,
    ) -> u64 {
        self.arrivals += 1;
        for key in &keys {
            let queue = self.queues.entry((database, key.clone())).or_default();
            if kind == Kind::Stream { &mut queue.readers } else { &mut queue.waiters }
                .insert(self.arrivals);
        }
        self.all.insert(
            self.arrivals,
            Waiter {
                connection,
                database,
                keys,
                kind,
                wake,
                sleeps_on: None,
                is_woken: false,
                was_woken: false,
                interruption: None,
            },
        );
        self.arrivals
    }

    /// Passes on a wake-up that the waiter may not have used.
    pub(crate) fn leave(&mut self, number: u64, is_served: bool) {
        self.pass_turn(number);
        let Some(waiter) = self.all.remove(&number) else { return };
        self.blocked.remove(&waiter.connection);
        let owes = waiter.is_woken || waiter.was_woken && (!is_served || waiter.keys.len() > 1);
        for key in waiter.keys {
            let key = (waiter.database, key);
            let Some(queue) = self.queues.get_mut(&key) else { continue };
            queue.waiters.remove(&number);
            queue.readers.remove(&number);
            if queue.waiters.is_empty() && queue.readers.is_empty() {
                self.queues.remove(&key);
            } else if owes && queue.is_filled {
                self.wake_next(&key, waiter.kind, 1);
            }
        }
    }

    /// Ends an attempt that has found nothing. Returns whether the journal needs a poll.
    pub(crate) fn sleep(&mut self, number: u64, feed: Option<Feed>) -> bool {
        let waiter = self.get(number);
        waiter.sleeps_on = feed;
        waiter.was_woken = false;
        let Waiter { connection, is_woken, .. } = *waiter;
        self.blocked.insert(connection, number);
        if is_woken || feed.is_none() {
            self.turns.insert(number);
        }
        feed.is_some_and(|feed| self.polls.insert(feed))
    }

    /// Returns false unless it is the waiter's turn.
    pub(crate) fn begin_attempt(&mut self, number: u64) -> bool {
        if self.turns.first() != Some(&number) {
            return false;
        }
        let waiter = self.get(number);
        waiter.sleeps_on = None;
        waiter.was_woken = std::mem::take(&mut waiter.is_woken);
        true
    }

    pub(crate) fn pass_turn(&mut self, number: u64) {
        if self.turns.remove(&number) {
            self.announce_turn();
        }
    }

    /// Takes keys, and the types of their new values.
    pub(crate) fn on_changes(&mut self, changes: impl Iterator<Item = (Key, Option<Kind>)>) {
        let mut due = BTreeMap::<_, (_, usize)>::new();
        for (key, kind) in changes {
            let Some(queue) = self.queues.get_mut(&key) else { continue };
            let was_filled = std::mem::replace(&mut queue.is_filled, kind.is_some());
            let (last, count) = due.entry(key).or_default();
            *last = kind;
            // The number of pops doubles with each round, so one large push soon serves all.
            *count = if was_filled { *count + 2 } else { 1 };
        }
        for (key, (kind, count)) in due {
            for reader in self.queues[&key].readers.clone() {
                self.wake(reader);
            }
            if let Some(kind) = kind {
                self.wake_next(&key, kind, count);
            }
        }
    }

    /// Wakes all that may have missed a change of this journal.
    pub(crate) fn wake_all(&mut self, feed: Feed) {
        let missed =
            self.all.iter().filter(|(_, waiter)| waiter.sleeps_on.is_none_or(|own| own == feed));
        for number in missed.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.wake(number);
        }
    }

    pub(crate) fn end_poll(&mut self, feed: Feed) {
        self.polls.remove(&feed);
        self.wake_all(feed);
    }

    pub(crate) fn end_poll_if_unused(&mut self, feed: Feed) -> bool {
        self.all.values().all(|waiter| waiter.sleeps_on != Some(feed)) && self.polls.remove(&feed)
    }

    fn wake_next(&mut self, key: &Key, kind: Kind, count: usize) {
        let is_next = |number: &&u64| {
            let waiter = &self.all[*number];
            waiter.kind == kind && !waiter.is_woken
        };
        let next: Vec<_> =
            self.queues[key].waiters.iter().filter(is_next).take(count).copied().collect();
        for number in next {
            self.wake(number);
        }
    }

    fn wake(&mut self, number: u64) {
        let waiter = self.get(number);
        waiter.is_woken = true;
        if waiter.sleeps_on.is_some() {
            self.turns.insert(number);
            self.announce_turn();
        }
    }

    fn announce_turn(&self) {
        if let Some(first) = self.turns.first() {
            self.all[first].wake.notify_one();
        }
    }

    fn get(&mut self, number: u64) -> &mut Waiter {
        self.all.get_mut(&number).expect("a waiter leaves last")
    }
}
