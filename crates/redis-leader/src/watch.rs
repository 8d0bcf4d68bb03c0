//! `WATCH`. A leader keeps nothing for it: the client's node holds a stamp for each key, and sends
//! them with the transaction. So a watch survives a change of the leader.

use std::collections::BTreeMap;

use kvorum_journal::{Miss, Transaction};

use crate::call::Stamp;

/// The present stamps of the same keys.
pub(crate) fn stamp(watched: &[Stamp], rows: &mut Transaction<'_>) -> Result<Vec<Stamp>, Miss> {
    let mut stamps = Vec::with_capacity(watched.len());
    for Stamp { key, .. } in watched {
        let version = rows.get(key)?.map(|row| row.version);
        stamps.push(Stamp {
            key: key.clone(),
            exists: version.is_some(),
            version: version.unwrap_or_else(|| rows.last_version_for(key)),
        });
    }
    Ok(stamps)
}

/// Whether a key has changed since it was stamped.
pub(crate) fn is_broken(watched: &[Stamp], rows: &mut Transaction<'_>) -> Result<bool, Miss> {
    let mut absent = BTreeMap::new();
    for stamp in watched {
        match rows.get(&stamp.key)? {
            // Versions never repeat, so even a write of the same value shows.
            Some(row) if stamp.exists && row.version == stamp.version => {}
            None if !stamp.exists => {
                absent.insert(&stamp.key[..], stamp.version);
            }
            _ => return Ok(true),
        }
    }
    // A key that is absent again has no row to compare, so the recent deletions must tell.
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
    let is_later = |(key, version)| absent.get(key).is_some_and(|stamped| *stamped < version);
    Ok(rows.deleted_since(*first).any(is_later))
}
