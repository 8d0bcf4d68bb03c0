//! Compares a keyspace with the backup, several slices at a time, and streams the differences.
//! Planning and running share this, so both count alike.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::try_join_all;
use kvorum_bulk::writable_siblings;
use kvorum_client::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::decide::{Decision, Value, Wanted, decide, drop_expired, is_live, revive};
use super::job::Job;
use super::join::{Join, Pair};
use super::paged::{self, Prepared};
use super::slices::Slices;
use super::survey::MAX_PAIR_BYTES;
use super::{RestoreCounts, RestoreError, RestoreMode};
use crate::backup::paged::Pages;
use crate::format::manifest::Partition;
use crate::unix_ms;

/// A batch is sent once it reaches one of these. With few changes in each, the writes in flight
/// come from many partitions.
const BATCH_CHANGES: usize = 32;
const BATCH_BYTES: usize = 64 << 10;
const BATCH_PAGE_BYTES: usize = 512 << 10;
const BATCH_ENTRIES: u64 = 1024;
const QUEUED_BATCHES: usize = 4;
/// Further skipped keys of a keyspace are only counted.
const MAX_NAMED_KEYS: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Loads a value only to compare it. Changes have no bytes.
    Plan,
    Run,
}

/// A running comparison. Dropping it ends its tasks.
pub(super) struct Walk {
    batches: mpsc::Receiver<Result<Batch, RestoreError>>,
    tasks: JoinSet<()>,
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) changes: Vec<Change>,
    /// The keys that need no write.
    pub(super) counts: RestoreCounts,
    /// The number of the backup's keys that were read.
    pub(super) entries: u64,
    /// A key that the mode does not allow in the target. It is counted as kept.
    pub(super) conflict: Option<Bytes>,
    /// The keys that are counted as skipped.
    pub(super) skipped_keys: Vec<Bytes>,
    /// The number of changes that leave out older siblings.
    pub(super) trimmed_keys: u64,
    pub(super) is_end_of_slice: bool,
}

/// A key to write or delete.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) key: Bytes,
    pub(super) decision: Decision,
    pub(super) wanted: Wanted,
    /// The pages to stage, if `wanted` is a root.
    pub(super) pages: Option<Pages>,
    /// The size of the key, and all values and pages.
    pub(super) size: usize,
    /// The size of the key and its largest value.
    pub(super) pair_size: usize,
    /// Whether an expired value gets a new TTL.
    pub(super) is_revived: bool,
}

/// One task of a walk.
struct Worker {
    job: Arc<Job>,
    pass: Pass,
    slices: Slices,
    next_slice: Arc<AtomicU32>,
    batches: mpsc::Sender<Result<Batch, RestoreError>>,
}

impl Walk {
    pub(super) fn start(job: &Arc<Job>, slices: Slices, pass: Pass) -> Walk {
        let (sender, batches) = mpsc::channel(QUEUED_BATCHES);
        let next_slice = Arc::new(AtomicU32::new(0));
        let worker = |_| Worker {
            job: Arc::clone(job),
            pass,
            slices,
            next_slice: Arc::clone(&next_slice),
            batches: sender.clone(),
        };
        Walk { batches, tasks: (0..slices.concurrency()).map(worker).map(Worker::run).collect() }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Batch>, RestoreError> {
        if let Some(batch) = self.batches.recv().await {
            return batch.map(Some);
        }
        // A task that panicked has not finished its slice.
        while let Some(joined) = self.tasks.join_next().await {
            joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        }
        Ok(None)
    }
}

impl Worker {
    /// Takes slices, and then the partitions with paged values.
    async fn run(self) {
        let paged = self.job.unsorted.paged_partitions(&self.job.source);
        loop {
            let index = self.next_slice.fetch_add(1, Ordering::Relaxed);
            let compared = if index < self.slices.count() {
                self.compare_slice(index).await
            } else if let Some(partition) = paged.get((index - self.slices.count()) as usize) {
                Box::pin(self.compare_paged(partition)).await
            } else {
                return;
            };
            if let Err(error) = compared {
                return self.send(Err(error)).await;
            }
        }
    }

    async fn send(&self, batch: Result<Batch, RestoreError>) {
        // The receiver is gone only if the walk was dropped, which cancels this task.
        let _ = self.batches.send(batch).await;
    }

    async fn compare_slice(&self, index: u32) -> Result<(), RestoreError> {
        let mut join = Join::new(&self.job, self.slices.get(index));
        let mut batch = Batch::default();
        while let Some(pair) = join.next().await? {
            if pair.entry.as_ref().is_some_and(|entry| entry.value_type.is_root()) {
                // `compare_paged` has this key.
                continue;
            }
            self.compare(pair, join.values(), None, &mut batch).await?;
            if batch.is_full() {
                self.send(Ok(std::mem::take(&mut batch))).await;
            }
        }
        self.send(Ok(Batch { is_end_of_slice: true, ..batch })).await;
        Ok(())
    }

    async fn compare_paged(&self, partition: &Partition) -> Result<(), RestoreError> {
        let job = &*self.job;
        let reads_target = self.slices.reads_target;
        let mut values = job.unsorted.paged_values(partition, |key| job.selects(key)).await?;
        if self.pass == Pass::Plan && !reads_target && job.has_journal() {
            values.disable_prefetch();
        }
        loop {
            let mut preparing = Vec::new();
            let mut bytes = 0;
            while preparing.len() < BATCH_CHANGES
                && bytes < BATCH_PAGE_BYTES
                && let Some(value) = values.next().await?
            {
                bytes += value.pages.bytes;
                preparing.push(paged::prepare(job, value, reads_target));
            }
            if preparing.is_empty() {
                return Ok(());
            }
            let mut batch = Batch::default();
            for Prepared { pair, value, pages } in try_join_all(preparing).await? {
                self.compare(pair, std::future::ready(Ok(vec![value])), pages, &mut batch).await?;
            }
            self.send(Ok(batch)).await;
        }
    }

    /// Awaits `load`, the values of the entry, only if they are needed.
    async fn compare(
        &self,
        Pair { key, entry, mut held }: Pair,
        load: impl Future<Output = Result<Vec<Bytes>, RestoreError>>,
        mut pages: Option<Pages>,
        batch: &mut Batch,
    ) -> Result<(), RestoreError> {
        let now_ms = unix_ms();
        let new_ttl = self.job.revive_expired;
        // The keyspace that was backed up must not pass as an interrupted restore, or the keys that
        // were deleted from it would return.
        let is_refused_original = self.job.mode == RestoreMode::Empty
            && entry
                .as_ref()
                .is_some_and(|entry| entry.is_original(held.value_type, &held.versions));
        let mut wanted = Wanted::default();
        let (mut size, mut pair_size) = (key.len(), key.len());
        // The number of the newest siblings that a keyspace can take.
        let mut writable = 0;
        if let Some(entry) = entry {
            let is_restored = |expiry| new_ttl.is_some() || is_live(expiry, now_ms);
            let live = || entry.values.iter().filter(|value| is_restored(value.expires_at_ms));
            let lengths = || live().map(|value| value.len as usize);
            writable = writable_siblings(lengths(), MAX_PAIR_BYTES);
            size += lengths().take(writable).sum::<usize>();
            pair_size += lengths().take(writable).max().unwrap_or(0);
            let live = live().count();
            self.job.check_mode(&entry, live)?;
            batch.entries += 1;
            batch.counts.expired += u64::from(live == 0);
            let needs_values = !held.versions.is_empty() || (self.pass == Pass::Run && live > 0);
            let mut loaded = if needs_values { load.await? } else { Vec::new() }.into_iter();
            let values = entry.values.iter().map(|info| Value {
                bytes: loaded.next().unwrap_or_default(),
                expires_at_ms: info.expires_at_ms,
            });
            wanted = Wanted { value_type: entry.value_type, values: values.collect() };
        }
        let is_revived =
            new_ttl.is_some_and(|ttl| revive(self.job.mode, &mut wanted, &mut held, now_ms, ttl));
        drop_expired(&mut wanted, &mut held, now_ms);
        let decision = match is_refused_original {
            true => Decision::Conflict,
            false => decide(self.job.mode, &wanted, &held),
        };
        match decision {
            Decision::Skip => {}
            Decision::Unchanged => batch.counts.unchanged += 1,
            Decision::Keep => batch.counts.kept += 1,
            Decision::Conflict => {
                batch.counts.kept += 1;
                batch.conflict.get_or_insert(key);
            }
            _ if wanted.values.len() > writable && !self.job.accept_loss => {
                batch.counts.skipped += 1;
                batch.skipped_keys.push(Bytes::copy_from_slice(&key));
            }
            decision => {
                batch.trimmed_keys += u64::from(wanted.values.len() > writable);
                wanted.values.truncate(writable);
                if decision == Decision::Delete {
                    pages = None;
                } else {
                    self.job.check_placement(&key, wanted.value_type)?;
                }
                size += pages.as_ref().map_or(0, |pages| pages.bytes);
                // Slices of a block or a page would keep all of it in memory.
                for value in &mut wanted.values {
                    value.bytes = match self.pass {
                        Pass::Plan => Bytes::new(),
                        Pass::Run => Bytes::copy_from_slice(&value.bytes),
                    };
                }
                let key = Bytes::copy_from_slice(&key);
                batch.changes.push(Change {
                    key,
                    decision,
                    wanted,
                    pages,
                    size,
                    pair_size,
                    is_revived,
                });
            }
        }
        Ok(())
    }
}

impl Batch {
    /// Adds the skipped keys to `named`, as far as there is room.
    pub(super) fn name_skipped_keys(&self, named: &mut Vec<Bytes>) {
        let room = MAX_NAMED_KEYS - named.len();
        named.extend(self.skipped_keys.iter().take(room).cloned());
    }

    fn is_full(&self) -> bool {
        self.changes.len() >= BATCH_CHANGES
            || self.changes.iter().map(|change| change.size).sum::<usize>() >= BATCH_BYTES
            || self.entries.max(self.counts.kept) >= BATCH_ENTRIES
    }
}

impl Change {
    /// What it does to its key, as in [`KeyChange::action`](super::KeyChange::action).
    pub(super) fn action(&self) -> &'static str {
        match self.decision {
            Decision::Delete => "delete",
            Decision::Overwrite => "overwrite",
            _ => "add",
        }
    }

    /// The counts of this change, once it is applied.
    pub(super) fn counts(&self) -> RestoreCounts {
        let none = RestoreCounts::default();
        if self.decision == Decision::Delete {
            return RestoreCounts { deleted: 1, ..none };
        }
        let overwritten = u64::from(self.decision == Decision::Overwrite);
        let revived = u64::from(self.is_revived);
        RestoreCounts { written: 1, overwritten, revived, bytes: self.size as u64, ..none }
    }
}
