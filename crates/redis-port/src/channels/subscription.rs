//! The subscriptions of one connection. A change and its confirmation happen under one lock, and
//! the confirmation joins the messages' queue, so no message is on the wrong side of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use kvorum_frontend::Rights;
use kvorum_redis::resp::{Protocol, encode};
use kvorum_redis::{Error, Reason, Reply};
use kvorum_redis_leader::messages::{Kind, check_name};

use super::{Block, Channels, Queue, State, Subscriber, lock, patterns, topics};
use crate::settings::RedisPort;

/// The memory of a subscription besides its name.
const SUBSCRIPTION_BYTES: usize = 192;
/// Bounds the work for a message, which is compared with every distinct pattern.
const MAX_PATTERN_COST: usize = 1 << 20;

const NO_MEMORY: Error = Error::fixed(
    "ERR this node has no memory for more subscriptions; use another node, or raise its --memory",
);
const MANY_PATTERNS: Error = Error::fixed(
    "ERR this node is at its limit of patterns; use fewer, or ones with `*` only at the end",
);

pub(crate) struct Subscriptions {
    channels: Arc<Channels>,
    id: usize,
    queue: Arc<Queue>,
    /// By [`Kind`].
    names: [BTreeSet<Bytes>; 3],
}

impl Subscriptions {
    pub(crate) fn new(channels: Arc<Channels>, queue: Arc<Queue>, port: RedisPort) -> Self {
        let id = lock(&channels.state).subscribers.insert(Subscriber {
            queue: Arc::clone(&queue),
            port,
            protocol: Protocol::default(),
            access: None,
            readable: 0,
            since: None,
        });
        Self { channels, id, queue, names: Default::default() }
    }

    pub(crate) fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts() == [0; 3]
    }

    pub(crate) fn set_client(&self, access: Option<Arc<dyn Rights>>, protocol: Protocol) {
        let mut state = lock(&self.channels.state);
        if state.oldest_access.is_none() {
            state.oldest_access.clone_from(&access);
        }
        let subscriber = &mut state.subscribers[self.id];
        subscriber.access = access;
        subscriber.protocol = protocol;
        subscriber.refresh();
    }

    /// Subscribes to all names or to none.
    pub(crate) fn add(
        &mut self,
        command: &'static str,
        kind: Kind,
        names: &[Bytes],
    ) -> Result<(), Error> {
        names.iter().try_for_each(|name| check_name(name))?;
        let channels = Arc::clone(&self.channels);
        let state = &mut *lock(&channels.state);
        let new = names.iter().filter(|name| !self.names[kind as usize].contains(*name));
        if state.name_bytes + new.clone().map(memory).sum::<usize>() > channels.limit / 2 {
            return Err(NO_MEMORY.with_reason(Reason::Memory));
        }
        let distinct = new.filter(|name| !state.names[kind as usize].contains_key(*name));
        if state.pattern_cost + distinct.map(|name| cost(kind, name)).sum::<usize>()
            > MAX_PATTERN_COST
        {
            return Err(MANY_PATTERNS.with_reason(Reason::RequestSize));
        }
        state.subscribers[self.id].since.get_or_insert_with(Instant::now);
        for name in names {
            // A slice would keep all the input that arrived with it.
            let name = Bytes::copy_from_slice(name);
            if self.names[kind as usize].insert(name.clone()) {
                state.name_bytes += memory(&name);
                channels.used.fetch_add(memory(&name), Ordering::Relaxed);
                let all = state.names[kind as usize].entry(name.clone()).or_default();
                if all.is_empty() {
                    state.pattern_cost += cost(kind, &name);
                    state.interest.add(topics::of_subscription(kind, &name));
                }
                all.insert(self.id);
            }
            self.confirm(state, command, kind, Some(name));
        }
        Ok(())
    }

    /// Without names, it ends all subscriptions of this kind.
    pub(crate) fn remove(&mut self, command: &'static str, kind: Kind, names: &[Bytes]) {
        let channels = Arc::clone(&self.channels);
        let state = &mut *lock(&channels.state);
        let mut names = names.to_vec();
        if names.is_empty() {
            names.extend(self.names[kind as usize].iter().cloned());
        }
        if names.is_empty() {
            self.confirm(state, command, kind, None);
        }
        for name in names {
            if self.names[kind as usize].remove(&name) {
                self.release(state, kind, &name);
            }
            self.confirm(state, command, kind, Some(name));
        }
    }

    /// Ends all subscriptions without a confirmation.
    pub(crate) fn clear(&mut self) {
        let state = &mut *lock(&self.channels.state);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in std::mem::take(&mut self.names[kind as usize]) {
                self.release(state, kind, &name);
            }
        }
    }

    fn release(&self, state: &mut State, kind: Kind, name: &Bytes) {
        state.name_bytes -= memory(name);
        self.channels.used.fetch_sub(memory(name), Ordering::Relaxed);
        let names = &mut state.names[kind as usize];
        if names.get_mut(name).is_some_and(|all| all.remove(&self.id) && all.is_empty()) {
            names.remove(name);
            state.pattern_cost -= cost(kind, name);
            state.interest.remove(topics::of_subscription(kind, name));
        }
        if self.is_empty() {
            state.subscribers[self.id].since = None;
        }
    }

    fn confirm(&self, state: &mut State, command: &'static str, kind: Kind, name: Option<Bytes>) {
        let [channels, patterns, shards] = self.counts();
        let count = if kind == Kind::Shard { shards } else { channels + patterns };
        let reply = Reply::Push(vec![Reply::bulk(command), name.into(), Reply::count(count)]);
        let mut bytes = Vec::new();
        encode(&reply, state.subscribers[self.id].protocol, &mut bytes);
        bytes.shrink_to_fit();
        state.dropped_slow += self.channels.make_room(state);
        self.queue.push(&Block::new(bytes, &self.channels.used));
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.clear();
        lock(&self.channels.state).subscribers.remove(self.id);
    }
}

fn memory(name: &Bytes) -> usize {
    SUBSCRIPTION_BYTES + name.len()
}

fn cost(kind: Kind, name: &[u8]) -> usize {
    if kind == Kind::Pattern { patterns::cost(name) } else { 0 }
}
