//! Copies a database of a running Redis: the events and result of such an import, and its loop.
//! `redis/source.rs` connects, and `redis/walk.rs` reads the keys.

pub(crate) mod compare;
mod connection;
mod error;
mod field_ttls;
pub(crate) mod follow;
mod large;
mod nested;
pub(crate) mod servers;
mod source;
pub(crate) mod target;
#[cfg(test)]
mod tests;
mod url;
mod value;
mod walk;

use kvorum_client::{Client, Error, Keyspace};
use kvorum_dump::{Expiry, Record};
use tokio::sync::mpsc;

use super::builder::{Builder, Capacity};
use super::store::unix_ms;
use super::writes::{Done, Effect, Write, Writes};
use super::{ImportOptions, Ttl};
use crate::{StopSignal, Totals};
pub use error::{RedisError, RedisImportError, SkipReason};
pub use source::{RedisInfo, RedisSource};
pub use url::{BadRedisUrl, RedisUrl};
use walk::{Found, Keys};

/// The number of keys that have been read, and wait for their writes to start.
const QUEUE: usize = 16;

/// Progress and diagnostics of an import from Redis.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum RedisImportEvent<'a> {
    /// This many keys of the source have been read.
    Read(u64),
    /// Another key was stored.
    Stored(Totals),
    /// A key has expired or was deleted during the import.
    Vanished {
        /// The key.
        key: &'a [u8],
    },
    /// A key was not copied.
    Skipped {
        /// The key. One that is too long is cut off.
        key: &'a [u8],
        /// Why not.
        reason: &'a SkipReason,
    },
}

/// The result of an import that has visited every key. Redis can list a key twice while it resizes
/// its table, and that key is counted twice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisImportSummary {
    /// The stored keys.
    pub totals: Totals,
    /// The number of keys that could not be copied.
    pub skipped: u64,
    /// The number of keys that expired or were deleted during the import.
    pub vanished: u64,
    /// With [`ImportOptions::only_missing`], the number of keys that were left as they were.
    pub existing: u64,
}

/// Copies every key of `source` to the client's keyspace, whose settings are `keyspace`, with its
/// type and expiry. With [`Ttl::Auto`], a key without an expiry gets none. A hash in which a field
/// has a TTL of its own is skipped, unless [`ImportOptions::accept_loss`] is set.
///
/// Each key is read atomically, but the copy is not a snapshot. Existing keys are overwritten and
/// none is deleted, so the import can be repeated. The source is only read.
///
/// # Errors
/// If the source or a write fails, or a stop is requested. Keys that cannot be copied are events,
/// not errors.
pub async fn import_redis(
    client: &Client,
    keyspace: &Keyspace,
    mut source: RedisSource,
    options: &ImportOptions,
    mut stop: StopSignal,
    on_event: impl FnMut(RedisImportEvent<'_>),
) -> Result<RedisImportSummary, RedisImportError> {
    // Each import would add a sibling to every key that has changed or has a TTL.
    if keyspace.mode == "causal" {
        return Err(RedisImportError::Causal);
    }
    let keys = Keys::WithPrefix(&options.prefix);
    tokio::select! {
        done = copy(client, keyspace, &mut source, keys, options, on_event) => done,
        () = stop.requested() => Err(RedisImportError::Stopped),
    }
}

async fn copy(
    client: &Client,
    keyspace: &Keyspace,
    source: &mut RedisSource,
    keys: Keys<'_>,
    options: &ImportOptions,
    on_event: impl FnMut(RedisImportEvent<'_>),
) -> Result<RedisImportSummary, RedisImportError> {
    if options.accept_loss {
        source.drop_field_ttls();
    }
    let ttl = if options.ttl == Ttl::Auto { Ttl::Never } else { options.ttl };
    let writes = Writes::new(client, keyspace, options, ttl);
    let capacity = Capacity::of(keyspace);
    let mut copy = Copying {
        writes,
        capacity,
        building: None,
        on_event,
        summary: RedisImportSummary::default(),
    };
    let (sender, receiver) = mpsc::channel(QUEUE);
    let reading =
        async { source.read(keys, capacity, sender).await.map_err(RedisImportError::Source) };
    tokio::try_join!(reading, copy.run(receiver))?;
    Ok(copy.summary)
}

/// The writing side of an import.
struct Copying<F> {
    writes: Writes<()>,
    capacity: Capacity,
    /// The value whose last part is still to come.
    building: Option<Builder>,
    on_event: F,
    summary: RedisImportSummary,
}

impl<F: FnMut(RedisImportEvent<'_>)> Copying<F> {
    async fn run(&mut self, mut keys: mpsc::Receiver<Found>) -> Result<(), RedisImportError> {
        let mut read = 0;
        while let Some(found) = keys.recv().await {
            let building = self.building.take();
            match found {
                Found::Record(record) if self.capacity.needs_builder(&record) => {
                    self.build(building, record).await?;
                }
                Found::Record(record) => self.write(record.into()).await?,
                Found::Skipped(key, reason) => self.skip(&key, &reason),
                Found::Vanished(key) => self.vanish(&key),
            }
            read += u64::from(self.building.is_none());
            (self.on_event)(RedisImportEvent::Read(read));
        }
        while self.settle_one().await? {}
        Ok(())
    }

    /// Adds a part. The parts of a key that has changed just stop, and are dropped.
    async fn build(
        &mut self,
        building: Option<Builder>,
        record: Record,
    ) -> Result<(), RedisImportError> {
        let keyspace = self.writes.store.client.keyspace_name();
        let mut builder = building
            .filter(|builder| builder.expects(&record))
            .unwrap_or_else(|| Builder::new(record.key.clone(), keyspace, self.capacity));
        if !builder.add(&record.values[0]).await {
            self.building = Some(builder);
            return Ok(());
        }
        match builder.finish(&record.values[0]) {
            Ok(write) => self.write(write).await?,
            Err(reason) => self.skip(&record.key, &SkipReason::Rejected(reason)),
        }
        Ok(())
    }

    async fn write(&mut self, write: Write) -> Result<(), RedisImportError> {
        let record = &write.record;
        if let Some(objection) = self.writes.store.objection(record) {
            self.skip(&record.key, &SkipReason::Rejected(objection));
            return Ok(());
        }
        while !self.writes.can_start(&write) {
            self.settle_one().await?;
        }
        let now_ms = unix_ms();
        if record.values.iter().any(|it| matches!(it.expiry, Expiry::At(at) if at <= now_ms)) {
            self.vanish(&record.key);
        } else {
            self.writes.start((), write, now_ms);
        }
        Ok(())
    }

    /// Waits for one write. Returns false if none is in flight.
    async fn settle_one(&mut self) -> Result<bool, RedisImportError> {
        let Some(Done { key, size, result, .. }) = self.writes.next().await else {
            return Ok(false);
        };
        match result {
            Ok(Effect::Kept) => self.summary.existing += 1,
            Ok(Effect::Stored) => {
                self.summary.totals.count(size);
                (self.on_event)(RedisImportEvent::Stored(self.summary.totals));
            }
            Err(Error::Invalid { message, .. } | Error::Precondition { message, .. }) => {
                self.skip(&key, &SkipReason::Rejected(message));
            }
            Err(error) => return Err(RedisImportError::Write { key, source: Box::new(error) }),
        }
        Ok(true)
    }

    fn vanish(&mut self, key: &[u8]) {
        self.summary.vanished += 1;
        (self.on_event)(RedisImportEvent::Vanished { key });
    }

    fn skip(&mut self, key: &[u8], reason: &SkipReason) {
        self.summary.skipped += 1;
        (self.on_event)(RedisImportEvent::Skipped { key, reason });
    }
}
