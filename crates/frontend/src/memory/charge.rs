//! The uses of the allowance that belong to no [account](super::Account): open connections, and
//! the messages of the client port.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Allowance, SMALL_MESSAGE_BYTES, lock};

/// The memory of an open connection or watch, until this is dropped.
#[derive(Debug)]
pub struct ConnectionCharge {
    allowance: Arc<Allowance>,
    bytes: usize,
}

/// Memory for messages, until this is dropped.
#[derive(Debug)]
pub struct Charge {
    pub(super) allowance: Arc<Allowance>,
    bytes: usize,
    /// Its part of the allowance's excess.
    excess: usize,
}

/// How much of [`Limits::messages`](super::Limits::messages) may be in use after a charge. Greedy
/// uses stop early, so that they leave room for modest ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    Quarter = 1,
    Half = 2,
    ThreeQuarters = 3,
    All = 4,
}

impl Share {
    /// The share of one response with this size, for a client that reads its responses.
    pub fn of_response(bytes: usize) -> Self {
        if bytes <= SMALL_MESSAGE_BYTES { Self::All } else { Self::ThreeQuarters }
    }
}

impl ConnectionCharge {
    /// Counts a connection that takes `bytes` while it is idle.
    pub fn new(allowance: &Arc<Allowance>, bytes: usize) -> Self {
        allowance.connected.fetch_add(bytes, Ordering::Relaxed);
        Self { allowance: Arc::clone(allowance), bytes }
    }

    /// Whether the connections of all ports, with this one, are within their limit.
    pub fn fits(&self) -> bool {
        self.allowance.connected.load(Ordering::Relaxed) <= self.allowance.limits.connections
    }
}

impl Drop for ConnectionCharge {
    fn drop(&mut self) {
        self.allowance.connected.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Allowance {
    /// Whether messages may take `bytes` more.
    pub fn has_room(&self, bytes: usize, share: Share) -> bool {
        self.shortfall(bytes, share) == 0 && (share == Share::All || self.accounts_leave(bytes))
    }

    /// Like [`Self::has_room`], but first disconnects clients that keep the memory unread.
    pub fn make_room(&self, bytes: usize, share: Share) -> bool {
        let shortfall = self.shortfall(bytes, share);
        (shortfall == 0 || lock(&self.downloads).evict(shortfall))
            && (share == Share::All || self.accounts_leave(bytes))
    }

    fn shortfall(&self, bytes: usize, share: Share) -> usize {
        let limit = self.current_limits().messages() / Share::All as usize * share as usize;
        // A large request that has exceeded its share must not take that of the small ones.
        let excess = if share == Share::All { self.excess.load(Ordering::Relaxed) } else { 0 };
        (self.messages.load(Ordering::Relaxed) + bytes).saturating_sub(limit + excess)
    }

    /// Whether the commands of the other ports leave room for this much more.
    fn accounts_leave(&self, bytes: usize) -> bool {
        let accounts = self.used.load(Ordering::Relaxed) + self.overdrawn.load(Ordering::Relaxed);
        self.current_limits().fit_together(accounts, self.messages.load(Ordering::Relaxed) + bytes)
    }
}

impl Charge {
    /// Counts memory that is in use already, or that cannot be refused.
    pub fn new(allowance: &Arc<Allowance>, bytes: usize) -> Self {
        let mut charge = Self { allowance: Arc::clone(allowance), bytes: 0, excess: 0 };
        charge.set(bytes);
        charge
    }

    /// Counts memory, unless there is no [room](Allowance::make_room) for it.
    pub fn try_new(allowance: &Arc<Allowance>, bytes: usize, share: Share) -> Option<Self> {
        allowance.make_room(bytes, share).then(|| Self::new(allowance, bytes))
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes that `bytes` of the amount were taken although there was no room.
    pub(super) fn mark_excess(&mut self, bytes: usize) {
        self.excess += bytes;
        self.allowance.excess.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Changes the amount, even beyond the limit.
    pub fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        let allowance = &*self.allowance;
        let total = allowance.messages.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        // The holder of the overdraft may be waiting for this memory.
        if bytes < before
            && total > allowance.current_limits().pool
            && let Some((_, holder)) = lock(&allowance.queue).front()
        {
            holder.wake_by_ref();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
        if self.excess > 0 {
            self.allowance.excess.fetch_sub(self.excess, Ordering::Relaxed);
        }
    }
}
