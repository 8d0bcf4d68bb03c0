//! A lock whose calls block.

use std::time::Instant;

use super::runtime::Runtime;
use crate::Error;

/// A lock that has been acquired; see [`crate::Lock`]. The client's thread renews it until it is
/// released or dropped. Renewals can fail, so long work should check [`Lock::is_held`].
#[derive(Debug)]
#[must_use = "the lock stays taken until it is released, or its TTL ends"]
pub struct Lock {
    pub(super) inner: crate::Lock,
    pub(super) runtime: Runtime,
}

impl Lock {
    /// The fencing token, which is higher than that of every earlier holder.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.inner.token()
    }

    /// The time until which the lock is held without a renewal.
    #[must_use]
    pub fn valid_until(&self) -> Instant {
        self.inner.valid_until().into_std()
    }

    /// Whether [`Lock::valid_until`] is still ahead, and no renewal has found the lock lost.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Restarts the TTL. Returns false if the lock has been lost.
    ///
    /// # Errors
    /// As [`crate::Lock::renew`].
    pub fn renew(&mut self) -> Result<bool, Error> {
        self.runtime.block_on(self.inner.renew())
    }

    /// Releases the lock, unless it has been lost, in which case it returns false.
    ///
    /// # Errors
    /// As [`crate::Lock::release`].
    pub fn release(self) -> Result<bool, Error> {
        self.runtime.block_on(self.inner.release())
    }
}
