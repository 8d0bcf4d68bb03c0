//! Copies a running Redis, and keeps the copy up to date: the interface, and the loop that starts
//! each primary's session again after a failure.
//!
//! `replica.rs` follows as a replica does, and `notified.rs` where that is refused. Both write
//! through `mirror.rs`. The page "Following a Redis" of the internals explains why no write is lost
//! or applied twice.

mod applier;
mod decoder;
mod error;
mod lag;
mod link;
mod mirror;
mod mirrors;
mod notified;
mod plan;
mod port;
mod replica;
mod reread;
mod spool;

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use kvorum_client::{Bytes, Client, Credentials};
use tokio::sync::Notify;

use super::servers::{RedisAddress, RedisDatabases, Scope, Topology};
use super::{RedisError, RedisSource, SkipReason};
use crate::{ImportOptions, StopSignal};
pub use error::FollowError;
use mirrors::Mirrors;

/// The pause before anything that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// After a stop request, failures are retried for this long. A side that stays down must not keep
/// the process from ending.
const STOP_PATIENCE: Duration = Duration::from_secs(60);
/// How often each primary of a Redis Cluster checks that no slot has moved.
const TOPOLOGY_INTERVAL: Duration = Duration::from_secs(5);

/// What to follow, and how to reach the cluster's Redis port.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct FollowOptions {
    /// The databases to follow.
    pub databases: RedisDatabases,
    /// Only keys with this prefix are copied.
    pub prefix: Bytes,
    /// Copies hashes without the TTLs of their fields, instead of skipping them.
    pub accept_loss: bool,
    /// The client's credentials, which the Redis port takes too.
    pub credentials: Credentials,
    /// `HOST:PORT` of a Redis port of the cluster. By default, a node is asked for its own, which
    /// needs the right `monitor`.
    pub redis_endpoint: Option<String>,
}

/// Progress and diagnostics of [`follow_redis`].
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum FollowEvent<'a> {
    /// How far the copy is behind. It comes several times a second.
    Status(FollowStatus),
    /// A key was not copied. It is tried again whenever the source changes it.
    Skipped {
        /// The key. One that is too long is cut off.
        key: &'a [u8],
        /// Why not.
        reason: &'a SkipReason,
    },
    /// The source has loaded or changed functions, which are not copied.
    Functions,
    /// The source refuses to replicate, with this error. Keys are read again when notifications
    /// name them, and both sides are compared at the end.
    ReplicationRefused(&'a str),
    /// The source does not send notifications for all writes, so the comparison at the end has to
    /// find the changed keys.
    NotificationsOff,
    /// Something has failed, and is tried again.
    Retrying(&'a FollowError),
    /// A stop was requested, and the copy catches up.
    Stopping,
}

/// How far a copy is behind its source, over all primaries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowStatus {
    /// Whether the copy is less than a second behind, with few stale keys.
    pub is_caught_up: bool,
    /// Whether a snapshot is being loaded, or all keys are being compared.
    pub is_copying: bool,
    /// The number of keys that have been copied whole in this run.
    pub copied_keys: u64,
    /// The size of the source's commands that have yet to be applied.
    pub bytes_behind: u64,
    /// The oldest of those commands is at least this old.
    pub time_behind: Duration,
    /// The number of keys that have to be read from the source again.
    pub stale_keys: u64,
}

/// The result of following, once the copy has caught up after a stop request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowSummary {
    /// The keyspaces that hold the copy.
    pub keyspaces: Vec<String>,
    /// The number of keys that were copied whole in this run.
    pub copied_keys: u64,
    /// The number of the source's commands that were applied in this run.
    pub commands: u64,
    /// The time from the stop request to the end.
    pub catch_up: Duration,
    /// The number of keys that the copy lacks, including those that earlier runs have skipped.
    pub skipped: u64,
    /// Up to 1,000 of these for each database and primary, with the reasons.
    pub skipped_keys: Vec<(Bytes, String)>,
}

/// What the sessions of all primaries share. They run in one task.
struct Run<'a> {
    client: &'a Client,
    options: &'a FollowOptions,
    import_options: ImportOptions,
    on_event: &'a dyn Fn(FollowEvent<'_>),
    stopped_at: Cell<Option<Instant>>,
    stop_requested: Notify,
    /// The time of the first failure after the stop request.
    failing_since: Cell<Option<Instant>>,
    copied_keys: Cell<u64>,
    commands: Cell<u64>,
    /// By primary.
    statuses: RefCell<Vec<FollowStatus>>,
}

/// One attempt to follow one primary.
struct Session<'a> {
    run: &'a Run<'a>,
    topology: &'a Topology,
    /// The index of the primary in `topology`.
    index: usize,
    scope: Scope,
    /// A failover in a Redis Cluster changes it.
    address: RefCell<RedisAddress>,
}

/// Copies a Redis, or all primaries of a Redis Cluster, and then applies its changes until a stop
/// is requested. It then catches up with the source as of that moment, and returns. The source is
/// only read.
///
/// The keyspaces must be Redis databases that nobody else writes, and empty at first. Until the
/// end, they hold the position in a few keys that start with `kvorum:follow:`. So after an error, a
/// second stop request or a crash, another call resumes, and applies no command twice. Transient
/// failures of either side are retried without limit, and after a stop request for a minute.
///
/// Temporary files hold the snapshot, and up to 4 GiB of waiting commands for each primary. The
/// future is not [`Send`].
///
/// # Errors
/// If a failure is permanent, or a second stop is requested. Keys that cannot be copied are events,
/// and are counted in the summary.
pub async fn follow_redis(
    client: &Client,
    address: &RedisAddress,
    options: &FollowOptions,
    mut stop: StopSignal,
    on_event: impl Fn(FollowEvent<'_>),
) -> Result<FollowSummary, FollowError> {
    let import_options = ImportOptions {
        prefix: options.prefix.clone(),
        accept_loss: options.accept_loss,
        ..ImportOptions::default()
    };
    let run = Run {
        client,
        options,
        import_options,
        on_event: &on_event,
        stopped_at: Cell::new(None),
        stop_requested: Notify::new(),
        failing_since: Cell::new(None),
        copied_keys: Cell::new(0),
        commands: Cell::new(0),
        statuses: RefCell::default(),
    };
    let stopping = async {
        stop.requested().await;
        run.stopped_at.set(Some(Instant::now()));
        run.stop_requested.notify_waiters();
        on_event(FollowEvent::Stopping);
        stop.requested().await;
    };
    tokio::select! {
        result = Box::pin(run.follow(address)) => result,
        () = stopping => Err(FollowError::Stopped),
    }
}

impl Run<'_> {
    async fn follow(&self, address: &RedisAddress) -> Result<FollowSummary, FollowError> {
        // A wrong address must end the call, and is not retried.
        let mut topology = Topology::discover(address).await?;
        port::check(self).await?;
        loop {
            self.statuses.replace(vec![FollowStatus::default(); topology.primaries.len()]);
            let sessions =
                (0..topology.primaries.len()).map(|index| self.persist(&topology, index));
            match try_join_all(sessions).await {
                Ok(copies) => return self.finish(copies).await,
                // A key that moves is deleted in one stream and created in another, and the two
                // have no order. The primaries whose slots have changed are copied again.
                Err(error) if error.is_resharding() => {
                    self.pause_after(error).await?;
                    topology = loop {
                        match topology.refresh().await {
                            Ok(current) => break current,
                            Err(error) => self.pause_after(error.into()).await?,
                        }
                    };
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Follows one primary through its failures, until it has caught up after a stop request.
    async fn persist(&self, topology: &Topology, index: usize) -> Result<Mirrors, FollowError> {
        let primary = &topology.primaries[index];
        let session = Session {
            run: self,
            topology,
            index,
            scope: Scope { prefix: self.options.prefix.clone(), slots: primary.slots.clone() },
            address: RefCell::new(primary.address.clone()),
        };
        loop {
            let result = tokio::select! {
                result = session.follow() => result,
                error = session.watch_slots() => Err(error),
            };
            match result {
                Ok(mirrors) => return Ok(mirrors),
                Err(error) if error.is_resharding() => return Err(error),
                Err(error) => {
                    session.report(FollowStatus::default());
                    self.pause_after(error).await?;
                }
            }
        }
    }

    async fn finish(&self, copies: Vec<Mirrors>) -> Result<FollowSummary, FollowError> {
        let mut mirrors: Vec<_> = copies.into_iter().flatten().collect();
        let skipped = try_join_all(mirrors.iter_mut().map(|mirror| mirror.release(self))).await?;
        let mut keyspaces: Vec<_> =
            mirrors.iter().map(|mirror| mirror.keyspace.name.clone()).collect();
        keyspaces.sort_by_key(|name| (name.len(), name.clone()));
        keyspaces.dedup();
        Ok(FollowSummary {
            keyspaces,
            copied_keys: self.copied_keys.get(),
            commands: self.commands.get(),
            catch_up: self.stopped_at.get().map_or_default(|at| at.elapsed()),
            skipped: mirrors.iter().map(|mirror| mirror.skipped_count).sum(),
            skipped_keys: skipped.concat(),
        })
    }

    /// Reports a transient failure, and returns any other.
    fn tolerate(&self, error: FollowError) -> Result<(), FollowError> {
        if !error.is_transient() {
            return Err(error);
        }
        if self.is_stopping() {
            let since = self.failing_since.get().unwrap_or_else(Instant::now);
            self.failing_since.set(Some(since));
            if since.elapsed() > STOP_PATIENCE {
                return Err(error);
            }
        }
        (self.on_event)(FollowEvent::Retrying(&error));
        Ok(())
    }

    /// Like [`Run::tolerate`], and waits until the next attempt is due.
    async fn pause_after(&self, error: FollowError) -> Result<(), FollowError> {
        self.tolerate(error)?;
        tokio::time::sleep(RETRY_PAUSE).await;
        Ok(())
    }

    fn is_stopping(&self) -> bool {
        self.stopped_at.get().is_some()
    }

    fn count_copied(&self, keys: u64) {
        self.copied_keys.set(self.copied_keys.get() + keys);
    }
}

impl Session<'_> {
    async fn follow(&self) -> Result<Mirrors, FollowError> {
        self.locate().await?;
        let mut mirrors = Mirrors::resume(self).await?;
        if let replica::Outcome::Refused(error) = replica::follow(self, &mut mirrors).await? {
            (self.run.on_event)(FollowEvent::ReplicationRefused(&error));
            notified::follow(self, &mut mirrors).await?;
        }
        // A key that has just moved to an unknown primary would be missing.
        self.locate().await?;
        Ok(mirrors)
    }

    /// Returns once slots have moved.
    async fn watch_slots(&self) -> FollowError {
        loop {
            tokio::time::sleep(TOPOLOGY_INTERVAL).await;
            if let Err(error @ RedisError::Resharding) = self.topology.locate(self.index).await {
                return error.into();
            }
        }
    }

    async fn locate(&self) -> Result<(), RedisError> {
        let address = self.topology.locate(self.index).await?;
        self.address.replace(address);
        Ok(())
    }

    fn address(&self) -> RedisAddress {
        self.address.borrow().clone()
    }

    /// Returns the connection in `slot`, and opens it first if there is none.
    async fn connected<'a>(
        &self,
        slot: &'a mut Option<RedisSource>,
        database: u32,
    ) -> Result<&'a mut RedisSource, RedisError> {
        let source = match slot.take() {
            Some(source) => source,
            None => self.address().connect(database).await?,
        };
        Ok(slot.insert(source))
    }

    fn report_copying(&self) {
        self.report(FollowStatus { is_copying: true, ..FollowStatus::default() });
    }

    /// Reports the status of all primaries, with this one of the session's own.
    fn report(&self, own: FollowStatus) {
        let mut statuses = self.run.statuses.borrow_mut();
        statuses[self.index] = own;
        (self.run.on_event)(FollowEvent::Status(FollowStatus {
            is_caught_up: statuses.iter().all(|status| status.is_caught_up),
            is_copying: statuses.iter().any(|status| status.is_copying),
            copied_keys: self.run.copied_keys.get(),
            bytes_behind: statuses.iter().map(|status| status.bytes_behind).sum(),
            time_behind: statuses.iter().map(|status| status.time_behind).max().unwrap_or_default(),
            stale_keys: statuses.iter().map(|status| status.stale_keys).sum(),
        }));
    }
}
