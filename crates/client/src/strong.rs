//! Operations that need a `strong` keyspace: compare-and-set, increment, transactions and watches,
//! and the update loop and the lock that are built on them.

pub(crate) mod atomic;
pub(crate) mod lock;
pub(crate) mod transaction;
pub(crate) mod update;
pub(crate) mod watch;
