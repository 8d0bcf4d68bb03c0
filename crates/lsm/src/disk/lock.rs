//! File locks that can tell whether their holder is this process. The operating system decides who
//! gets a lock; the list kept here only explains a refusal.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// A device and an inode, which are the same for all paths to a file.
type FileId = (u64, u64);

/// The file of each lock of this process. Locks are taken and released under this mutex.
static HELD: Mutex<Vec<FileId>> = Mutex::new(Vec::new());

/// The cause of a refused lock whose holder is this process.
#[derive(Debug, thiserror::Error)]
#[error("this process holds the lock")]
pub(crate) struct HeldHere;

impl HeldHere {
    pub(super) fn error() -> io::Error {
        io::Error::new(io::ErrorKind::WouldBlock, Self)
    }

    pub(crate) fn caused(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

/// A lock. It is released when the file is closed, even if the process is killed.
pub(super) struct FileLock {
    file: Option<File>,
    id: FileId,
}

impl FileLock {
    pub(super) fn take(path: &Path) -> io::Result<Self> {
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        Self::lock(file, File::try_lock)
    }

    pub(super) fn share(path: &Path) -> io::Result<Self> {
        Self::lock(File::open(path)?, File::try_lock_shared)
    }

    fn lock(file: File, try_lock: fn(&File) -> Result<(), TryLockError>) -> io::Result<Self> {
        let metadata = file.metadata()?;
        let id = (metadata.dev(), metadata.ino());
        let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
        match try_lock(&file) {
            Ok(()) => {
                held.push(id);
                Ok(Self { file: Some(file), id })
            }
            Err(TryLockError::WouldBlock) if held.contains(&id) => Err(HeldHere::error()),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.file.take());
        if let Some(position) = held.iter().position(|id| *id == self.id) {
            held.swap_remove(position);
        }
    }
}
