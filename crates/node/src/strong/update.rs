//! Updates: functions from a key's current value to its next one and a result. The leader of the
//! key's partition evaluates them.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_record::{Entry, PLAIN, Status, Unapplied};
use prost::Message;

use super::{Invocation, Staging, Transaction};

/// An atomic read-modify-write of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Stores a value, if the condition holds.
    Set {
        /// The condition.
        condition: Condition,
        /// The new value.
        value: Bytes,
        /// Its expiry, which replaces that of the current value.
        expiry: Expiry,
    },
    /// Deletes the key, if the condition holds.
    Delete {
        /// The condition.
        condition: Condition,
    },
    /// Adds to a decimal 64-bit integer, where an absent key is 0. The output is the sum.
    Increment {
        /// The amount, which may be negative.
        amount: i64,
        /// The expiry of a new key. An existing one keeps its own.
        expiry: Expiry,
    },
    /// Stores a value with a type tag, if the condition holds.
    SetTyped {
        /// The condition.
        condition: Condition,
        /// The new value.
        value: Bytes,
        /// Its type.
        tag: u8,
        /// Its expiry, which replaces that of the current value.
        expiry: Expiry,
    },
    /// Runs the shard's [`Evaluator`](super::Evaluator). Give each submission a new attempt id: the
    /// node repeats the call where that is safe, and the caller must not.
    Call {
        /// The evaluator's input.
        call: Bytes,
        /// Whether it can do anything but delete. If not, it also runs on a full disk.
        needs_space: bool,
    },
    /// See [`ClientOperation::transaction`](crate::ClientOperation::transaction).
    Transaction(Arc<Transaction>),
    /// See [`ClientOperation::procedure`](crate::ClientOperation::procedure).
    Procedure(Invocation),
    /// See [`ClientOperation::stage`](crate::ClientOperation::stage).
    Stage(Arc<Staging>),
    /// A [call](crate::ClientOperation::call) for an interpreter whose id is not 0.
    InterpreterCall(Invocation),
}

/// What an update requires of the current value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Nothing.
    Always,
    /// The key does not exist.
    Absent,
    /// The key has this value.
    Value(Bytes),
    /// The key has this version. That of an absent key is 0.
    Version(u64),
    /// The key has one of these versions. This and the next need peer protocol 16.
    VersionIn(Box<[u64]>),
    /// The key has none of these versions.
    VersionNotIn(Box<[u64]>),
}

/// When a value expires, by the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// A TTL in milliseconds. `None` uses the keyspace's default, and 0 means no expiry.
    Ttl(Option<u64>),
    /// A time in milliseconds since the Unix epoch.
    At(u64),
}

/// What an update does to a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Stores `next`, or deletes the key if there is none.
    Change { next: Option<Entry>, output: Bytes },
    /// Changes nothing, for this reason.
    Keep(Status),
    /// Changes nothing, and returns a call's output.
    Return(Bytes),
}

/// The inputs of an update besides the key's value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Environment {
    pub(crate) unix_ms: u64,
    pub(crate) default_ttl_ms: Option<u64>,
}

impl Update {
    /// Evaluates the update on the key's live value and its version. It must not be a call.
    pub(crate) fn apply(&self, current: Option<(&Entry, u64)>, given: Environment) -> Decision {
        let store = |value: &Bytes, expires_at_ms| {
            Some(Entry { value: value.clone(), tag: PLAIN, expires_at_ms })
        };
        match self {
            Self::Set { condition, .. }
            | Self::SetTyped { condition, .. }
            | Self::Delete { condition }
                if !condition.holds(current) =>
            {
                Decision::Keep(Status::Unapplied(Unapplied::ConditionUnmet))
            }
            Self::Set { value, expiry, .. } => {
                Decision::Change { next: store(value, expiry.time_ms(given)), output: Bytes::new() }
            }
            Self::SetTyped { value, tag, expiry, .. } => {
                let next = Some(Entry::new(value.clone(), *tag, expiry.time_ms(given)));
                Decision::Change { next, output: Bytes::new() }
            }
            Self::Call { .. }
            | Self::InterpreterCall(_)
            | Self::Transaction(_)
            | Self::Procedure(_)
            | Self::Stage(_) => {
                unreachable!("the leader runs these itself")
            }
            Self::Delete { .. } => Decision::Change { next: None, output: Bytes::new() },
            Self::Increment { amount, expiry } => {
                let entry = current.map(|(entry, _)| entry);
                let Some(number) = entry.map_or(Some(0), Entry::integer) else {
                    return Decision::Keep(Status::NotAnInteger);
                };
                let Some(sum) = number.checked_add(*amount) else {
                    return Decision::Keep(Status::Overflow);
                };
                let output = Bytes::from(sum.to_string());
                let at_ms = entry.map_or_else(|| expiry.time_ms(given), |it| it.expires_at_ms);
                Decision::Change { next: store(&output, at_ms), output }
            }
        }
    }

    /// The size of the values that the update carries.
    #[doc(hidden)]
    #[must_use]
    pub fn bytes(&self) -> usize {
        let expected = |condition: &Condition| match condition {
            Condition::Value(value) => value.len(),
            Condition::VersionIn(list) | Condition::VersionNotIn(list) => size_of_val(&**list),
            Condition::Always | Condition::Absent | Condition::Version(_) => 0,
        };
        match self {
            Self::Set { condition, value, .. } | Self::SetTyped { condition, value, .. } => {
                expected(condition) + value.len()
            }
            Self::Call { call, .. } => call.len(),
            Self::InterpreterCall(invocation) => invocation.input.len(),
            Self::Transaction(transaction) => transaction.encoded_len(),
            Self::Procedure(invocation) => field_bytes(invocation),
            Self::Stage(staging) => field_bytes(&**staging),
            Self::Delete { condition } => expected(condition),
            Self::Increment { .. } => 0,
        }
    }

    /// Whether it depends on the bytes of the current value.
    pub(crate) fn reads_value(&self) -> bool {
        match self {
            Self::Set { condition, .. }
            | Self::SetTyped { condition, .. }
            | Self::Delete { condition } => matches!(condition, Condition::Value(_)),
            _ => true,
        }
    }

    pub(crate) fn is_call(&self) -> bool {
        matches!(self, Self::Call { .. } | Self::InterpreterCall(_))
    }

    /// Whether the update can do anything but delete.
    pub(crate) fn needs_space(&self) -> bool {
        match self {
            Self::Transaction(transaction) => transaction.needs_space(),
            Self::Procedure(invocation) | Self::InterpreterCall(invocation) => {
                invocation.needs_space
            }
            Self::Call { needs_space, .. } => *needs_space,
            Self::Delete { .. } => false,
            Self::Set { .. } | Self::SetTyped { .. } | Self::Increment { .. } | Self::Stage(_) => {
                true
            }
        }
    }
}

impl Condition {
    pub(super) fn holds(&self, current: Option<(&Entry, u64)>) -> bool {
        let version = current.map_or(0, |(_, version)| version);
        match self {
            Self::Always => true,
            Self::Absent => current.is_none(),
            Self::Value(value) => {
                current.is_some_and(|(it, _)| it.tag == PLAIN && it.value == value)
            }
            Self::Version(expected) => version == *expected,
            Self::VersionIn(list) => list.contains(&version),
            Self::VersionNotIn(list) => !list.contains(&version),
        }
    }
}

impl Expiry {
    fn time_ms(self, given: Environment) -> Option<u64> {
        match self {
            Self::At(at_ms) => Some(at_ms),
            Self::Ttl(asked) => {
                let ttl_ms = asked.or(given.default_ttl_ms).filter(|ttl_ms| *ttl_ms > 0);
                ttl_ms.map(|ttl_ms| given.unix_ms.saturating_add(ttl_ms))
            }
        }
    }
}

/// The size of a message within another one, including its tag and its length.
pub(super) fn field_bytes(message: &impl Message) -> usize {
    let bytes = message.encoded_len();
    1 + prost::length_delimiter_len(bytes) + bytes
}
