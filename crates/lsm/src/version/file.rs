//! A table file: its manifest entry, its lazily opened reader and its deletion. Once no version or
//! reader references a removed table, its file is queued for deletion.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use crate::cache::BlockCache;
use crate::disk::Disk;
use crate::disk::descriptors::{Descriptors, TableFile};
use crate::error::Result;
use crate::key::{self, Sequence};
use crate::names;
use crate::table::Table;

/// The manifest entry of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileMeta {
    pub(crate) number: u64,
    /// File size in bytes.
    pub(crate) size: u64,
    pub(crate) entries: u64,
    pub(crate) tombstones: u64,
    /// The lowest sequence number in the table.
    pub(crate) oldest: Sequence,
    /// The highest sequence number in the table.
    pub(crate) newest: Sequence,
    /// All dropped ranges up to this id were applied when the table was written.
    pub(crate) cleaned: u64,
    /// The first internal key.
    pub(crate) smallest: Box<[u8]>,
    /// The last internal key.
    pub(crate) largest: Box<[u8]>,
}

/// The entries from which a table's garbage is estimated.
#[derive(Default)]
pub(crate) struct TableSample {
    /// The bytes from one entry to the next; 0 until the sample is read.
    pub(crate) stride: u64,
    pub(crate) entries: Vec<SampledEntry>,
}

pub(crate) struct SampledEntry {
    pub(crate) key: Box<[u8]>,
    pub(crate) sequence: Sequence,
    /// The time of the filter's clock from which the entry is known to be garbage.
    pub(crate) garbage_at: u64,
}

impl FileMeta {
    /// The first user key.
    pub(crate) fn first(&self) -> &[u8] {
        key::split(&self.smallest).0
    }

    /// The last user key.
    pub(crate) fn last(&self) -> &[u8] {
        key::split(&self.largest).0
    }

    /// Returns whether the table overlaps the user keys `first..=last`.
    pub(crate) fn overlaps(&self, first: &[u8], last: &[u8]) -> bool {
        self.first() <= last && self.last() >= first
    }
}

/// The disk, directory and cache that all tables of a database share.
pub(crate) struct TableEnv {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) cache: Arc<dyn BlockCache>,
    /// `None` if all tables may stay open.
    descriptors: Option<Arc<Descriptors>>,
    /// The numbers and total size of obsolete tables that await deletion.
    garbage: Mutex<(Vec<u64>, u64)>,
}

impl TableEnv {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, cache: Arc<dyn BlockCache>) -> Arc<Self> {
        Self::with_limit(disk, dir, cache, None)
    }

    pub(crate) fn with_limit(
        disk: Arc<dyn Disk>,
        dir: &Path,
        cache: Arc<dyn BlockCache>,
        open_tables: Option<usize>,
    ) -> Arc<Self> {
        let descriptors = open_tables.map(|limit| Descriptors::new(disk.clone(), limit));
        Arc::new(Self { disk, dir: dir.to_owned(), cache, descriptors, garbage: Mutex::default() })
    }

    /// Takes the numbers and total size of the tables that can be deleted.
    pub(crate) fn take_garbage(&self) -> (Vec<u64>, u64) {
        std::mem::take(&mut *self.garbage.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn garbage_bytes(&self) -> u64 {
        self.garbage.lock().unwrap_or_else(PoisonError::into_inner).1
    }
}

/// A table of the database.
pub(crate) struct File {
    pub(crate) meta: FileMeta,
    env: Arc<TableEnv>,
    reader: OnceLock<Table>,
    /// Serialises opening. A duplicate reader would evict the table's blocks from the cache when it
    /// is dropped.
    opening: Mutex<()>,
    removed: AtomicBool,
    /// The estimated sizes of key ranges that cover a part of the table, by a hash of their bounds.
    pub(crate) sizes: Mutex<BTreeMap<u64, u64>>,
    pub(crate) sample: Mutex<TableSample>,
}

impl File {
    pub(crate) fn new(meta: FileMeta, env: &Arc<TableEnv>) -> Arc<Self> {
        Arc::new(Self {
            meta,
            env: env.clone(),
            reader: OnceLock::new(),
            opening: Mutex::default(),
            removed: AtomicBool::new(false),
            sizes: Mutex::default(),
            sample: Mutex::default(),
        })
    }

    pub(crate) fn path(&self) -> PathBuf {
        names::table(&self.env.dir, self.meta.number)
    }

    /// Returns the table's reader, opening it on first use.
    ///
    /// # Errors
    /// Fails if the file is unreadable or corrupt.
    pub(crate) fn table(&self) -> Result<&Table> {
        if let Some(table) = self.reader.get() {
            return Ok(table);
        }
        let _alone = self.opening.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(table) = self.reader.get() {
            return Ok(table);
        }
        let TableEnv { disk, cache, descriptors, .. } = &*self.env;
        let number = self.meta.number;
        let table = match descriptors.clone() {
            Some(descriptors) => {
                let file = TableFile::Cached { descriptors, number };
                Table::read(file, &self.path(), number, cache.clone())?
            }
            None => Table::open(&**disk, &self.path(), number, cache.clone())?,
        };
        Ok(self.reader.get_or_init(|| table))
    }

    /// Opens the table if its first block was cached while it was written. Only an open table
    /// serves its cached blocks without blocking, and evicts them when it is dropped.
    pub(crate) fn open_if_cached(&self) {
        if self.opened().is_none() && self.env.cache.peek(self.meta.number, 0).is_some() {
            // After a failure, the first read tries again and reports the error.
            let _ = self.table();
        }
    }

    /// Returns the table's reader if it is already open.
    pub(crate) fn opened(&self) -> Option<&Table> {
        self.reader.get()
    }

    /// Marks the file for deletion once it is no longer referenced.
    pub(crate) fn remove(&self) {
        self.removed.store(true, Ordering::Release);
    }
}

impl Drop for File {
    fn drop(&mut self) {
        if *self.removed.get_mut() {
            let mut garbage = self.env.garbage.lock().unwrap_or_else(PoisonError::into_inner);
            garbage.0.push(self.meta.number);
            garbage.1 += self.meta.size;
        }
    }
}
