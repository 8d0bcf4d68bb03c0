//! The subscribers of a node, on all its threads, and the delivery of messages to them.
//! `docs/internals/pubsub.md` has the rules.

mod patterns;
mod queue;
mod subscription;
pub(crate) mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_frontend::{Rights, lock};
use kvorum_node::broadcast::{Audience, Topic};
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Budget, Message, glob};
use kvorum_redis_leader::Database;
use kvorum_redis_leader::messages::{Answer, Kind, MAX_LIST_BYTES, Published, Question, pushes};
use kvorum_ring::Placement;
use prost::Message as _;
use slab::Slab;

use crate::settings::RedisPort;
use queue::Block;

pub(crate) use queue::Queue;
pub(crate) use subscription::Subscriptions;

/// A subscriber with more unsent output is disconnected, as by default in Redis.
const MAX_QUEUE_BYTES: usize = 32 << 20;
const TOO_SLOW: &str = "it reads its messages too slowly";
/// The same for a receiver of invalidations, while memory is short.
const SHORT_QUEUE_BYTES: usize = 16 << 10;
/// For the pattern of `PUBSUB CHANNELS`: some 20 ms.
const LIST_BUDGET: Budget = Budget::new(10_000_000);

pub(crate) struct Channels {
    state: Mutex<State>,
    /// The memory of all queues and subscriptions, and its limit.
    pub(crate) used: Arc<AtomicUsize>,
    limit: usize,
}

#[derive(Default)]
struct State {
    subscribers: Slab<Subscriber>,
    /// The subscribers of each name, by [`Kind`].
    names: [BTreeMap<Bytes, BTreeSet<usize>>; 3],
    interest: topics::Interest,
    name_bytes: usize,
    pattern_cost: usize,
    /// For equal ranges of slots, whether the Cluster port names another node as their master.
    foreign_slots: Vec<bool>,
    /// No subscriber's rights are older than these.
    oldest_access: Option<Arc<dyn Rights>>,
    /// The number of losses, now and when the live nodes last confirmed that they know this one.
    losses: u64,
    known_at: Option<u64>,
    dropped_slow: u64,
    dropped_after_loss: u64,
}

struct Subscriber {
    queue: Arc<Queue>,
    port: RedisPort,
    protocol: Protocol,
    access: Option<Arc<dyn Rights>>,
    /// A bit for each database that it may read.
    readable: u16,
    /// `None` while it has no subscription.
    since: Option<Instant>,
}

pub(crate) struct Figures {
    pub(crate) subscribers: usize,
    /// The names with subscribers, by [`Kind`].
    pub(crate) names: [usize; 3],
    pub(crate) dropped_slow: u64,
    pub(crate) dropped_after_loss: u64,
}

impl Channels {
    pub(crate) fn new(limit: usize, used: Arc<AtomicUsize>) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), used, limit })
    }

    /// The number of receivers that a message would have on this node.
    /// It is void once the budget is exhausted.
    pub(crate) fn subscribers(
        &self,
        database: u8,
        message: &Message,
        budget: &mut Budget,
    ) -> usize {
        let state = self.current();
        if budget.spend_bytes(state.pattern_cost * (4 + message.channel.len() / 8)).is_err() {
            return 0;
        }
        let matches = state
            .matches(Kind::of(message), &message.channel)
            .take_while(|(_, all)| budget.spend(all.len() as u64).is_ok());
        matches.map(|(_, all)| state.readers(all, database).count()).sum()
    }

    /// Queues an encoded message for one client, which is disconnected if it is too slow.
    pub(crate) fn push(&self, queue: &Queue, message: Vec<u8>) {
        let Some(bytes) = queue.push(&Block::new(message, &self.used)) else { return };
        let is_short = self.used.load(Ordering::Relaxed) > self.limit;
        let limit = if is_short { SHORT_QUEUE_BYTES } else { MAX_QUEUE_BYTES };
        if bytes > limit && queue.close(TOO_SLOW) {
            lock(&self.state).dropped_slow += 1;
        }
    }

    pub(crate) fn figures(&self) -> Figures {
        let state = lock(&self.state);
        Figures {
            subscribers: state
                .subscribers
                .iter()
                .filter_map(|(_, subscriber)| subscriber.since)
                .count(),
            names: state.names.each_ref().map(BTreeMap::len),
            dropped_slow: state.dropped_slow,
            dropped_after_loss: state.dropped_after_loss,
        }
    }

    /// If other nodes may not be sending to this one: the argument for [`Self::set_known`].
    pub(crate) fn unknown_since(&self) -> Option<u64> {
        let state = lock(&self.state);
        if state.known_at == Some(state.losses) { None } else { Some(state.losses) }
    }

    pub(crate) fn set_known(&self, losses: u64) {
        lock(&self.state).known_at = Some(losses);
    }

    pub(crate) fn set_foreign_slots(&self, foreign_slots: Vec<bool>) {
        lock(&self.state).foreign_slots = foreign_slots;
    }

    /// The state, with the present rights.
    fn current(&self) -> MutexGuard<'_, State> {
        let mut state = lock(&self.state);
        if let Some(newest) = state.oldest_access.as_ref().and_then(|oldest| oldest.refreshed()) {
            state.oldest_access = Some(newest);
            for (_, subscriber) in &mut state.subscribers {
                subscriber.refresh();
            }
        }
        state
    }

    /// Disconnects the longest queues while memory is short, and returns their number.
    fn make_room(&self, state: &State) -> u64 {
        let is_short = || self.used.load(Ordering::Relaxed) > self.limit;
        if !is_short() {
            return 0;
        }
        let mut queues: Vec<_> =
            state.subscribers.iter().map(|(_, subscriber)| &subscriber.queue).collect();
        queues.sort_by_cached_key(|queue| queue.bytes());
        let longest = queues.iter().rev().take_while(|queue| is_short() && queue.bytes() > 0);
        longest.map(|queue| u64::from(queue.close(TOO_SLOW))).sum()
    }

    /// Queues consecutive messages of one channel, and returns the number of their receivers.
    fn send(&self, state: &mut State, run: &[Published<'_>]) -> u64 {
        let Published { database, kind, channel, .. } = run[0];
        let matches: Vec<_> = state.matches(kind, channel).collect();
        let is_foreign = state.is_foreign(&run[0]);
        let mut dropped = 0;
        let mut receivers = 0;
        // A client with several matches gets all forms of a message before the next one.
        for messages in run.chunks(if matches.len() > 1 { 1 } else { run.len() }) {
            receivers = 0;
            for (pattern, all) in &matches {
                dropped += self.make_room(state);
                let mut blocks = [None, None];
                for Subscriber { queue, protocol, port, .. } in state.readers(all, database) {
                    // Cluster clients subscribe on every master, and expect each event once.
                    if is_foreign && *port == RedisPort::Cluster {
                        continue;
                    }
                    let block = blocks[usize::from(*protocol == Protocol::Resp3)]
                        .get_or_insert_with(|| {
                            Block::new(pushes(messages, *pattern, *protocol), &self.used)
                        });
                    let Some(bytes) = queue.push(block) else { continue };
                    receivers += 1;
                    dropped += u64::from(bytes > MAX_QUEUE_BYTES && queue.close(TOO_SLOW));
                }
            }
        }
        state.dropped_slow += dropped;
        receivers
    }
}

impl Audience for Channels {
    fn deliver(&self, messages: &[Bytes]) -> Vec<u64> {
        let mut state = self.current();
        if state.name_bytes == 0 {
            return vec![0; messages.len()];
        }
        let messages: Vec<_> =
            messages.iter().filter_map(|bytes| Published::decode(bytes)).collect();
        let runs: Vec<_> = messages
            .chunk_by(|left, right| {
                left.has_same_receivers(right) && state.is_foreign(left) == state.is_foreign(right)
            })
            .collect();
        runs.into_iter()
            .flat_map(|run| std::iter::repeat_n(self.send(&mut state, run), run.len()))
            .collect()
    }

    fn answer(&self, question: &Bytes) -> Bytes {
        let answer = Question::decode(question.clone())
            .ok()
            .and_then(|question| self.current().answer(&question));
        answer.unwrap_or_default().encode_to_vec().into()
    }

    fn interest(&self) -> Option<Vec<Topic>> {
        Some(lock(&self.state).interest.topics())
    }

    fn topics(&self, message: &Bytes) -> Vec<Topic> {
        let Some(message) = Published::decode(message) else { return Vec::new() };
        topics::of_message(message.kind, message.channel)
    }

    fn lost(&self, ago: Duration) {
        let state = &mut *lock(&self.state);
        state.losses += 1;
        for (_, subscriber) in &state.subscribers {
            state.dropped_after_loss += u64::from(subscriber.close_if_older_than(ago));
        }
    }

    fn lost_topics(&self, lost: &[Topic], ago: Duration) {
        let state = &mut *lock(&self.state);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            let is_lost =
                |name: &[u8]| lost.binary_search(&topics::of_subscription(kind, name)).is_ok();
            let names = state.names[kind as usize].iter().filter(|(name, _)| is_lost(name));
            for id in names.flat_map(|(_, all)| all) {
                let is_closed = state.subscribers[*id].close_if_older_than(ago);
                state.dropped_after_loss += u64::from(is_closed);
            }
        }
    }
}

impl std::fmt::Debug for Channels {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Channels")
    }
}

impl State {
    /// The subscribers of a channel, and then each pattern that matches it with its own.
    fn matches(
        &self,
        kind: Kind,
        channel: &[u8],
    ) -> impl Iterator<Item = (Option<&[u8]>, &BTreeSet<usize>)> {
        let patterns = self.names[Kind::Pattern as usize].iter().filter(move |(pattern, all)| {
            kind == Kind::Channel && self.is_match(pattern, all, channel)
        });
        let exact = self.names[kind as usize].get(channel).map(|all| (None, all));
        exact.into_iter().chain(patterns.map(|(pattern, all)| (Some(&pattern[..]), all)))
    }

    /// If comparing takes too long, the subscribers are disconnected, as after any lost message.
    fn is_match(&self, pattern: &[u8], all: &BTreeSet<usize>, channel: &[u8]) -> bool {
        patterns::matches(pattern, channel).unwrap_or_else(|_| {
            for id in all {
                self.subscribers[*id].queue.close("its pattern takes too long to match");
            }
            false
        })
    }

    /// Whether it is a notification about a key of another master.
    fn is_foreign(&self, message: &Published<'_>) -> bool {
        if self.foreign_slots.is_empty() {
            return false;
        }
        let token = message.notified_key().and_then(|key| Placement::Tag.token_of(key));
        token.is_some_and(|token| {
            let range = (u128::from(token.0) * self.foreign_slots.len() as u128) >> u64::BITS;
            self.foreign_slots[range as usize]
        })
    }

    fn readers(&self, all: &BTreeSet<usize>, database: u8) -> impl Iterator<Item = &Subscriber> {
        let bit = 1_u16.unbounded_shl(database.into());
        all.iter()
            .map(|id| &self.subscribers[*id])
            .filter(move |subscriber| subscriber.readable & bit != 0)
    }

    /// Returns `None` if it would exceed a limit.
    fn answer(&self, question: &Question) -> Option<Answer> {
        let names = &self.names[question.kind() as usize];
        let readers = |all| self.readers(all, question.database as u8);
        let count = |name| names.get(name).map_or(0, |all| readers(all).count() as u64);
        let mut answer = Answer {
            counts: question.counted.iter().map(count).collect(),
            names: Vec::new(),
            is_complete: true,
            has_killed: false,
        };
        let Some(pattern) = &question.listed else { return Some(answer) };
        let mut budget = LIST_BUDGET;
        let mut room = MAX_LIST_BYTES;
        for (name, all) in names {
            if glob::matches_within(pattern, name, &mut budget).ok()?
                && readers(all).next().is_some()
            {
                room = room.checked_sub(name.len())?;
                answer.names.push(name.clone());
            }
        }
        Some(answer)
    }
}

impl Subscriber {
    /// Returns whether this call has disconnected it.
    fn close_if_older_than(&self, age: Duration) -> bool {
        self.since.is_some_and(|since| since.elapsed() >= age)
            && self.queue.close("it may have lost a message")
    }

    fn refresh(&mut self) {
        self.readable = 0;
        let Some(access) = &mut self.access else { return };
        if let Some(newest) = access.refreshed() {
            *access = newest;
        }
        // A Sentinel's events tell no more than its commands, which any user may run.
        let is_public = self.port == RedisPort::Sentinel;
        for database in
            Database::all().filter(|database| is_public || access.may_read(database.keyspace()))
        {
            self.readable |= 1 << database.number();
        }
    }
}
