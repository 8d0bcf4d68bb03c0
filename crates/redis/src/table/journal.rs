//! Which commands run in a [`Database`](crate::database::Database), and what they wait for.

use std::time::Duration;

use bytes::Bytes;

use super::{Action, Attribute, Command, Group, Keys};
use crate::collections::streams::Read;
use crate::collections::timeout;
use crate::generic::CopyOptions;
use crate::{Error, Kind, Open, Slots};

/// What a blocking command waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Blocking {
    /// The keys that it takes elements from, with repetitions.
    pub keys: Vec<Bytes>,
    /// The type that one of them must have.
    pub kind: Kind,
    /// How long it waits; `None` for no limit.
    pub timeout: Option<Duration>,
    /// The consumer group with which it shares the new entries of streams.
    pub group: Option<Bytes>,
}

impl Command {
    /// Whether a [`Database`](crate::database::Database) with this number runs it.
    #[must_use]
    pub fn runs_in_database(&self, args: &[Bytes], number: u8) -> bool {
        if self.name == "copy" {
            return !CopyOptions::parse(args).is_ok_and(|options| options.leaves(number));
        }
        self.is_data_command() || self.is_database_command()
    }

    /// Whether only a [`Database`](crate::database::Database) runs it, so that
    /// [`route`](Self::route) refuses it.
    #[must_use]
    pub fn needs_journal(&self, args: &[Bytes]) -> bool {
        let needs_journal = match self.action {
            Action::OneKeyOnly(_) => self.keys(args).count() > 1 && self.only_key(args).is_none(),
            action => matches!(action, Action::Blocking(_) | Action::Sort | Action::Stream(_)),
        };
        needs_journal && self.accepts(args.len())
    }

    /// What it waits for after a null reply; `None` if it never blocks, or is malformed.
    #[must_use]
    pub fn blocking(&self, args: &[Bytes]) -> Option<Blocking> {
        let Action::Blocking(handler) = self.action else { return None };
        if self.group == Group::Stream {
            return Read::parse(args).ok()?.blocking();
        }
        if !self.accepts(args.len())
            || handler(&mut Open::flat(&mut Slots::new(Vec::new())), args).is_err()
        {
            return None;
        }
        let position = if self.key_positions.count_at.is_some() { 1 } else { args.len() - 1 };
        Some(Blocking {
            keys: self.sources(args).cloned().collect(),
            kind: self.source_kind(),
            group: None,
            timeout: timeout(&args[position]).ok()?,
        })
    }

    /// The keys that it blocks on, which come before its other keys.
    pub(crate) fn sources<'a>(&self, args: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> {
        self.keys(args).take(match self.action {
            Action::Blocking(_) if self.key_positions == Keys::TWO => 1,
            Action::Blocking(_) => usize::MAX,
            _ => 0,
        })
    }

    pub(crate) fn source_kind(&self) -> Kind {
        match self.group {
            Group::List => Kind::List,
            Group::Stream => Kind::Stream,
            _ => Kind::SortedSet,
        }
    }

    /// What to do if a value is too large for it.
    pub(crate) fn remedy(&self) -> Option<&'static str> {
        Some(match (self.name, self.group) {
            ("hgetall" | "hkeys" | "hvals", _) => "read the hash in parts, with HSCAN",
            ("lrange", _) => "read the list in parts, with LRANGE on shorter ranges",
            ("flushdb", _) => {
                "flush outside the transaction, or set --redis-single-key-transactions false"
            }
            ("copy", _) => "use RENAME, or copy the value in parts",
            ("sort" | "sort_ro", _) => "keep the elements in a sorted set, and use ZRANGE",
            ("xtrim" | "xadd", _) => "trim the stream in parts, with ~ and LIMIT",
            ("xreadgroup", _) => "read the stream in parts, with COUNT",
            ("geoadd" | "geodist" | "geohash" | "geopos", _) => "work on fewer members at a time",
            (_, Group::Geo) => "search a smaller area, or use COUNT with ANY",
            (name, _) if name.ends_with("store") => "build it in parts, with SSCAN or ZSCAN",
            (_, Group::Set) if self.is_read() => "read the set in parts, with SSCAN",
            (_, Group::SortedSet) if self.is_read() => "read it in parts, with ZSCAN or LIMIT",
            (_, Group::Stream) if self.is_read() => "read the stream in parts, with COUNT",
            (_, Group::Hash | Group::List | Group::Set | Group::SortedSet) => {
                "work on fewer elements at a time"
            }
            _ => return None,
        })
    }

    /// Whether it runs in a database, but never on one key.
    pub(crate) fn is_database_command(&self) -> bool {
        matches!(self.action, Action::Blocking(_) | Action::Sort | Action::Stream(_))
            || self.has(Attribute::Publishes)
            || self.has(Attribute::ListsKeys)
    }

    pub(crate) fn refusal_without_journal(&self) -> Error {
        let condition = match self.action {
            Action::OneKeyOnly(_) => "with different keys ",
            Action::FrontEnd => "in a script ",
            _ => "",
        };
        self.refusal(&format!("{condition}it needs a journal, which placement key does not have"))
    }
}
