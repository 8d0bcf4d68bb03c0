#![doc = include_str!("../README.md")]

mod coordinator;
mod membership;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use coordinator::{Coordinator, NoQuorum, Written};
pub use kvorum_gossip::{Config, Event, State};
pub use kvorum_quorum::{Outcome, Quorums};
pub use membership::{Member, Membership, MembershipBuilder, MembershipError, Problem};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
