//! The watermark records how far the WAL and the manifest have been synced. Neither can show that
//! its own end is missing, so the watermark has a file of its own, `SYNCED`.
//!
//! ```text
//! SYNCED = the five fields of `Watermark`, then their crc32; 8 bytes each, little-endian
//! ```
//!
//! The file is overwritten *after* each sync that it describes, and commits do not sync it. So a
//! crash can leave it behind the truth or invalid, but never ahead. It only applies to the manifest
//! that it names. Every open and repair starts a new manifest, which atomically revokes it, even in
//! versions of this crate that do not know the file.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::disk::{Disk, DiskFile};
use crate::error::{Error, Result};
use crate::key::Sequence;
use crate::log::u64_at;
use crate::names;
use crate::version::manifest::Edits;

const CHECKSUM_AT: usize = 40;
const BYTES: usize = CHECKSUM_AT + 8;

/// Lower bounds on the state that survives any crash. The default claims nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watermark {
    /// The number of the manifest.
    pub(crate) manifest: u64,
    /// The offset of its last synced edit.
    pub(crate) last_edit: u64,
    /// All writes up to this sequence number are durable.
    pub(crate) synced: Sequence,
    /// The WAL segment that the last open created.
    pub(crate) first_segment: u64,
    /// That segment and all later ones are allocated in multiples of this many bytes.
    pub(crate) preallocate: u64,
}

impl Watermark {
    /// Reads the watermark of a manifest. Returns the default if it has no valid one.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path, manifest: &Edits) -> Result<Self> {
        let path = names::watermark(dir);
        let mut bytes = [0; BYTES];
        if let Err(error) = disk.open(&path).and_then(|file| file.read_exact_at(&mut bytes, 0)) {
            return match error.kind() {
                ErrorKind::NotFound | ErrorKind::UnexpectedEof => Ok(Self::default()),
                _ => Err(Error::io("read", &path, error)),
            };
        }
        let found = Self {
            manifest: u64_at(&bytes, 0),
            last_edit: u64_at(&bytes, 8),
            synced: u64_at(&bytes, 16),
            first_segment: u64_at(&bytes, 24),
            preallocate: u64_at(&bytes, 32),
        };
        let is_current = names::manifest(dir, found.manifest) == manifest.path;
        Ok(if is_current && found.encode() == bytes { found } else { Self::default() })
    }

    /// Fails if the manifest has lost a synced edit.
    pub(crate) fn check_manifest(self, manifest: &Edits) -> Result<()> {
        let last_edit = manifest.edits.last().map_or(0, |(offset, _)| *offset);
        if last_edit < self.last_edit {
            let what = "synced edits are missing after this one";
            return Err(Error::corruption(&manifest.path, last_edit, what));
        }
        Ok(())
    }

    /// Fails if the WAL has lost a synced write. It ends with `last`, at `offset` of `path`.
    pub(crate) fn check_log(self, last: Sequence, path: &Path, offset: u64) -> Result<()> {
        if last < self.synced {
            return Err(Error::corruption(
                path,
                offset,
                "the WAL ends before its last synced write",
            ));
        }
        Ok(())
    }

    /// Returns the least length that a crash can leave of a segment whose first `synced_bytes` were
    /// synced. That sync also covered the preallocation, however stale the watermark is.
    pub(crate) fn min_segment_bytes(self, segment: u64, synced_bytes: u64) -> u64 {
        if segment < self.first_segment {
            return 0;
        }
        synced_bytes.checked_next_multiple_of(self.preallocate).unwrap_or(0)
    }

    fn encode(self) -> [u8; BYTES] {
        let fields =
            [self.manifest, self.last_edit, self.synced, self.first_segment, self.preallocate];
        let mut bytes = [0; BYTES];
        bytes[..CHECKSUM_AT].copy_from_slice(fields.map(u64::to_le_bytes).as_flattened());
        let checksum = u64::from(crc32fast::hash(&bytes[..CHECKSUM_AT]));
        bytes[CHECKSUM_AT..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }
}

/// The watermark of an open database.
pub(crate) struct WatermarkFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    written: Mutex<Watermark>,
}

impl WatermarkFile {
    /// Durably creates the file, which must not exist.
    pub(crate) fn create(disk: &dyn Disk, dir: &Path, first: Watermark) -> Result<Self> {
        let path = names::watermark(dir);
        let file = disk.create(&path).map_err(|error| Error::io("create", &path, error))?;
        let created = Self { file, path, written: Mutex::default() };
        created.advance(|watermark| *watermark = first)?;
        created.sync()?;
        disk.sync_dir(dir).map_err(|error| Error::io("sync", dir, error))?;
        Ok(created)
    }

    /// Records a sync that has completed. The record itself is not synced.
    pub(crate) fn advance(&self, change: impl FnOnce(&mut Watermark)) -> Result<()> {
        let mut watermark = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut watermark);
        let written = self.file.write_all_at(&[&watermark.encode()], 0);
        written.map_err(|error| Error::io("write", &self.path, error))
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync().map_err(|error| Error::io("sync", &self.path, error))
    }
}
