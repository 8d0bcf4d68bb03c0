//! Operations that need a `strong` keyspace: compare-and-set and increment, and the update loop and
//! the lock that are built on them.

pub(crate) mod atomic;
pub(crate) mod lock;
pub(crate) mod update;
