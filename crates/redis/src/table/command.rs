//! One row of the command table.

use bytes::Bytes;

use super::Keys;
use crate::{Error, Key, KeySet, Reason, Reply};

/// Runs a command on its only key. `args[0]` is the command's name, and the arity is checked.
pub(crate) type Handler = fn(&mut Key<'_>, &[Bytes]) -> Result<Reply, Error>;
/// The same for several keys.
pub(crate) type GatheredHandler = fn(&mut KeySet<'_>, &[Bytes]) -> Result<Reply, Error>;

/// A family of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Group {
    /// Strings and counters.
    String,
    /// Bits of strings.
    Bitmap,
    /// Keys of any type, and their expiry.
    Generic,
    /// Hashes.
    Hash,
    /// Lists.
    List,
    /// Sets.
    Set,
    /// Sorted sets.
    SortedSet,
    /// `MULTI` and `WATCH`.
    Transactions,
    /// Scripts and functions.
    Scripting,
    /// The state of a connection.
    Connection,
    /// Administration and statistics.
    Server,
    /// Channels.
    PubSub,
    /// Streams.
    Stream,
    /// Geospatial indexes.
    Geo,
    /// Cardinality estimates.
    HyperLogLog,
    /// Redis Cluster.
    Cluster,
}

/// How a command is carried out.
#[derive(Clone, Copy)]
pub(crate) enum Action {
    OneKey(Handler),
    /// The handler gets the arguments of one key, which may be repeated.
    Split(Handler, Combine),
    Gathered(GatheredHandler),
    /// Needs a journal unless all keys are the same.
    OneKeyOnly(GatheredHandler),
    /// The handler tries once, and replies null if the client has to wait.
    Blocking(GatheredHandler),
    Sort,
    /// Has one key, but needs a journal.
    Stream(Handler),
    /// The reply depends on the arguments alone.
    Constant(fn(&[Bytes]) -> Result<Reply, Error>),
    Help,
    FrontEnd,
    Unsupported(&'static str),
}

/// How the replies of a split command become one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Combine {
    Sum,
    Ok,
    /// Arrays, whose elements return to the positions of their keys.
    Elements,
}

/// Whether a command on one key may run beside a connection's commands on other keys.
#[derive(Clone, Copy)]
pub(super) enum Order {
    Concurrent,
    ConcurrentIf(fn(&[Bytes]) -> bool),
    Barrier,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    None,
    Read,
    /// A write that never adds data.
    Remove,
    Write,
}

/// A command or a subcommand.
#[derive(Clone, Copy)]
pub struct Command {
    pub(crate) name: &'static str,
    /// The number of arguments with the name, or its negated minimum.
    pub(crate) arity: i8,
    pub(crate) key_positions: Keys,
    pub(crate) action: Action,
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes it into the manual"))]
    pub(crate) difference: Option<&'static str>,
    /// Whether the work is independent of the size of the stored value.
    pub(crate) is_fast: bool,
    pub(crate) is_subcommand: bool,
    pub(crate) has_subcommands: bool,
    pub(super) group: Group,
    pub(super) index: u16,
    /// A bit for each of its attributes.
    pub(super) attributes: u64,
    pub(super) summary: &'static str,
    pub(super) access: Access,
    pub(super) order: Order,
}

impl Command {
    /// The name in lower case. That of a subcommand has the form `client|list`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The name without a subcommand.
    #[must_use]
    pub fn base_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(base, _)| base)
    }

    /// The position in [`all`](Self::all), for arrays of counters. It may change between releases.
    #[must_use]
    pub fn index(&self) -> usize {
        self.index.into()
    }

    /// The family.
    #[must_use]
    pub fn group(&self) -> Group {
        self.group
    }

    /// What a supported command does, in one sentence.
    #[must_use]
    pub fn summary(&self) -> &'static str {
        self.summary
    }

    /// Whether it reads data, and changes none.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.access == Access::Read
    }

    /// Whether it may change data.
    #[must_use]
    pub fn is_write(&self) -> bool {
        matches!(self.access, Access::Remove | Access::Write)
    }

    /// Whether it may add data, and so must be refused when the disk is full.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        self.access == Access::Write
    }

    /// Whether a script may call it, at least in a [`Database`](crate::database::Database).
    #[must_use]
    pub fn is_allowed_in_script(&self) -> bool {
        self.is_data_command()
            || self.is_database_command()
            || matches!(self.name, "ping" | "echo" | "time")
    }

    /// Whether a client may send it before it has authenticated.
    #[must_use]
    pub fn is_allowed_before_auth(&self) -> bool {
        matches!(self.name, "auth" | "hello" | "quit" | "reset")
    }

    /// The reply to a command that is not supported, with the reason.
    #[must_use]
    pub fn unsupported(&self) -> Option<Error> {
        let Action::Unsupported(reason) = self.action else { return None };
        Some(match self.group {
            // Clients recognise a standalone server by this very text.
            Group::Cluster => Error::fixed("ERR This instance has cluster support disabled"),
            _ => self.refusal(reason),
        })
    }

    /// The reply that refuses this command for a reason.
    #[must_use]
    pub fn refusal(&self, reason: &str) -> Error {
        Error::new(format!("ERR {} is not supported: {reason}", self.title()))
            .with_reason(Reason::UnsupportedCommand)
            .with_command(Some(self))
    }

    /// Whether it must wait for the connection's earlier commands on other keys, and they for it.
    /// Only reads and unconditional writes of one key need not.
    #[must_use]
    pub fn is_barrier(&self, args: &[Bytes]) -> bool {
        let is_concurrent = match self.order {
            Order::Concurrent => true,
            Order::ConcurrentIf(is_blind) => is_blind(args),
            Order::Barrier => false,
        };
        !is_concurrent || self.only_key(args).is_none()
    }

    /// The keys among the arguments, with repetitions. There are none if their count is malformed.
    pub fn keys<'a>(&self, args: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        self.key_positions.of(args)
    }

    /// The reply to the subcommand `HELP`.
    #[must_use]
    pub fn help(&self) -> Reply {
        let heading = format!("{} has these subcommands:", self.base_name().to_uppercase());
        let lines = self.subcommands().filter(|it| it.is_supported()).flat_map(|it| {
            [it.name[it.base_name().len() + 1..].to_uppercase(), format!("    {}", it.summary)]
        });
        let lines = std::iter::once(heading).chain(lines);
        Reply::Array(lines.map(|line| Reply::Status(line.into())).collect())
    }

    /// The name as people write it: `CLIENT LIST`.
    pub(crate) fn title(&self) -> String {
        self.name.replace('|', " ").to_uppercase()
    }

    pub(crate) fn is_supported(&self) -> bool {
        !matches!(self.action, Action::Unsupported(_))
    }

    /// Whether it is a function of its keys' values.
    pub(crate) fn is_data_command(&self) -> bool {
        use Action::{Gathered, OneKey, OneKeyOnly, Split};
        matches!(self.action, OneKey(_) | Split(..) | Gathered(_) | OneKeyOnly(_))
    }

    pub(crate) fn accepts(&self, count: usize) -> bool {
        let expected = usize::from(self.arity.unsigned_abs());
        count == expected || (self.arity < 0 && count > expected)
    }

    /// The key, if there is exactly one distinct key.
    pub(crate) fn only_key<'a>(&self, args: &'a [Bytes]) -> Option<&'a Bytes> {
        let mut keys = self.keys(args);
        keys.next().filter(|first| keys.all(|key| key == *first))
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Command {}

impl std::fmt::Debug for Command {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name)
    }
}
