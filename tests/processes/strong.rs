//! Strong keyspaces: compare-and-set, counters and locks.

mod commands;
mod faults;
mod lock;
mod protocol;
