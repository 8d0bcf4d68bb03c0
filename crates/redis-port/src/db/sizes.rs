//! The bounds on commands that have many keys.

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, Limits, Reservation};
use kvorum_redis::{Command, Entry, Kind, Slot};
use kvorum_redis_leader::check_key;

use crate::db::Db;
use crate::fault::Fault;

/// The partitions that a command reads together. Their pages fit in a session's memory.
pub(crate) const CONCURRENT_PARTITIONS: u32 = 32;
/// The keys of one command that are in flight together.
pub(crate) const CONCURRENT_KEYS: usize = 64;
/// The memory that it takes to plan and track the work on a key.
pub(crate) const BYTES_PER_KEY: usize = 640;
pub(crate) const FEWER_KEYS: &str = "name fewer keys at a time";

/// The keys that a command or transaction may hold at once.
pub(crate) fn most_keys(limits: Limits) -> usize {
    limits.command / 4 * 3 / BYTES_PER_KEY
}

/// Waits for the memory to plan the work on so many keys.
pub(crate) async fn reserve(db: Db<'_>, keys: usize) -> Result<Reservation, Fault> {
    let limits = db.client.account.limits();
    if keys > most_keys(limits) {
        return Err(limits.too_large(FEWER_KEYS).into());
    }
    let _permit = db.acquire(Cost::Known(keys * BYTES_PER_KEY)).await?;
    Ok(db.client.account.hold(keys * BYTES_PER_KEY))
}

/// Checks the keys and values of an `MSET`, before any is written.
pub(crate) async fn check_sizes(
    db: Db<'_>,
    command: &Command,
    args: &[Bytes],
) -> Result<(), Fault> {
    if command.needs_space() {
        for [key, value] in args[1..].as_chunks().0 {
            check_string(db, key, value).await?;
        }
    }
    Ok(())
}

pub(crate) async fn check_string(db: Db<'_>, key: &[u8], value: &Bytes) -> Result<(), Fault> {
    check_key(key)?;
    let mut context = db.context(key);
    if value.len() > context.max_value_bytes && db.has_journals() {
        // A database gets its limit when it is created.
        let mut retry = db.retry();
        while let Err(fault) = db.open_for_writing(&retry).await {
            retry.after(fault).await?;
        }
        let allowed = db.shared().cache(db.database).max_value_bytes.unwrap_or(0) as usize;
        context.max_string_bytes = allowed.min(db.client.account.limits().value);
    }
    Ok(Slot::new(None, context).set(Entry::new(Kind::String, value.clone(), None))?)
}
