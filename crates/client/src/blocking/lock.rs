//! A lock whose calls block.

use std::time::Instant;

use super::runtime::Runtime;
use crate::Error;

/// A lock that has been acquired; see [`crate::Lock`]. Nothing renews it in the background: call
/// [`Lock::renew`] before [`Lock::valid_until`].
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
