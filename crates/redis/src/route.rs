//! Decides where a command runs, and plans the commands that have several keys.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::run::{MAX_REPLY_BYTES, reply_too_large, size_of_reply};
use crate::table::{Action, Combine, GatheredHandler};
use crate::{Budget, Command, Error, Open, Reply, Slot, Slots, Step};

/// Where a command runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Route {
    /// On this key alone, as a [`Step::Command`].
    Key(Bytes),
    /// On each of its keys separately.
    Split(Split),
    /// In the caller, on copies of its keys.
    Gather(Gather),
    /// Nowhere: this is the reply, which may be an error about the arguments.
    Reply(Reply),
    /// Nowhere, because the command is not supported, or [needs a journal](Command::needs_journal).
    Refused(Error),
    /// In the caller, which recognises it by its [`name`](Command::name).
    FrontEnd,
}

impl Command {
    /// Decides where the command runs. `args` are those that it was [resolved](Self::resolve) from.
    #[must_use]
    pub fn route(&'static self, args: &[Bytes]) -> Route {
        if !self.accepts(args.len()) {
            return Route::Reply(Error::arity(self.name).into());
        }
        // Only the caller knows the databases.
        if self.name == "copy" && args[3..].iter().any(|arg| arg.eq_ignore_ascii_case(b"db")) {
            return Route::FrontEnd;
        }
        if let Some(key) = self.only_key(args).filter(|_| self.is_data_command()) {
            return Route::Key(key.clone());
        }
        let has_keys = self.keys(args).next().is_some();
        match self.action {
            Action::Split(_, combine) if has_keys => Route::Split(Split::new(self, combine, args)),
            Action::Gathered(handler) if has_keys => {
                Route::Gather(Gather::new(self, handler, args))
            }
            Action::OneKeyOnly(_) if has_keys => Route::Refused(self.refusal_without_journal()),
            Action::Blocking(_) | Action::Sort | Action::Stream(_) => {
                Route::Refused(self.refusal_without_journal())
            }
            // The arguments are malformed, and the handler knows how to say so.
            Action::Gathered(handler) | Action::OneKeyOnly(handler) => {
                Route::Reply(handler(&mut Open::flat(&mut Slots::new(Vec::new())), args).into())
            }
            Action::OneKey(_) | Action::Split(..) => Route::Reply(Error::arity(self.name).into()),
            Action::Constant(handler) => Route::Reply(handler(args).into()),
            Action::Help => Route::Reply(self.help()),
            Action::FrontEnd | Action::Unsupported(_) => {
                self.unsupported().map_or(Route::FrontEnd, Route::Refused)
            }
        }
    }
}

/// A command such as `MGET` or `DEL`, as one command for each key.
#[derive(Clone, Debug)]
pub struct Split {
    parts: Vec<(Bytes, Step)>,
    /// For each key among the arguments, its part.
    origins: Vec<usize>,
    combine: Combine,
}

impl Split {
    fn new(command: &'static Command, combine: Combine, args: &[Bytes]) -> Self {
        let mut indexes = BTreeMap::new();
        let mut parts: Vec<Vec<Bytes>> = Vec::new();
        let mut origins = Vec::new();
        for of_key in args[1..].chunks(command.key_positions.step.into()) {
            let index = *indexes.entry(&of_key[0]).or_insert(parts.len());
            if index == parts.len() {
                parts.push(vec![args[0].clone()]);
            }
            parts[index].extend_from_slice(of_key);
            origins.push(index);
        }
        let parts = parts.into_iter().map(|args| (args[1].clone(), Step::Command(command, args)));
        Self { parts: parts.collect(), origins, combine }
    }

    /// Each distinct key, and what to run on it. The parts are independent.
    #[must_use]
    pub fn parts(&self) -> &[(Bytes, Step)] {
        &self.parts
    }

    /// The command's reply, from those of its parts in their order. The first error wins.
    #[must_use]
    pub fn combine(&self, replies: Vec<Reply>) -> Reply {
        let mut sum = 0_i64;
        let mut arrays = Vec::new();
        for reply in replies {
            match reply {
                Reply::Error(_) => return reply,
                Reply::Integer(count) => sum = sum.saturating_add(count),
                Reply::Array(elements) => arrays.push(elements.into_iter()),
                _ => {}
            }
        }
        let next = |&part: &usize| arrays.get_mut(part).and_then(Iterator::next);
        let elements = self.origins.iter().map(next).map(|it| it.unwrap_or(Reply::Null));
        match self.combine {
            Combine::Sum => Reply::Integer(sum),
            Combine::Ok => Reply::OK,
            Combine::Elements => bounded(Reply::Array(elements.collect())),
        }
    }
}

/// A command such as `RENAME` or `SUNION`, which needs the values of several keys at once.
#[derive(Clone, Debug)]
pub struct Gather {
    command: &'static Command,
    handler: GatheredHandler,
    args: Vec<Bytes>,
    keys: Vec<Bytes>,
}

impl Gather {
    fn new(command: &'static Command, handler: GatheredHandler, args: &[Bytes]) -> Self {
        let mut keys: Vec<_> = command.keys(args).cloned().collect();
        keys.sort_unstable();
        keys.dedup();
        Self { command, handler, args: args.to_vec(), keys }
    }

    /// The distinct keys to read, including a destination.
    #[must_use]
    pub fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    /// Runs the command on a slot for each of [`keys`](Self::keys), within [`Budget::FULL`].
    ///
    /// Returns the reply, and the writes with the indexes of their keys. Apply them in this order,
    /// each only if its key is still as it was read: a value is stored under its new name before
    /// the old one is deleted, so that a failure in between loses nothing.
    #[must_use]
    pub fn evaluate(&self, slots: Vec<Slot>) -> (Reply, Vec<(usize, Step)>) {
        let mut budget = Budget::FULL;
        self.evaluate_within(slots, &mut budget)
    }

    /// Like [`evaluate`](Self::evaluate), within `budget`. Beyond that, the reply is an error.
    pub fn evaluate_within(
        &self,
        slots: Vec<Slot>,
        budget: &mut Budget,
    ) -> (Reply, Vec<(usize, Step)>) {
        let mut slots = Slots::new(self.keys.iter().cloned().zip(slots).collect());
        // A key is read once, but processed as often as it is named.
        let mut keys = self.command.keys(&self.args);
        let paid = keys.try_for_each(|key| budget.spend_bytes(slots.get(key).size()));
        let handler = |slots: &mut Slots| (self.handler)(&mut Open::flat(slots), &self.args);
        let result = paid.map_err(Error::from).and_then(|()| slots.within(budget, handler));
        let Ok(reply) = result else { return (result.into(), Vec::new()) };
        let slots = slots.drain().map(|(_, slot)| slot);
        let changed = slots.enumerate().filter(|(_, slot)| slot.is_changed());
        let mut writes: Vec<_> = changed
            .map(|(index, slot)| (index, slot.into_entry().map_or(Step::Delete, Step::Store)))
            .collect();
        writes.sort_by_key(|(_, step)| matches!(step, Step::Delete));
        (bounded(reply), writes)
    }
}

fn bounded(reply: Reply) -> Reply {
    if size_of_reply(&reply) > MAX_REPLY_BYTES { reply_too_large() } else { reply }
}
