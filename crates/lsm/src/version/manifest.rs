//! The manifest is a log of edits that add up to the current version. The `CURRENT` file names the
//! active manifest. Edits are appended and synced one at a time. When the manifest grows too large,
//! a new one is started with a full snapshot.
//!
//! ```text
//! manifest = magic: 8 bytes, number: 8 bytes, frame*
//! frame    = crc32: 4 bytes, length: 4 bytes, edit, zeros up to a multiple of 8
//! CURRENT  = "MANIFEST-000007 1a2b3c4d\n", the crc32 of the name in hexadecimal digits
//! ```
//!
//! The checksum covers the manifest number, the frame's offset, the length and the edit. After an
//! edit is synced, an empty frame is appended without a sync, to mark all earlier frames as
//! durable. So a bad frame followed by a valid one is corruption, while a bad frame at the end is
//! an edit that was never acknowledged. A manifest is never appended to after recovery has read it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Edit;
use crate::disk::{Disk, DiskFile};
use crate::error::{Error, Result};
use crate::names::{self, FileName};

const MAGIC: &[u8; 8] = b"kvlsmMF1";
const HEADER: usize = 16;
const FRAME_HEADER: usize = 8;
/// Maximum manifest size. A longer file is treated as corrupt.
const MAX_BYTES: u64 = 1 << 30;

/// The active manifest, to which edits are appended.
pub(crate) struct Manifest {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    number: u64,
    end: u64,
    /// The offset of the last edit.
    last_edit: u64,
    /// The length above which the manifest is rewritten.
    limit: u64,
}

/// The contents of a manifest.
pub(crate) struct Edits {
    pub(crate) path: PathBuf,
    /// Each edit with its offset in the file.
    pub(crate) edits: Vec<(u64, Edit)>,
}

impl Edits {
    /// Returns a number above those of all files that were in use at the last edit.
    pub(crate) fn next_file(&self) -> u64 {
        self.edits.iter().map(|(_, edit)| edit.next_file).fold(1, u64::max)
    }
}

impl Manifest {
    /// Durably writes a new manifest that starts with the full snapshot `whole`, and makes it
    /// current. It is due for a rewrite once the appended edits exceed its initial size plus
    /// `headroom` bytes.
    pub(crate) fn create(
        disk: &dyn Disk,
        dir: &Path,
        number: u64,
        whole: &Edit,
        headroom: u64,
    ) -> Result<Self> {
        let path = names::manifest(dir, number);
        let file = disk.create(&path).map_err(|error| Error::io("create", &path, error))?;
        let mut header = [0; HEADER];
        header[..8].copy_from_slice(MAGIC);
        header[8..].copy_from_slice(&number.to_le_bytes());
        let first = frame(number, HEADER as u64, &whole.encode());
        file.write_all_at(&[&header, &first], 0)
            .map_err(|error| Error::io("write", &path, error))?;
        file.sync().map_err(|error| Error::io("sync", &path, error))?;
        disk.sync_dir(dir).map_err(|error| Error::io("sync", dir, error))?;
        set_current(disk, dir, number)?;
        let end = (HEADER + first.len()) as u64;
        Ok(Self { file, path, number, end, last_edit: HEADER as u64, limit: 2 * end + headroom })
    }

    /// Durably appends an edit.
    ///
    /// # Errors
    /// After an error, the edit may or may not survive a reopen, so the caller must not rely on
    /// either outcome.
    pub(crate) fn append(&mut self, edit: &Edit) -> Result<()> {
        self.last_edit = self.end;
        self.write(&edit.encode())?;
        self.file.sync().map_err(|error| Error::io("sync", &self.path, error))?;
        self.write(&[])
    }

    /// Syncs the marker after the last edit, so that corruption of that edit is detected.
    pub(crate) fn seal(&self) -> Result<()> {
        self.file.sync().map_err(|error| Error::io("sync", &self.path, error))
    }

    fn write(&mut self, payload: &[u8]) -> Result<()> {
        let frame = frame(self.number, self.end, payload);
        self.file
            .write_all_at(&[&frame], self.end)
            .map_err(|error| Error::io("write", &self.path, error))?;
        self.end += frame.len() as u64;
        Ok(())
    }

    /// Returns whether the manifest is due for a rewrite.
    pub(crate) fn is_large(&self) -> bool {
        self.end > self.limit
    }

    pub(crate) fn last_edit(&self) -> u64 {
        self.last_edit
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

/// Reads the current manifest. Returns `None` if there is no `CURRENT` file.
///
/// # Errors
/// Fails if a file is corrupt or unreadable.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Edits>> {
    let path = names::current(dir);
    let Some(current) = read_file(disk, &path, 4096)? else { return Ok(None) };
    let number = parse_current(&current)
        .ok_or_else(|| Error::corruption(&path, 0, "the file does not name a manifest"))?;
    let path = names::manifest(dir, number);
    let bytes = read_file(disk, &path, MAX_BYTES)?;
    let bytes = bytes
        .ok_or_else(|| Error::corruption(&path, 0, "the manifest that CURRENT names is missing"))?;
    let corruption = |offset: usize, what| Error::corruption(&path, offset as u64, what);
    if bytes.len() < HEADER || bytes[..8] != *MAGIC {
        return Err(corruption(0, "the file is not a manifest"));
    }
    if bytes[8..HEADER] != number.to_le_bytes() {
        return Err(corruption(8, "the manifest number does not match the file name"));
    }
    let (mut edits, mut at) = (Vec::new(), HEADER);
    while at < bytes.len() {
        let Some((payload, end)) = parse_frame(number, &bytes, at) else {
            // An empty frame and the next edit are unsynced at the same time, so the edit may have
            // reached the disk without the frame.
            if parse_frame(number, &bytes, at + FRAME_HEADER)
                .is_some_and(|(payload, _)| !payload.is_empty())
            {
                at += FRAME_HEADER;
                continue;
            }
            let later = (at + 8..bytes.len())
                .step_by(8)
                .find(|later| parse_frame(number, &bytes, *later).is_some());
            if edits.is_empty() || later.is_some() {
                return Err(corruption(at, "the checksum of an edit does not match"));
            }
            break;
        };
        if !payload.is_empty() {
            let edit =
                Edit::decode(payload).ok_or_else(|| corruption(at, "an edit is malformed"))?;
            edits.push((at as u64, edit));
        }
        at = end;
    }
    if edits.is_empty() {
        return Err(corruption(HEADER, "the manifest has no edits"));
    }
    Ok(Some(Edits { path, edits }))
}

/// Reads a whole file, or returns `None` if it does not exist.
fn read_file(disk: &dyn Disk, path: &Path, max_bytes: u64) -> Result<Option<Vec<u8>>> {
    let file = match disk.open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::io("open", path, error)),
    };
    let len = file.len().map_err(|error| Error::io("read", path, error))?;
    if len > max_bytes {
        return Err(Error::corruption(path, max_bytes, "the file is too long"));
    }
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|error| Error::io("read", path, error))?;
    Ok(Some(bytes))
}

/// Atomically points `CURRENT` at another manifest, using a rename.
fn set_current(disk: &dyn Disk, dir: &Path, number: u64) -> Result<()> {
    let (new, current) = (names::current_new(dir), names::current(dir));
    match disk.remove(&new) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(Error::io("remove", &new, error));
        }
        _ => {}
    }
    let file = disk.create(&new).map_err(|error| Error::io("create", &new, error))?;
    let name = names::manifest_name(number);
    let line = format!("{name} {:08x}\n", crc32fast::hash(name.as_bytes()));
    file.write_all_at(&[line.as_bytes()], 0).map_err(|error| Error::io("write", &new, error))?;
    file.sync().map_err(|error| Error::io("sync", &new, error))?;
    disk.rename(&new, &current).map_err(|error| Error::io("rename", &new, error))?;
    disk.sync_dir(dir).map_err(|error| Error::io("sync", dir, error))
}

fn parse_current(bytes: &[u8]) -> Option<u64> {
    let (name, crc) = str::from_utf8(bytes).ok()?.strip_suffix('\n')?.split_once(' ')?;
    let FileName::Manifest(number) = FileName::parse(name)? else { return None };
    (format!("{:08x}", crc32fast::hash(name.as_bytes())) == crc).then_some(number)
}

fn frame(number: u64, at: u64, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).expect("an edit is shorter than 4 GiB").to_le_bytes();
    let mut frame = checksum(number, at, &len, payload).to_le_bytes().to_vec();
    frame.extend(len);
    frame.extend(payload);
    frame.resize(frame.len().next_multiple_of(8), 0);
    frame
}

/// Returns the payload and end offset of the frame at `at`, if it is valid.
fn parse_frame(number: u64, bytes: &[u8], at: usize) -> Option<(&[u8], usize)> {
    let (header, rest) = bytes.get(at..)?.split_first_chunk::<FRAME_HEADER>()?;
    let (crc, len) = header.split_at(4);
    let payload = rest.get(..u32::from_le_bytes(len.try_into().ok()?) as usize)?;
    let end = (at + FRAME_HEADER + payload.len()).next_multiple_of(8);
    let valid =
        end <= bytes.len() && checksum(number, at as u64, len, payload).to_le_bytes() == crc;
    valid.then_some((payload, end))
}

fn checksum(number: u64, at: u64, len: &[u8], payload: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&number.to_le_bytes());
    crc.update(&at.to_le_bytes());
    crc.update(len);
    crc.update(payload);
    crc.finalize()
}
