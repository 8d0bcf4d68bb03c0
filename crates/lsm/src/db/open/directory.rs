//! Creates and locks the directory of a database, and tells its files from those of others. An
//! application's `20270103.log` has the name of a WAL segment, and must never be deleted as one.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::disk::{Disk, HeldHere};
use crate::error::{Error, Result};
use crate::log;
use crate::names::{self, FileName};

/// The files that a crash leaves have numbers within this distance of the manifest's counter.
const REACH: u64 = 1 << 16;
/// This much of a WAL segment is its header, which is never text.
const HEAD_BYTES: u64 = 40;

/// The files of a database.
pub(crate) struct Listing {
    pub(crate) names: Vec<(String, FileName)>,
    /// Greater than their numbers, and than those of other files that new ones could collide with.
    pub(crate) next_file: u64,
}

/// Creates the directory and its parents, as far as they are missing.
pub(crate) fn create(disk: &dyn Disk, dir: &Path) -> Result<()> {
    let mut created = disk.create_dir(dir);
    if created.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound)
        && let Some(parent) = dir.parent()
    {
        create(disk, parent)?;
        created = disk.create_dir(dir);
    }
    created.map_err(|error| Error::io("create", dir, error))?;
    let Some(parent) = dir.parent() else { return Ok(()) };
    disk.sync_dir(parent).map_err(|error| Error::io("sync", parent, error))
}

pub(crate) fn lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Send + Sync>> {
    disk.lock(&names::lock(dir)).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => Error::locked(dir, HeldHere::caused(&error)),
        _ => Error::io("lock", dir, error),
    })
}

/// Locks the directory for an open, unless a new database would have to share it with files that
/// look like its own.
pub(super) fn claim(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Send + Sync>> {
    let all = disk.list(dir).map_err(|error| Error::io("list", dir, error))?;
    let has = |wanted| all.iter().any(|name| FileName::parse(name) == Some(wanted));
    if has(FileName::Current) {
        return lock(disk, dir);
    }
    // The lock file is the first that a database creates. Without it, no file is a leftover.
    if !has(FileName::Lock) {
        let names = list(disk, dir, None)?.names;
        if names.iter().any(|(_, name)| !matches!(name, FileName::Log(_))) {
            return Err(missing_current(dir));
        }
        if let Some((name, _)) = names.first() {
            return Err(Error::ForeignFile { file: dir.join(name) });
        }
    }
    let guard = lock(disk, dir)?;
    disk.sync_dir(dir).map_err(|error| Error::io("sync", dir, error))?;
    Ok(guard)
}

pub(super) fn missing_current(dir: &Path) -> Error {
    let what = "the file is missing, but the directory contains data";
    Error::corruption(&names::current(dir), 0, what)
}

/// Lists the files of the database. `counter` is the manifest's next file number, if it is known.
pub(crate) fn list(disk: &dyn Disk, dir: &Path, counter: Option<u64>) -> Result<Listing> {
    let mut listing = Listing { names: Vec::new(), next_file: counter.unwrap_or(1) };
    for name in disk.list(dir).map_err(|error| Error::io("list", dir, error))? {
        let Some(parsed) = FileName::parse(&name) else { continue };
        let number = parsed.number().unwrap_or(0);
        let is_near = counter.is_none_or(|counter| number < counter + REACH);
        let mut is_ours = is_near;
        if let FileName::Log(_) = parsed {
            let path = dir.join(&name);
            match head(disk, &path) {
                // A real segment is never passed over, because it may hold acknowledged writes.
                Ok(head) => is_ours = head.starts_with(&log::MAGIC) || is_near && !is_text(&head),
                Err(error) if !is_near => return Err(Error::io("read", &path, error)),
                // Recovery reports this, if it needs the segment.
                Err(_) => {}
            }
        }
        if is_ours || is_near {
            listing.next_file = listing.next_file.max(number + 1);
        }
        if is_ours {
            listing.names.push((name, parsed));
        }
    }
    Ok(listing)
}

fn head(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open_read_only(path)?;
    let mut head = vec![0; file.len()?.min(HEAD_BYTES) as usize];
    file.read_exact_at(&mut head, 0)?;
    Ok(head)
}

/// Returns whether the start of a file is text. That of a segment, however torn, is not.
fn is_text(head: &[u8]) -> bool {
    // The last character may be cut off.
    let is_utf8 = str::from_utf8(head).map_or_else(|error| error.error_len().is_none(), |_| true);
    is_utf8 && !head.contains(&0) && !log::MAGIC.starts_with(head)
}
