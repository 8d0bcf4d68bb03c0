//! A lock from its acquisition on: its renewals, and what its holder knows about it.
//!
//! A renewal compares the holder's value, so one that succeeds proves that the lock was held
//! without a break, and one that arrives after a release changes nothing.

use core::time::Duration;

use bytes::Bytes;
use kvorum_wire::Priority;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::{INITIAL_BACKOFF, LockLost, MAX_BACKOFF};
use crate::retry::backoff::Backoff;
use crate::{Client, Error, Expected, UpdateOptions};

/// Shared by a [`Lock`](super::Lock) and the task that renews it.
#[derive(Debug)]
pub(super) struct Lease {
    client: Client,
    name: Bytes,
    /// The key's value while the lock is held.
    holder: Bytes,
    ttl: Duration,
    state: watch::Sender<State>,
}

#[derive(Debug)]
struct State {
    /// When the last successful request was started. The TTL began no earlier.
    renewed: Instant,
    /// Whether a renewal has found the key missing or changed, which is final.
    is_taken: bool,
    /// The last failure of a renewal since `renewed`.
    failure: Option<Error>,
}

impl Lease {
    /// `requested` is when the request that acquired the lock was started.
    pub(super) fn new(
        client: &Client,
        name: Bytes,
        holder: Bytes,
        ttl: Duration,
        requested: Instant,
    ) -> Lease {
        let state = State { renewed: requested, is_taken: false, failure: None };
        // A renewal that waited for spare capacity could lose the lock.
        let client = client.with_priority(Priority::Normal);
        Lease { client, name, holder, ttl, state: watch::Sender::new(state) }
    }

    pub(super) fn ttl(&self) -> Duration {
        self.ttl
    }

    pub(super) fn valid_until(&self) -> Instant {
        self.renewed() + self.ttl - self.ttl / 10
    }

    pub(super) fn is_held(&self) -> bool {
        let is_taken = self.state.borrow().is_taken;
        !is_taken && Instant::now() < self.valid_until()
    }

    /// Returns false if the lock has been lost.
    pub(super) async fn renew(&self) -> Result<bool, Error> {
        self.renew_within(self.client.timeout()).await
    }

    /// Renews the lock after each third of its TTL, until its key is found missing or changed.
    ///
    /// This goes on after `valid_until`. The holder may still be at work, and a late renewal that
    /// succeeds keeps a second holder out.
    pub(super) async fn keep_renewing(&self) {
        // A renewal that hangs must leave time for another.
        let timeout = self.client.timeout().min(self.ttl / 3);
        loop {
            sleep_until(self.renewed() + self.ttl / 3).await;
            let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
            loop {
                match self.renew_within(timeout).await {
                    Ok(true) => break,
                    Ok(false) => return,
                    Err(_) => sleep(backoff.pause()).await,
                }
            }
        }
    }

    /// Waits until the lock is taken, or has only `margin` left before `valid_until`.
    pub(super) async fn lost(&self, margin: Duration) -> LockLost {
        let mut changes = self.state.subscribe();
        loop {
            if changes.borrow_and_update().is_taken {
                return LockLost::Taken;
            }
            let deadline = self.valid_until() - margin;
            if Instant::now() >= deadline {
                return LockLost::NotRenewed(changes.borrow().failure.clone());
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep_until(deadline) => {}
            }
        }
    }

    /// Returns false if the lock has been lost.
    pub(super) async fn release(&self) -> Result<bool, Error> {
        let expected = Expected::Value(self.holder.clone());
        Ok(self.client.compare_and_delete(self.name.clone(), expected).await?.is_applied)
    }

    fn renewed(&self) -> Instant {
        self.state.borrow().renewed
    }

    async fn renew_within(&self, timeout: Duration) -> Result<bool, Error> {
        let started = Instant::now();
        let options = UpdateOptions::new().ttl(self.ttl).timeout(timeout);
        let expected = Expected::Value(self.holder.clone());
        let value = Some(self.holder.clone());
        let compared = self.client.compare(self.name.clone(), expected, value, &options).await;
        let result = compared.map(|compared| compared.is_applied);
        self.state.send_modify(|state| match &result {
            Ok(true) => {
                // The holder's own renewal and the task's may end in either order.
                state.renewed = state.renewed.max(started);
                state.failure = None;
            }
            Ok(false) => state.is_taken = true,
            Err(error) => state.failure = Some(error.clone()),
        });
        result
    }
}
