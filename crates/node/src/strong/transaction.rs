//! Transactions: conditions, and then one of two lists of steps, on the keys of one group.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Cursor, Row};
use kvorum_record::{Entry, Status};
use prost::{Message, Oneof};

use super::command::{Command, KeyCommand};
use super::journal::decode_output;
use super::update::{Condition, Expiry, Update};
use crate::{Attempt, ClientOperation, ClientResponse, Replicas, RequestError};

/// The most conditions and steps of a transaction.
pub(crate) const MAX_TRANSACTION_KEYS: usize = 1000;
/// The maximum size of a transaction, and of the values that it returns.
pub const MAX_TRANSACTION_BYTES: usize = 2 << 20;

/// A strictly serializable transaction; see [`ClientOperation::transaction`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Transaction {
    #[prost(message, repeated, tag = "1")]
    pub(crate) conditions: Vec<Check>,
    /// What runs if all conditions hold. Each step sees the earlier ones.
    #[prost(message, repeated, tag = "2")]
    pub then: Vec<Step>,
    /// What runs if not.
    #[prost(message, repeated, tag = "3")]
    pub otherwise: Vec<Step>,
    // `codec/journal.rs` uses the tags 4 and 5.
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Check {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(oneof = "Test", tags = "2, 3, 4, 5")]
    test: Option<Test>,
}

/// What a transaction requires of a key.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Test {
    /// It has this value.
    #[prost(bytes = "bytes", tag = "2")]
    Value(Bytes),
    /// It has this version. That of an absent key is 0.
    #[prost(fixed64, tag = "3")]
    Version(u64),
    /// It is absent, or it is not.
    #[prost(bool, tag = "4")]
    Absent(bool),
    /// It is a decimal integer of at least this much, where an absent key is 0.
    #[prost(sint64, tag = "5")]
    AtLeast(i64),
}

/// A read or a write of one key. TTLs are as in [`Expiry::Ttl`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Step {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(oneof = "Write", tags = "2, 3, 4")]
    write: Option<Write>,
    #[prost(uint64, optional, tag = "5")]
    ttl_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
enum Write {
    #[prost(bytes = "bytes", tag = "2")]
    Put(Bytes),
    #[prost(message, tag = "3")]
    Delete(()),
    #[prost(sint64, tag = "4")]
    Increment(i64),
}

/// The result of a [`Transaction`].
#[derive(Clone, Debug, PartialEq)]
pub struct Transacted {
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The version of its writes; 0 if its branch has none.
    pub version: u64,
    /// For each step that ran: what a get found, or an increment stored.
    pub rows: Vec<Option<Row>>,
    /// A watch from here sees this transaction and all later ones.
    pub position: super::FeedPosition,
    /// The quorum that decided.
    pub replicas: Replicas,
}

/// The output of a transaction.
#[derive(Message)]
pub(crate) struct Results {
    #[prost(bool, tag = "1")]
    pub(crate) succeeded: bool,
    /// A row without a version stands for none.
    #[prost(message, repeated, tag = "2")]
    pub(crate) rows: Vec<Row>,
    #[prost(uint32, tag = "3")]
    pub(crate) storage_id: u32,
    #[prost(uint32, tag = "4")]
    pub(crate) partition: u32,
    #[prost(message, required, tag = "5")]
    pub(crate) cursor: Cursor,
}

impl Transaction {
    /// Adds a condition.
    pub fn require(&mut self, key: Bytes, test: Test) {
        self.conditions.push(Check { key, test: Some(test) });
    }

    /// The keys of its conditions and steps.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.conditions.iter().map(|check| &check.key).chain(self.steps().map(|step| &step.key))
    }

    /// The keys of its conditions.
    pub fn condition_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.conditions.iter().map(|check| &check.key)
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.then.iter().chain(&self.otherwise)
    }

    pub(crate) fn needs_space(&self) -> bool {
        self.steps().any(|step| matches!(step.write, Some(Write::Put(_) | Write::Increment(_))))
    }
}

impl Check {
    pub(crate) fn holds(&self, current: Option<(&Entry, u64)>) -> bool {
        match &self.test {
            Some(Test::Value(value)) => Condition::Value(value.clone()).holds(current),
            Some(Test::Version(version)) => Condition::Version(*version).holds(current),
            Some(Test::Absent(is_absent)) => current.is_none() == *is_absent,
            Some(Test::AtLeast(least)) => {
                current.map_or(Some(0), |(entry, _)| entry.integer()) >= Some(*least)
            }
            None => false,
        }
    }
}

impl Step {
    /// Reads a key.
    #[must_use]
    pub fn get(key: Bytes) -> Self {
        Self { key, write: None, ttl_ms: None }
    }

    /// Stores a value.
    #[must_use]
    pub fn put(key: Bytes, value: Bytes, ttl_ms: Option<u64>) -> Self {
        Self { key, write: Some(Write::Put(value)), ttl_ms }
    }

    /// Deletes a key.
    #[must_use]
    pub fn delete(key: Bytes) -> Self {
        Self { key, write: Some(Write::Delete(())), ttl_ms: None }
    }

    /// As [`Update::Increment`]. If it fails, the transaction writes nothing.
    #[must_use]
    pub fn increment(key: Bytes, amount: i64, ttl_ms: Option<u64>) -> Self {
        Self { key, write: Some(Write::Increment(amount)), ttl_ms }
    }

    /// The key that it reads or writes.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// `put`, `delete` or `increment`; `None` if it only reads.
    #[must_use]
    pub fn write_name(&self) -> Option<&'static str> {
        Some(match self.write.as_ref()? {
            Write::Put(_) => "put",
            Write::Delete(()) => "delete",
            Write::Increment(_) => "increment",
        })
    }

    /// The size of the key and the value that it carries.
    #[must_use]
    pub fn entry_bytes(&self) -> usize {
        match &self.write {
            Some(Write::Put(value)) => self.key.len() + value.len(),
            _ => self.key.len(),
        }
    }

    pub(crate) fn update(&self) -> Option<Update> {
        let condition = Condition::Always;
        let expiry = Expiry::Ttl(self.ttl_ms);
        Some(match self.write.clone()? {
            Write::Put(value) => Update::Set { condition, value, expiry },
            Write::Delete(()) => Update::Delete { condition },
            Write::Increment(amount) => Update::Increment { amount, expiry },
        })
    }
}

impl ClientOperation {
    /// A transaction, in a strong keyspace with placement `single`, `range` or `tag`.
    #[must_use]
    pub fn transaction(transaction: Transaction, attempt: Option<Attempt>) -> Self {
        let key = transaction.keys().next().cloned().unwrap_or_default();
        if transaction.steps().any(|step| step.write.is_some()) {
            return Self::update(key, Update::Transaction(Arc::new(transaction)), attempt);
        }
        Self::Command(KeyCommand::new(key, Command::Inspect(Arc::new(transaction)), None))
    }

    /// The transaction that the operation runs, if any.
    #[must_use]
    pub fn as_transaction(&self) -> Option<&Arc<Transaction>> {
        let Self::Command(command) = self else { return None };
        match (&command.command, command.update()) {
            (Command::Inspect(transaction), _) | (_, Some(Update::Transaction(transaction))) => {
                Some(transaction)
            }
            _ => None,
        }
    }
}

impl ClientResponse {
    /// Interprets the response to a transaction.
    ///
    /// # Errors
    /// It has failed, or its outcome is indeterminate.
    pub fn into_transacted(self) -> Result<Transacted, RequestError> {
        let outcome = self.into_outcome()?;
        let key = matches!(outcome.status, Status::NotAnInteger | Status::Overflow)
            .then(|| outcome.output.clone());
        let updated = Self::Outcome(outcome).into_updated().map_err(|mut error| {
            if let Some(key) = key {
                error.message = format!(
                    "nothing was written, because of `{}`: {}",
                    key.escape_ascii(),
                    error.message
                );
            }
            error
        })?;
        let Results { succeeded, rows, storage_id, partition, cursor } =
            decode_output(updated.output)?;
        Ok(Transacted {
            succeeded,
            version: updated.version,
            rows: rows.into_iter().map(|row| (row.version > 0).then_some(row)).collect(),
            position: super::FeedPosition::from_numbers(storage_id, partition, cursor),
            replicas: updated.replicas,
        })
    }
}
