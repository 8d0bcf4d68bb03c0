//! Streams and their consumer groups: the table of their commands.

mod claim;
mod entries;
mod groups;
mod id;
mod info;
mod part;
mod read;
mod record;
mod stream;
mod transfer;

pub use id::StreamId;
pub use part::StreamPart;
pub(crate) use read::Read;
pub(crate) use stream::Stream;

use bytes::Bytes;

use crate::number::parse_integer;
use crate::table::{Action, Command, Handler, Keys, help, quoted};
use crate::{Error, Reply};

const APPROXIMATE: &str = "`~` trims in steps of 100 entries or about 4 KiB, at other boundaries.";
const WATCHED: &str = "`WATCH` notices changes to groups too.";
const AFTER_SUBCOMMAND: Keys = Keys::range(2, 2, 1);

pub(crate) const COMMANDS: &[Command] = &[
    write("xack", -4, groups::xack, "Acknowledges pending entries.").frees_space(),
    write("xadd", -5, entries::xadd, "Appends an entry.").differs(APPROXIMATE),
    write("xautoclaim", -6, claim::xautoclaim, "Finds and takes over idle pending entries."),
    write("xclaim", -6, claim::xclaim, "Takes over pending entries."),
    write("xdel", -3, entries::xdel, "Removes entries.").frees_space(),
    Command::new("xgroup", -2, Action::FrontEnd, "Manages consumer groups."),
    manage("xgroup|create", -5, groups::create, "Creates a consumer group."),
    manage("xgroup|createconsumer", 5, groups::create_consumer, "Creates a consumer."),
    manage("xgroup|delconsumer", 5, groups::delete_consumer, "Removes a consumer.").frees_space(),
    manage("xgroup|destroy", 4, groups::destroy, "Removes a consumer group.").frees_space(),
    manage("xgroup|setid", -5, groups::set_id, "Sets the id after which a group reads on."),
    help("xgroup|help"),
    Command::new("xinfo", -2, Action::FrontEnd, "Inspects streams."),
    manage("xinfo|consumers", 4, info::consumers, "Describes the consumers of a group.")
        .reads()
        .differs("`inactive` equals `idle`, which can be up to a second too high."),
    manage("xinfo|groups", 3, info::groups, "Describes the consumer groups.").reads(),
    manage("xinfo|stream", -3, info::stream, "Describes a stream.")
        .reads()
        .differs("The sizes of the radix tree are estimates. `active-time` equals `seen-time`."),
    help("xinfo|help"),
    read("xlen", 2, entries::xlen, "Counts the entries."),
    read("xpending", -3, info::xpending, "Returns the pending entries of a group."),
    read("xrange", -4, entries::xrange, "Returns the entries between two ids."),
    Command::blocking_write("xread", -4, Keys::STREAMS, read::xread, "Waits for new entries.")
        .reads()
        .differs("After waiting, it returns all streams that have new entries."),
    Command::blocking_write("xreadgroup", -7, Keys::STREAMS, read::xread, "Reads for a group.")
        .differs(WATCHED),
    read("xrevrange", -4, entries::xrevrange, "Returns the entries between two ids, last first."),
    write("xsetid", -3, entries::xsetid, "Sets the last id.")
        .differs("The id may be below that of a deleted entry, as in Redis 7.0."),
    write("xtrim", -4, entries::xtrim, "Removes the oldest entries.")
        .frees_space()
        .differs(APPROXIMATE),
];

const fn write(name: &'static str, arity: i8, handler: Handler, summary: &'static str) -> Command {
    Command::new(name, arity, Action::Stream(handler), summary).on(Keys::ONE).writes()
}

const fn read(name: &'static str, arity: i8, handler: Handler, summary: &'static str) -> Command {
    write(name, arity, handler, summary).reads()
}

const fn manage(name: &'static str, arity: i8, handler: Handler, summary: &'static str) -> Command {
    write(name, arity, handler, summary).on(AFTER_SUBCOMMAND)
}

fn integer(number: u64) -> Reply {
    Reply::Integer(number.cast_signed())
}

/// Parses an integer, and takes a negative one for 0.
fn clamped(argument: &[u8]) -> Result<u64, Error> {
    Ok(parse_integer(argument)?.try_into().unwrap_or(0))
}

/// Parses an integer, and refuses a negative one with this error.
fn unsigned(argument: &[u8], error: &'static str) -> Result<u64, Error> {
    parse_integer(argument)?.try_into().map_err(|_| Error::fixed(error))
}

fn zero_is_all(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

/// An argument, for an error.
fn text(argument: &[u8]) -> String {
    quoted(argument, 1024)
}

fn no_key_or_group(key: &[u8], group: &[u8]) -> Error {
    Error::new(format!("NOGROUP No such key '{}' or consumer group '{}'", text(key), text(group)))
}

/// The error of `XGROUP` and `XINFO` for a missing group.
fn no_group(args: &[Bytes]) -> Error {
    let key = text(&args[2]);
    Error::new(format!("NOGROUP No such consumer group '{}' for key name '{key}'", text(&args[3])))
}

fn subcommand_syntax(args: &[Bytes]) -> Error {
    Error::new(format!(
        "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
        text(&args[1]),
        text(&args[0]).to_uppercase()
    ))
}
