//! Constructors for the rows of the command table.

use bytes::Bytes;

use super::command::{Access, Handler, Order};
use super::{Action, Combine, Command, GatheredHandler, Group, Keys};

impl Command {
    pub(crate) const fn new(
        name: &'static str,
        arity: i8,
        action: Action,
        summary: &'static str,
    ) -> Self {
        Self {
            name,
            arity,
            key_positions: Keys::NONE,
            action,
            difference: None,
            is_fast: false,
            is_subcommand: false,
            has_subcommands: false,
            group: Group::Server,
            index: 0,
            attributes: 0,
            summary,
            access: Access::None,
            order: Order::Barrier,
        }
    }

    pub(crate) const fn read(
        name: &'static str,
        arity: i8,
        handler: Handler,
        summary: &'static str,
    ) -> Self {
        Self::new(name, arity, Action::OneKey(handler), summary).on(Keys::ONE).reads().blind()
    }

    pub(crate) const fn write(
        name: &'static str,
        arity: i8,
        handler: Handler,
        summary: &'static str,
    ) -> Self {
        Self::new(name, arity, Action::OneKey(handler), summary).on(Keys::ONE).writes()
    }

    pub(crate) const fn gathered_read(
        name: &'static str,
        arity: i8,
        keys: Keys,
        handler: GatheredHandler,
        summary: &'static str,
    ) -> Self {
        Self::new(name, arity, Action::Gathered(handler), summary).on(keys).reads().blind()
    }

    pub(crate) const fn gathered_write(
        name: &'static str,
        arity: i8,
        keys: Keys,
        handler: GatheredHandler,
        summary: &'static str,
    ) -> Self {
        Self::new(name, arity, Action::Gathered(handler), summary).on(keys).writes()
    }

    pub(crate) const fn blocking_write(
        name: &'static str,
        arity: i8,
        keys: Keys,
        handler: GatheredHandler,
        summary: &'static str,
    ) -> Self {
        Self::new(name, arity, Action::Blocking(handler), summary).on(keys).writes()
    }

    /// Makes a one-key command run once for each of several keys.
    pub(crate) const fn split(self, keys: Keys, combine: Combine) -> Self {
        let Action::OneKey(handler) = self.action else { panic!("only one-key commands split") };
        Self { action: Action::Split(handler, combine), ..self.on(keys) }
    }

    /// Needs a journal for several distinct keys, because it is useless unless it is atomic.
    pub(crate) const fn one_key_only(self) -> Self {
        let Action::Gathered(handler) = self.action else { panic!("the command has several keys") };
        Self { action: Action::OneKeyOnly(handler), ..self }
    }

    pub(crate) const fn on(self, key_positions: Keys) -> Self {
        Self { key_positions, ..self }
    }

    pub(crate) const fn reads(self) -> Self {
        Self { access: Access::Read, ..self }
    }

    pub(crate) const fn writes(self) -> Self {
        Self { access: Access::Write, ..self }
    }

    /// Marks a write that never adds data.
    pub(crate) const fn frees_space(self) -> Self {
        Self { access: Access::Remove, ..self }
    }

    /// Marks a command that is no barrier.
    pub(crate) const fn blind(self) -> Self {
        Self { order: Order::Concurrent, ..self }
    }

    pub(crate) const fn blind_if(self, is_blind: fn(&[Bytes]) -> bool) -> Self {
        Self { order: Order::ConcurrentIf(is_blind), ..self }
    }

    pub(crate) const fn fast(self) -> Self {
        Self { is_fast: true, ..self }
    }

    /// Adds a sentence about how the command differs from Redis.
    pub(crate) const fn differs(self, difference: &'static str) -> Self {
        Self { difference: Some(difference), ..self }
    }

    pub(super) const fn in_group(self, group: Group) -> Self {
        Self { group, ..self }
    }
}
