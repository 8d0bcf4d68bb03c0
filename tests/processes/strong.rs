//! Strong keyspaces: compare-and-set, counters and locks.

pub(crate) mod commands;
mod faults;
mod lock;
mod protocol;
