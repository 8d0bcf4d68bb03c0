//! Strong keyspaces: compare-and-set, counters and locks.

pub(crate) mod commands;
mod faults;
#[cfg(feature = "slow")]
mod lock;
#[cfg(feature = "slow")]
mod protocol;
