//! Runs commands atomically over any keys, on a working copy of a database.
//!
//! The caller supplies the stored keys, and commits the [`Effects`] as one transaction.

mod evaluate;
mod events;
mod keys;
pub(crate) mod notifications;
mod random_key;
mod store;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::notifications::Class;
use self::store::Store;
use crate::collections::{self, Collection};
use crate::number::parse_integer;
use crate::run::{self, Failure, MAX_REPLY_BYTES, reply_too_large, size_of_reply};
use crate::{
    Attribute, Budget, Command, Context, Entry, Error, Interruption, Kind, Message, Notifications,
    Reply, Slots, pipeline,
};
use keys::Listing;
pub use random_key::KeyPicker;

/// The keys of one command that are loaded together, if it treats each by itself.
const KEYS_PER_PART: usize = 16;
/// The cost of looking up a key.
const STEPS_PER_KEY: u64 = 20;
/// What a write or a message needs besides its contents.
pub(crate) const MEMORY_PER_EFFECT: usize = 128;
/// How many times its own size a reply may keep in memory. Without a limit, a transaction of pops
/// would hold every version of its list.
const MAX_SHARING: usize = 4;

/// The stored keys that have not expired, without the writes of the [`Database`] that reads them.
///
/// An error, such as [`Interruption::Unavailable`], ends the command and is passed to its caller.
pub trait Rows {
    /// The entry of a key. It is asked for before the key is written, too.
    fn get(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption>;

    /// Like [`get`](Self::get), for a command such as `DEL` that ignores the value. Unless the
    /// entry has an extent, its bytes may be left out.
    fn get_metadata(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        self.get(key)
    }

    /// A page of the extent `id`.
    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption>;

    /// A random id for a new extent.
    fn new_id(&mut self) -> u128;

    /// Some of the keys that have a prefix, and come after a key. Unavailable by default.
    fn keys(&mut self, _prefix: &Bytes, _after: Option<&Bytes>) -> Result<KeyPage, Interruption> {
        Err(Interruption::Unavailable)
    }

    /// Like [`keys`](Self::keys), in either direction, and with a hint of how many are needed. By
    /// default it calls that, and reads all keys with the prefix to go in reverse.
    fn query_keys(&mut self, query: &KeyQuery) -> Result<KeyPage, Interruption> {
        if !query.is_reverse {
            return self.keys(&query.prefix, query.after.as_ref());
        }
        let (mut keys, mut last) = self.keys(&query.prefix, None)?;
        while last.is_some() {
            let (more, next) = self.keys(&query.prefix, last.as_ref())?;
            keys.extend(more);
            last = next;
        }
        keys.retain(|(key, _)| query.after.as_ref().is_none_or(|after| key < after));
        keys.reverse();
        Ok((keys, None))
    }

    /// The number of keys. Unavailable by default.
    fn count(&mut self) -> Result<u64, Interruption> {
        Err(Interruption::Unavailable)
    }

    /// A cursor with which `SCAN` in a script goes on after a key. It is not 0, and should stay
    /// valid for later scripts. By default there is none, and `SCAN` returns all matches.
    fn cursor_after(&mut self, _key: &Bytes) -> Option<u64> {
        None
    }

    /// The key of such a cursor, if that is remembered.
    fn key_of_cursor(&mut self, _cursor: u64) -> Option<Bytes> {
        None
    }

    /// Whether a forgotten cursor was made for this key. If no key matches, the scan starts again.
    fn is_cursor_after(&self, _cursor: u64, _key: &[u8]) -> bool {
        false
    }

    /// About how long ago a key was last used; by default 0, which also stands for unknown.
    fn idle_seconds(&mut self, _key: &Bytes) -> u32 {
        0
    }

    /// The number of subscriptions that a message would reach, by default none.
    fn subscribers(&mut self, _message: &Message) -> usize {
        0
    }
}

/// Keys in order with their types, and the key after which to go on, unless these are the last.
pub type KeyPage = (Vec<(Bytes, Kind)>, Option<Bytes>);

/// A request for a [`KeyPage`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyQuery {
    /// What the keys start with.
    pub prefix: Bytes,
    /// Only the keys behind this one, in the direction of the query.
    pub after: Option<Bytes>,
    /// Whether the highest key comes first.
    pub is_reverse: bool,
    /// How many keys are needed at most.
    pub limit: Option<u32>,
}

/// The inputs of a [`Database`] besides its keys.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The number of the database.
    pub number: u8,
    /// The time, seed and limits. Here `max_value_bytes` includes the key.
    pub context: Context,
    /// The events that commands publish.
    pub notifications: Notifications,
    /// Whether the rows are all keys of the database. If not, `KEYS`, `SCAN`, `DBSIZE`,
    /// `RANDOMKEY` and `FLUSHDB` fail.
    pub is_whole: bool,
    /// Whether a blocking command has waited, and so skips sources of another type.
    pub is_resumed: bool,
    /// Whether [`Effects::adds_data`] takes into account what the commands remove.
    pub measures_growth: bool,
    /// Whether [`Effects::reads`] is filled.
    pub notes_reads: bool,
    /// Whether a command that may write or publish is interrupted as
    /// [unavailable](Interruption::Unavailable), for a caller that cannot store effects yet.
    pub stops_at_writes: bool,
}

impl Settings {
    /// A whole database with keys of up to 1 KiB, and no notifications.
    #[must_use]
    pub fn new(number: u8, context: Context) -> Self {
        Self {
            number,
            context,
            notifications: Notifications::default(),
            is_whole: true,
            is_resumed: false,
            measures_growth: false,
            notes_reads: false,
            stops_at_writes: false,
        }
    }
}

/// The changes and messages of all commands that a [`Database`] has run.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Effects {
    /// The last entry of each written key, by key. It may equal the stored one, if `WATCH` must
    /// notice the write anyway.
    pub writes: Vec<(Bytes, Option<Entry>)>,
    /// Published messages and notifications, in order.
    pub messages: Vec<Message>,
    /// The extent, number and last image of each changed page. A written entry owns the extent.
    pub pages: Vec<(u128, u32, Bytes)>,
    /// The arguments for later attempts of a blocking `XREAD` that found nothing, without `$`.
    pub resolved: Option<Vec<Bytes>>,
    /// Whether a command has stored new data, and the database has not shrunk in sum. Moving data,
    /// changing its lifetime and consuming a stream store none.
    pub adds_data: bool,
    /// The keys of the commands that only read, which a client may cache.
    pub reads: BTreeSet<Bytes>,
}

/// A working copy of a database. A command that fails writes nothing.
pub struct Database<'a> {
    store: Store<'a>,
    settings: Settings,
    writes: BTreeMap<Bytes, Option<Entry>>,
    reads: BTreeSet<Bytes>,
    messages: Vec<Message>,
    /// The number of keys created, less those deleted.
    added_keys: i64,
    growth: Growth,
    /// The stored keys that were listed last.
    listing: Option<Listing>,
    memory_bytes: usize,
    /// The keys of the running command.
    slots: Slots,
}

#[derive(Default)]
struct Growth {
    has_new_data: bool,
    /// The size of the keys of all commands, before each and after it.
    bytes_before: u64,
    bytes_after: u64,
    /// The size of the running command's keys before it.
    loaded_bytes: u64,
}

impl<'a> Database<'a> {
    /// A copy without changes.
    pub fn new(rows: &'a mut dyn Rows, settings: Settings) -> Self {
        let mut slots =
            Slots::in_database(settings.number, settings.notifications.has(Class::Miss));
        slots.is_resumed = settings.is_resumed;
        Self {
            store: Store::new(rows),
            settings,
            writes: BTreeMap::new(),
            reads: BTreeSet::new(),
            messages: Vec::new(),
            added_keys: 0,
            growth: Growth::default(),
            listing: None,
            memory_bytes: 0,
            slots,
        }
    }

    /// Runs a command that [runs in a database](Command::runs_in_database), or `FLUSHDB`, which
    /// deletes each key. A blocking one that finds nothing replies null at once, as in `MULTI`.
    ///
    /// The budget pays for the work, and for the memory of the effects, but not that of the reply.
    ///
    /// # Errors
    /// The rows have failed, or the budget is used up. Discard the database.
    pub fn run(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Interruption> {
        if self.settings.stops_at_writes
            && (command.is_write() || command.has(Attribute::Publishes))
        {
            return Err(Interruption::Unavailable);
        }
        let cannot_fail = command.has(Attribute::PerKey) && !command.needs_space();
        let result = if cannot_fail && args.len() > 1 + KEYS_PER_PART {
            self.execute_in_parts(command, args, budget)
        } else {
            self.execute(command, args, budget)
        };
        if budget.is_exhausted() {
            budget.remedy = command.remedy();
        }
        result
    }

    /// Adds a [chunk](crate::paged::Chunks) to the collection of a key, which may be absent. It
    /// publishes nothing. The inner error means another type, or an element that is not valid.
    ///
    /// # Errors
    /// As for [`run`](Self::run).
    pub fn append(
        &mut self,
        key: &Bytes,
        chunk: &Collection,
        budget: &mut Budget,
    ) -> Result<Result<(), Error>, Interruption> {
        let memory_before = self.memory_bytes();
        let slot = self.load(key, budget)?;
        self.slots.push(key.clone(), slot);
        let result = evaluate::check_key(key).and_then(|()| {
            self.call(budget, |slots| collections::append(&mut slots.open(key), chunk))
        });
        self.check_interruption(budget)?;
        self.growth.has_new_data |= result.is_ok();
        self.commit(result.is_ok());
        budget.resize(memory_before, self.memory_bytes())?;
        Ok(result.map(drop))
    }

    /// Runs the command of a `redis.call`.
    ///
    /// # Errors
    /// As for [`run`](Self::run).
    pub fn call_from_script(
        &mut self,
        args: &[Bytes],
        is_read_only: bool,
        budget: &mut Budget,
    ) -> Result<Reply, Interruption> {
        if let [name, number] = args
            && name.eq_ignore_ascii_case(b"select")
            && parse_integer(number) == Ok(self.settings.number.into())
        {
            return Ok(Reply::OK);
        }
        self.slots.is_in_script = true;
        let result = match run::script_command(args, is_read_only) {
            Ok(command) => self.run(command, args, budget),
            Err(error) => Ok(error.into()),
        };
        self.slots.is_in_script = false;
        result
    }

    /// The context, with another seed each time.
    pub fn next_context(&mut self) -> Context {
        let context = &mut self.settings.context;
        Context { seed: context.random(), ..*context }
    }

    /// The memory that the effects need so far.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes + self.store.memory_bytes
    }

    /// Returns what the caller must store and publish.
    #[must_use]
    pub fn into_effects(self) -> Effects {
        if self.writes.is_empty() {
            return Effects {
                messages: self.messages,
                resolved: self.slots.resolved,
                reads: self.reads,
                ..Effects::default()
            };
        }
        Effects {
            writes: self.writes.into_iter().collect(),
            messages: self.messages,
            pages: self.store.into_pages(),
            resolved: self.slots.resolved,
            reads: self.reads,
            adds_data: self.growth.has_new_data
                && self.growth.bytes_after >= self.growth.bytes_before,
        }
    }

    fn execute(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Interruption> {
        run::pay_for_arguments(args, budget)?;
        let memory_before = self.memory_bytes();
        let mut reply = match self.evaluate(command, args, budget) {
            Ok(reply) => reply,
            Err(Failure::Error(error)) => error.into(),
            Err(Failure::Interrupted(interruption)) => return Err(interruption),
        };
        self.check_interruption(budget)?;
        let size = size_of_reply(&reply);
        budget.settle_bytes(size);
        if size > MAX_REPLY_BYTES {
            reply = reply_too_large();
        } else if self.slots.size() / MAX_SHARING > size {
            reply.unshare();
        }
        let is_done = !matches!(reply, Reply::Error(_));
        for key in self.slots.take_misses() {
            self.announce_miss(&key);
        }
        if is_done && self.settings.notifications.is_on() {
            self.announce(command, args);
        } else if let Reply::Error(error) = &reply {
            self.announce_failure(command, args, error);
        }
        if is_done {
            self.note_growth(command);
        }
        self.commit(is_done);
        budget.resize(memory_before, self.memory_bytes())?;
        Ok(reply)
    }

    /// Runs `DEL`, `MGET` or their like without holding the values of all keys at once.
    fn execute_in_parts(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Interruption> {
        let mut count = 0;
        let mut values = Vec::new();
        let mut reply_bytes = 0;
        for keys in args[1..].chunks(KEYS_PER_PART) {
            match self.execute(command, &[&args[..1], keys].concat(), budget)? {
                Reply::Integer(more) => count += more,
                Reply::Array(more) => {
                    reply_bytes += more.iter().map(pipeline::reply_bytes).sum::<usize>();
                    budget.fit::<u8>(reply_bytes)?;
                    values.extend(more);
                }
                error => return Ok(error),
            }
            if reply_bytes > MAX_REPLY_BYTES {
                return Ok(reply_too_large());
            }
        }
        Ok(if values.is_empty() { Reply::Integer(count) } else { Reply::Array(values) })
    }

    fn note_growth(&mut self, command: &Command) {
        if command.needs_space() && !command.has(Attribute::AddsNoData) {
            self.growth.has_new_data |= self.slots.is_changed();
        }
        if self.settings.measures_growth {
            self.growth.bytes_before += self.growth.loaded_bytes;
            self.growth.bytes_after += self.slots.data_bytes();
        }
    }

    fn check_interruption(&mut self, budget: &mut Budget) -> Result<(), Interruption> {
        self.store.interruption.take().map_or_else(|| Ok(budget.spend(0)?), Err)
    }

    /// Empties the slots, and keeps their changes if the command is done.
    fn commit(&mut self, is_done: bool) {
        let mut owned = Vec::new();
        let mut replaced = Vec::new();
        for (key, mut slot) in self.slots.drain().filter(|(_, slot)| is_done && slot.is_written()) {
            if let Some(extent) = slot.entry().and_then(|entry| entry.extent) {
                owned.push(extent.id);
                self.store.write(extent.id, std::mem::take(&mut slot.draft.pages));
            }
            self.added_keys += i64::from(slot.entry().is_some()) - i64::from(slot.existed);
            let overhead = MEMORY_PER_EFFECT + key.len();
            self.memory_bytes += overhead + slot.size();
            if let Some(old) = self.writes.insert(key, slot.into_entry()) {
                replaced.extend(old.as_ref().and_then(|entry| entry.extent));
                self.memory_bytes -= overhead + old.map_or(0, |entry| entry.bytes.len());
            }
        }
        for extent in replaced.iter().filter(|extent| !owned.contains(&extent.id)) {
            self.store.discard(extent.id);
        }
    }

    fn publish(&mut self, message: Message) {
        self.memory_bytes += MEMORY_PER_EFFECT + message.channel.len() + message.payload.len();
        self.messages.push(message);
    }
}
