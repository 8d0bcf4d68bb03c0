//! The memory that clients make a node use: one [`Allowance`] for all ports and threads.
//!
//! - An open connection or watch holds a [`ConnectionCharge`]. Many of them shrink the allowance.
//! - On the client port, a message names its size. A request reserves that as an [`Upload`] before
//!   it is buffered, and a response counts as a [`Download`] until the client has read it.
//! - A Redis or memcached connection has an [`Account`]. A command's need shows only while it runs,
//!   so connections that all grew until the memory was gone would deadlock. Instead they share a
//!   *pool*, and the rest is an *overdraft* that one connection at a time may use, in the order of
//!   asking. That is enough for any command that is not refused, so its holder can always finish.
//!   Small commands need neither.
//!
//! Large messages take turns with the holder of the overdraft.

mod account;
mod charge;
mod download;
#[cfg(test)]
mod tests;
mod upload;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use kvorum_cluster::CacheSettings;

use crate::lock;

pub use account::{Account, Cost, Grant, Permit, Reservation, Shortage, Ticket};
pub use charge::{Charge, ConnectionCharge, Share};
pub use download::Download;
pub use upload::{Upload, UploadError};

/// A value is copied into the call, the entry, the record, the log and the messages.
pub const VALUE_COPIES: usize = 5;
/// How long a request waits for memory.
pub const MEMORY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a connection may hold memory that is short, without making progress.
pub const STUCK_TIMEOUT: Duration = Duration::from_secs(10);

/// A message of up to this size never waits behind larger ones.
pub const SMALL_MESSAGE_BYTES: usize = 16 << 10;

const MAX_ALLOWANCE_BYTES: u64 = 1 << 30;
/// The part of the tolerance above `--memory` that the allocator and the program's code take.
const OVERHEAD_BYTES: u64 = 20 << 20;
/// HTTP/2's own default for a stream's window, and a size that fills a long, fast link.
const MIN_WINDOW_BYTES: u64 = 64 << 10;
const MAX_WINDOW_BYTES: u64 = 1 << 20;
/// What a connection may hold for each purpose without asking, with many connections and with few.
const MIN_FLOOR_BYTES: usize = 512;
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
    /// What the open connections and watches of all client ports take while they are idle.
    pub connections: usize,
    /// The part of that which leaves the other limits as they are.
    free_connections: usize,
    /// What a client may send on one HTTP/2 stream before the node has asked for it.
    pub window: usize,
}

impl Limits {
    /// The limits of a node with this `--memory`, and with few connections.
    pub(crate) fn of(budget: u64) -> Self {
        Self::beside_connections(budget, 0)
    }

    /// The limits while connections take `connected` bytes. The store's caches do not shrink for
    /// them, so in a small budget the requests have to.
    fn beside_connections(budget: u64, connected: usize) -> Self {
        let connections = (budget / 5 * 2) as usize;
        let free_connections = (budget / 10).max((budget / 4).saturating_sub(OVERHEAD_BYTES));
        let taken = (connected.min(connections) as u64).saturating_sub(free_connections);
        let allowance = (budget / 8 * 3 - taken).min(MAX_ALLOWANCE_BYTES) as usize;
        let buffers = (allowance / 3).min(128 << 20);
        let command = (allowance / 2).min(256 << 20);
        let cached_scripts = (allowance / 24).min(16 << 20);
        Self {
            pool: allowance - buffers - command - cached_scripts,
            buffers,
            command,
            cached_scripts,
            value: (allowance / 6).min(CacheSettings::MAX_VALUE_BYTES as usize),
            connections,
            free_connections: free_connections as usize,
            window: (budget / 2048).clamp(MIN_WINDOW_BYTES, MAX_WINDOW_BYTES) as usize,
        }
    }

    /// The requests and responses of the client port, in all.
    pub fn messages(self) -> usize {
        self.pool + self.buffers + self.command
    }

    /// Whether accounts and messages may use this much at the same time. Each has limits of its
    /// own, and may reach them while the other needs no more than the pool.
    fn fit_together(self, accounts: usize, messages: usize) -> bool {
        accounts.min(messages) <= self.pool || accounts + messages <= self.messages()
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
    (budget / 8 * 3).min(MAX_ALLOWANCE_BYTES).saturating_sub(budget / 8)
}

/// What the clients of a node share.
#[derive(Debug, Default)]
pub struct Allowance {
    budget: u64,
    /// The limits with few connections. [`Self::current_limits`] are never higher.
    pub limits: Limits,
    /// The use of the pool by accounts, and by pub/sub.
    used: AtomicUsize,
    pub subscribed: Arc<AtomicUsize>,
    /// What the holder of the overdraft uses beyond the pool.
    overdrawn: AtomicUsize,
    /// The totals of the [`Charge`]s and of the [`ConnectionCharge`]s.
    messages: AtomicUsize,
    connected: AtomicUsize,
    /// The part of `messages` that uploads have taken although there was no room.
    excess: AtomicUsize,
    uploads: upload::Waiting,
    downloads: Mutex<download::Unread>,
    /// The number of accounts.
    accounts: AtomicUsize,
    /// The connections that want the overdraft. The first holds it.
    queue: Mutex<VecDeque<(u64, Waker)>>,
}

impl Allowance {
    pub fn new(budget: u64) -> Arc<Self> {
        Arc::new(Self { budget, limits: Limits::of(budget), ..Self::default() })
    }

    /// The limits beside the connections that are open now.
    pub fn current_limits(&self) -> Limits {
        let connected = self.connected.load(Ordering::Relaxed);
        if connected <= self.limits.free_connections {
            return self.limits;
        }
        Limits::beside_connections(self.budget, connected)
    }

    fn floor(&self) -> usize {
        let accounts = self.accounts.load(Ordering::Relaxed).max(1);
        (self.current_limits().pool / FLOORS / accounts).clamp(MIN_FLOOR_BYTES, MAX_FLOOR_BYTES)
    }

    /// The part of the pool that the others leave to an account that has been charged `own`.
    fn left_for(&self, own: usize) -> usize {
        let used = self.used.load(Ordering::Relaxed) + self.subscribed.load(Ordering::Relaxed);
        (self.current_limits().pool + own).saturating_sub(used)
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
