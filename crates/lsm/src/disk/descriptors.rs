//! Bounds the file descriptors of tables. A table keeps its index in memory when it loses its
//! descriptor, so the next read only has to open the file again.

use std::path::Path;
use std::sync::Arc;

use quick_cache::sync::Cache;

use crate::disk::{Disk, DiskFile};
use crate::error::{Error, Result};

/// The open files of a database's tables, by table number.
pub(crate) struct Descriptors {
    disk: Arc<dyn Disk>,
    files: Cache<u64, Arc<dyn DiskFile>>,
}

impl Descriptors {
    pub(crate) fn new(disk: Arc<dyn Disk>, limit: usize) -> Arc<Self> {
        Arc::new(Self { disk, files: Cache::new(limit) })
    }
}

/// How a table reaches its file.
pub(crate) enum TableFile {
    /// It stays open.
    Owned(Arc<dyn DiskFile>),
    Cached {
        descriptors: Arc<Descriptors>,
        number: u64,
    },
}

impl TableFile {
    /// Uses the file, which may have to be opened first.
    pub(crate) fn with<T>(&self, path: &Path, read: impl FnOnce(&dyn DiskFile) -> T) -> Result<T> {
        match self {
            Self::Owned(file) => Ok(read(&**file)),
            Self::Cached { descriptors, number } => {
                // A failure to open is no failed read, which would mark the table as damaged.
                let open = || descriptors.disk.open(path);
                let file = descriptors.files.get_or_insert_with(number, open);
                Ok(read(&*file.map_err(|error| Error::io("open", path, error))?))
            }
        }
    }

    /// See [`DiskFile::read_exact_at_once`]. Opening a file may block.
    pub(crate) fn read_exact_at_once(&self, buffer: &mut [u8], offset: u64) -> bool {
        match self {
            Self::Owned(file) => file.read_exact_at_once(buffer, offset),
            Self::Cached { descriptors, number } => {
                let file = descriptors.files.get(number);
                file.is_some_and(|file| file.read_exact_at_once(buffer, offset))
            }
        }
    }
}

impl Drop for TableFile {
    /// A deleted file takes disk space for as long as it is open.
    fn drop(&mut self) {
        if let Self::Cached { descriptors, number } = self {
            descriptors.files.remove(number);
        }
    }
}
