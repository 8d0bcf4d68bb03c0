//! Tracks segments that were rotated out without a sync, until they are synced or their batches are
//! flushed. The `db` module decides when to rotate and when a segment is obsolete.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::DiskFile;
use crate::error::{Error, Result};

/// Unsynced earlier segments, oldest first. The WAL writer adds and syncs them, and flushes remove
/// the obsolete ones.
#[derive(Default)]
pub(crate) struct Older(Mutex<Vec<Unsynced>>);

/// An unsynced segment.
#[derive(Clone)]
struct Unsynced {
    number: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
}

impl Older {
    /// Adds the newest segment.
    pub(super) fn add(&self, number: u64, path: &Path, file: Arc<dyn DiskFile>) {
        self.list().push(Unsynced { number, path: path.to_owned(), file });
    }

    /// Syncs all segments in order, so that each sync completes before that of the next segment
    /// starts.
    pub(super) fn sync(&self) -> Result<()> {
        loop {
            // Release the lock during the sync, so that removals do not block. Syncing a segment
            // that has just become obsolete is harmless.
            let Some(Unsynced { number, path, file }) = self.list().first().cloned() else {
                return Ok(());
            };
            file.sync().map_err(|error| Error::io("sync", &path, error))?;
            self.remove(number);
        }
    }

    /// Removes a segment. Returns `true` if it was present, that is, still unsynced.
    pub(crate) fn remove(&self, number: u64) -> bool {
        let mut list = self.list();
        let index = list.iter().position(|unsynced| unsynced.number == number);
        index.map(|index| list.remove(index)).is_some()
    }

    fn list(&self) -> MutexGuard<'_, Vec<Unsynced>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
