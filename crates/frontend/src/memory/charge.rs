//! The uses of the allowance that belong to no [account](super::Account): open connections, and
//! the bodies of HTTP requests and responses.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Allowance, lock};

/// The memory of an open connection, until this is dropped.
#[derive(Debug)]
pub struct ConnectionCharge {
    allowance: Arc<Allowance>,
    bytes: usize,
}

/// The memory of some HTTP bodies, until this is dropped.
#[derive(Debug)]
pub struct BodyCharge {
    allowance: Arc<Allowance>,
    bytes: usize,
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

impl BodyCharge {
    /// A charge of nothing yet.
    pub fn new(allowance: &Arc<Allowance>) -> Self {
        Self { allowance: Arc::clone(allowance), bytes: 0 }
    }

    /// Whether the commands of the other ports leave room for this much more.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let Allowance { limits, used, overdrawn, bodies, .. } = &*self.allowance;
        let accounts = used.load(Ordering::Relaxed) + overdrawn.load(Ordering::Relaxed);
        limits.fit_together(accounts, bodies.load(Ordering::Relaxed) + bytes)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.allowance.bodies.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.allowance.bodies.fetch_sub(bytes, Ordering::Relaxed);
        // The holder of the overdraft may be waiting for this memory.
        if let Some((_, holder)) = lock(&self.allowance.queue).front() {
            holder.wake_by_ref();
        }
    }
}

impl Drop for BodyCharge {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}
