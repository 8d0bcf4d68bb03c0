//! The table of all commands of Redis 7.2, supported or not, and lookup by name.

mod attributes;
mod builder;
mod command;
mod front_end;
mod introspection;
mod journal;
mod keys;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
mod unsupported;

use std::sync::LazyLock;

use bytes::Bytes;

pub use attributes::Attribute;
pub(crate) use command::{Action, Combine, GatheredHandler, Handler};
pub use command::{Command, Group};
pub(crate) use front_end::help;
pub(crate) use introspection::map;
pub use journal::Blocking;
pub(crate) use keys::Keys;
pub use unsupported::NO_PUB_SUB;

use crate::{Error, Reason, collections, generic, hyperloglog, strings};

/// The supported commands.
const GROUPS: &[(Group, &[Command])] = &[
    (Group::String, strings::COMMANDS),
    (Group::Bitmap, strings::bitmaps::COMMANDS),
    (Group::Generic, generic::COMMANDS),
    (Group::Generic, generic::object::COMMANDS),
    (Group::Generic, generic::expiry::COMMANDS),
    (Group::Generic, generic::dump::COMMANDS),
    (Group::Generic, front_end::KEYSPACE),
    (Group::Generic, collections::SORTING),
    (Group::Hash, collections::HASHES),
    (Group::List, collections::LISTS),
    (Group::Set, collections::SETS),
    (Group::SortedSet, collections::SORTED_SETS),
    (Group::Transactions, front_end::TRANSACTIONS),
    (Group::Scripting, front_end::SCRIPTING),
    (Group::Connection, front_end::CONNECTION),
    (Group::Server, front_end::SERVER),
    (Group::Server, introspection::COMMANDS),
    (Group::PubSub, front_end::PUB_SUB),
    (Group::Stream, collections::streams::COMMANDS),
    (Group::Geo, collections::GEO),
    (Group::HyperLogLog, hyperloglog::COMMANDS),
];

/// About three buckets per command, so that most lookups probe once.
const BUCKETS: usize = 1024;
/// How much of a client's input an error repeats.
const MAX_QUOTED_BYTES: usize = 128;

static TABLE: LazyLock<Table> = LazyLock::new(Table::new);

impl Command {
    /// Finds the command or subcommand of a request, and checks the number of arguments. It may be
    /// [unsupported](Self::unsupported).
    ///
    /// # Errors
    /// The name is unknown, or the number of arguments is wrong.
    pub fn resolve(args: &[Bytes]) -> Result<&'static Self, Error> {
        let command = Self::identify(args)?;
        match command.accepts(args.len()) {
            true => Ok(command),
            false => Err(Error::arity(command.name)),
        }
    }

    /// The command with this name, in any case. A subcommand is written as `client|list`.
    #[must_use]
    pub fn find(name: &[u8]) -> Option<&'static Self> {
        TABLE.find(name.iter())
    }

    /// All commands and subcommands, in the order of their [`index`](Self::index).
    #[must_use]
    pub fn all() -> &'static [Self] {
        &TABLE.commands
    }

    /// Like [`resolve`](Self::resolve), with any number of arguments.
    pub(crate) fn identify(args: &[Bytes]) -> Result<&'static Self, Error> {
        let command = args.first().and_then(|name| Self::find(name));
        let command = command.filter(|it| !it.is_subcommand).ok_or_else(|| unknown(args))?;
        let Some(name) = args.get(1).filter(|_| command.has_subcommands) else {
            return Ok(command);
        };
        TABLE.find(command.name.as_bytes().iter().chain(b"|").chain(name)).ok_or_else(|| {
            // Client libraries try this on each connection, and Redis 7.2 refuses it too.
            let is_probe =
                command.name == "client" && name.eq_ignore_ascii_case(b"maint_notifications");
            let (name, parent) = (quoted(name, MAX_QUOTED_BYTES), command.name.to_uppercase());
            Error::new(format!("ERR unknown subcommand '{name}'. Try {parent} HELP."))
                .with_reason((!is_probe).then_some(Reason::UnsupportedCommand))
        })
    }

    /// The subcommands that share this command's base name.
    pub(crate) fn subcommands(&self) -> impl Iterator<Item = &'static Self> {
        let base_name = self.base_name();
        Self::all().iter().filter(move |it| it.is_subcommand && it.base_name() == base_name)
    }
}

/// A hash table with linear probing, which ignores case without copying the name.
struct Table {
    commands: Vec<Command>,
    buckets: [Option<u16>; BUCKETS],
    longest_name: usize,
}

impl Table {
    fn new() -> Self {
        let supported = GROUPS.iter().flat_map(|&(group, commands)| {
            commands.iter().map(move |command| command.in_group(group))
        });
        let mut commands: Vec<_> = supported.chain(unsupported::commands()).collect();
        assert!(commands.len() < BUCKETS / 2, "the table has free buckets");
        attributes::assign(&mut commands);
        let parents: Vec<_> =
            commands.iter().filter_map(|it| Some(it.name.split_once('|')?.0)).collect();
        let mut buckets = [None; BUCKETS];
        for (index, command) in (0..).zip(&mut commands) {
            command.index = index;
            command.is_subcommand = command.name.contains('|');
            command.has_subcommands = parents.contains(&command.name);
            let mut bucket = bucket_of(command.name.as_bytes().iter());
            while buckets[bucket].is_some() {
                bucket = (bucket + 1) % BUCKETS;
            }
            buckets[bucket] = Some(index);
        }
        let longest_name = commands.iter().map(|it| it.name.len()).max().unwrap_or(0);
        Self { commands, buckets, longest_name }
    }

    fn find<'a>(&self, name: impl Iterator<Item = &'a u8> + Clone) -> Option<&Command> {
        let mut bucket = bucket_of(name.clone().take(self.longest_name));
        loop {
            let command = &self.commands[usize::from(self.buckets[bucket]?)];
            if name.clone().map(u8::to_ascii_lowercase).eq(command.name.bytes()) {
                return Some(command);
            }
            bucket = (bucket + 1) % BUCKETS;
        }
    }
}

/// FNV-1a, with the bit that distinguishes upper from lower case always set.
fn bucket_of<'a>(name: impl Iterator<Item = &'a u8>) -> usize {
    let mix = |hash: u32, byte: &u8| (hash ^ u32::from(byte | 0x20)).wrapping_mul(0x0100_0193);
    (name.fold(0x811c_9dc5, mix) >> 8) as usize % BUCKETS
}

fn unknown(args: &[Bytes]) -> Error {
    let name = args.first().map_or_default(|name| quoted(name, MAX_QUOTED_BYTES));
    let mut rest = String::new();
    for arg in args.iter().skip(1) {
        if rest.len() >= MAX_QUOTED_BYTES {
            break;
        }
        rest += &format!("'{}' ", quoted(arg, MAX_QUOTED_BYTES - rest.len()));
    }
    Error::new(format!("ERR unknown command '{name}', with args beginning with: {rest}"))
        .with_reason(Reason::UnsupportedCommand)
}

/// The start of an argument, for an error. Like Redis, it stops at a zero byte.
pub(crate) fn quoted(arg: &[u8], max_bytes: usize) -> String {
    let length = arg.iter().take(max_bytes).take_while(|&&byte| byte != 0).count();
    String::from_utf8_lossy(&arg[..length]).into_owned()
}
