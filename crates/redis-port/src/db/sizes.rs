//! The bounds on commands that have many keys.

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, Limits, Reservation};
use kvorum_redis::{Command, Entry, Kind, Slot};
use kvorum_redis_leader::check_key;

use crate::db::Db;
use crate::fault::Fault;

/// A value is copied into the call, the entry, the record, the log and the messages.
pub(crate) const VALUE_COPIES: usize = 5;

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
pub(crate) fn check_sizes(db: Db<'_>, command: &Command, args: &[Bytes]) -> Result<(), Fault> {
    for [key, value] in args[1..].as_chunks().0.iter().filter(|_| command.needs_space()) {
        check_key(key)?;
        Slot::new(None, db.context(key)).set(Entry::new(Kind::String, value.clone(), None))?;
    }
    Ok(())
}
