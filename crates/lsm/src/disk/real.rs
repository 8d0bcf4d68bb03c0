//! The operating system's file system. Each method maps to one or a few system calls. Interrupted
//! calls, short writes and unsupported calls are handled, but failed calls are never retried.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::lock::FileLock;
use super::{Disk, DiskFile};

/// Number of buffers per vectored write, well below the `IOV_MAX` of 1024 on all platforms.
const PARTS_PER_CALL: usize = 64;

/// The file system of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
        Ok(Arc::new(RealFile { file }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        disable_readahead(&file);
        Ok(Arc::new(RealFile { file }))
    }

    fn open_read_only(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = File::open(path)?;
        disable_readahead(&file);
        Ok(Arc::new(RealFile { file }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        match fs::create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
            result => result,
        }
    }

    /// Skips names that are not UTF-8, since the engine never creates those.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(here_if_empty(dir))? {
            names.extend(entry?.file_name().into_string());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(here_if_empty(dir))?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        Ok(Box::new(FileLock::take(path)?))
    }

    fn lock_shared(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        match FileLock::share(path) {
            Ok(lock) => Ok(Box::new(lock)),
            // A checkpoint has no such file until it is opened for writing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Box::new(())),
            Err(error) => Err(error),
        }
    }

    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        std::path::absolute(here_if_empty(path))
    }
}

/// The parent of a bare file name is the empty path, which means the current directory.
fn here_if_empty(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() { Path::new(".") } else { dir }
}

struct RealFile {
    file: File,
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn read_exact_at_once(&self, buffer: &mut [u8], offset: u64) -> bool {
        read_nowait(&self.file, buffer, offset)
    }

    #[cfg(any(target_os = "linux", target_os = "android"))]
    fn will_read(&self, offset: u64, len: usize) {
        let len = std::num::NonZero::new(len as u64);
        let _ = rustix::fs::fadvise(&self.file, offset, len, rustix::fs::Advice::WillNeed);
    }

    fn write_all_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        match parts {
            // The common case. For small writes, the kernel's cost of copying and checking an iovec
            // array is significant.
            [part] => self.file.write_all_at(part, offset),
            _ => write_all(parts, offset, |slices, offset| {
                Ok(rustix::io::pwritev(&self.file, slices, offset)?)
            }),
        }
    }

    /// If the file system cannot preallocate, this only extends the file. A later write may then
    /// fail on a full disk, which is handled like any other error.
    fn allocate(&self, len: u64) -> io::Result<()> {
        if self.len()? >= len { Ok(()) } else { preallocate(&self.file, len) }
    }

    fn extend(&self, len: u64) -> io::Result<()> {
        if self.len()? >= len { Ok(()) } else { self.file.set_len(len) }
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        // `fdatasync` also persists the length, because it is needed to read the data.
        self.file.sync_data()
    }
}

/// Writes all parts in as few calls as possible, resuming after short writes.
fn write_all(
    parts: &[&[u8]],
    mut offset: u64,
    mut write: impl FnMut(&[IoSlice<'_>], u64) -> io::Result<usize>,
) -> io::Result<()> {
    // The first incomplete part, and the number of its bytes already written.
    let (mut part, mut written) = (0, 0);
    loop {
        while part < parts.len() && written == parts[part].len() {
            (part, written) = (part + 1, 0);
        }
        if part == parts.len() {
            return Ok(());
        }
        let mut slices = [IoSlice::new(&[]); PARTS_PER_CALL];
        let count = (parts.len() - part).min(PARTS_PER_CALL);
        slices[0] = IoSlice::new(&parts[part][written..]);
        for (slice, bytes) in slices[1..count].iter_mut().zip(&parts[part + 1..]) {
            *slice = IoSlice::new(bytes);
        }
        let mut done = match write(&slices[..count], offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(done) => done,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        offset += done as u64;
        while done > 0 {
            let step = done.min(parts[part].len() - written);
            (done, written) = (done - step, written + step);
            if done > 0 {
                (part, written) = (part + 1, 0);
            }
        }
    }
}

/// Scans, compactions and recovery read ahead themselves. For a point read, the kernel's guesses
/// only load and evict pages for nothing.
fn disable_readahead(file: &File) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Random);
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let _ = file;
}

/// Reads from the page cache without blocking.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn read_nowait(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    let wanted = buffer.len();
    let parts = &mut [io::IoSliceMut::new(buffer)];
    rustix::io::preadv2(file, parts, offset, rustix::io::ReadWriteFlags::NOWAIT) == Ok(wanted)
}

/// Non-blocking reads are not supported on this platform.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn read_nowait(_file: &File, _buffer: &mut [u8], _offset: u64) -> bool {
    false
}

/// Extends a file to `len` bytes, preallocating its blocks if the file system supports that.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
fn preallocate(file: &File, len: u64) -> io::Result<()> {
    use rustix::fs::FallocateFlags;
    use rustix::io::Errno;

    loop {
        match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len) {
            Ok(()) => return Ok(()),
            Err(Errno::INTR) => {}
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => return file.set_len(len),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Extends a file to `len` bytes.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd")))]
fn preallocate(file: &File, len: u64) -> io::Result<()> {
    file.set_len(len)
}

#[cfg(test)]
mod tests;
