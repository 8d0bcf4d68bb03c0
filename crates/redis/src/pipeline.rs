//! Decides when the pipelined commands of one connection run, and returns their replies in order.
//!
//! Commands on one key are merged into a *batch*, which runs as one atomic program. A key has one
//! batch running at a time. Neighbouring batches with the same kinds of commands form a *wave*, and
//! run concurrently; the next wave waits for them. So in `SET data; DEL lock` the lock outlasts the
//! write. Unless a wave has only reads and blind writes, its last batch waits for the others too,
//! as `DEL cached; DEL lock` requires.
//!
//! A command costs one lookup in the index of queued keys, and a bounded amount of other work. The
//! caller bounds the number of commands.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::number::parse_integer;
use crate::{Command, Reply};

/// The maximum number of commands in a batch.
pub const MAX_BATCH_COMMANDS: usize = 64;
/// The maximum number of commands in a batch of [`Access::Sequence`].
const MAX_SEQUENCE_COMMANDS: usize = 1024;
/// The maximum size of the commands in a batch, unless it has only one.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

/// The kinds of commands in a batch, as a set of bits.
type Kinds = u8;
const PLAIN: Kinds = 1;
const EXPIRY: Kinds = 2;
const CONDITIONAL: Kinds = 4;
const REMOVAL: Kinds = 8;
const DELETION: Kinds = 16;
const BARRIER: Kinds = 32;

/// A database and a key in it.
pub type Key = (u8, Bytes);

/// What a command touches, and so what it must wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// A read or a blind write of one key.
    Concurrent(Key),
    /// A command on one key that runs after all earlier commands, and before all later ones.
    Barrier(Key),
    /// A barrier whose batches are longer, for a caller that runs them in parts of its own choice.
    Sequence(Key),
    /// A barrier that is never merged, such as a command with no key or several.
    Alone,
    /// A positive TTL. Directly behind another command on its key, it counts as a part of that.
    Expiry(Key),
    /// A write that depends on the old value or returns it, such as one that takes a lock.
    Conditional(Key),
    /// A command that removes elements of a collection.
    Removal(Key),
    /// A command that deletes the key, or may make it expire at once.
    Deletion(Key),
}

impl Access {
    /// The access of a command that touches only `key`.
    #[must_use]
    pub fn of(command: &Command, args: &[Bytes], key: Key) -> Self {
        let is_positive = |ttl: &Bytes| parse_integer(ttl).is_ok_and(|ttl| ttl > 0);
        match command.name() {
            _ if !command.is_barrier(args) => Self::Concurrent(key),
            "expire" | "pexpire" if args.get(2).is_some_and(is_positive) => Self::Expiry(key),
            "del" | "unlink" | "getdel" | "expire" | "pexpire" | "expireat" | "pexpireat" => {
                Self::Deletion(key)
            }
            _ if command.needs_space() => Self::Conditional(key),
            _ => Self::Removal(key),
        }
    }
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
    /// All batches from this one on are plain.
    fence: u64,
    /// No earlier wave holds back the batches before this one.
    released: u64,
    /// The number of released batches that have not finished.
    unfinished: usize,
    /// Their kinds, if more batches may join them.
    wave: Option<Kinds>,
    /// The released batches that have not started, and whose key is free.
    ready: BTreeSet<u64>,
    running: usize,
    command_bytes: usize,
    reply_bytes: usize,
}

#[derive(Debug)]
struct Queued<C> {
    key: Option<Key>,
    kinds: Kinds,
    /// Whether an earlier batch of the same key has yet to finish.
    is_blocked: bool,
    /// The next batch of the same key.
    successor: Option<u64>,
    /// The size of the commands.
    bytes: usize,
    state: State<C>,
    /// The replies that have not been taken.
    replies: VecDeque<Reply>,
}

#[derive(Debug)]
enum State<C> {
    Waiting(Vec<C>),
    Running { commands: usize },
    Suspended(Vec<C>),
    Finished,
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
            wave: None,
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
        let is_sequence = matches!(access, Access::Sequence(_));
        let max_commands = if is_sequence { MAX_SEQUENCE_COMMANDS } else { MAX_BATCH_COMMANDS };
        let (key, mut kinds) = match access {
            Access::Concurrent(key) => (Some(key), PLAIN),
            Access::Expiry(key) => (Some(key), EXPIRY),
            Access::Conditional(key) => (Some(key), CONDITIONAL),
            Access::Removal(key) => (Some(key), REMOVAL),
            Access::Deletion(key) => (Some(key), DELETION),
            Access::Barrier(key) | Access::Sequence(key) => (Some(key), BARRIER),
            Access::Alone => (None, BARRIER),
        };
        self.command_bytes += bytes;
        let new = self.end();
        let previous = key.as_ref().and_then(|key| self.latest.get(key)).copied();
        if let Some(id) = previous.filter(|id| kinds == EXPIRY && self.order.back() == Some(id)) {
            kinds = self.batch(id).kinds;
        }
        if let Some(id) = previous.filter(|id| self.may_join(*id, kinds))
            && let Queued { state: State::Waiting(commands), bytes: size, .. } = self.batch(id)
            && commands.len() < max_commands
            && *size + bytes <= MAX_BATCH_BYTES
        {
            commands.push(command);
            *size += bytes;
            self.order.push_back(id);
            return self.add_kinds(id, kinds);
        }
        if let Some(id) = previous {
            self.batch(id).successor = Some(new);
        }
        if let Some(key) = &key {
            self.latest.insert(key.clone(), new);
        }
        if kinds != PLAIN {
            self.fence = new + 1;
        }
        self.batches.push_back(Queued {
            key,
            kinds,
            is_blocked: previous.is_some(),
            successor: None,
            bytes,
            state: State::Waiting(vec![command]),
            replies: VecDeque::new(),
        });
        self.order.push_back(new);
    }

    /// Takes the oldest batch that may run now. If none is running, that is the batch which the
    /// next reply waits for.
    pub fn start(&mut self) -> Option<Batch<C>> {
        self.release();
        let id = self.resumable().or_else(|| self.ready.pop_first())?;
        self.running += 1;
        let batch = self.batch(id);
        let (State::Waiting(commands) | State::Suspended(commands)) = &mut batch.state else {
            unreachable!("a ready batch is not running");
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
        self.suspend(id, replies, Vec::new());
    }

    /// Like [`finish`](Self::finish), for a batch whose last commands have not run. They start
    /// again once all earlier replies have been taken, which bounds the memory of replies.
    ///
    /// # Panics
    /// The batch is not running, or a command is neither answered nor in `rest`.
    pub fn suspend(&mut self, id: u64, replies: Vec<Reply>, rest: Vec<C>) {
        self.reply_bytes += replies.iter().map(reply_bytes).sum::<usize>();
        self.running -= 1;
        let batch = self.batch(id);
        let count = replies.len() + rest.len();
        assert!(
            matches!(batch.state, State::Running { commands } if commands == count),
            "a running batch ends with one reply for each command"
        );
        batch.replies = replies.into();
        if !rest.is_empty() {
            batch.state = State::Suspended(rest);
            return;
        }
        batch.state = State::Finished;
        let (key, successor, bytes) = (batch.key.take(), batch.successor, batch.bytes);
        self.command_bytes -= bytes;
        self.unfinished -= 1;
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
        let reply = self.batch(id).replies.pop_front()?;
        self.order.pop_front();
        self.reply_bytes -= reply_bytes(&reply);
        let is_spent = |batch: &mut Queued<C>| {
            matches!(batch.state, State::Finished) && batch.replies.is_empty()
        };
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

    /// Frees the memory that earlier commands have left unused. An empty pipeline then has none.
    pub fn shrink(&mut self) {
        self.batches.shrink_to_fit();
        self.order.shrink_to_fit();
        // A tree that has been emptied keeps its last node.
        if self.is_empty() {
            self.latest.clear();
            self.ready.clear();
        }
    }

    /// Whether a command may join a batch. Only among plain commands may it overtake others.
    fn may_join(&self, id: u64, kinds: Kinds) -> bool {
        let batch = &self.batches[(id - self.first) as usize];
        let State::Waiting(commands) = &batch.state else { return false };
        // The commands of a batch with a barrier are consecutive, so the last stands for all.
        let checked = if batch.kinds & BARRIER == 0 { commands.len() } else { 1 };
        kinds == PLAIN && id >= self.fence
            || self.order.iter().rev().take(checked).all(|batch| *batch == id)
    }

    fn add_kinds(&mut self, id: u64, kinds: Kinds) {
        let was_plain = self.batch(id).kinds == PLAIN;
        self.batch(id).kinds |= kinds;
        if was_plain && kinds != PLAIN {
            // It is the last batch, and leaves its wave.
            self.fence = id + 1;
            if id < self.released {
                self.released = id;
                self.unfinished -= 1;
                self.ready.remove(&id);
            }
        }
    }

    /// The suspended batch that the next reply waits for.
    fn resumable(&mut self) -> Option<u64> {
        let id = self.next_to_reply()?;
        let Queued { state, replies, .. } = self.batch(id);
        (matches!(state, State::Suspended(_)) && replies.is_empty()).then_some(id)
    }

    /// Releases the batches of the current wave, or the next wave once that is done.
    fn release(&mut self) {
        while self.released < self.end() {
            let id = self.released;
            let Queued { kinds, is_blocked, .. } = *self.batch(id);
            let is_last = id + 1 == self.end() || self.batch(id + 1).kinds != kinds;
            let wave = (kinds == PLAIN || kinds & BARRIER == 0 && !is_last).then_some(kinds);
            if self.unfinished > 0 && (wave.is_none() || wave != self.wave) {
                return;
            }
            self.wave = wave;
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
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::NestedMap(pairs) => {
            pairs.iter().map(|(first, second)| reply_bytes(first) + reply_bytes(second)).sum()
        }
        Reply::Integer(_)
        | Reply::Null
        | Reply::NullArray
        | Reply::Double(_)
        | Reply::Coordinate(_)
        | Reply::Bool(_) => 0,
    };
    size_of::<Reply>() + content
}
