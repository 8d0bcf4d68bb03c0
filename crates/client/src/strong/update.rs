//! The read-modify-write loop: read a key, compute its next value, and store that unless another
//! writer came first.

use core::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::data::options::Ttl;
use crate::retry::backoff::Backoff;
use crate::{Client, Error, Expected, GetOptions, UpdateOptions};

const DEFAULT_MAX_CONFLICTS: u32 = 100;
/// Backoff bounds after a conflict. The first is about one round trip.
pub(super) const INITIAL_BACKOFF: Duration = Duration::from_millis(2);
pub(super) const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// What the function of [`Client::update`] or [`Client::merge_update`] does to the key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Stores this value.
    Set(Bytes),
    /// Deletes the key.
    Delete,
    /// Changes nothing, and ends the update.
    Keep,
}

/// The result of [`Client::update`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Updated {
    /// Whether the key was written; false after [`Change::Keep`].
    pub is_changed: bool,
    /// The value that was written or kept; `None` if the key does not exist.
    pub value: Option<Bytes>,
    /// The version that was written or kept.
    pub version: u64,
}

impl Client {
    /// Atomically replaces a key's value with a function of it. If another writer changes the key
    /// first, `change` is called again with the new value, after a random delay, so it should have
    /// no side effects. An existing key keeps its expiry.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use kvorum_client::{Bytes, Change};
    ///
    /// let withdraw = |balance: Option<&Bytes>| {
    ///     let balance = balance.and_then(|it| str::from_utf8(it).ok()?.parse::<u64>().ok());
    ///     match balance.and_then(|balance| balance.checked_sub(80)) {
    ///         Some(rest) => Change::Set(rest.to_string().into()),
    ///         None => Change::Keep,
    ///     }
    /// };
    /// let is_paid = client.update("balance:ada", withdraw).await?.is_changed;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. [`Error::Contended`] after 100 repeats, or if a conflict
    /// comes after the timeout. [`Error::WrongType`] if the key holds a Redis collection.
    pub async fn update(
        &self,
        key: impl Into<Bytes>,
        change: impl FnMut(Option<&Bytes>) -> Change,
    ) -> Result<Updated, Error> {
        self.update_with(key, change, &UpdateOptions::new()).await
    }

    /// Like [`Client::update`], with the given options. No repeat starts after the timeout, but
    /// each request has the full timeout, because a hurried write may end indeterminate.
    ///
    /// # Errors
    /// As [`Client::update`].
    pub async fn update_with(
        &self,
        key: impl Into<Bytes>,
        mut change: impl FnMut(Option<&Bytes>) -> Change,
        options: &UpdateOptions,
    ) -> Result<Updated, Error> {
        let key = key.into();
        let timeout = self.timeout_of(options.timeout)?;
        let deadline = Instant::now() + timeout;
        let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        let mut conflicts = 0;
        loop {
            let got = self.get_with(key.clone(), &GetOptions::new().timeout(timeout)).await?;
            let version = got.version();
            let current = got.try_value()?;
            let value = match change(current) {
                Change::Set(value) => Some(value),
                Change::Delete => None,
                Change::Keep => {
                    return Ok(Updated { is_changed: false, value: current.cloned(), version });
                }
            };
            let expiry = got.versions.first().map(|it| it.expires_at_ms);
            let kept = expiry.map(|at_ms| at_ms.map_or(Ttl::Forever, Ttl::Until));
            let write = UpdateOptions { ttl: options.ttl.or(kept), ..*options };
            let expected = Expected::Version(version);
            let compared = self.compare(key.clone(), expected, value.clone(), &write).await?;
            if compared.is_applied {
                return Ok(Updated { is_changed: true, value, version: compared.version });
            }
            let is_last = conflicts == options.max_conflicts.unwrap_or(DEFAULT_MAX_CONFLICTS);
            conflicts = conflicts.saturating_add(1);
            let pause = backoff.pause();
            if is_last || Instant::now() + pause >= deadline {
                return Err(Error::Contended { conflicts });
            }
            sleep(pause).await;
        }
    }
}
