//! A table's file and the locations of its sections. These are loaded on open, and used by every
//! later read.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::corruption::{Checked, Corruption, NEEDS_ZSTD, OTHER_FORMAT};
use super::directory::{Directory, PartitionLocation};
use super::footer::{FOOTER, Footer};
use super::frame::{self, Handle};
use super::partition::Partition;
use super::properties::Properties;
use crate::disk::descriptors::TableFile;
use crate::error::{Error, Result};

/// Number of bytes read from the end of the file on open. This usually includes the directory and
/// properties.
const TAIL: u64 = 16 << 10;
/// A read that must not block decodes at most this much, which takes microseconds. An index takes
/// longer for each byte.
const MAX_NOWAIT_BYTES: usize = 16 << 10;
const MAX_NOWAIT_INDEX_BYTES: usize = 2 << 10;

/// An open table file.
pub(super) struct Source {
    file: Arc<TableFile>,
    path: PathBuf,
    number: u64,
}

impl Source {
    pub(super) fn new(file: TableFile, path: &Path, number: u64) -> Self {
        Self { file: Arc::new(file), path: path.to_owned(), number }
    }

    /// Returns another handle to the same file.
    pub(super) fn duplicate(&self) -> Self {
        Self { file: self.file.clone(), path: self.path.clone(), number: self.number }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Reads a byte range that the caller has established should exist.
    pub(super) fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let read = self.file.with(&self.path, |file| file.read_exact_at(&mut bytes, offset))?;
        read.map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => {
                Error::corruption(&self.path, offset, "the file ends too early")
            }
            _ => Error::io("read", &self.path, error),
        })?;
        Ok(bytes)
    }

    /// Verifies and decodes a frame that has already been read.
    pub(super) fn unframe(&self, frame: Vec<u8>, offset: u64) -> Result<Vec<u8>> {
        self.check(offset, frame::open(frame, self.number, offset))
    }

    /// Reads, verifies and decodes a frame.
    pub(super) fn read_frame(&self, handle: Handle) -> Result<Vec<u8>> {
        self.unframe(self.read(handle.offset, handle.frame_bytes())?, handle.offset)
    }

    /// Like `read_frame`, but only if the frame is in the page cache and small enough to take
    /// microseconds.
    pub(super) fn read_frame_nowait(&self, handle: Handle) -> Result<Option<Vec<u8>>> {
        if handle.frame_bytes() > MAX_NOWAIT_BYTES {
            return Ok(None);
        }
        let mut bytes = vec![0; handle.frame_bytes()];
        let is_read = self.file.read_exact_at_once(&mut bytes, handle.offset);
        let is_small =
            is_read && frame::claimed_len(&bytes).is_some_and(|len| len <= MAX_NOWAIT_BYTES);
        is_small.then(|| self.unframe(bytes, handle.offset)).transpose()
    }

    /// Announces the read of a frame.
    pub(super) fn will_read(&self, handle: Handle) -> Result<()> {
        self.file.with(&self.path, |file| file.will_read(handle.offset, handle.frame_bytes()))
    }

    /// Converts a decoder error to an [`Error`] with the file and offset.
    pub(super) fn check<T>(&self, offset: u64, checked: Checked<T>) -> Result<T> {
        checked.map_err(|corruption| match corruption {
            NEEDS_ZSTD => Error::MissingFeature { file: self.path.clone(), feature: "zstd" },
            OTHER_FORMAT => Error::Format { file: self.path.clone() },
            Corruption(what) => Error::corruption(&self.path, offset, what),
        })
    }
}

/// The metadata of a table, excluding its partitions and data blocks.
pub(super) struct Layout {
    pub(super) source: Source,
    pub(super) data_end: u64,
    pub(super) directory: Directory,
    pub(super) properties: Properties,
    /// Offset of the properties.
    pub(super) properties_at: u64,
}

impl Layout {
    /// Reads and validates the footer, directory and properties.
    pub(super) fn read(source: Source) -> Result<Self> {
        Self::read_with_tail(source, TAIL)
    }

    /// Validates the footer, directory, properties and one partition as they are in the file now.
    pub(super) fn verify_metadata(&self, partition: usize) -> Result<()> {
        Self::read_with_tail(self.source.duplicate(), FOOTER as u64)?;
        self.read_partition(&self.directory.locations[partition]).map(|_| ())
    }

    fn read_with_tail(source: Source, tail_bytes: u64) -> Result<Self> {
        let len = source
            .file
            .with(&source.path, |file| file.len())?
            .map_err(|error| Error::io("measure", &source.path, error))?;
        let Some(footer_at) = len.checked_sub(FOOTER as u64) else {
            return Err(Error::corruption(&source.path, 0, "the file is too short for a table"));
        };
        let tail_at = len.saturating_sub(tail_bytes);
        let tail = source.read(tail_at, (len - tail_at) as usize)?;
        let footer = tail.last_chunk().expect("the tail is not shorter than the footer");
        let footer = source.check(footer_at, Footer::decode(footer, source.number, footer_at))?;
        let section = |handle: Handle| match handle.offset.checked_sub(tail_at) {
            Some(start) => {
                let start = start as usize;
                source.unframe(tail[start..start + handle.frame_bytes()].to_vec(), handle.offset)
            }
            None => source.read_frame(handle),
        };
        let Handle { offset, .. } = footer.directory;
        let directory = Directory::decode(&section(footer.directory)?, footer.data_end, offset);
        let directory = source.check(offset, directory)?;
        let properties = Properties::decode(&section(footer.properties)?);
        let properties = source.check(footer.properties.offset, properties)?;
        Ok(Self {
            data_end: footer.data_end,
            directory,
            properties,
            properties_at: footer.properties.offset,
            source,
        })
    }

    /// Reads and validates a partition's filter and index.
    pub(super) fn read_partition(&self, location: &PartitionLocation) -> Result<Partition> {
        let range = location.range();
        let bytes = self.source.read(range.start, (range.end - range.start) as usize)?;
        self.decode_partition(location, &bytes)
    }

    /// Like `read_partition`, but only if the partition is small and in the page cache.
    pub(super) fn read_partition_nowait(
        &self,
        location: &PartitionLocation,
    ) -> Result<Option<Partition>> {
        let range = location.range();
        let len = (range.end - range.start) as usize;
        if len > MAX_NOWAIT_BYTES || location.index.frame_bytes() > MAX_NOWAIT_INDEX_BYTES {
            return Ok(None);
        }
        let mut bytes = vec![0; len];
        if !self.source.file.read_exact_at_once(&mut bytes, range.start) {
            return Ok(None);
        }
        self.decode_partition(location, &bytes).map(Some)
    }

    /// Validates a partition's filter and index that have already been read.
    pub(super) fn decode_partition(
        &self,
        location: &PartitionLocation,
        bytes: &[u8],
    ) -> Result<Partition> {
        let (filter, index) = bytes.split_at(location.filter.map_or(0, Handle::frame_bytes));
        let filter = match location.filter {
            Some(handle) => Some(self.source.unframe(filter.to_vec(), handle.offset)?),
            None => None,
        };
        let index = self.source.unframe(index.to_vec(), location.index.offset)?;
        self.source.check(
            location.index.offset,
            Partition::decode(&index, filter.as_deref(), location.data.clone()),
        )
    }

    /// Returns the byte range of all filters and indexes in the file.
    pub(super) fn metadata(&self) -> core::ops::Range<u64> {
        let end = self.directory.locations.last().expect("a directory has partitions").index.end();
        self.data_end..end
    }
}
