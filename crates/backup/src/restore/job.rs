//! The restore of one keyspace: its source, its target, and how to read that target.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Bytes, Client, Cursor, Level, ScanOptions, TypedRow, ValueType};
use kvorum_ring::{Partitions, Placement};

use super::listed::ListedKeys;
use super::slices::Slices;
use super::{RestoreError, RestoreMode};
use crate::retry::retrying;
use crate::{Backup, Entry, placement};

/// The number of partitions that are checked for keys at a time.
const CONCURRENT_PROBES: usize = 32;

#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) backup: Backup,
    /// `backup` before any sort, which leaves out the pages.
    pub(super) unsorted: Backup,
    /// The keyspace in the backup.
    pub(super) source: String,
    pub(super) source_placement: Placement,
    /// The partitions that the keyspace uses: one, with placement `single` or `range`.
    pub(super) source_partitions: Partitions,
    /// A client of the target keyspace.
    pub(super) client: Client,
    pub(super) target_placement: Placement,
    pub(super) target_partitions: Partitions,
    /// The mode of the target keyspace.
    pub(super) keyspace_mode: String,
    pub(super) prefix: Bytes,
    /// `None` if all keys with the prefix are restored.
    pub(super) listed: Option<Arc<ListedKeys>>,
    pub(super) mode: RestoreMode,
    pub(super) revive_expired: Option<Duration>,
    pub(super) accept_loss: bool,
    pub(super) read: Level,
    pub(super) write: Level,
}

impl Job {
    pub(super) fn target(&self) -> &str {
        self.client.keyspace_name()
    }

    /// Whether the key is one of those to restore.
    pub(super) fn selects(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            && self.listed.as_ref().is_none_or(|listed| listed.contains(key))
    }

    pub(super) fn is_causal(&self) -> bool {
        self.keyspace_mode == "causal"
    }

    pub(super) fn is_strong(&self) -> bool {
        self.keyspace_mode == "strong"
    }

    pub(super) fn has_journal(&self) -> bool {
        self.is_strong() && self.target_placement != Placement::Key
    }

    /// Whether both sides group their keys alike.
    pub(super) fn is_joinable(&self) -> bool {
        let sides = [self.source_placement, self.target_placement];
        self.source_placement.name() == self.target_placement.name()
            || sides.iter().all(|side| side.first_partition().is_some())
    }

    /// Sorts the backup for the target's placement, if that is another.
    pub(super) async fn joinable(self: Arc<Self>) -> Result<Arc<Job>, RestoreError> {
        if self.is_joinable() {
            return Ok(self);
        }
        let source_placement = self.target_placement;
        let source_partitions = self.target_partitions;
        let sort =
            self.backup.sorted(&self.source, &self.prefix, source_placement, source_partitions);
        let backup = Box::pin(sort).await?;
        Ok(Arc::new(Job { backup, source_placement, source_partitions, ..Job::clone(&self) }))
    }

    /// Divides the work. Without `reads_target`, the target must be known to be empty.
    pub(super) fn slices(&self, reads_target: bool) -> Slices {
        assert!(!reads_target || self.is_joinable(), "a join finds each key on both sides");
        let divide = if reads_target { Slices::joined } else { Slices::source_only };
        divide(self.source_partitions, self.target_partitions, self.backup.most_runs(&self.source))
    }

    /// Fails unless the target's mode can hold the entry, of whose values `live` have not expired.
    pub(super) fn check_mode(&self, entry: &Entry, live: usize) -> Result<(), RestoreError> {
        let reason = match live {
            2.. if !self.is_causal() => format!("has {live} siblings"),
            1.. if !self.is_strong() && !entry.value_type.is_string() => {
                format!("is a {}", entry.value_type)
            }
            _ => return Ok(()),
        };
        let keyspace = self.target().to_owned();
        let mode = self.keyspace_mode.clone();
        Err(RestoreError::Mode { keyspace, mode, key: entry.key.clone(), reason })
    }

    /// Fails unless the target's placement can hold a value of this type.
    pub(super) fn check_placement(
        &self,
        key: &Bytes,
        value_type: ValueType,
    ) -> Result<(), RestoreError> {
        if !self.has_journal() && (value_type.is_root() || value_type == ValueType::STREAM) {
            return Err(RestoreError::NeedsJournal {
                keyspace: self.target().to_owned(),
                key: key.clone(),
            });
        }
        Ok(())
    }

    /// A scan of the restored range. Scans never use fallback nodes.
    pub(super) fn scan(&self) -> ScanOptions {
        let options = ScanOptions::new().prefix(self.prefix.clone()).level(self.read);
        if self.has_journal() { options.roots() } else { options }
    }

    /// The start of one of the target's partitions. After a conversion, a cursor either yields the
    /// same keys or fails, so no key is compared with the wrong part of the backup.
    pub(super) fn cursor(&self, index: u32) -> Cursor {
        Cursor::new(self.target_placement, placement::nth(self.target_placement, index), None)
    }

    /// Reads a page of the target, and returns it with the next page of the same partition.
    pub(super) async fn page(
        &self,
        cursor: Cursor,
        options: ScanOptions,
    ) -> Result<(Vec<TypedRow>, Option<Cursor>), RestoreError> {
        let partition = cursor.partition;
        let options = options.from(cursor);
        let read = || async { self.client.scan(options.clone()).next_typed_page().await };
        let page = retrying(read).await.map_err(|error| {
            RestoreError::cluster(format!("scan keyspace `{}`", self.target()), error)
        })?;
        let Some(mut page) = page else { return Ok((Vec::new(), None)) };
        page.rows.retain(|it| !it.row.versions.is_empty());
        let continues =
            |next: &Cursor| placement::continues(self.target_placement, partition, next);
        Ok((page.rows, page.next.filter(continues)))
    }

    /// The start of the target's partition that has the key.
    pub(super) fn cursor_for(&self, key: &[u8]) -> Cursor {
        let partition = self.target_placement.partition_of(self.target_partitions, key);
        Cursor::new(self.target_placement, partition.0.into(), None)
    }

    /// Reads one key of the target, in the form of a scan.
    pub(super) async fn row(&self, key: &Bytes) -> Result<Option<TypedRow>, RestoreError> {
        let mut next = Some(self.cursor_for(key));
        while let Some(cursor) = next {
            let first = self.scan().prefix(key.clone()).limit(1);
            let (rows, next_page) = self.page(cursor, first).await?;
            if let Some(first) = rows.into_iter().next() {
                return Ok(Some(first).filter(|first| first.row.key == key));
            }
            next = next_page;
        }
        Ok(None)
    }

    /// Whether the target is known to have none of the keys to restore.
    pub(super) async fn is_target_empty(&self) -> Result<bool, RestoreError> {
        if self.listed.is_some() {
            return Ok(false);
        }
        let probes = stream::iter(0..self.target_partitions.count())
            .map(|index| self.is_partition_empty(index))
            .buffer_unordered(CONCURRENT_PROBES);
        probes.try_all(std::future::ready).await
    }

    async fn is_partition_empty(&self, index: u32) -> Result<bool, RestoreError> {
        let mut next = Some(self.cursor(index));
        while let Some(cursor) = next {
            let (rows, next_page) = self.page(cursor, self.scan().keys_only().limit(1)).await?;
            if !rows.is_empty() {
                return Ok(false);
            }
            next = next_page;
        }
        Ok(true)
    }
}
