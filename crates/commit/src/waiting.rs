//! Who asks for keys, and the place of a request that waits for them.

use crate::TransactionId;

/// A transaction, or an access that takes no locks. A lower *age* is older.
///
/// Any number is a safe age. The time of a transaction's first run is a fair one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requester {
    pub(crate) transaction: Option<TransactionId>,
    pub(crate) age: u64,
    /// Whether it aborts instead of waiting for an older request.
    pub(crate) yields_to_older: bool,
}

impl Requester {
    /// A read or a write within one site.
    #[must_use]
    pub fn local(age: u64) -> Self {
        Self { transaction: None, age, yields_to_older: false }
    }

    /// A transaction that has no locks, and asks no other site for any.
    #[must_use]
    pub fn first(transaction: TransactionId, age: u64) -> Self {
        Self { transaction: Some(transaction), age, yields_to_older: false }
    }

    /// A transaction that may have locks at any site, and still waits for older ones. That is free
    /// of deadlocks only if all sites wound the
    /// [younger holders](crate::Participant::younger_holders) of their waiters.
    #[must_use]
    pub fn queueing(transaction: TransactionId, age: u64) -> Self {
        Self::first(transaction, age)
    }

    /// A transaction that may have locks at any site, and aborts if it meets an older one.
    #[must_use]
    pub fn holder(transaction: TransactionId, age: u64) -> Self {
        Self { transaction: Some(transaction), age, yields_to_older: true }
    }
}

/// A request that waits. Older ones sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Waiter {
    pub(crate) age: u64,
    pub(crate) number: u64,
}
