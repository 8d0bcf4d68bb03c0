//! The memory of the Redis port: one allowance for all connections of a node.
//!
//! A command's need shows only while it runs, so connections that all grew until the memory was
//! gone would deadlock. Instead they share a *pool*, and the rest is an *overdraft* that one
//! connection at a time may use, in the order of asking. That is enough for any command that is not
//! refused, so its holder can always finish. Small commands need neither.

mod account;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use kvorum_redis::{Error, Reason, resp};

pub(super) use account::{Account, Cost, Grant, Permit, Reservation, Shortage, Ticket};

const MAX_ALLOWANCE_BYTES: u64 = 1 << 30;
/// What a connection may hold for each purpose without asking, with many connections and with few.
const FLOOR_BYTES: (usize, usize) = (1 << 10, 64 << 10);
/// Those purposes: input, parsed commands, running commands and output.
const FLOORS: usize = 4;

/// The division of the allowance, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    pub(super) pool: usize,
    /// One connection's input, queued commands and unread replies.
    pub(super) buffers: usize,
    /// The values, intermediate results and replies of one connection's running commands.
    pub(super) command: usize,
    pub(super) cached_scripts: usize,
}

impl Limits {
    /// The limits of a node with this `--memory`.
    pub(crate) fn of(budget: u64) -> Self {
        let allowance = allowance(budget) as usize;
        let buffers = (allowance / 3).min(128 << 20);
        let command = (allowance / 2).min(256 << 20);
        let cached_scripts = (allowance / 24).min(16 << 20);
        let pool = allowance - buffers - command - cached_scripts;
        Self { pool, buffers, command, cached_scripts }
    }

    pub(super) fn request(self) -> resp::Limits {
        let mut limits = resp::Limits::DEFAULT;
        limits.request_bytes = limits.request_bytes.min(self.buffers);
        limits.arguments = limits.arguments.min(self.buffers / 64);
        limits
    }

    pub(super) fn too_large(self, remedy: &str) -> Error {
        Error::new(format!(
            "ERR the command needs more than the limit of {} MiB, which depends on the node's \
             --memory; {remedy}",
            self.command >> 20
        ))
        .with_reason(Reason::Memory)
    }
}

/// The `--memory` that remains for the store. In a small budget, the process's own share cannot
/// cover the allowance, so the caches give way.
pub(crate) fn store_budget(budget: u64) -> u64 {
    budget - allowance(budget).saturating_sub(budget / 8)
}

fn allowance(budget: u64) -> u64 {
    (budget / 8 * 3).min(MAX_ALLOWANCE_BYTES)
}

/// What the accounts of a node share.
#[derive(Default)]
pub(super) struct Allowance {
    pub(super) limits: Limits,
    /// The use of the pool by accounts, and by pub/sub.
    used: AtomicUsize,
    subscribed: Arc<AtomicUsize>,
    /// The connections that want the overdraft. The first holds it.
    queue: Mutex<VecDeque<(u64, Waker)>>,
}

impl Allowance {
    pub(super) fn new(budget: u64, subscribed: Arc<AtomicUsize>) -> Arc<Self> {
        Arc::new(Self { limits: Limits::of(budget), subscribed, ..Self::default() })
    }

    /// Every account holds one reference.
    fn floor(self: &Arc<Self>) -> usize {
        (self.limits.pool / FLOORS / Arc::strong_count(self)).clamp(FLOOR_BYTES.0, FLOOR_BYTES.1)
    }

    /// The part of the pool that the others leave to an account that has been charged `own`.
    fn left_for(&self, own: usize) -> usize {
        let used = self.used.load(Ordering::Relaxed) + self.subscribed.load(Ordering::Relaxed);
        (self.limits.pool + own).saturating_sub(used)
    }

    fn is_first(&self, connection: u64) -> bool {
        lock(&self.queue).front().is_some_and(|(first, _)| *first == connection)
    }

    fn join(&self, connection: u64, waker: &Waker) {
        let mut queue = lock(&self.queue);
        if queue.is_empty() {
            waker.wake_by_ref();
        }
        queue.push_back((connection, waker.clone()));
    }

    fn leave(&self, connection: u64) {
        let mut queue = lock(&self.queue);
        queue.retain(|(other, _)| *other != connection);
        queue.front().iter().for_each(|(_, waker)| waker.wake_by_ref());
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
