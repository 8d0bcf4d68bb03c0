//! The violations that only runs on a strong keyspace can have.

use core::fmt;

/// A violation of a strong keyspace's guarantees.
#[derive(Clone, Debug)]
pub struct StrongViolation {
    /// The guarantee.
    pub kind: StrongViolationKind,
    /// The index of the key, or 0 if the violation is not about one key.
    pub key: usize,
    /// What happened, with the operations involved.
    pub account: String,
}

/// The ways in which a strong keyspace can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StrongViolationKind {
    /// No order of a key's operations explains their results. This includes a version that does not
    /// rise, an update that is applied twice or after its deadline, and an early expiry.
    NotLinearizable,
    /// The search for such an order exceeded its limits.
    Undecided,
    /// A value had the wrong expiry, or was returned after every clock had passed it.
    WrongExpiry,
    /// An update began after the version floor was raised, and was acknowledged below it.
    BelowVersionFloor,
    /// An update failed at an intact node, long after one disk hung or the links became slow.
    NoProgress,
    /// A transaction, a page, a feed or a backup contradicts the history of the transfers. Or
    /// Redis transactions and scripts have no serial order.
    NotSerializable,
    /// The rows that a journal has flushed differ between replicas, or are stale or expired. Or
    /// a page is leaked, missing or shared.
    WrongRows,
    /// A message came twice, out of order or uncommitted, or was lost without a signal.
    WrongMessages,
    /// A write from after a rollback was undone, or a copy was disputed without any rollback.
    WrongHistory,
    /// A rollback has torn a transaction or lost a range without a report, or the report is wrong.
    SilentLoss,
    /// A journal keeps an intent, or transactions deadlock, long after the faults have ended.
    LockStays,
    /// The split policy does not come to rest, or leaves a journal too large without a reason.
    Unsplit,
}

impl StrongViolationKind {
    /// The name of the checker that reports it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NotLinearizable => "linearizability",
            Self::Undecided => "undecided",
            Self::WrongExpiry => "expiry",
            Self::BelowVersionFloor => "version-floor",
            Self::NoProgress => "progress",
            Self::NotSerializable => "transactions",
            Self::WrongRows => "rows",
            Self::WrongMessages => "messages",
            Self::WrongHistory => "histories",
            Self::SilentLoss => "losses",
            Self::LockStays => "locks",
            Self::Unsplit => "splits",
        }
    }
}

impl fmt::Display for StrongViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if matches!(
            self.kind,
            StrongViolationKind::NotSerializable
                | StrongViolationKind::WrongRows
                | StrongViolationKind::WrongMessages
                | StrongViolationKind::WrongHistory
                | StrongViolationKind::SilentLoss
                | StrongViolationKind::LockStays
                | StrongViolationKind::Unsplit
        ) {
            return write!(f, "{}: {}", self.kind.name(), self.account);
        }
        write!(f, "{}: key-{}: {}", self.kind.name(), self.key, self.account)
    }
}
