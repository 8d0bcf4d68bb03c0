//! Which commands run in a [`Database`](crate::database::Database), and what they wait for.

use std::time::Duration;

use bytes::Bytes;

use super::{Action, Command, Group, Keys};
use crate::collections::timeout;
use crate::generic::CopyOptions;
use crate::{Error, Kind, Slots};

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
            action => matches!(action, Action::Blocking(_) | Action::Sort),
        };
        needs_journal && self.accepts(args.len())
    }

    /// What it waits for after a null reply; `None` if it never blocks, or is malformed.
    #[must_use]
    pub fn blocking(&self, args: &[Bytes]) -> Option<Blocking> {
        let Action::Blocking(handler) = self.action else { return None };
        if !self.accepts(args.len()) || handler(&mut Slots::new(Vec::new()), args).is_err() {
            return None;
        }
        let position = if self.key_positions.count_at.is_some() { 1 } else { args.len() - 1 };
        Some(Blocking {
            keys: self.sources(args).cloned().collect(),
            kind: self.source_kind(),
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
        if self.group == Group::List { Kind::List } else { Kind::SortedSet }
    }

    /// Whether it runs in a database, but never on one key.
    pub(crate) fn is_database_command(&self) -> bool {
        matches!(self.action, Action::Blocking(_) | Action::Sort)
            || matches!(self.name, "publish" | "spublish")
            || matches!(self.name, "keys" | "scan" | "dbsize" | "randomkey")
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
