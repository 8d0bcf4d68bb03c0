//! A lock with a TTL and a fencing token. The lock is a key, whose value names its holder.
//!
//! Each attempt to acquire writes a value that no other attempt uses, and renewing and releasing
//! compare that value. So a key that still has it has been held without a break, even if an
//! indeterminate attempt takes effect late. The values of one caller share a random prefix, by
//! which it recognises such an attempt and takes the lock over from it. The rest of the value,
//! ` since MILLISECONDS by NAME`, only informs waiters.

mod waiter;

use core::ops::RangeInclusive;
use core::time::Duration;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::client::random_id;
use crate::retry::backoff::Backoff;
use crate::retry::failures::Failures;
use crate::{Client, Error, Expected, UpdateOptions};
use waiter::Waiter;

const DEFAULT_TTL: Duration = Duration::from_secs(10);
const TTLS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(86_400);
/// Backoff bounds between attempts to acquire or renew.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(250);

/// Options of [`Client::lock`].
#[derive(Debug, Clone, Copy, Default)]
pub struct LockOptions {
    ttl: Option<Duration>,
    wait: Option<Duration>,
}

/// A lock that has been acquired. If it is dropped without [`Lock::release`], it stays taken until
/// its TTL ends.
///
/// A holder that is paused, or a node whose clock is ahead, can end the lock without the holder
/// noticing in time. To be safe from that, pass [`Lock::token`] to the protected resource, and have
/// it refuse tokens below the highest that it has seen.
#[derive(Debug)]
#[must_use = "the lock stays taken until it is released, or its TTL ends"]
pub struct Lock {
    client: Client,
    name: Bytes,
    holder: Bytes,
    token: u64,
    ttl: Duration,
    /// When the last successful request was started. The TTL began no earlier.
    renewed: Instant,
}

/// The holder of a lock, by its own account.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockHolder {
    /// The name given to [`Client::lock_as`]. [`Client::lock`] gives `process PID`.
    pub name: String,
    /// When it acquired the lock, in milliseconds since the Unix epoch by its clock.
    pub since_ms: u64,
}

impl LockHolder {
    fn parse(value: &[u8]) -> Option<LockHolder> {
        let text = str::from_utf8(value).ok()?.strip_prefix("lock-")?;
        let words: Vec<&str> = text.splitn(5, ' ').collect();
        let [_id, "since", since_ms, "by", name] = words[..] else { return None };
        Some(LockHolder { name: name.to_owned(), since_ms: since_ms.parse().ok()? })
    }
}

/// The reason why [`Lock::keep_alive`] returned.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum LockLost {
    /// The lock has expired, or someone has deleted or overwritten its key.
    #[error("it has expired, or its key was changed")]
    Taken,
    /// No renewal succeeded in time. Has the last failure, if a renewal failed.
    #[error("it could not be renewed within its TTL")]
    NotRenewed(#[source] Option<Error>),
}

impl LockOptions {
    /// A TTL of 10 seconds, and no limit on waiting.
    #[must_use]
    pub fn new() -> LockOptions {
        LockOptions::default()
    }

    /// Sets how long the lock lasts unless it is renewed: from 100 ms to a day.
    #[must_use]
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> LockOptions {
        self.ttl = ttl.into();
        self
    }

    /// Sets how long to wait while another client holds the lock. With zero, it is tried once.
    #[must_use]
    pub fn wait(mut self, wait: impl Into<Option<Duration>>) -> LockOptions {
        self.wait = wait.into();
        self
    }
}

impl Client {
    /// Acquires the lock whose key is `name`. Returns `None` if another client still holds it after
    /// [`LockOptions::wait`]. Waiters are served in no particular order. They poll with placement
    /// `key`, and otherwise watch the key.
    ///
    /// ```no_run
    /// # async fn write_report(_token: u64) {}
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use kvorum_client::LockOptions;
    ///
    /// if let Some(mut lock) = client.lock("report", &LockOptions::new()).await? {
    ///     let token = lock.token();
    ///     tokio::select! {
    ///         () = write_report(token) => (),
    ///         lost = lock.keep_alive() => eprintln!("lost the lock: {lost}"),
    ///     }
    ///     lock.release().await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. A waiter outlasts failures for up to the client's timeout.
    /// After [`Error::Indeterminate`], or if the call is cancelled, the lock may be taken without a
    /// holder until its TTL ends.
    pub async fn lock(
        &self,
        name: impl Into<Bytes>,
        options: &LockOptions,
    ) -> Result<Option<Lock>, Error> {
        let holder_name = format!("process {}", std::process::id());
        self.lock_as(name, &holder_name, options, drop).await
    }

    /// Like [`Client::lock`], and shows `holder_name` to waiters. Each attempt that finds the lock
    /// taken calls `on_taken` with its holder, or with `None` if the key's value names nobody.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn lock_as(
        &self,
        name: impl Into<Bytes>,
        holder_name: &str,
        options: &LockOptions,
        mut on_taken: impl FnMut(Option<LockHolder>),
    ) -> Result<Option<Lock>, Error> {
        let (name, ttl) = (name.into(), options.ttl.unwrap_or(DEFAULT_TTL));
        if !TTLS.contains(&ttl) {
            let why = format!("the TTL of a lock must be from 100 ms to a day, not {ttl:?}");
            return Err(Error::Config(why));
        }
        let deadline = options.wait.and_then(|wait| Instant::now().checked_add(wait));
        let prefix = format!("lock-{:016x}{:016x}-", random_id()?, random_id()?);
        let write = UpdateOptions::new().ttl(ttl);
        let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        let mut expected = Expected::Absent;
        // The failures since the last response, and when the first of them ended.
        let mut outage: Option<(Failures, Instant)> = None;
        let mut attempt = 0_u64;
        let mut waiter = Waiter::default();
        loop {
            attempt += 1;
            let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
            let holder = Bytes::from(format!("{prefix}{attempt} since {now_ms} by {holder_name}"));
            let renewed = Instant::now();
            let expected_now = core::mem::replace(&mut expected, Expected::Absent);
            let result = self.compare(name.clone(), expected_now, Some(holder.clone()), &write);
            let result = result.await;
            let is_over = deadline.is_some_and(|deadline| Instant::now() >= deadline);
            match result {
                Ok(compared) if compared.is_applied => {
                    let (client, name, token) = (self.clone(), name.clone(), compared.version);
                    let lock = Lock { client, name, holder, token, ttl, renewed };
                    // A slow request may have used up the TTL.
                    if is_over || Instant::now() < lock.valid_until() {
                        return Ok(Some(lock));
                    }
                    outage = None;
                }
                Ok(compared) => {
                    outage = None;
                    let current = compared.current.clone().unwrap_or_default();
                    if current.starts_with(prefix.as_bytes()) {
                        expected = Expected::Version(compared.version);
                        continue;
                    }
                    on_taken(LockHolder::parse(&current));
                    if is_over {
                        return Ok(None);
                    }
                    // Another attempt after the timeout notices an outage.
                    let latest = Instant::now() + self.timeout();
                    let changed = waiter.wait(self, &name, &compared, backoff.pause());
                    let _ = timeout_at(deadline.unwrap_or(latest).min(latest), changed).await;
                    continue;
                }
                Err(error) => {
                    let is_open = matches!(error, Error::Indeterminate { .. });
                    let is_final = !is_open && (attempt == 1 || is_over || !may_pass(&error));
                    let (mut failures, since) =
                        outage.take().unwrap_or_else(|| (Failures::default(), Instant::now()));
                    failures.add(error);
                    if is_final || since.elapsed() >= self.timeout() {
                        return Err(failures.into_error());
                    }
                    outage = Some((failures, since));
                }
            }
            sleep(backoff.pause()).await;
        }
    }
}

impl Lock {
    /// The fencing token, which is higher than that of every earlier holder. Renewals keep it.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// How long the lock lasts after each renewal.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// The time until which the lock is held without a renewal. It leaves a tenth of the TTL for
    /// clock differences between the nodes, and for the holder to stop.
    #[must_use]
    pub fn valid_until(&self) -> Instant {
        self.renewed + self.ttl - self.ttl / 10
    }

    /// Restarts the TTL. Returns false if the lock has been lost.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. [`Lock::valid_until`] then stays unchanged, and the call can
    /// be repeated.
    pub async fn renew(&mut self) -> Result<bool, Error> {
        self.renew_within(self.client.timeout()).await
    }

    /// Renews the lock after each third of its TTL, and returns only when it is lost, at
    /// [`Lock::valid_until`] at the latest. It is safe to cancel.
    pub async fn keep_alive(&mut self) -> LockLost {
        self.keep_alive_with_margin(Duration::ZERO).await
    }

    /// Like [`Lock::keep_alive`], but gives up `margin` before [`Lock::valid_until`], for work that
    /// takes time to stop. The margin is capped at a third of the TTL.
    pub async fn keep_alive_with_margin(&mut self, margin: Duration) -> LockLost {
        let margin = margin.min(self.ttl / 3);
        // A renewal that hangs must leave time for another.
        let timeout = self.client.timeout().min(self.ttl / 3);
        loop {
            sleep_until(self.renewed + self.ttl / 3).await;
            let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
            let mut failure = None;
            let renewed = timeout_at(self.valid_until() - margin, async {
                loop {
                    match self.renew_within(timeout).await {
                        Ok(is_held) => return is_held,
                        Err(error) => failure = Some(error),
                    }
                    sleep(backoff.pause()).await;
                }
            });
            match renewed.await {
                Ok(true) => (),
                Ok(false) => return LockLost::Taken,
                Err(_) => return LockLost::NotRenewed(failure),
            }
        }
    }

    /// Releases the lock, unless it has been lost, in which case it returns false. It never
    /// releases another holder's lock.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. The lock then ends with its TTL at the latest.
    pub async fn release(self) -> Result<bool, Error> {
        let compared = self.client.compare_and_delete(self.name, Expected::Value(self.holder));
        Ok(compared.await?.is_applied)
    }

    async fn renew_within(&mut self, timeout: Duration) -> Result<bool, Error> {
        let started = Instant::now();
        let options = UpdateOptions::new().ttl(self.ttl).timeout(timeout);
        let (expected, value) = (Expected::Value(self.holder.clone()), Some(self.holder.clone()));
        let compared = self.client.compare(self.name.clone(), expected, value, &options).await?;
        if compared.is_applied {
            self.renewed = started;
        }
        Ok(compared.is_applied)
    }
}

/// Whether a request that was not applied may succeed later.
pub(super) fn may_pass(error: &Error) -> bool {
    matches!(
        error,
        Error::Rejected { .. }
            | Error::Overloaded { .. }
            | Error::RateLimited { .. }
            | Error::TimedOut { .. }
            | Error::Connect { .. }
    )
}
