//! The WAL writer. It appends each group of frames in one write, and a sync makes all frames
//! durable, earlier segments first. It maintains the `synced_upto` claims, and rejects all writes
//! after a failure.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{ALIGNMENT, FRAME_HEADER, FrameHeader};
use super::{HEADER, Header, Older};
use crate::batch::{Batch, BatchView};
use crate::disk::{Disk, DiskFile};
use crate::error::{Error, Result};
use crate::key::{LAST_SEQUENCE, Sequence};

/// Batches smaller than this are copied next to their headers, which is cheaper than an extra
/// iovec.
const COPY_BELOW: usize = 4 << 10;
/// Number of zero bytes written ahead of the last frame. This spares most syncs a file system
/// metadata update for newly used blocks, which takes about as long as writing the data.
const WRITE_AHEAD_BYTES: usize = 512 << 10;
static ZEROS: [u8; WRITE_AHEAD_BYTES] = [0; WRITE_AHEAD_BYTES];
/// The page size of most file systems.
const PAGE: u64 = 4 << 10;

/// The staging buffer is shrunk to this capacity after each group.
const MAX_STAGING_CAPACITY: usize = 1 << 20;

/// Parameters for creating a WAL segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment<'a> {
    /// The path of the file. Its parent directory is synced on creation.
    pub(crate) path: &'a Path,
    /// The segment number. It must be non-zero and never reused within a directory.
    pub(crate) number: u64,
    /// An old segment to recycle. It must be durably obsolete, so that it is not needed even after
    /// a crash. It should also be synced, or syncing the new header has to write back its old data.
    pub(crate) recycle: Option<&'a Path>,
    /// Number of bytes to preallocate, initially and each time the segment grows.
    pub(crate) preallocate: u64,
}

/// Writes the active WAL segment.
pub(crate) struct Writer {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    number: u64,
    /// Offset of the next frame.
    offset: u64,
    /// The file length. It grows in steps of `preallocate`.
    allocated: u64,
    preallocate: u64,
    /// End of the region that has been written, with frames or zeros.
    used: u64,
    /// End of the stale data of a recycled segment.
    recycled: u64,
    /// Whether a sync has ever been requested. Zeros are only written ahead if so.
    is_synced: bool,
    /// The sequence number of the next operation.
    next: Sequence,
    /// All writes up to this sequence number are durable, in this segment or earlier.
    synced: Sequence,
    /// Whether anything was written to this segment since the last sync.
    dirty: bool,
    /// Earlier segments that are not synced.
    older: Arc<Older>,
    failed: Option<Arc<str>>,
    /// Staging buffer for the headers and small frames of a group. Empty between groups.
    staged: Vec<u8>,
}

impl Writer {
    /// Creates the first segment, starting at sequence number `first`. All earlier writes must be
    /// durable. On return, the segment and its directory entry are durable.
    pub(crate) fn create(disk: &dyn Disk, segment: Segment<'_>, first: Sequence) -> Result<Self> {
        Self::create_segment(disk, segment, first, first.saturating_sub(1), Arc::default())
    }

    /// Creates a segment. All writes up to `synced` are durable, and later ones are in the `older`
    /// segments.
    fn create_segment(
        disk: &dyn Disk,
        segment: Segment<'_>,
        first: Sequence,
        synced: Sequence,
        older: Arc<Older>,
    ) -> Result<Self> {
        let Segment { path, number, recycle, preallocate } = segment;
        assert!(number > 0, "a segment number must not be zero");
        assert!(
            (1..=LAST_SEQUENCE).contains(&first),
            "sequence numbers start at 1 and have 56 bits"
        );
        let file = match recycle {
            Some(old) => {
                disk.rename(old, path).map_err(|error| Error::io("rename", old, error))?;
                disk.open(path).map_err(|error| Error::io("open", path, error))?
            }
            None => disk.create(path).map_err(|error| Error::io("create", path, error))?,
        };
        let len = file.len().map_err(|error| Error::io("open", path, error))?;
        let mut writer = Self {
            allocated: len,
            used: len,
            recycled: len,
            is_synced: false,
            file,
            path: path.to_owned(),
            number,
            offset: HEADER as u64,
            preallocate: preallocate.max(1),
            next: first,
            synced,
            dirty: false,
            older,
            failed: None,
            staged: Vec::new(),
        };
        // Recovery expects a multiple of `preallocate`, even of a segment from a run with another.
        let len = len.max(HEADER as u64).next_multiple_of(writer.preallocate);
        if first == 1 {
            // A database that stays empty or small should take little space.
            writer.file.extend(len).map_err(|error| Error::io("allocate", path, error))?;
            writer.allocated = len;
        }
        writer.allocate_for(len).map_err(|error| Error::io("allocate", path, error))?;
        let header = Header { number, first, synced_upto: synced }.encode();
        writer.file.write_all_at(&[&header], 0).map_err(|error| Error::io("write", path, error))?;
        writer.file.sync().map_err(|error| Error::io("sync", path, error))?;
        let dir = path.parent().unwrap_or(Path::new(""));
        disk.sync_dir(dir).map_err(|error| Error::io("sync", dir, error))?;
        Ok(writer)
    }

    /// Switches to a new segment. The old one is kept, and added to `older` if it has unsynced
    /// writes.
    pub(crate) fn rotate(&mut self, disk: &dyn Disk, segment: Segment<'_>) -> Result<()> {
        self.check()?;
        if self.dirty {
            self.older.add(self.number, &self.path, self.file.clone());
        }
        self.switch_segment(disk, segment, self.next, self.synced)
    }

    /// Switches to a new segment that starts at `first`, which may skip sequence numbers. All
    /// earlier writes must be durable in tables.
    pub(crate) fn restart(
        &mut self,
        disk: &dyn Disk,
        segment: Segment<'_>,
        first: Sequence,
    ) -> Result<()> {
        self.check()?;
        assert!(first >= self.next, "sequence numbers must not be reused");
        self.switch_segment(disk, segment, first, first - 1)
    }

    fn switch_segment(
        &mut self,
        disk: &dyn Disk,
        segment: Segment<'_>,
        first: Sequence,
        synced: Sequence,
    ) -> Result<()> {
        match Self::create_segment(disk, segment, first, synced, self.older.clone()) {
            Ok(mut next) => {
                next.staged = core::mem::take(&mut self.staged);
                next.is_synced = self.is_synced;
                *self = next;
                Ok(())
            }
            // The new segment may exist, which implies that this one ends here.
            Err(error) => Err(self.fail(error)),
        }
    }

    /// Appends one frame per non-empty batch in a single write, and returns the sequence number of
    /// the last operation. The frames are not durable yet, but recovery only ever restores a prefix
    /// of them. `first` must be one more than the previous return value.
    pub(crate) fn append<'a>(
        &mut self,
        first: Sequence,
        batches: impl IntoIterator<Item = &'a Batch>,
    ) -> Result<Sequence> {
        self.check()?;
        assert_eq!(first, self.next, "sequence numbers must be contiguous");
        let mut group =
            Group { staged: core::mem::take(&mut self.staged), large: Vec::new(), large_bytes: 0 };
        let mut next = first;
        for batch in batches.into_iter().filter(|batch| !batch.is_empty()) {
            next = self.stage(&mut group, next, batch.view());
        }
        self.write(group)?;
        self.next = next;
        Ok(next - 1)
    }

    /// Makes all appended frames durable, oldest first, and returns the last sequence number.
    pub(crate) fn sync(&mut self) -> Result<Sequence> {
        self.check()?;
        self.is_synced = true;
        self.older.sync().map_err(|error| self.fail(error))?;
        if self.dirty {
            self.file.sync().map_err(|error| self.fail(Error::io("sync", &self.path, error)))?;
            self.dirty = false;
        }
        self.synced = self.next - 1;
        Ok(self.synced)
    }

    /// Syncs the WAL, then appends and syncs an empty frame that records this, so that corruption
    /// of any batch is detected. No appends may follow.
    pub(crate) fn seal(&mut self) -> Result<()> {
        self.sync()?;
        let mut group =
            Group { staged: core::mem::take(&mut self.staged), large: Vec::new(), large_bytes: 0 };
        self.stage(&mut group, self.next, BatchView::default());
        self.write(group)?;
        self.sync()?;
        Ok(())
    }

    /// Returns the earlier segments that are not synced.
    pub(crate) fn older(&self) -> Arc<Older> {
        self.older.clone()
    }

    /// Returns the segment number.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns the path of the segment.
    #[cfg(test)]
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the length of the segment, excluding preallocated space.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> u64 {
        self.offset
    }

    /// Returns the sequence number of the last appended operation, or the one before this segment
    /// if it is empty.
    pub(crate) fn last_sequence(&self) -> Sequence {
        self.next - 1
    }

    /// Returns the sequence number up to which all writes are durable.
    #[cfg(test)]
    pub(crate) fn synced_upto(&self) -> Sequence {
        self.synced
    }

    /// Adds a frame to a group, and returns the next sequence number.
    fn stage<'a>(&self, group: &mut Group<'a>, first: Sequence, batch: BatchView<'a>) -> Sequence {
        let (ops, count) = (batch.bytes(), batch.len() as u32);
        assert!(
            LAST_SEQUENCE - first >= u64::from(count),
            "56 bits of sequence numbers are enough"
        );
        let padding = &[0; ALIGNMENT][..ops.len().next_multiple_of(ALIGNMENT) - ops.len()];
        let offset = self.offset + group.staged.len() as u64 + group.large_bytes;
        let header = |checksum| {
            let (number, synced_upto, len) = (self.number, self.synced, ops.len() as u32);
            FrameHeader { number, first, synced_upto, len, count, checksum }.encode(offset)
        };
        if ops.len() < COPY_BELOW {
            let at = group.staged.len();
            group.staged.extend_from_slice(&[0; FRAME_HEADER]);
            group.staged.extend_from_slice(ops);
            group.staged.extend_from_slice(padding);
            let (slot, copied) = group.staged[at..].split_at_mut(FRAME_HEADER);
            slot.copy_from_slice(&header(crc32fast::hash(copied)));
        } else {
            let mut hasher = crc32fast::Hasher::new();
            hasher.update(ops);
            hasher.update(padding);
            group.staged.extend_from_slice(&header(hasher.finalize()));
            group.large.push((group.staged.len(), ops));
            group.large_bytes += ops.len() as u64;
            group.staged.extend_from_slice(padding);
        }
        first + u64::from(count)
    }

    /// Writes a group.
    fn write(&mut self, group: Group<'_>) -> Result<()> {
        let bytes = group.staged.len() as u64 + group.large_bytes;
        if bytes > 0 {
            self.dirty = true;
            let end = self.offset + bytes;
            self.allocate_for(end)
                .map_err(|error| self.fail(Error::io("allocate", &self.path, error)))?;
            // Write the zeros first, so that a failure there leaves no recoverable frames of this
            // group.
            let ahead = self.write_ahead(end).and_then(|()| self.clear_page(end));
            let written = ahead.and_then(|()| match &group.large[..] {
                [] => self.file.write_all_at(&[&group.staged], self.offset),
                _ => self.file.write_all_at(&group.parts(), self.offset),
            });
            written.map_err(|error| self.fail(Error::io("write", &self.path, error)))?;
            self.offset = end;
        }
        self.staged = group.staged;
        self.staged.clear();
        self.staged.shrink_to(MAX_STAGING_CAPACITY);
        Ok(())
    }

    /// Writes zeros after a group that ends at `end`, if that will speed up later syncs.
    fn write_ahead(&mut self, end: u64) -> io::Result<()> {
        let preallocate = usize::try_from(self.allocated - end).unwrap_or(usize::MAX);
        if self.is_synced && end > self.used && preallocate > 0 {
            let zeros = &ZEROS[..WRITE_AHEAD_BYTES.min(preallocate)];
            self.file.write_all_at(&[zeros], end)?;
            self.used = end + zeros.len() as u64;
        }
        Ok(())
    }

    /// Zeroes the whole recycled page in which a group will end, unless it already holds frames. A
    /// partial write to an uncached page would make the OS read it from disk first.
    fn clear_page(&self, end: u64) -> io::Result<()> {
        let page = end / PAGE * PAGE;
        if (self.offset..end).contains(&page) && page + PAGE <= self.recycled {
            self.file.write_all_at(&[&ZEROS[..PAGE as usize]], page)?;
        }
        Ok(())
    }

    /// Preallocates space for a segment of `len` bytes. If every write grew the file, every sync
    /// would have to persist its length too.
    fn allocate_for(&mut self, len: u64) -> io::Result<()> {
        if len > self.allocated {
            let len = len.next_multiple_of(self.preallocate);
            self.file.allocate(len)?;
            self.allocated = len;
        }
        Ok(())
    }

    fn check(&self) -> Result<()> {
        self.failed.as_ref().map_or(Ok(()), |why| Err(Error::Poisoned(why.clone())))
    }

    /// Rejects all further writes, because the state of the file is now unknown.
    fn fail(&mut self, error: Error) -> Error {
        self.failed = Some(error.to_string().into());
        error
    }
}

/// A group of frames that is about to be written.
struct Group<'a> {
    staged: Vec<u8>,
    /// Large batches that are not copied, each with its insertion offset in `staged`.
    large: Vec<(usize, &'a [u8])>,
    large_bytes: u64,
}

impl Group<'_> {
    fn parts(&self) -> Vec<&[u8]> {
        let mut parts = Vec::with_capacity(2 * self.large.len() + 1);
        let mut from = 0;
        for (before, ops) in &self.large {
            parts.extend([&self.staged[from..*before], ops]);
            from = *before;
        }
        parts.push(&self.staged[from..]);
        parts
    }
}
