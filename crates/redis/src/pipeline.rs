//! Decides when the pipelined commands of one connection run, and returns their replies in order.
//!
//! Commands on one key are merged into a *batch*, which runs as one atomic program. A key has one
//! batch running at a time, and the batches of different keys run concurrently. A batch with a
//! *barrier* command runs alone: after all earlier batches, and before all later ones. So in
//! `SET data; DEL lock` the lock outlasts the write, while `HSET key; EXPIRE key` is one batch.
//!
//! Nothing is ever scanned. A command costs one lookup in the index of queued keys, and a constant
//! amount of other work. The caller bounds the number of commands.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::Reply;

/// The maximum number of commands in a batch.
pub const MAX_BATCH_COMMANDS: usize = 64;
/// The maximum size of the commands in a batch, unless it has only one.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

/// A database and a key in it.
pub type Key = (u8, Bytes);

/// What a command touches, and so what it must wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// A read or a blind write of one key. It waits only for earlier commands on that key, and for
    /// barriers.
    Concurrent(Key),
    /// Any other command on one key. It is a barrier.
    Barrier(Key),
    /// A barrier that is never merged, such as a command with no key or several.
    Alone,
}

/// Commands that may run now, in this order.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch<C> {
    /// Identifies the batch to [`Pipeline::finish`].
    pub id: u64,
    /// The key of all commands; `None` for [`Access::Alone`].
    pub key: Option<Key>,
    /// At least one command.
    pub commands: Vec<C>,
}

/// The commands of one connection, from their arrival until their replies are taken.
#[derive(Debug)]
pub struct Pipeline<C> {
    /// In the order of their first commands. The first has the id `first`.
    batches: VecDeque<Queued<C>>,
    first: u64,
    /// The batch of each command whose reply has not been taken, in the order of arrival.
    order: VecDeque<u64>,
    /// The latest unfinished batch of each key.
    latest: BTreeMap<Key, u64>,
    /// The latest barrier. No command is merged into a batch before it.
    fence: u64,
    /// No barrier holds back the batches before this one.
    released: u64,
    /// The number of released batches that have not finished.
    unfinished: usize,
    is_barrier_released: bool,
    /// The released batches that have not started, and whose key is free.
    ready: BTreeSet<u64>,
    running: usize,
    command_bytes: usize,
    reply_bytes: usize,
}

#[derive(Debug)]
struct Queued<C> {
    key: Option<Key>,
    is_barrier: bool,
    /// Whether an earlier batch of the same key has yet to finish.
    is_blocked: bool,
    /// The next batch of the same key.
    successor: Option<u64>,
    /// The size of the commands.
    bytes: usize,
    state: State<C>,
}

#[derive(Debug)]
enum State<C> {
    Waiting(Vec<C>),
    Running { commands: usize },
    Finished(std::vec::IntoIter<Reply>),
}

impl<C> Default for Pipeline<C> {
    fn default() -> Self {
        Self {
            batches: VecDeque::new(),
            first: 0,
            order: VecDeque::new(),
            latest: BTreeMap::new(),
            fence: 0,
            released: 0,
            unfinished: 0,
            is_barrier_released: false,
            ready: BTreeSet::new(),
            running: 0,
            command_bytes: 0,
            reply_bytes: 0,
        }
    }
}

impl<C> Pipeline<C> {
    /// Adds a command that holds `bytes` of memory.
    pub fn push(&mut self, access: Access, command: C, bytes: usize) {
        let (key, is_barrier) = match access {
            Access::Concurrent(key) => (Some(key), false),
            Access::Barrier(key) => (Some(key), true),
            Access::Alone => (None, true),
        };
        self.command_bytes += bytes;
        let new = self.end();
        let previous = key.as_ref().and_then(|key| self.latest.get(key)).copied();
        // A barrier must not overtake anything, and nothing may overtake a barrier.
        let earliest = if is_barrier { new.saturating_sub(1) } else { self.fence };
        if let Some(id) = previous.filter(|id| *id >= earliest)
            && let Queued { state: State::Waiting(commands), bytes: size, .. } = self.batch(id)
            && commands.len() < MAX_BATCH_COMMANDS
            && *size + bytes <= MAX_BATCH_BYTES
        {
            commands.push(command);
            *size += bytes;
            self.order.push_back(id);
            if is_barrier {
                self.make_barrier(id);
            }
            return;
        }
        if let Some(id) = previous {
            self.batch(id).successor = Some(new);
        }
        if let Some(key) = &key {
            self.latest.insert(key.clone(), new);
        }
        if is_barrier {
            self.fence = new;
        }
        let (is_blocked, state) = (previous.is_some(), State::Waiting(vec![command]));
        self.batches.push_back(Queued {
            key,
            is_barrier,
            is_blocked,
            successor: None,
            bytes,
            state,
        });
        self.order.push_back(new);
    }

    /// Takes the oldest batch that may run now. If none is running, that is the batch which the
    /// next reply waits for.
    pub fn start(&mut self) -> Option<Batch<C>> {
        self.release();
        let id = self.ready.pop_first()?;
        self.running += 1;
        let batch = self.batch(id);
        let State::Waiting(commands) = &mut batch.state else {
            unreachable!("a ready batch has not started");
        };
        let commands = std::mem::take(commands);
        batch.state = State::Running { commands: commands.len() };
        Some(Batch { id, key: batch.key.clone(), commands })
    }

    /// Ends a running batch.
    ///
    /// # Panics
    /// The batch is not running, or there is not one reply for each of its commands.
    pub fn finish(&mut self, id: u64, replies: Vec<Reply>) {
        self.reply_bytes += replies.iter().map(reply_bytes).sum::<usize>();
        let batch = self.batch(id);
        assert!(
            matches!(batch.state, State::Running { commands } if commands == replies.len()),
            "a running batch ends with one reply for each command"
        );
        batch.state = State::Finished(replies.into_iter());
        let (key, successor, bytes) = (batch.key.take(), batch.successor, batch.bytes);
        self.command_bytes -= bytes;
        self.running -= 1;
        self.unfinished -= 1;
        // A released barrier is the only batch that can finish.
        self.is_barrier_released = false;
        if let Some(successor) = successor {
            self.batch(successor).is_blocked = false;
            if successor < self.released {
                self.ready.insert(successor);
            }
        } else if let Some(key) = key {
            self.latest.remove(&key);
        }
    }

    /// Takes the reply to the oldest command, if it has finished.
    pub fn pop_reply(&mut self) -> Option<Reply> {
        let id = *self.order.front()?;
        let State::Finished(replies) = &mut self.batch(id).state else { return None };
        let reply = replies.next()?;
        self.order.pop_front();
        self.reply_bytes -= reply_bytes(&reply);
        let is_spent = |it: &mut Queued<C>| matches!(&it.state, State::Finished(r) if r.len() == 0);
        while self.batches.pop_front_if(is_spent).is_some() {
            self.first += 1;
        }
        Some(reply)
    }

    /// The number of commands whose replies have not been taken.
    #[must_use]
    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// The id of the batch that the next reply comes from.
    #[must_use]
    pub fn next_to_reply(&self) -> Option<u64> {
        self.order.front().copied()
    }

    /// Whether every reply has been taken.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// The number of batches that have started and not finished.
    #[must_use]
    pub fn running(&self) -> usize {
        self.running
    }

    /// The memory of the commands that have not finished.
    #[must_use]
    pub fn command_bytes(&self) -> usize {
        self.command_bytes
    }

    /// The total [`reply_bytes`] of the replies that have not been taken.
    #[must_use]
    pub fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    /// Frees the memory that a burst of commands has left unused.
    pub fn shrink(&mut self) {
        const KEPT: usize = 16;
        self.batches.shrink_to(KEPT);
        self.order.shrink_to(KEPT);
    }

    /// Turns the last batch, which has not started, into a barrier.
    fn make_barrier(&mut self, id: u64) {
        self.fence = id;
        let was_barrier = std::mem::replace(&mut self.batch(id).is_barrier, true);
        if !was_barrier && id < self.released {
            self.released = id;
            self.unfinished -= 1;
            self.ready.remove(&id);
        }
    }

    /// Releases the batches up to the next barrier, or that barrier once all before it are done.
    fn release(&mut self) {
        while self.released < self.end() && !self.is_barrier_released {
            let id = self.released;
            let Queued { is_barrier, is_blocked, .. } = *self.batch(id);
            if is_barrier && self.unfinished > 0 {
                return;
            }
            self.is_barrier_released = is_barrier;
            self.released += 1;
            self.unfinished += 1;
            if !is_blocked {
                self.ready.insert(id);
            }
        }
    }

    /// The id of the next new batch.
    fn end(&self) -> u64 {
        self.first + self.batches.len() as u64
    }

    fn batch(&mut self, id: u64) -> &mut Queued<C> {
        &mut self.batches[(id - self.first) as usize]
    }
}

/// The approximate size of a reply, in memory or encoded.
#[must_use]
pub fn reply_bytes(reply: &Reply) -> usize {
    let content = match reply {
        Reply::Status(text) => text.len(),
        Reply::Error(error) => error.as_str().len(),
        Reply::Bulk(bytes) | Reply::Text(bytes) => bytes.len(),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            items.iter().map(reply_bytes).sum()
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            pairs.iter().map(|(first, second)| reply_bytes(first) + reply_bytes(second)).sum()
        }
        Reply::Integer(_) | Reply::Null | Reply::NullArray | Reply::Double(_) | Reply::Bool(_) => 0,
    };
    size_of::<Reply>() + content
}
