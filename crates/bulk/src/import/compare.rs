//! Compares a source with a keyspace, and writes nothing. Both sides are reduced to fingerprints,
//! which `compare/ledger.rs` joins on disk. A running Redis and an RDB file have a
//! `compare.rs` of their own.

pub(super) mod fingerprint;
pub(super) mod ledger;

use std::io;

use kvorum_client::{Bytes, Client, Keyspace, ScanOptions};
use kvorum_dump::{Entry, Expiry, Reader};

use super::store::unix_ms;
use super::{ImportOptions, Ttl, input};
use crate::export::values::Values;
use crate::{ExportError, RdbImportError, RedisError};
use fingerprint::{SourceValues, fingerprints};
use ledger::{Ledger, Side};

/// How a key differs between a source and a keyspace.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Difference {
    /// Only the source has the key.
    #[error("only the source has it")]
    Missing,
    /// Only the keyspace has the key.
    #[error("only Kvorum has it")]
    Extra,
    /// The values have different types.
    #[error("the types differ")]
    Type,
    /// The values differ.
    #[error("the values differ")]
    Value,
    /// Only one value expires, or their expiry times are more than two seconds apart.
    #[error("the expiry times differ")]
    Expiry,
    /// The source's value could not be read, or no keyspace can hold it, for this reason.
    #[error("{0}")]
    Unreadable(String),
}

/// Progress and findings of a comparison.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum CompareEvent<'a> {
    /// This many keys have been read, on both sides together.
    Read(u64),
    /// A key differs.
    Differs {
        /// The name of the keyspace.
        keyspace: &'a str,
        /// The key.
        key: &'a [u8],
        /// How it differs.
        difference: &'a Difference,
    },
    /// A line of a file holds no valid value, and so was not compared.
    BadLine {
        /// The line number.
        line: u64,
        /// The problem.
        reason: &'a str,
    },
}

/// The result of a complete comparison.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompareSummary {
    /// The number of keys that either side has.
    pub keys: u64,
    /// The number of keys that differ.
    pub differences: u64,
    /// The number of bad lines.
    pub bad_lines: u64,
}

/// Why a comparison ended early.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CompareError {
    /// The file could not be read further.
    #[error("cannot read the input")]
    Input(#[source] kvorum_dump::Error),
    /// The RDB file is not intact, or its databases do not fit the options.
    #[error(transparent)]
    Rdb(#[from] RdbImportError),
    /// The running Redis could not be read further.
    #[error("cannot read the source")]
    Source(#[from] RedisError),
    /// The keyspace could not be read further.
    #[error("cannot read the keyspace")]
    Cluster(#[source] Box<kvorum_client::Error>),
    /// A temporary file failed, or a large value changed faster than it could be read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl CompareSummary {
    /// Whether both sides were found to be equal.
    #[must_use]
    pub fn is_equal(&self) -> bool {
        self.differences == 0 && self.bad_lines == 0
    }
}

impl Difference {
    /// A stable name, such as `missing`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Difference::Missing => "missing",
            Difference::Extra => "extra",
            Difference::Type => "type",
            Difference::Value => "value",
            Difference::Expiry => "expiry",
            Difference::Unreadable(_) => "unreadable",
        }
    }
}

impl From<kvorum_client::Error> for CompareError {
    fn from(error: kvorum_client::Error) -> CompareError {
        CompareError::Cluster(Box::new(error))
    }
}

impl From<ExportError> for CompareError {
    fn from(error: ExportError) -> CompareError {
        match error {
            ExportError::Scan { source, .. } => CompareError::Cluster(source),
            ExportError::LargeValue { key, source, .. } => {
                io::Error::other(format!("cannot read `{}`: {source}", key.escape_ascii())).into()
            }
            other => io::Error::other(other).into(),
        }
    }
}

/// Compares a dump with the client's keyspace, whose settings are `keyspace`, in both directions.
///
/// Records count as [`import`](crate::import) would store them: the last of a key wins, and those
/// that have expired are absent. An expiry that the dump leaves open is not compared. Of the
/// options, `prefix` and `ttl` apply. Temporary files take about 100 bytes for each key.
///
/// # Errors
/// If either side cannot be read. Differences are events, not errors.
pub async fn compare(
    client: &Client,
    keyspace: &Keyspace,
    reader: Reader,
    options: &ImportOptions,
    mut on_event: impl FnMut(CompareEvent<'_>),
) -> Result<CompareSummary, CompareError> {
    let is_permanent =
        options.ttl == Ttl::Never || (options.ttl == Ttl::Auto && reader.has_expiries());
    let mut values =
        SourceValues::new(if is_permanent { Expiry::Never } else { Expiry::Unspecified });
    let mut ledger = Ledger::new(keyspace.mode == "causal");
    let mut summary = CompareSummary::default();
    let mut bad_line = |line, reason: &str, on_event: &mut dyn FnMut(CompareEvent<'_>)| {
        summary.bad_lines += 1;
        on_event(CompareEvent::BadLine { line, reason });
    };
    let incomplete = "a value ends without its last part";
    let mut last_line = 0;
    let mut batches = input::read(reader);
    while let Some(batch) = batches.recv().await {
        for Entry { line, record, .. } in batch.map_err(CompareError::Input)? {
            let record = match record {
                Ok(record) if record.key.starts_with(&options.prefix) => record,
                Ok(_) => continue,
                Err(bad) => {
                    bad_line(line, &bad.to_string(), &mut on_event);
                    continue;
                }
            };
            if values.awaits_other_than(Some(&record)) {
                bad_line(last_line, incomplete, &mut on_event);
            }
            last_line = line;
            match values.add(&record).await {
                Ok(Some(mut prints)) => {
                    let now_ms = unix_ms();
                    prints.retain(|print| !print.expires_by(now_ms));
                    if !prints.is_empty() {
                        ledger.add(Side::Source, &record.key, &prints)?;
                    }
                }
                Ok(None) => {}
                Err(reason) => bad_line(line, &reason, &mut on_event),
            }
        }
        on_event(CompareEvent::Read(ledger.rows()));
    }
    if values.awaits_other_than(None) {
        bad_line(last_line, incomplete, &mut on_event);
    }
    conclude(ledger, client, true, &options.prefix, &mut summary, &mut on_event).await?;
    Ok(summary)
}

/// Completes a ledger that has all keys of a file, and reports its differences.
pub(super) async fn conclude(
    mut ledger: Ledger,
    client: &Client,
    has_keyspace: bool,
    prefix: &Bytes,
    summary: &mut CompareSummary,
    on_event: &mut impl FnMut(CompareEvent<'_>),
) -> Result<(), CompareError> {
    if has_keyspace {
        let on_read = |keys| on_event(CompareEvent::Read(keys));
        add_keyspace(&mut ledger, client, prefix, |_| true, on_read).await?;
    }
    let keyspace = client.keyspace_name();
    while let Some(differences) = ledger.next_differences(unix_ms())? {
        for (key, difference) in &differences {
            summary.differences += 1;
            on_event(CompareEvent::Differs { keyspace, key, difference });
        }
    }
    summary.keys += ledger.keys();
    Ok(())
}

/// Adds the wanted keys of the client's keyspace to the ledger.
pub(super) async fn add_keyspace(
    ledger: &mut Ledger,
    client: &Client,
    prefix: &Bytes,
    is_wanted: impl Fn(&[u8]) -> bool,
    mut on_read: impl FnMut(u64),
) -> Result<(), CompareError> {
    let mut values = Values::of(client, ScanOptions::new().prefix(prefix.clone()));
    while let Some((key, parts)) = values.next().await? {
        if is_wanted(&key) {
            ledger.add(Side::Keyspace, &key, &fingerprints(parts)?)?;
            on_read(ledger.rows());
        }
    }
    Ok(())
}
