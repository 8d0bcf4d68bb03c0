//! Scans a keyspace page by page into a dump, with checkpoints from which it can resume.

mod sink;
mod writer;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use kvorum_client::{
    Bytes, Client, Error, Keyspace, Level, Row, Scan, ScanOptions, TypedPage, TypedRow, ValueType,
    Version,
};
use kvorum_dump::{Checkpoint, Expiry, OutputFormat, Record, Value, add_bom_if_ambiguous};

use crate::keyspace::is_transient;
use crate::{StopSignal, Totals, rate_limit};
pub use sink::Destination;
use sink::{Sink, write_stream};
pub use writer::DumpWriter;

/// Attempts for each page but the first: an export that cannot start fails immediately.
const PAGE_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Bytes of output between checkpoints, and thus the most that is read again after a crash.
const CHECKPOINT_BYTES: u64 = 8 * 1024 * 1024;

/// An export whose destination is open. It is not a snapshot.
pub struct Export {
    scan: Scan,
    sink: Sink,
    format: OutputFormat,
    keyspace: Keyspace,
    /// The ids of the cluster and the keyspace.
    origin: (String, u32),
    summary: ExportSummary,
}

/// The result of a complete export.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportSummary {
    /// The records in the dump, including those from before a resume.
    pub totals: Totals,
    /// The number of keys in this run whose expiry the format dropped.
    pub expiries_lost: u64,
    /// The number of keys in this run whose older siblings the format dropped.
    pub siblings_lost: u64,
}

/// Why an export failed. Where `partial` names a file, the export can be resumed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The cluster's id could not be read.
    #[error("cannot identify the cluster")]
    Status(#[source] Box<Error>),
    /// The file to resume belongs to another cluster, keyspace or format.
    #[error("the unfinished export has another cluster, keyspace or format; do not resume it")]
    CheckpointMismatch,
    /// A page could not be read.
    #[error("cannot scan the keyspace")]
    Scan {
        /// The last failure.
        source: Box<Error>,
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
    /// The destination could not be written.
    #[error("cannot write the dump")]
    Write {
        /// The failure.
        source: io::Error,
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
    /// A key holds a collection that the format cannot represent. An unfinished file is removed.
    #[error("{format} cannot represent a {value_type}")]
    Unrepresentable {
        /// The first such key.
        key: Bytes,
        /// The type of its value.
        value_type: ValueType,
        /// The format. TSV holds no collections, and JSON Lines those of known types.
        format: OutputFormat,
    },
    /// A stop was requested.
    #[error("stopped before the end of the keyspace")]
    Stopped {
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
}

/// Converts a scanned string to a dump record. If the keyspace has a default TTL, values without an
/// expiry are marked as permanent, so that an import does not apply that TTL to them.
#[must_use]
pub fn to_record(row: &Row, has_default_ttl: bool) -> Record {
    let permanent = if has_default_ttl { Expiry::Never } else { Expiry::Unspecified };
    let value =
        |it: &Version| Value::new(it.value.clone(), it.expires_at_ms.map_or(permanent, Expiry::At));
    Record::new(row.key.clone(), row.versions.iter().map(value).collect())
}

impl Export {
    /// Opens the destination for an export of the client's keyspace, whose settings are `keyspace`,
    /// at the consistency level `level`. Blocks until a named pipe has a reader.
    ///
    /// # Errors
    /// If no node responds, or the destination cannot be opened or resumed.
    pub async fn open(
        client: &Client,
        keyspace: Keyspace,
        level: Option<Level>,
        format: OutputFormat,
        destination: Destination,
    ) -> Result<Export, ExportError> {
        let outline =
            client.outline().await.map_err(|error| ExportError::Status(Box::new(error)))?;
        let origin = (outline.cluster, keyspace.id);
        let (sink, checkpoint) = Sink::open(destination)
            .map_err(|source| ExportError::Write { source, partial: None })?;
        let mut summary = ExportSummary::default();
        let mut options = ScanOptions::new().level(level);
        if let Some(checkpoint) = checkpoint {
            if !checkpoint.matches(&keyspace.name, &origin, format) {
                return Err(ExportError::CheckpointMismatch);
            }
            summary.totals = Totals { records: checkpoint.records, bytes: checkpoint.record_bytes };
            options = options.from(checkpoint.cursor.parse().ok());
        }
        Ok(Export { scan: client.scan(options), sink, format, keyspace, origin, summary })
    }

    /// Whether the destination is a regular file, not a stream.
    #[must_use]
    pub fn is_resumable(&self) -> bool {
        self.sink.partial_path().is_some()
    }

    /// Runs the export to its end, and calls `progress` after each record.
    ///
    /// # Errors
    /// If a page cannot be read or written, the format cannot represent a value, or a stop is
    /// requested.
    pub async fn run(
        mut self,
        mut stop: StopSignal,
        mut progress: impl FnMut(Totals),
    ) -> Result<ExportSummary, ExportError> {
        let mut attempts = 1;
        while let Some(page) = self.next_page(attempts, &mut stop).await? {
            attempts = PAGE_ATTEMPTS;
            let lines = self.encode(&page, &mut progress).inspect_err(|_| self.sink.discard())?;
            let written = match &mut self.sink {
                Sink::Stream(_) if lines.is_empty() => Ok(()),
                Sink::Stream(stream) => tokio::select! {
                    written = write_stream(stream, lines) => written,
                    () = stop.requested() => return Err(ExportError::Stopped { partial: None }),
                },
                Sink::File { partial, .. } => partial.write(&lines),
            };
            written.map_err(|error| self.write_failed(error))?;
            self.checkpoint(CHECKPOINT_BYTES)?;
        }
        self.sink.finish().map_err(|source| ExportError::Write { source, partial: None })?;
        Ok(self.summary)
    }

    async fn next_page(
        &mut self,
        attempts: u32,
        stop: &mut StopSignal,
    ) -> Result<Option<TypedPage>, ExportError> {
        let mut attempt = 1;
        loop {
            let result = tokio::select! {
                result = rate_limit::next_page(&mut self.scan) => result,
                () = stop.requested() => {
                    return Err(ExportError::Stopped { partial: self.suspend()? });
                }
            };
            match result {
                Ok(page) => return Ok(page),
                Err(error) if is_transient(&error) && attempt < attempts => {
                    attempt += 1;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                // A conversion has invalidated the cursor, so resuming would fail too.
                Err(error @ Error::Precondition { .. }) => {
                    return Err(ExportError::Scan { source: Box::new(error), partial: None });
                }
                Err(error) => {
                    return Err(ExportError::Scan {
                        source: Box::new(error),
                        partial: self.suspend()?,
                    });
                }
            }
        }
    }

    fn encode(
        &mut self,
        page: &TypedPage,
        progress: &mut impl FnMut(Totals),
    ) -> Result<Vec<u8>, ExportError> {
        let is_first = self.summary.totals.records == 0;
        let mut lines = Vec::new();
        let rows = page.rows.iter().filter(|it| !it.row.versions.is_empty());
        for &TypedRow { ref row, value_type, .. } in rows {
            let mut record = to_record(row, self.keyspace.ttl.is_some());
            record.values.iter_mut().for_each(|value| value.tag = value_type.tag());
            let loss = self.format.write(&record, &mut lines);
            if loss.record {
                let (key, format) = (record.key, self.format);
                return Err(ExportError::Unrepresentable { key, value_type, format });
            }
            self.summary.expiries_lost += u64::from(loss.expiry);
            self.summary.siblings_lost += u64::from(loss.siblings);
            self.summary.totals.count(record.size());
            progress(self.summary.totals);
        }
        if is_first {
            add_bom_if_ambiguous(&mut lines);
        }
        Ok(lines)
    }

    /// Stores any unsaved progress, and returns the file to resume.
    fn suspend(&mut self) -> Result<Option<PathBuf>, ExportError> {
        self.checkpoint(1)?;
        Ok(self.sink.partial_path().map(Path::to_owned))
    }

    fn checkpoint(&mut self, min_bytes: u64) -> Result<(), ExportError> {
        let Some(cursor) = self.scan.cursor() else { return Ok(()) };
        let mut progress = Checkpoint::default();
        progress.cursor = cursor.to_string();
        progress.records = self.summary.totals.records;
        progress.record_bytes = self.summary.totals.bytes;
        progress.keyspace.clone_from(&self.keyspace.name);
        progress.format = self.format.to_string();
        progress.origin = Some(self.origin.clone());
        self.sink.checkpoint(progress, min_bytes).map_err(|error| self.write_failed(error))
    }

    fn write_failed(&mut self, source: io::Error) -> ExportError {
        ExportError::Write { source, partial: self.sink.salvage().map(Path::to_owned) }
    }
}

impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").field("summary", &self.summary).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Timestamp;

    use super::*;

    #[test]
    fn a_permanent_value_is_marked_only_if_the_keyspace_has_a_default_ttl() {
        let version = |expires_at_ms| Version {
            value: "v".into(),
            actor: 1,
            timestamp: Timestamp(1),
            expires_at_ms,
        };
        let row = Row { key: "k".into(), versions: vec![version(None), version(Some(5))] };
        let expiries = |has_ttl| -> Vec<_> {
            to_record(&row, has_ttl).values.iter().map(|it| it.expiry).collect()
        };
        assert_eq!(expiries(true), [Expiry::Never, Expiry::At(5)]);
        assert_eq!(expiries(false), [Expiry::Unspecified, Expiry::At(5)]);
    }
}
