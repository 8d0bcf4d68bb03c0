//! Implements `WATCH` without state on the leader. The client's node holds a [`Stamp`], the version
//! of each watched key, and sends the stamps with `EXEC`. So a watch survives a failover.

use std::collections::BTreeMap;

use kvorum_journal::{Miss, Transaction};
use kvorum_node::strong::ProcedureInput;

use crate::call::Stamp;

/// Returns the current stamps of the keys in `watched`.
pub(crate) fn stamp(
    watched: &[Stamp],
    rows: &mut Transaction<'_>,
    input: &ProcedureInput,
) -> Result<Vec<Stamp>, Miss> {
    let mut stamps = Vec::with_capacity(watched.len());
    for Stamp { key, .. } in watched {
        let version = rows.get(key)?.map(|row| row.version);
        stamps.push(Stamp {
            key: key.clone(),
            exists: version.is_some(),
            version: version.unwrap_or_else(|| rows.last_version_for(key)),
            storage_id: Some(input.storage_id.0),
            precedes_database: false,
        });
    }
    Ok(stamps)
}

/// Whether any watched key may have changed since its stamp was taken.
pub(crate) fn is_broken(
    watched: &[Stamp],
    rows: &mut Transaction<'_>,
    input: &ProcedureInput,
) -> Result<bool, Miss> {
    let mut absent = BTreeMap::new();
    for stamp in watched {
        match rows.get(&stamp.key)? {
            // Versions never repeat, so this also detects a write of the same value.
            Some(row) if stamp.exists && row.version == stamp.version => {}
            None if !stamp.exists && !was_flushed(stamp, input) => {
                absent.insert(&stamp.key[..], stamp.version);
            }
            _ => return Ok(true),
        }
    }
    // A key that was absent and is still absent may have been created and deleted in between. It
    // has no row to compare, so search the recent deletes: first in other journals, then in this
    // one.
    let elsewhere = watched.iter().filter(|stamp| !stamp.exists && !rows.owns(&stamp.key));
    let mut misses = Vec::new();
    for stamp in elsewhere {
        absent.remove(&stamp.key[..]);
        match rows.is_deleted_since(&stamp.key, stamp.version) {
            Ok(true) => return Ok(true),
            Ok(false) => {}
            Err(miss) => misses.push(miss),
        }
    }
    misses.into_iter().reduce(Miss::and).map_or(Ok(()), Err)?;
    let Some(first) = absent.values().min() else { return Ok(false) };
    // The delete may be among those that the journal has forgotten. A needless abort only makes the
    // client try again, whereas a missed change would break its transaction's condition.
    if rows.forgotten_version() > *first {
        return Ok(true);
    }
    let is_later = |(key, version)| absent.get(key).is_some_and(|stamped| *stamped < version);
    Ok(rows.deleted_since(*first).any(is_later))
}

/// Whether the database has got new journals since the stamp. Those know nothing of a key that was
/// created in the old ones.
fn was_flushed(stamp: &Stamp, input: &ProcedureInput) -> bool {
    match stamp.storage_id {
        Some(storage_id) => storage_id != input.storage_id.0,
        None => stamp.precedes_database && input.storage_id != input.keyspace,
    }
}
