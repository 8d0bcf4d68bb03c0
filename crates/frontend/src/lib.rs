#![doc = include_str!("../README.md")]
#![doc(hidden)]

mod access;
pub mod arrival;
mod counts;
pub mod coverage;
mod failure;
mod host;
mod link;
mod log_limit;
pub mod memory;
pub mod pages;
pub mod pipeline_collector;
mod protocol;
pub mod remote;
mod request;
mod retry;
mod slow_commands;
pub mod socket;
mod usage;
pub mod watch;

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub use access::{Bearer, Credentials, Origin, Refusal, RefusalKind, Right, Target};
pub use counts::{RecentCounts, count, count_ranges};
pub use failure::Failure;
pub use host::{
    Feed, Host, NodeFacts, Part, Principal, Resources, Rights, Session, Standing, Submission,
};
pub use kvorum_engine::{Durability, Figure};
pub use link::{Answer, Dropped, Link};
pub use log_limit::LogLimit;
pub use protocol::{
    Accepted, Activity, Http2Guest, HttpBody, Listen, PortSettings, PortStatus, Protocol, Service,
    ShardAccess, Sharing, Shortfall, Wait,
};
pub use request::{
    ApiRequest, DEFAULT_TIMEOUT, MAX_SCAN_BOUND, Reply, ReplySink, RequestKind, TRANSACT, scan_in,
};
pub use retry::{Prospect, Retry, Transient};
pub use slow_commands::{HeldUp, SlowCommand, SlowCommands};
pub use usage::{KeyDraw, KeySample, KeyWrite, Operation, Outcome, SAMPLE_ONE_IN};

/// An unpredictable number, for attempt ids and seeds. Every `RandomState` has new keys.
pub fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Locks state that is valid at any point, even after a panic.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
