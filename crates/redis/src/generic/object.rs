//! `OBJECT`. Values are not stored as in Redis, so these name the nearest equivalent.

use bytes::Bytes;

use crate::collections::Collection;
use crate::number::parse_integer;
use crate::table::{Action, Command, Keys};
use crate::{Entry, Error, Key, Kind, Reply};

const KEY: Keys = Keys::range(2, 2, 1);
/// Redis keeps a string of up to this length within its object.
const MAX_EMBEDDED_BYTES: usize = 44;

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("object", -2, Action::FrontEnd, "Inspects how a key is stored."),
    Command::read("object|encoding", 3, encoding, "Returns the encoding of a value.")
        .on(KEY)
        .differs("Redis's name for a compact collection, or for a large one if it has pages."),
    Command::read("object|idletime", 3, idle_time, "Returns the seconds since a key was used.")
        .on(KEY)
        .fast()
        .differs("A rough estimate in a database with eviction, and otherwise 0."),
    Command::read("object|freq", 3, frequency, "Fails, because no policy counts accesses.")
        .on(KEY)
        .fast(),
    Command::read("object|refcount", 3, references, "Returns 1 for an existing key.")
        .on(KEY)
        .fast(),
    Command::new("object|help", 2, Action::Help, "Lists the subcommands."),
];

fn encoding(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let Some(entry) = slot.entry() else { return Ok(Reply::Null) };
    let is_compact = entry.extent.is_none();
    Ok(Reply::bulk(match entry.kind {
        Kind::String if is_compact && parse_integer(&entry.bytes).is_ok() => "int",
        Kind::String if is_compact && entry.bytes.len() <= MAX_EMBEDDED_BYTES => "embstr",
        Kind::String => "raw",
        Kind::Stream => "stream",
        Kind::Set if is_compact && has_only_integers(entry) => "intset",
        _ if is_compact => "listpack",
        Kind::List => "quicklist",
        Kind::SortedSet => "skiplist",
        Kind::Hash | Kind::Set => "hashtable",
    }))
}

fn has_only_integers(entry: &Entry) -> bool {
    let Ok(Collection::Set(members)) = Collection::decode(entry.kind, &entry.bytes) else {
        return false;
    };
    members.iter().all(|member| parse_integer(member).is_ok())
}

fn idle_time(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(slot.entry().map_or(Reply::Null, |_| Reply::Integer(slot.idle_seconds.into())))
}

fn frequency(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    match slot.entry() {
        Some(_) => Err(Error::fixed(
            "ERR An LFU maxmemory policy is not selected, and Kvorum has none; see kvctl hotkeys",
        )),
        None => Ok(Reply::Null),
    }
}

fn references(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(slot.entry().map_or(Reply::Null, |_| Reply::Integer(1)))
}
