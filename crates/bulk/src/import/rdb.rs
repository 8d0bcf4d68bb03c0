//! Loads an RDB file or a replica's snapshot: the options, events and result of such an import.
//! `rdb/read.rs` decodes the input on a thread of its own, and `rdb/load.rs` stores the keys.

mod batches;
mod compare;
mod load;
mod read;
#[cfg(test)]
mod tests;

use std::io::Read;

use kvorum_client::{Bytes, Client};
use kvorum_rdb::{Item, Reader};
use tokio::task::{JoinHandle, spawn_blocking};

use super::ImportOptions;
use crate::{SkipReason, StopSignal, Totals, is_database};
pub use compare::compare_rdb;
use load::Loader;

/// How an RDB file is loaded.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RdbOptions {
    /// How keys are written. With [`Ttl::Auto`](crate::Ttl::Auto), a key without an expiry gets
    /// none. With `accept_loss`, a hash is stored without the TTLs of its fields.
    pub import: ImportOptions,
    /// Which databases are loaded, and where to.
    pub databases: RdbDatabases,
}

/// The databases of a file that are loaded. A missing keyspace `db0` to `db15` is created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RdbDatabases {
    /// Database N goes to the keyspace `dbN`.
    #[default]
    All,
    /// This database goes to the client's keyspace, and the others are left out.
    One(u32),
    /// The only database that has keys goes to the client's keyspace.
    Sole,
}

/// A key of the input, before anything of it is stored.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RdbKey<'a> {
    /// The number of its database in the input.
    pub database: u32,
    /// Its name.
    pub name: &'a [u8],
    /// Its expiry in milliseconds since the Unix epoch, which may be in the past.
    pub expires_at_ms: Option<u64>,
}

/// What becomes of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RdbChoice {
    /// It is neither stored nor reported.
    Omit,
    /// It is stored, unless this time has passed.
    Store {
        /// Its expiry, in milliseconds since the Unix epoch.
        expires_at_ms: Option<u64>,
    },
}

/// Progress and diagnostics of an import from an RDB file.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum RdbEvent<'a> {
    /// The input states a fact about itself, such as `repl-offset`.
    Aux {
        /// Its name.
        name: &'a [u8],
        /// Its value. A number is decimal text.
        value: &'a [u8],
    },
    /// Another key was stored.
    Stored(Totals),
    /// A key was not copied.
    Skipped {
        /// The number of its database in the input.
        database: u32,
        /// The key. One that is too long is cut off.
        key: &'a [u8],
        /// Why not.
        reason: &'a SkipReason,
    },
    /// A library of functions was left out.
    Library {
        /// Its name.
        name: &'a str,
    },
    /// Data that a module keeps outside keys was left out.
    ModuleData {
        /// The name of the module's type.
        module: &'a str,
    },
}

/// The result of an import that has reached the end of an intact file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RdbSummary {
    /// The stored keys.
    pub totals: Totals,
    /// The number of keys that could not be copied.
    pub skipped: u64,
    /// The number of keys that had expired.
    pub expired: u64,
    /// With [`ImportOptions::only_missing`], the number of keys that were left as they were.
    pub existing: u64,
    /// The keyspaces for which the input had keys.
    pub keyspaces: Vec<String>,
}

/// Why an import from an RDB file ended early. Some keys may have been stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RdbImportError {
    /// The input cannot be read, or is not intact. The keys before may be corrupt too.
    #[error("cannot read the input")]
    Read(#[from] kvorum_rdb::Error),
    /// With [`RdbDatabases::All`], the input has a database that the Redis port does not have.
    #[error("it has keys in database {0}, but there are only db0 to db15")]
    Database(u32),
    /// With [`RdbDatabases::Sole`], these two databases have keys.
    #[error("it has keys in databases {0} and {1}")]
    SeveralDatabases(u32, u32),
    /// A keyspace could not be looked up or created.
    #[error("cannot open the keyspace `{name}`")]
    Keyspace {
        /// Its name.
        name: String,
        /// The last failure.
        source: Box<kvorum_client::Error>,
    },
    /// A keyspace is missing, or cannot take the keys.
    #[error("the keyspace `{name}` {why}")]
    Unfit {
        /// Its name.
        name: String,
        /// The rest of the sentence, with a remedy.
        why: &'static str,
    },
    /// A key could not be stored within the client's timeout.
    #[error("cannot store a key")]
    Write {
        /// The key.
        key: Bytes,
        /// The last failure.
        source: Box<kvorum_client::Error>,
    },
    /// A stop was requested.
    #[error("stopped before the last key")]
    Stopped,
}

impl RdbChoice {
    /// Stores a key with its own expiry.
    #[must_use]
    pub fn unchanged(key: RdbKey<'_>) -> RdbChoice {
        RdbChoice::Store { expires_at_ms: key.expires_at_ms }
    }
}

/// Copies the keys of an RDB file or a replica's snapshot, with their types and expiries. `input`
/// may block, and `choose` is asked once for each key.
///
/// Each value is stored whole or not at all. Existing keys are overwritten and none is deleted, so
/// the import can be repeated. The checksum comes last, so call [`check_rdb`] first if the input
/// can be read twice.
///
/// # Errors
/// See [`RdbImportError`]. Keys that cannot be copied are events, not errors.
pub async fn import_rdb(
    client: &Client,
    input: impl Read + Send + 'static,
    options: &RdbOptions,
    mut stop: StopSignal,
    choose: impl FnMut(RdbKey<'_>) -> RdbChoice,
    on_event: impl FnMut(RdbEvent<'_>),
) -> Result<RdbSummary, RdbImportError> {
    let (batches, reading) = read::start(input, options.import.accept_loss);
    let loading = async {
        let summary = Loader::new(client, options, choose, on_event).run(batches).await?;
        joined(reading).await?;
        Ok(summary)
    };
    tokio::select! {
        result = loading => result,
        () = stop.requested() => Err(RdbImportError::Stopped),
    }
}

/// Reads a whole file without decoding its values, to find what would end its import halfway.
///
/// # Errors
/// The file is not intact, its databases do not fit `databases`, or a stop is requested.
pub async fn check_rdb(
    input: impl Read + Send + 'static,
    databases: RdbDatabases,
    stop: &mut StopSignal,
) -> Result<(), RdbImportError> {
    let checking = spawn_blocking(move || {
        let mut reader = Reader::new(input)?;
        let mut last = None;
        while let Some(item) = reader.next_item()? {
            if let Item::Key { key, .. } | Item::Foreign { key, .. } = item
                && last != Some(key.database)
            {
                databases.keyspace_of(key.database, last, "")?;
                last = Some(key.database);
            }
        }
        Ok(())
    });
    tokio::select! {
        result = joined(checking) => result,
        () = stop.requested() => Err(RdbImportError::Stopped),
    }
}

impl RdbDatabases {
    /// Where the keys of `database` go, which follow those of `previous`. `own` is the client's
    /// keyspace.
    fn keyspace_of(
        self,
        database: u32,
        previous: Option<u32>,
        own: &str,
    ) -> Result<Option<String>, RdbImportError> {
        match (self, previous) {
            (RdbDatabases::All, _) => {
                let name = format!("db{database}");
                if is_database(&name) {
                    Ok(Some(name))
                } else {
                    Err(RdbImportError::Database(database))
                }
            }
            (RdbDatabases::One(wanted), _) if wanted != database => Ok(None),
            (RdbDatabases::Sole, Some(previous)) => {
                Err(RdbImportError::SeveralDatabases(previous, database))
            }
            _ => Ok(Some(own.to_owned())),
        }
    }
}

async fn joined<T>(thread: JoinHandle<T>) -> T {
    thread.await.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))
}
