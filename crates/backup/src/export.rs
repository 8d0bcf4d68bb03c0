//! Converts a keyspace of a backup to JSON Lines, as `kvctl export` writes them, without a cluster.

use std::io;

use kvorum_bulk::{Destination, DumpWriter, StopSignal};
use kvorum_client::{Bytes, ValueType};
use kvorum_dump::{Expiry, OutputFormat, Record, Value};

use crate::backup::paged::PagedValue;
use crate::{Backup, Entries, Entry, Error, KeyspaceInfo, Progress, unix_ms};

/// Lines are collected up to this size before they are written.
const CHUNK_BYTES: usize = 256 << 10;

/// The result of a complete export.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exported {
    /// The number of keys in the dump.
    pub keys: u64,
    /// The size of these keys and their values, in bytes.
    pub bytes: u64,
    /// The number of keys that were skipped, because all their values have expired.
    pub expired: u64,
}

/// Why an export failed. An unfinished file is removed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The backup has no such keyspace.
    #[error("the backup has no keyspace `{name}`; it has {}", available.join(", "))]
    UnknownKeyspace {
        /// The requested keyspace.
        name: String,
        /// The keyspaces in the backup.
        available: Vec<String>,
    },
    /// The backup cannot be read.
    #[error(transparent)]
    Backup(#[from] Error),
    /// The destination cannot be opened or written.
    #[error("cannot write the dump")]
    Write(#[source] io::Error),
    /// A key holds a collection that this version cannot decode.
    #[error(
        "the key `{}` holds a {value_type}, which this version cannot convert; upgrade kvctl",
        key.escape_ascii()
    )]
    Unrepresentable {
        /// The first such key.
        key: Bytes,
        /// The type of its value.
        value_type: ValueType,
    },
    /// A stop was requested.
    #[error("stopped before the end of the keyspace")]
    Stopped,
}

impl Backup {
    /// Writes the keys of one keyspace that start with `prefix` as JSON Lines, partition by
    /// partition, paged values first. Values that have expired by now are omitted. An export is
    /// never resumed.
    ///
    /// # Errors
    /// If the backup has no such keyspace or cannot be read, the destination cannot be written, or
    /// a stop is requested.
    pub async fn export(
        &self,
        keyspace: &str,
        prefix: &[u8],
        destination: Destination,
        mut stop: StopSignal,
        progress: impl FnMut(Progress),
    ) -> Result<Exported, ExportError> {
        let all = &self.info().keyspaces;
        let Some(keyspace) = all.iter().find(|it| it.name == keyspace) else {
            let available = all.iter().map(|it| it.name.clone()).collect();
            return Err(ExportError::UnknownKeyspace { name: keyspace.to_owned(), available });
        };
        let writer = DumpWriter::open(destination).map_err(ExportError::Write)?;
        let exported = Exported::default();
        let export = Export { keyspace, writer, lines: Vec::new(), exported, progress };
        tokio::select! {
            result = export.run(self, prefix) => result,
            () = stop.requested() => Err(ExportError::Stopped),
        }
    }
}

struct Export<'a, F> {
    keyspace: &'a KeyspaceInfo,
    writer: DumpWriter,
    lines: Vec<u8>,
    exported: Exported,
    progress: F,
}

impl<F: FnMut(Progress)> Export<'_, F> {
    async fn run(mut self, backup: &Backup, prefix: &[u8]) -> Result<Exported, ExportError> {
        for partition in backup.paged_partitions(&self.keyspace.name) {
            let mut values = backup.paged_values(partition, |key| key.starts_with(prefix)).await?;
            while let Some(value) = values.next().await? {
                self.add_paged(&value).await?;
            }
        }
        let partitions = backup.partitions(&self.keyspace.name);
        let count = partitions.len() as f64;
        for (finished, partition) in (0_u32..).zip(partitions) {
            let mut entries = backup.entries(&self.keyspace.name, partition);
            while let Some(entry) = entries.next().await? {
                if entry.value_type.is_root() {
                    continue;
                }
                if entry.key.starts_with(prefix) {
                    self.add(entry, &mut entries).await?;
                } else if entry.key[..] > *prefix {
                    break;
                }
                if self.lines.len() >= CHUNK_BYTES {
                    self.flush().await?;
                    self.report(f64::from(finished) / count);
                }
            }
            self.report(f64::from(finished + 1) / count);
        }
        self.flush().await?;
        self.writer.finish().map_err(ExportError::Write)?;
        Ok(self.exported)
    }

    async fn add(&mut self, entry: Entry, entries: &mut Entries) -> Result<(), ExportError> {
        let now_ms = unix_ms();
        let is_live = |expires_at_ms: Option<u64>| expires_at_ms.is_none_or(|at| at > now_ms);
        if !entry.values.iter().any(|info| is_live(info.expires_at_ms)) {
            self.exported.expired += 1;
            return Ok(());
        }
        let value_type = entry.value_type;
        let expiries = entry.values.iter().map(|info| info.expires_at_ms);
        let values = entries.values().await?.into_iter().zip(expiries);
        let values = values
            .filter(|(_, at)| is_live(*at))
            .map(|(bytes, at)| Value::typed(value_type.tag(), bytes, self.expiry(at)));
        let record = Record::new(entry.key.clone(), values.collect());
        self.exported.keys += 1;
        self.write(record, value_type)
    }

    async fn add_paged(&mut self, value: &PagedValue) -> Result<(), ExportError> {
        let expires_at_ms = value.entry.values[0].expires_at_ms;
        if expires_at_ms.is_some_and(|at| at <= unix_ms()) {
            self.exported.expired += 1;
            return Ok(());
        }
        let expiry = self.expiry(expires_at_ms);
        for record in value.records(expiry).await? {
            let record = record.map_err(|error| Error::value(&value.entry.key, error))?;
            self.write(record, value.pages.root.value_type)?;
            if self.lines.len() >= CHUNK_BYTES {
                self.flush().await?;
                self.report(0.0);
            }
        }
        self.exported.keys += 1;
        Ok(())
    }

    fn expiry(&self, expires_at_ms: Option<u64>) -> Expiry {
        // The mark keeps an import from applying the keyspace's default TTL.
        let permanent = self.keyspace.ttl.map_or(Expiry::Unspecified, |_| Expiry::Never);
        expires_at_ms.map_or(permanent, Expiry::At)
    }

    fn write(&mut self, record: Record, value_type: ValueType) -> Result<(), ExportError> {
        if OutputFormat::Jsonl.write(&record, &mut self.lines).record {
            return Err(ExportError::Unrepresentable { key: record.key, value_type });
        }
        self.exported.bytes += record.size() as u64;
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ExportError> {
        self.writer.write(std::mem::take(&mut self.lines)).await.map_err(ExportError::Write)
    }

    /// `share` is that of the finished partitions. It covers the keys outside the prefix.
    fn report(&mut self, share: f64) {
        let Exported { keys, bytes, expired } = self.exported;
        let done = share.max((keys + expired) as f64 / self.keyspace.keys.max(1) as f64);
        (self.progress)(Progress { done, keys, bytes });
    }
}
