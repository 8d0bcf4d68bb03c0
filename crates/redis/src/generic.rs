//! Commands on keys of any type.

pub(crate) mod dump;
pub(crate) mod expiry;
pub(crate) mod object;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::number::parse_integer;
use crate::paged::{Root, flat_bytes};
use crate::strings::stored;
use crate::table::{Combine, Command, Keys};
use crate::{Error, Key, KeySet, Kind, Reply};

const DATABASES: u8 = 16;
const EACH_KEY: &str =
    "With placement `key`, atomic for each key: an error may leave some deleted.";
const NO_SNAPSHOT: &str = "With placement `key`, each key is read separately.";
const COPY_THEN_DELETE: &str = "With placement `key`, a copy, and then a delete if the source is \
                                unchanged, so both keys exist for a moment.";

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("del", -2, del, "Deletes keys.")
        .split(Keys::ALL, Combine::Sum)
        .frees_space()
        .fast()
        .differs(EACH_KEY),
    Command::write("unlink", -2, del, "Deletes keys, like DEL.")
        .split(Keys::ALL, Combine::Sum)
        .frees_space()
        .fast()
        .differs(EACH_KEY),
    Command::read("exists", -2, exists, "Counts the given keys that exist.")
        .split(Keys::ALL, Combine::Sum)
        .fast()
        .differs(NO_SNAPSHOT),
    Command::read(
        "touch",
        -2,
        exists,
        "Counts the given keys that exist, and delays their eviction.",
    )
    .split(Keys::ALL, Combine::Sum)
    .fast()
    .differs(NO_SNAPSHOT),
    Command::read("type", 2, type_of, "Returns the type of a key.").fast(),
    Command::gathered_write("rename", 3, Keys::TWO, rename, "Renames a key.")
        .differs(COPY_THEN_DELETE),
    Command::gathered_write(
        "renamenx",
        3,
        Keys::TWO,
        renamenx,
        "Renames a key unless the new name exists.",
    )
    .differs(COPY_THEN_DELETE),
    Command::gathered_write("copy", -3, Keys::TWO, copy, "Copies a key with its expiry.")
        .differs("With placement `key`, or into another database, a read and then a write."),
    Command::read("memory|usage", -3, memory_usage, "Returns the size of a key.")
        .on(Keys::range(2, 2, 1))
        .fast()
        .differs("The bytes of the key and its encoded value, without overhead or replicas."),
];

fn del(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Integer(slot.delete().into()))
}

/// A key counts as often as it is named.
fn exists(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(slot.entry().map_or(0, |_| args.len() - 1)))
}

fn type_of(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Status(slot.entry().map_or("none", |entry| entry.kind.name()).into()))
}

fn rename(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let entry = slots.get(&args[1]).entry().cloned().ok_or(Error::NO_SUCH_KEY)?;
    if args[1] != args[2] {
        slots.get(&args[2]).set(entry)?;
        stored::clear_cas(&mut slots.open(&args[2]))?;
        stored::detach_value(&mut slots.open(&args[2]))?;
        slots.get(&args[1]).delete();
    }
    Ok(Reply::OK)
}

fn renamenx(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if args[1..].iter().all(|key| slots.get(key).entry().is_some()) {
        return Ok(Reply::Integer(0));
    }
    rename(slots, args).map(|_| Reply::Integer(1))
}

#[derive(Default)]
pub(crate) struct CopyOptions {
    replaces: bool,
    database: Option<u8>,
}

impl CopyOptions {
    pub(crate) fn parse(args: &[Bytes]) -> Result<Self, Error> {
        let mut options = Self::default();
        let mut args = args.iter().skip(3);
        while let Some(option) = args.next() {
            if option.eq_ignore_ascii_case(b"replace") {
                options.replaces = true;
            } else if option.eq_ignore_ascii_case(b"db") {
                options.database = Some(parse_database(args.next().ok_or(Error::SYNTAX)?)?);
            } else {
                return Err(Error::SYNTAX);
            }
        }
        Ok(options)
    }

    /// Whether the destination is outside the database `number`.
    pub(crate) fn leaves(&self, number: u8) -> bool {
        self.database.is_some_and(|database| database != number)
    }
}

fn parse_database(text: &[u8]) -> Result<u8, Error> {
    let number = i32::try_from(parse_integer(text)?).map_err(|_| {
        Error::fixed("ERR value is out of range, value must between -2147483648 and 2147483647")
    })?;
    let database = u8::try_from(number).ok().filter(|database| *database < DATABASES);
    database.ok_or(Error::fixed("ERR DB index is out of range"))
}

fn copy(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if slots.database.is_none() && args[3..].iter().any(|arg| arg.eq_ignore_ascii_case(b"db")) {
        return Err(Error::fixed("ERR a script cannot use COPY with DB; it has only one key"));
    }
    let options = CopyOptions::parse(args)?;
    if slots.database.is_some_and(|number| options.leaves(number)) {
        return Err(Error::fixed("ERR a script cannot COPY into another database"));
    }
    if args[1] == args[2] {
        return Err(Error::fixed("ERR source and destination objects are the same"));
    }
    let entry = slots.source(&args[1]).entry().cloned();
    let destination = slots.get(&args[2]);
    let Some(entry) = entry.filter(|_| options.replaces || destination.entry().is_none()) else {
        return Ok(Reply::Integer(0));
    };
    destination.set(entry)?;
    match destination.entry().filter(|entry| entry.extent.is_some()).map(|entry| entry.kind) {
        Some(Kind::String) => stored::copy(slots, &args[1], &args[2])?,
        Some(_) => Root::copy(slots, &args[1], &args[2])?,
        None => {}
    }
    Ok(Reply::Integer(1))
}

fn memory_usage(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    for option in args[3..].chunks(2) {
        match option {
            [name, count]
                if name.eq_ignore_ascii_case(b"samples") && parse_integer(count)? >= 0 => {}
            _ => return Err(Error::SYNTAX),
        }
    }
    let size = |entry| Reply::count(args[2].len() + flat_bytes(entry) as usize);
    Ok(slot.entry().map_or(Reply::Null, size))
}
