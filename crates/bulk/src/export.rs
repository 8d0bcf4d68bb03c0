//! Scans a keyspace page by page into a dump, with checkpoints from which it can resume.

pub(crate) mod copies;
mod error;
mod loss;
pub(crate) mod rdb;
pub(crate) mod roots;
mod sink;
pub(crate) mod values;
mod writer;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::{fmt, io, mem};

use kvorum_client::{
    Bytes, Client, Cursor, Error, Keyspace, Level, Row, Scan, ScanOptions, TypedPage, TypedRow,
    ValueType, Version,
};
use kvorum_dump::{Checkpoint, Expiry, OutputFormat, Record, Value, add_bom_if_ambiguous};

use crate::keyspace::find_keyspace;
use crate::{PageFile, Retries, StopSignal, Totals};
pub use error::ExportError;
pub use loss::{Lost, OnLoss};
use roots::{Fault, Snapshot, flatten_collections, root_of};
pub use sink::Destination;
use sink::Sink;
pub use writer::DumpWriter;

/// Bytes of output between checkpoints, and thus the most that is read again after a crash.
const CHECKPOINT_BYTES: u64 = 8 * 1024 * 1024;

/// An export whose destination is open. Each value is from one instant, but the whole is not.
pub struct Export {
    client: Client,
    scan: Scan,
    sink: Sink,
    /// Encoded, but not yet written.
    lines: Vec<u8>,
    /// Whether the sink has no lines yet.
    is_empty: bool,
    format: OutputFormat,
    on_loss: OnLoss,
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
    /// The same for memcached's flags.
    pub flags_lost: u64,
    /// The number of streams in an RDB file that have counters, and so need Redis 7 or Valkey.
    pub streams_for_redis_7: u64,
    /// The number of streams in an RDB file that Redis 8.8 and Valkey 9.1 would misread, because
    /// they encode a string of exactly 16,378 bytes differently than earlier servers do.
    pub streams_with_disputed_sizes: u64,
    /// The number of keys that a running Redis has not taken.
    pub skipped: u64,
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
        let mut options = ScanOptions::new().level(level).roots();
        if let Some(checkpoint) = checkpoint {
            if !checkpoint.matches(&keyspace.name, &origin, format) {
                return Err(ExportError::CheckpointMismatch);
            }
            summary.totals = Totals { records: checkpoint.records, bytes: checkpoint.record_bytes };
            options = options.from(checkpoint.cursor.parse().ok());
        }
        let client = client.bulk();
        Ok(Export {
            scan: client.scan(options),
            client,
            sink,
            lines: Vec::new(),
            is_empty: summary.totals.records == 0,
            format,
            on_loss: OnLoss::Refuse,
            keyspace,
            origin,
            summary,
        })
    }

    /// Sets what happens to a key whose expiry, siblings or flags the format cannot hold. By
    /// default, the export fails.
    #[must_use]
    pub fn on_loss(mut self, on_loss: OnLoss) -> Export {
        self.on_loss = on_loss;
        self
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
        let mut has_begun = false;
        let mut start = self.scan.cursor().cloned();
        while let Some(page) = self.next_page(has_begun, &mut stop).await? {
            has_begun = true;
            tokio::select! {
                biased;
                written = self.write_rows(page.rows.into(), start, &mut progress) => written?,
                () = stop.requested() => {
                    return Err(ExportError::Stopped { partial: self.partial() });
                }
            }
            start = self.scan.cursor().cloned();
            self.checkpoint(start.clone(), CHECKPOINT_BYTES)?;
        }
        self.sink.finish().map_err(|source| ExportError::Write { source, partial: None })?;
        Ok(self.summary)
    }

    async fn next_page(
        &mut self,
        has_begun: bool,
        stop: &mut StopSignal,
    ) -> Result<Option<TypedPage>, ExportError> {
        let mut retries = Retries::default();
        loop {
            let result = tokio::select! {
                result = self.scan.next_typed_page() => result,
                () = stop.requested() => {
                    return Err(ExportError::Stopped { partial: self.suspend()? });
                }
            };
            let error = match result {
                Ok(page) => return Ok(page),
                Err(error) => error,
            };
            let wait = async {
                // An export that cannot start fails immediately, unless the cluster is only busy.
                if has_begun {
                    retries.wait(error).await
                } else {
                    retries.wait_if_busy(error).await
                }
            };
            let waited = tokio::select! {
                waited = wait => waited,
                () = stop.requested() => {
                    return Err(ExportError::Stopped { partial: self.suspend()? });
                }
            };
            if let Err(error) = waited {
                self.suspend()?;
                return Err(self.scan_failed(error));
            }
        }
    }

    /// Writes the rows of the page that began at `start`.
    async fn write_rows(
        &mut self,
        mut rows: VecDeque<TypedRow>,
        start: Option<Cursor>,
        progress: &mut impl FnMut(Totals),
    ) -> Result<(), ExportError> {
        while !rows.is_empty() {
            let next = flatten_collections(&self.client, &mut rows).await;
            let next = next.map_err(|error| self.scan_failed(error))?;
            for typed in next.into_iter().filter(|typed| !typed.row.versions.is_empty()) {
                match root_of(&typed) {
                    None => self.encode(&self.record(&typed), progress)?,
                    Some(root) if root.value_type.is_string() && root.count == 0 => {
                        self.write_pages(&typed, PageFile::default(), progress).await?;
                    }
                    Some(root)
                        if self.format == OutputFormat::Tsv && !root.value_type.is_string() =>
                    {
                        return Err(self.unrepresentable(typed.row.key, root.value_type));
                    }
                    Some(_) => self.write_large(typed.row.key, start.as_ref(), progress).await?,
                }
            }
            self.flush().await?;
        }
        Ok(())
    }

    async fn write_large(
        &mut self,
        key: Bytes,
        start: Option<&Cursor>,
        progress: &mut impl FnMut(Totals),
    ) -> Result<(), ExportError> {
        let partition = match start {
            Some(start) => Cursor { partition: start.partition, after: None },
            None => first_cursor(&self.client).await.map_err(|error| self.scan_failed(error))?,
        };
        let Snapshot { typed, pages } = match Snapshot::take(&self.client, &partition, &key).await {
            Ok(Some(snapshot)) => snapshot,
            Ok(None) => return Ok(()),
            Err(Fault::Cluster(error)) => return Err(self.scan_failed(error)),
            Err(fault) => return Err(self.value_failed(&key, io::Error::other(fault))),
        };
        self.write_pages(&typed, pages, progress).await?;
        self.flush().await?;
        self.checkpoint(Some(Cursor { after: Some(key), ..partition }), CHECKPOINT_BYTES)
    }

    async fn write_pages(
        &mut self,
        typed: &TypedRow,
        pages: PageFile,
        progress: &mut impl FnMut(Totals),
    ) -> Result<(), ExportError> {
        let key = &typed.row.key;
        let record = self.record(typed);
        let Some(root) = root_of(typed) else { return self.encode(&record, progress) };
        let parts = pages.into_records(record.key, &root, record.values[0].expiry);
        for part in parts.map_err(|source| self.value_failed(key, source))? {
            let part = part.map_err(|source| self.value_failed(key, source))?;
            self.encode(&part, progress)?;
            if root.count > 0 {
                self.flush().await?;
                // Lets a stop request through.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    fn value_failed(&self, key: &Bytes, source: io::Error) -> ExportError {
        ExportError::LargeValue { key: key.clone(), source, partial: self.partial() }
    }

    fn record(&self, typed: &TypedRow) -> Record {
        let mut record = to_record(&typed.row, self.keyspace.ttl.is_some());
        record.values.iter_mut().for_each(|value| value.tag = typed.value_type.tag());
        record
    }

    fn encode(
        &mut self,
        record: &Record,
        progress: &mut impl FnMut(Totals),
    ) -> Result<(), ExportError> {
        let Some(value) = record.values.first() else { return Ok(()) };
        let loss = self.format.write(record, &mut self.lines);
        if loss.record {
            return Err(self.unrepresentable(record.key.clone(), ValueType::from_tag(value.tag)));
        }
        if let Err(lost) = self.on_loss.admit(loss, &mut self.summary) {
            self.sink.discard();
            return Err(ExportError::Lossy { key: record.key.clone(), lost });
        }
        if value.part.is_none_or(|part| part.is_last) {
            self.summary.totals.count(record.size());
        } else {
            self.summary.totals.bytes += value.bytes.len() as u64;
        }
        progress(self.summary.totals);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ExportError> {
        let mut lines = mem::take(&mut self.lines);
        if !lines.is_empty() && mem::take(&mut self.is_empty) {
            add_bom_if_ambiguous(&mut lines);
        }
        self.sink.write(lines).await.map_err(|error| self.write_failed(error))
    }

    fn partial(&self) -> Option<PathBuf> {
        self.sink.partial_path().map(Path::to_owned)
    }

    /// Stores any unsaved progress, and returns the file to resume.
    fn suspend(&mut self) -> Result<Option<PathBuf>, ExportError> {
        self.checkpoint(self.scan.cursor().cloned(), 1)?;
        Ok(self.partial())
    }

    fn checkpoint(&mut self, cursor: Option<Cursor>, min_bytes: u64) -> Result<(), ExportError> {
        let Some(cursor) = cursor else { return Ok(()) };
        let mut progress = Checkpoint::default();
        progress.cursor = cursor.to_string();
        progress.records = self.summary.totals.records;
        progress.record_bytes = self.summary.totals.bytes;
        progress.keyspace.clone_from(&self.keyspace.name);
        progress.format = self.format.to_string();
        progress.origin = Some(self.origin.clone());
        self.sink.checkpoint(progress, min_bytes).map_err(|error| self.write_failed(error))
    }

    fn scan_failed(&self, error: Error) -> ExportError {
        // If a conversion has invalidated the cursor, resuming would fail too.
        let partial = self.partial().filter(|_| !matches!(error, Error::Precondition { .. }));
        ExportError::Scan { source: Box::new(error), partial }
    }

    fn unrepresentable(&mut self, key: Bytes, value_type: ValueType) -> ExportError {
        self.sink.discard();
        ExportError::Unrepresentable { key, value_type, format: self.format }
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

/// Where a scan without a cursor begins.
async fn first_cursor(client: &Client) -> Result<Cursor, Error> {
    let placement = find_keyspace(client).await?.map_or_default(|found| found.placement);
    let partition = placement.first_partition().map_or(0, |first| first.0.into());
    Ok(Cursor::new(placement, partition, None))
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
