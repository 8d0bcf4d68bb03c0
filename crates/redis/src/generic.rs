//! Commands on keys of any type.

pub(crate) mod expiry;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::number::parse_integer;
use crate::table::{Combine, Command, Keys};
use crate::{Error, Reply, Slot, Slots};

const EACH_KEY: &str = "Atomic for each key. After an error, some keys may have been deleted.";
const NO_SNAPSHOT: &str = "Each key is read separately.";
const COPY_THEN_DELETE: &str = "A copy, and then a delete if the source is unchanged. Both keys \
                                exist for a moment.";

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
    Command::read("touch", -2, exists, "Counts the given keys that exist, like EXISTS.")
        .split(Keys::ALL, Combine::Sum)
        .fast()
        .differs("Records no access, because nothing is evicted."),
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
    Command::gathered_write("copy", -3, Keys::TWO, copy, "Copies a key with its expiry."),
    Command::read("memory|usage", -3, memory_usage, "Returns the size of a key.")
        .on(Keys::range(2, 2, 1))
        .fast()
        .differs("The bytes of the key and its encoded value, without overhead or replicas."),
];

fn del(slot: &mut Slot, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Integer(slot.delete().into()))
}

/// A key counts as often as it is named.
fn exists(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(slot.entry().map_or(0, |_| args.len() - 1)))
}

fn type_of(slot: &mut Slot, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Status(slot.entry().map_or("none", |entry| entry.kind.name()).into()))
}

fn rename(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    let entry = slots.get(&args[1]).entry().cloned().ok_or(Error::NO_SUCH_KEY)?;
    if args[1] != args[2] {
        slots.get(&args[2]).set(entry)?;
        slots.get(&args[1]).delete();
    }
    Ok(Reply::OK)
}

fn renamenx(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    if args[1..].iter().all(|key| slots.get(key).entry().is_some()) {
        return Ok(Reply::Integer(0));
    }
    rename(slots, args).map(|_| Reply::Integer(1))
}

fn copy(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    let mut replaces = false;
    for option in &args[3..] {
        if option.eq_ignore_ascii_case(b"replace") {
            replaces = true;
        } else if option.eq_ignore_ascii_case(b"db") {
            return Err(Error::fixed("ERR a script cannot use COPY with DB; it has only one key"));
        } else {
            return Err(Error::SYNTAX);
        }
    }
    if args[1] == args[2] {
        return Err(Error::fixed("ERR source and destination objects are the same"));
    }
    let entry = slots.get(&args[1]).entry().cloned();
    let destination = slots.get(&args[2]);
    match entry.filter(|_| replaces || destination.entry().is_none()) {
        Some(entry) => destination.set(entry).map(|()| Reply::Integer(1)),
        None => Ok(Reply::Integer(0)),
    }
}

fn memory_usage(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    for option in args[3..].chunks(2) {
        match option {
            [name, count]
                if name.eq_ignore_ascii_case(b"samples") && parse_integer(count)? >= 0 => {}
            _ => return Err(Error::SYNTAX),
        }
    }
    Ok(slot.entry().map_or(Reply::Null, |entry| Reply::count(args[2].len() + entry.bytes.len())))
}
