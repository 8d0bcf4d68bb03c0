//! Runs one command on one key, within a budget: for programs, and for scripts.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::table::{Action, GatheredHandler};
use crate::{
    Attribute, Budget, Command, Error, Exhausted, Open, Reason, Reply, Route, Slot, Slots,
};

/// The size at which a reply is refused. Its strings share memory until it is encoded.
pub(crate) const MAX_REPLY_BYTES: usize = 256 << 20;
/// The cost of a command besides its bytes.
const STEPS_PER_COMMAND: u64 = 20;
/// What each argument and each element of a reply counts besides its contents.
const BYTES_PER_ELEMENT: usize = 64;
/// What a command needs to sort an argument, and to insert it or reply to it.
const MEMORY_PER_ARGUMENT: usize = 128;

/// Why a script or a transaction cannot go on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Interruption {
    /// The command touches this key, which is out of reach.
    OtherKey(Bytes),
    /// The budget is used up.
    Exhausted,
    /// The stored keys cannot be read now. Start over once they can.
    Unavailable,
}

impl From<Exhausted> for Interruption {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

/// Why a command has no result.
#[derive(Debug)]
pub(crate) enum Failure {
    Error(Error),
    Interrupted(Interruption),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl<T: Into<Interruption>> From<T> for Failure {
    fn from(interruption: T) -> Self {
        Self::Interrupted(interruption.into())
    }
}

/// Runs a command for a script whose one key, if it has any yet, is in `slot`. A command that fails
/// is an error reply, which the script may catch.
///
/// # Errors
/// The script must stop. The command has changed nothing.
pub fn call_from_script(
    key: Option<&[u8]>,
    slot: &mut Slot,
    args: &[Bytes],
    is_read_only: bool,
    budget: &mut Budget,
) -> Result<Reply, Interruption> {
    let command = match script_command(args, is_read_only) {
        Ok(command) if command.is_database_command() => {
            return Ok(command.refusal_without_journal().into());
        }
        Ok(command) => command,
        Err(error) => return Ok(error.into()),
    };
    if let Some(other) = command.keys(args).find(|other| key != Some(other)) {
        return Err(Interruption::OtherKey(other.clone()));
    }
    if command.name == "time" {
        return Ok(time(slot.context().now_ms));
    }
    Ok(run(command, slot, args, budget)?)
}

pub(crate) fn time(now_ms: u64) -> Reply {
    let parts = [now_ms / 1000, now_ms % 1000 * 1000];
    Reply::Array(parts.map(|part| Reply::bulk(part.to_string())).into())
}

pub(crate) fn script_command(
    args: &[Bytes],
    is_read_only: bool,
) -> Result<&'static Command, Error> {
    let refuse = |text| Err(Error::fixed(text));
    let unsupported = |text| Err(Error::fixed(text).with_reason(Reason::UnsupportedInScript));
    if args.is_empty() {
        return refuse("ERR Please specify at least one argument for this redis lib call");
    }
    let Ok(command) = Command::identify(args) else {
        return unsupported("ERR Unknown Redis command called from script");
    };
    if let Some(error) = command.unsupported() {
        Err(error)
    } else if !command.accepts(args.len()) {
        refuse("ERR Wrong number of args calling Redis command from script")
    } else if !command.is_allowed_in_script() {
        if command.has(Attribute::NeverInScript) {
            unsupported("ERR This Redis command is not allowed from script")
        } else {
            let text = format!(
                "ERR Kvorum cannot run {} in a script, although Redis can; send it as a command \
                 of its own",
                command.title()
            );
            Err(Error::new(text).with_reason(Reason::UnsupportedInScript))
        }
    } else if is_read_only && command.is_write() {
        refuse("ERR Write commands are not allowed from read-only scripts.")
    } else {
        Ok(command)
    }
}

/// Runs a command whose keys are all the key of `slot`.
pub(crate) fn run(
    command: &'static Command,
    slot: &mut Slot,
    args: &[Bytes],
    budget: &mut Budget,
) -> Result<Reply, Exhausted> {
    let stored = if command.is_fast { 0 } else { slot.size() };
    pay_for_arguments(args, budget)?;
    budget.spend_bytes(stored.saturating_mul(command.keys(args).count()))?;
    if !command.accepts(args.len()) {
        return Ok(Error::arity(command.name).into());
    }
    *slot.budget() = *budget;
    let reply = match (command.action, command.only_key(args)) {
        (Action::OneKey(handler) | Action::Split(handler, _), Some(_)) => {
            handler(&mut Open::flat(slot), args).into()
        }
        (Action::Gathered(handler) | Action::OneKeyOnly(handler), Some(key)) => {
            run_gathered(handler, key, slot, args)
        }
        _ => without_keys(command, args),
    };
    *budget = *slot.budget();
    budget.spend(0)?;
    let size = size_of_reply(&reply);
    budget.settle_bytes(size);
    Ok(if size > MAX_REPLY_BYTES { reply_too_large() } else { reply })
}

pub(crate) fn pay_for_arguments(args: &[Bytes], budget: &mut Budget) -> Result<(), Exhausted> {
    budget.spend(STEPS_PER_COMMAND)?;
    budget.fit::<[u8; MEMORY_PER_ARGUMENT]>(args.len())?;
    budget.spend_bytes(args.iter().map(|arg| arg.len() + BYTES_PER_ELEMENT).sum())
}

/// The reply to a command that is constant, malformed or misplaced.
pub(crate) fn without_keys(command: &'static Command, args: &[Bytes]) -> Reply {
    match command.route(args) {
        Route::Reply(reply) => reply,
        Route::Refused(error) => error.into(),
        _ => Error::new(format!("ERR {} cannot run on one key", command.title())).into(),
    }
}

fn run_gathered(handler: GatheredHandler, key: &Bytes, slot: &mut Slot, args: &[Bytes]) -> Reply {
    let mut slots = Slots::new(vec![(key.clone(), slot.clone())]);
    let result = handler(&mut Open::flat(&mut slots), args);
    match result {
        Ok(_) => std::mem::swap(slot, slots.get(key)),
        Err(_) => *slot.budget() = *slots.get(key).budget(),
    }
    result.into()
}

/// An upper bound on the encoded size of a reply, and a measure of the work to build it.
pub(crate) fn size_of_reply(reply: &Reply) -> usize {
    let contents = match reply {
        Reply::Status(text) => text.len(),
        Reply::Error(error) => error.as_str().len(),
        Reply::Bulk(bytes) | Reply::Text(bytes) => bytes.len(),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            items.iter().map(size_of_reply).fold(0, usize::saturating_add)
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::NestedMap(pairs) => {
            let items = pairs.iter().flat_map(|(first, second)| [first, second]);
            items.map(size_of_reply).fold(0, usize::saturating_add)
        }
        Reply::Integer(_)
        | Reply::Null
        | Reply::NullArray
        | Reply::Double(_)
        | Reply::Coordinate(_)
        | Reply::Bool(_) => 0,
    };
    contents.saturating_add(BYTES_PER_ELEMENT)
}

pub(crate) fn reply_too_large() -> Reply {
    let limit = MAX_REPLY_BYTES >> 20;
    Error::new(format!("ERR the reply would exceed {limit} MiB; ask for less at a time"))
        .with_reason(Reason::ReplySize)
        .into()
}
