//! A lock with a TTL and a fencing token. The lock is a key, whose value names its holder.
//!
//! Each attempt to acquire writes a value that no other attempt uses, and renewing and releasing
//! compare that value. So a key that still has it has been held without a break, even if an
//! indeterminate attempt takes effect late. The values of one caller share a random prefix, by
//! which it recognises such an attempt and takes the lock over from it. The rest of the value,
//! ` since MILLISECONDS by NAME`, only informs waiters.

mod lease;
mod waiter;

use core::ops::RangeInclusive;
use core::time::Duration;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::random_id;
use crate::retry::backoff::Backoff;
use crate::retry::failures::Failures;
use crate::{Client, Error, Expected, UpdateOptions};
use lease::Lease;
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
    is_renewed_by_hand: bool,
}

/// A lock that has been acquired. A task of the runtime renews it for as long as this value exists,
/// so the holder must not block the runtime's threads. If it is dropped without [`Lock::release`],
/// it stays taken until its TTL ends. If it is leaked, it stays taken until the runtime ends.
///
/// Renewals can fail. [`Lock::is_held`] and [`Lock::keep_alive`] tell the holder when to stop.
///
/// A holder that is paused, or a node whose clock is ahead, can end the lock without the holder
/// noticing in time. To be safe from that, pass [`Lock::token`] to the protected resource, and have
/// it refuse tokens below the highest that it has seen.
#[derive(Debug)]
#[must_use = "the lock stays taken until it is released, or its TTL ends"]
pub struct Lock {
    lease: Arc<Lease>,
    token: u64,
    /// The task that renews the lock, unless the holder does.
    renewer: Option<AbortHandle>,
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
    /// A TTL of 10 seconds, renewal in the background, and no limit on waiting.
    #[must_use]
    pub fn new() -> LockOptions {
        LockOptions::default()
    }

    /// Sets how long the lock lasts after its last renewal, and so how long others wait for a
    /// holder that has died: from 100 ms to a day.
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

    /// With `false`, the lock ends with its TTL even while it is in use, unless the holder calls
    /// [`Lock::renew`] or [`Lock::keep_alive`].
    #[must_use]
    pub fn auto_renew(mut self, is_enabled: bool) -> LockOptions {
        self.is_renewed_by_hand = !is_enabled;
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
        let mut waiter = Waiter::new(prefix.clone());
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
                    let lease = Lease::new(self, name.clone(), holder, ttl, renewed);
                    // A slow request may have used up the TTL.
                    if is_over || lease.is_held() {
                        return Ok(Some(Lock::start(lease, compared.version, options)));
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
    fn start(lease: Lease, token: u64, options: &LockOptions) -> Lock {
        let lease = Arc::new(lease);
        let mut renewer = None;
        if !options.is_renewed_by_hand {
            let lease = Arc::clone(&lease);
            let task = tokio::spawn(async move { lease.keep_renewing().await });
            renewer = Some(task.abort_handle());
        }
        Lock { lease, token, renewer }
    }

    /// The fencing token, which is higher than that of every earlier holder. Renewals keep it.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// How long the lock lasts after each renewal.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.lease.ttl()
    }

    /// The time until which the lock is held without a renewal. It leaves a tenth of the TTL for
    /// clock differences between the nodes, and for the holder to stop.
    #[must_use]
    pub fn valid_until(&self) -> Instant {
        self.lease.valid_until()
    }

    /// Whether [`Lock::valid_until`] is still ahead, and no renewal has found the lock lost. It
    /// sends no request, so long work can check it between its steps.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Restarts the TTL. Returns false if the lock has been lost.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. [`Lock::valid_until`] then stays unchanged, and the call can
    /// be repeated.
    pub async fn renew(&mut self) -> Result<bool, Error> {
        self.lease.renew().await
    }

    /// Returns only when the lock is lost, at [`Lock::valid_until`] at the latest. Meanwhile the
    /// lock is renewed after each third of its TTL, even without [`LockOptions::auto_renew`]. It is
    /// safe to cancel.
    pub async fn keep_alive(&mut self) -> LockLost {
        self.keep_alive_with_margin(Duration::ZERO).await
    }

    /// Like [`Lock::keep_alive`], but gives up `margin` before [`Lock::valid_until`], for work that
    /// takes time to stop. The margin is capped at a third of the TTL.
    pub async fn keep_alive_with_margin(&mut self, margin: Duration) -> LockLost {
        let lost = self.lease.lost(margin.min(self.ttl() / 3));
        if self.renewer.is_some() {
            return lost.await;
        }
        tokio::select! {
            lost = lost => lost,
            () = self.lease.keep_renewing() => LockLost::Taken,
        }
    }

    /// Releases the lock, unless it has been lost, in which case it returns false. It never
    /// releases another holder's lock.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. The lock then ends with its TTL at the latest.
    pub async fn release(self) -> Result<bool, Error> {
        self.stop_renewing();
        self.lease.release().await
    }

    fn stop_renewing(&self) {
        if let Some(renewer) = &self.renewer {
            renewer.abort();
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Work that the holder has started may still run, so the lock is left to expire.
        self.stop_renewing();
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
