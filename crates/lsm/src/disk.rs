//! The file system abstraction. It lets the engine run both on a real file system and on a
//! simulated one that can crash at any call, tear writes and lose unsynced data. It is independent
//! of the file formats.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) mod descriptors;
mod lock;
mod overlay;
mod real;
#[cfg(any(test, feature = "sim"))]
pub mod sim;

pub(crate) use lock::HeldHere;
pub(crate) use overlay::Overlay;
pub use real::RealDisk;

/// A file system. Paths are used as given, and parent directories are not created implicitly.
pub trait Disk: Send + Sync + 'static {
    /// Creates an empty file for reading and writing.
    ///
    /// # Errors
    /// Fails on I/O errors, and if the file exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// Fails on I/O errors, and if the file does not exist.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file that will not be written.
    ///
    /// # Errors
    /// Same as [`open`](Self::open).
    fn open_read_only(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }
    /// Renames a file, replacing any file at `to`. The rename is atomic across a crash, and durable
    /// once the directory is synced.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates a hard link.
    ///
    /// # Errors
    /// Fails on I/O errors, and if `to` exists or is on another file system.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory. Succeeds if it already exists.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the sorted names in a directory.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Makes the creations, renames and removals in a directory durable.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Takes an exclusive lock on the file at `path`, which is held until the guard is dropped.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::WouldBlock`] if the lock is already held.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;
    /// Takes a lock that excludes [`lock`](Self::lock), but may admit other shared ones.
    ///
    /// # Errors
    /// Same as [`lock`](Self::lock).
    fn lock_shared(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.lock(path)
    }
    /// Returns a form of the path that does not depend on the current directory.
    ///
    /// # Errors
    /// Fails if the current directory is unknown.
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }
}

/// An open file. All I/O is positional, so threads can share it.
#[expect(
    clippy::len_without_is_empty,
    reason = "`len` is a fallible system call, and no caller needs `is_empty`"
)]
pub trait DiskFile: Send + Sync {
    /// Returns the file length in bytes.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn len(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Fills `buffer` from `offset` without blocking, if the whole range is in the page cache, and
    /// returns whether it did. On `false`, use [`read_exact_at`](Self::read_exact_at), which blocks
    /// or reports the error.
    fn read_exact_at_once(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }
    /// Announces a read, so that several can be in progress at once. It is only a hint.
    fn will_read(&self, _offset: u64, _len: usize) {}
    /// Writes `parts` consecutively at `offset`, extending the file if necessary.
    ///
    /// # Errors
    /// After an error, any part of the data may have been written.
    fn write_all_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()>;
    /// Preallocates space and extends the file to `len` bytes. The new part reads as zeros. A
    /// longer file is left unchanged.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Extends a shorter file to `len` bytes, which need not take space until they are written.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn extend(&self, len: u64) -> io::Result<()> {
        self.allocate(len)
    }
    /// Truncates the file to `len` bytes.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Makes the contents and length durable. After a failure, the state of all writes since the
    /// last successful sync is unknown, even if a later sync succeeds.
    ///
    /// # Errors
    /// Fails on I/O errors.
    fn sync(&self) -> io::Result<()>;
}
