//! The memory of the protocols: one allowance for all connections of a node.
//!
//! A command's need shows only while it runs, so connections that all grew until the memory was
//! gone would deadlock. Instead they share a *pool*, and the rest is an *overdraft* that one
//! connection at a time may use, in the order of asking. That is enough for any command that is not
//! refused, so its holder can always finish. Small commands need neither.
//!
//! HTTP bodies take turns with the holder of the overdraft. Idle connections have a part of their
//! own, because they cannot wait until it is their turn.

mod account;
mod charge;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use kvorum_cluster::CacheSettings;

use crate::lock;

pub use account::{Account, Cost, Grant, Permit, Reservation, Shortage, Ticket};
pub use charge::{BodyCharge, ConnectionCharge};

/// A value is copied into the call, the entry, the record, the log and the messages.
pub const VALUE_COPIES: usize = 5;
/// How long a request waits for memory.
pub const MEMORY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a connection may hold memory that is short, without making progress.
pub const STUCK_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_ALLOWANCE_BYTES: u64 = 1 << 30;
/// What a connection may hold for each purpose without asking, with many connections and with few.
const MIN_FLOOR_BYTES: usize = 1 << 10;
const MAX_FLOOR_BYTES: usize = 64 << 10;
/// Those purposes: input, parsed commands, running commands and output.
const FLOORS: usize = 4;

/// The division of the allowance, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub pool: usize,
    /// One connection's input, queued commands and unread replies.
    pub buffers: usize,
    /// The values, intermediate results and replies of one connection's running commands.
    pub command: usize,
    pub cached_scripts: usize,
    /// The largest string that the node accepts or returns, since it holds that whole.
    pub value: usize,
    /// What the open connections of all client ports take while they are idle.
    pub connections: usize,
}

impl Limits {
    /// The limits of a node with this `--memory`.
    pub fn of(budget: u64) -> Self {
        let allowance = allowance(budget) as usize;
        let buffers = (allowance / 3).min(128 << 20);
        let command = (allowance / 2).min(256 << 20);
        let cached_scripts = (allowance / 24).min(16 << 20);
        let pool = allowance - buffers - command - cached_scripts;
        let value = (budget / 16).min(CacheSettings::MAX_VALUE_BYTES.into()) as usize;
        let connections = (budget / 5 * 2) as usize;
        Self { pool, buffers, command, cached_scripts, value, connections }
    }

    /// Whether accounts and HTTP bodies may use this much at the same time. Each has limits of its
    /// own, and may reach them while the other needs no more than the pool.
    fn fit_together(self, accounts: usize, bodies: usize) -> bool {
        accounts.min(bodies) <= self.pool
            || accounts + bodies <= self.pool + self.buffers + self.command
    }

    pub fn too_large(self, remedy: &'static str) -> TooLarge {
        TooLarge { limit_bytes: self.command, remedy }
    }
}

/// A command needs more than [`Limits::command`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge {
    pub limit_bytes: usize,
    pub remedy: &'static str,
}

/// The `--memory` that the store gives up. In a small budget, the process's own share cannot cover
/// the allowance, so the caches give way.
pub fn reserved_bytes(budget: u64) -> u64 {
    allowance(budget).saturating_sub(budget / 8)
}

fn allowance(budget: u64) -> u64 {
    (budget / 8 * 3).min(MAX_ALLOWANCE_BYTES)
}

/// What the accounts of a node share.
#[derive(Debug, Default)]
pub struct Allowance {
    pub limits: Limits,
    /// The use of the pool by accounts, and by pub/sub.
    used: AtomicUsize,
    pub subscribed: Arc<AtomicUsize>,
    /// What the holder of the overdraft uses beyond the pool.
    overdrawn: AtomicUsize,
    /// The totals of the [`BodyCharge`]s and of the [`ConnectionCharge`]s.
    bodies: AtomicUsize,
    connected: AtomicUsize,
    /// The number of accounts.
    accounts: AtomicUsize,
    /// The connections that want the overdraft. The first holds it.
    queue: Mutex<VecDeque<(u64, Waker)>>,
}

impl Allowance {
    pub fn new(budget: u64) -> Arc<Self> {
        Arc::new(Self { limits: Limits::of(budget), ..Self::default() })
    }

    fn floor(&self) -> usize {
        let accounts = self.accounts.load(Ordering::Relaxed).max(1);
        (self.limits.pool / FLOORS / accounts).clamp(MIN_FLOOR_BYTES, MAX_FLOOR_BYTES)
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
        if let Some((_, next)) = queue.front() {
            next.wake_by_ref();
        }
    }
}
