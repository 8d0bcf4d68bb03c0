//! Loads the keys of a command, and calls its handler.

use bytes::Bytes;

use super::{Database, Rows, STEPS_PER_KEY};
use crate::collections::Sort;
use crate::run::{self, Failure};
use crate::strings::stored;
use crate::table::{Action, Combine, Handler};
use crate::{
    Attribute, Budget, Command, Entry, Error, Interruption, KeySet, Kind, Message, Open, Reason,
    Reply, Slot,
};

/// A longer or empty key is absent, and cannot be created.
const MAX_KEY_BYTES: usize = 1 << 10;

/// Reads a stored entry, with or without its value.
type ReadEntry = fn(&mut dyn Rows, &Bytes) -> Result<Option<Entry>, Interruption>;

impl Database<'_> {
    /// Computes the reply, and leaves the changes in the slots.
    pub(super) fn evaluate(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Failure> {
        if !command.accepts(args.len()) {
            return Err(Error::arity(command.name).into());
        }
        self.load_keys(command, args, budget)?;
        let reply = match (command.action, command.keys(args).next()) {
            (Action::OneKey(handler) | Action::Stream(handler), Some(key)) => {
                self.call(budget, |slots| handler(&mut slots.open(key), args))?
            }
            (Action::Split(handler, combine), Some(_)) => {
                let step = command.key_positions.step.into();
                self.call(budget, |slots| run_split(slots, handler, combine, step, args))?
            }
            (
                Action::Gathered(handler) | Action::OneKeyOnly(handler) | Action::Blocking(handler),
                _,
            ) => self.call(budget, |slots| handler(slots, args))?,
            (Action::Sort, _) => self.sort(command, args, budget)?,
            _ => self.run_without_keys(command, args, budget)?,
        };
        for key in self.slots.created() {
            check_key(key)?;
        }
        if command.is_write() {
            for key in self.slots.oversized() {
                self.call(budget, |slots| {
                    stored::move_to_pages(&mut slots.open(&key)).map(|()| Reply::OK)
                })?;
            }
        }
        Ok(reply)
    }

    /// Runs a handler on the slots.
    pub(super) fn call(
        &mut self,
        budget: &mut Budget,
        handler: impl FnOnce(&mut KeySet<'_>) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        self.slots.within(budget, |slots| handler(&mut Open::paged(slots, &mut self.store)))
    }

    fn run_without_keys(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Failure> {
        match command.name {
            "publish" | "spublish" => {
                let is_sharded = command.name == "spublish";
                let message = Message::new(args[1].clone(), args[2].clone(), is_sharded);
                let subscribers = self.store.rows.subscribers(&message);
                self.publish(message);
                Ok(Reply::count(subscribers))
            }
            "keys" | "scan" | "dbsize" | "randomkey" => self.inspect(command, args, budget),
            "flushdb" => self.flush(command, budget),
            "time" => Ok(run::time(self.settings.context.now_ms)),
            _ => Ok(run::without_keys(command, args)),
        }
    }

    /// `SORT` finds further keys while it runs.
    fn sort(
        &mut self,
        command: &Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Failure> {
        let sort = Sort::parse(args, command.is_write())?;
        let memory_before = self.memory_bytes;
        let values = sort.select(self.slots.is_in_script, budget, &mut |key, budget, read| {
            let mut slot = self.load(key, budget)?;
            if slot.entry().is_none() {
                self.announce_miss(key);
                budget.fit::<u8>(self.memory_bytes - memory_before)?;
            }
            *slot.budget() = *budget;
            let result = read(&mut Open::paged(&mut slot, &mut self.store));
            *budget = *slot.budget();
            Ok(result?)
        })?;
        Ok(self.call(budget, |slots| sort.finish(slots, values))?)
    }

    fn load_keys(
        &mut self,
        command: &Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<(), Interruption> {
        // A consumer group goes with its stream, so a reader of the group gets the type error.
        let reads_group = || command.is_write() && command.source_kind() == Kind::Stream;
        let skips_other_types = self.settings.is_resumed && !reads_group();
        let sources = if skips_other_types { command.sources(args).count() } else { 0 };
        let read: ReadEntry = if command.has(Attribute::IgnoresValues) {
            |rows, key| rows.get_metadata(key)
        } else {
            |rows, key| rows.get(key)
        };
        for (index, key) in command.keys(args).enumerate() {
            let mut slot = self.load_with(read, key, budget)?;
            if index < sources && slot.get(command.source_kind()).is_err() {
                slot = Slot::new(None, *slot.context());
            }
            if command.has(Attribute::NeedsIdleTime) {
                slot.idle_seconds = self.store.rows.idle_seconds(key);
            }
            if self.settings.notes_reads && command.is_read() && self.reads.insert(key.clone()) {
                self.memory_bytes += super::MEMORY_PER_EFFECT + key.len();
            }
            budget.spend_bytes(if command.is_fast { 0 } else { slot.size() })?;
            budget.fit::<(Bytes, Slot)>(index)?;
            self.slots.push(key.clone(), slot);
        }
        self.slots.sort();
        if self.settings.measures_growth {
            self.growth.loaded_bytes = self.slots.data_bytes();
        }
        Ok(())
    }

    pub(super) fn load(&mut self, key: &Bytes, budget: &mut Budget) -> Result<Slot, Interruption> {
        self.load_with(|rows, key| rows.get(key), key, budget)
    }

    /// Every key that a command sees comes from here.
    fn load_with(
        &mut self,
        read: ReadEntry,
        key: &Bytes,
        budget: &mut Budget,
    ) -> Result<Slot, Interruption> {
        budget.spend(STEPS_PER_KEY)?;
        let entry = match self.writes.get(key) {
            Some(entry) => entry.clone(),
            None if check_key(key).is_err() => None,
            None => read(&mut *self.store.rows, key)?,
        };
        let mut context = self.next_context();
        context.max_value_bytes = context.max_value_bytes.saturating_sub(key.len());
        Ok(Slot::new(entry, context))
    }
}

/// Runs a command such as `MSET` on each key in turn. A key has `step` arguments.
fn run_split(
    slots: &mut KeySet<'_>,
    handler: Handler,
    combine: Combine,
    step: usize,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let mut sum = 0;
    let mut elements = Vec::new();
    // The argument before a key takes the place of the name, which these handlers ignore.
    for part in args.windows(1 + step).step_by(step) {
        match handler(&mut slots.open(&part[1]), part)? {
            Reply::Integer(count) => sum += count,
            Reply::Array(items) => elements.extend(items),
            _ => {}
        }
    }
    Ok(match combine {
        Combine::Sum => Reply::Integer(sum),
        Combine::Ok => Reply::OK,
        Combine::Elements => Reply::Array(elements),
    })
}

pub(super) fn check_key(key: &[u8]) -> Result<(), Error> {
    let error = match key.len() {
        0 => Error::fixed("ERR the key is empty; a key must have at least one byte"),
        bytes if bytes > MAX_KEY_BYTES => Error::new(format!(
            "ERR the key has {bytes} bytes, but at most {MAX_KEY_BYTES} are allowed; use a \
             shorter key, such as a hash of this one"
        )),
        _ => return Ok(()),
    };
    Err(error.with_reason(Reason::KeySize))
}
