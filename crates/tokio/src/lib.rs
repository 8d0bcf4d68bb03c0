#![doc = include_str!("../README.md")]

mod coordinator;
mod membership;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use coordinator::{Coordinator, NoQuorum, Written};
pub use membership::{Member, Membership, MembershipError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
