//! A disk that reads another one, and keeps its own changes in memory. A read-only database
//! recovers on it like any other, while its directory stays as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Disk, DiskFile};

/// See the module's documentation.
pub(crate) struct Overlay {
    below: Arc<dyn Disk>,
    changes: Mutex<BTreeMap<PathBuf, Change>>,
}

enum Change {
    Created(Arc<dyn DiskFile>),
    Removed,
}

impl Overlay {
    pub(crate) fn new(below: Arc<dyn Disk>) -> Self {
        Self { below, changes: Mutex::default() }
    }

    fn changes(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Change>> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Disk for Overlay {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file: Arc<dyn DiskFile> = Arc::new(MemoryFile::default());
        self.changes().insert(path.to_owned(), Change::Created(file.clone()));
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        match self.changes().get(path) {
            Some(Change::Created(file)) => return Ok(file.clone()),
            Some(Change::Removed) => return Err(ErrorKind::NotFound.into()),
            None => {}
        }
        self.below.open_read_only(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.link(from, to)?;
        self.remove(from)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.open(from)?;
        self.changes().insert(to.to_owned(), Change::Created(file));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.changes().insert(path.to_owned(), Change::Removed);
        Ok(())
    }

    fn create_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names: BTreeSet<String> = self.below.list(dir)?.into_iter().collect();
        for (path, change) in self.changes().iter().filter(|(path, _)| path.parent() == Some(dir)) {
            let name = path.file_name().unwrap_or_default().display().to_string();
            match change {
                Change::Created(_) => names.insert(name),
                Change::Removed => names.remove(&name),
            };
        }
        Ok(names.into_iter().collect())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.below.lock_shared(path)
    }
}

#[derive(Default)]
struct MemoryFile(Mutex<Vec<u8>>);

impl MemoryFile {
    fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DiskFile for MemoryFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes().len() as u64)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let range = offset as usize..offset as usize + buffer.len();
        buffer.copy_from_slice(self.bytes().get(range).ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_all_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        let new = parts.concat();
        let range = offset as usize..offset as usize + new.len();
        let mut bytes = self.bytes();
        if bytes.len() < range.end {
            bytes.resize(range.end, 0);
        }
        bytes[range].copy_from_slice(&new);
        Ok(())
    }

    /// Only the new WAL segment is preallocated, and that is never read.
    fn allocate(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.bytes().truncate(len as usize);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
