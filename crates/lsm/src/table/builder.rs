//! Writes a table sequentially, in large chunks. The indexes, the filters and the key hashes of the
//! current partition are buffered until the end of the file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::TableOptions;
use super::block::{Block, BlockBuilder};
use super::directory::Directory;
use super::filter::Filter;
use super::footer::{FOOTER, Footer};
use super::frame::{Framer, Handle, TRAILER};
use super::hash::hash;
use super::properties::Properties;
use super::separators::{SeparatorEncoder, separate};
use crate::cache::{BlockCache, Cached};
use crate::disk::{Disk, DiskFile};
use crate::error::{Error, Result};
use crate::key::{self, Sequence};
use crate::options::Compression;

/// Write buffer size in bytes.
const CHUNK: usize = 256 << 10;
/// The table is synced after every this many bytes, because a WAL sync waits behind all data
/// already queued to the disk.
const SYNC_BYTES: u64 = 2 << 20;

/// The cache's free space is checked once for this many blocks.
const BLOCKS_PER_CACHE_CHECK: u64 = 16;

/// The error message for entries that are not in strictly ascending order.
pub(crate) const NOT_ASCENDING: &str = "table entries must be added in strictly ascending order";

/// Builds a table. Dropping it before `finish` leaves a partial file.
pub(crate) struct TableBuilder {
    output: Output,
    framer: Framer,
    options: TableOptions,
    /// Receives the new blocks while it has free space.
    cache: Option<Arc<dyn BlockCache>>,
    cache_has_space: bool,
    block: BlockBuilder,
    /// The internal key of the last entry, or empty before the first. `last_hash` is the hash of
    /// its user key.
    last: Vec<u8>,
    last_hash: u64,
    index: SeparatorEncoder,
    /// The hashes of the user keys in the current partition.
    hashes: Vec<u64>,
    partition_start: u64,
    partitions: Vec<Closed>,
    separator: Vec<u8>,
    properties: Properties,
}

/// A partition whose data blocks have been written.
struct Closed {
    separator: Vec<u8>,
    trailer: u64,
    data: u64,
    filter: Option<Vec<u8>>,
    index: Vec<u8>,
}

/// Metadata of a finished table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableMeta {
    /// File size in bytes.
    pub(crate) size: u64,
    pub(crate) entries: u64,
    /// Number of tombstones.
    pub(crate) tombstones: u64,
    pub(crate) smallest_sequence: Sequence,
    pub(crate) largest_sequence: Sequence,
    /// The first and the last internal key.
    pub(crate) smallest: Vec<u8>,
    pub(crate) largest: Vec<u8>,
}

impl TableBuilder {
    /// Creates the file. Its number must never have been used in this database, because it salts
    /// the checksums and identifies the blocks in the cache.
    ///
    /// # Errors
    /// Fails on I/O errors, and if the file exists.
    pub(crate) fn new(
        disk: &dyn Disk,
        path: &Path,
        number: u64,
        options: TableOptions,
    ) -> Result<Self> {
        Ok(Self {
            output: Output::create(disk, path, number)?,
            framer: Framer::new(number, options.compression),
            options,
            cache: None,
            cache_has_space: false,
            block: BlockBuilder::new(options.restart_interval),
            last: Vec::new(),
            last_hash: 0,
            index: SeparatorEncoder::default(),
            hashes: Vec::new(),
            partition_start: 0,
            partitions: Vec::new(),
            separator: Vec::new(),
            properties: Properties::empty(),
        })
    }

    /// Adds new blocks to `cache` while it has free space, since recent writes are likely to be
    /// read soon.
    pub(crate) fn cached_by(self, cache: Arc<dyn BlockCache>) -> Self {
        Self { cache: Some(cache), ..self }
    }

    /// Makes this a value table.
    pub(crate) fn holding_values(mut self) -> Self {
        self.properties.holds_values = true;
        #[cfg(feature = "zstd")]
        self.framer.favour_speed();
        self
    }

    /// Appends an entry. Internal keys must be strictly ascending.
    ///
    /// # Errors
    /// After an I/O error, the table is unusable.
    pub(crate) fn add(&mut self, internal: &[u8], value: &[u8]) -> Result<()> {
        let (user_key, trailer) = key::split(internal);
        let mut same_key = false;
        if self.properties.entries > 0 {
            let (last_key, last_trailer) = key::split(&self.last);
            same_key = last_key == user_key;
            let ascending = if same_key { trailer < last_trailer } else { last_key < user_key };
            if !ascending {
                return Err(Error::Invalid(NOT_ASCENDING));
            }
        } else {
            self.properties.smallest.extend_from_slice(internal);
        }
        if !self.block.is_empty()
            && self.block.size_with(user_key, value) > self.options.block_bytes
        {
            self.end_block(Some(user_key))?;
        }
        if !same_key {
            self.last_hash = hash(user_key);
        }
        // A user key may continue into the next partition, whose filter must include it too.
        if self.options.filter_bits > 0 && (!same_key || self.hashes.is_empty()) {
            self.hashes.push(self.last_hash);
        }
        self.block.add(
            user_key,
            self.last_hash,
            trailer,
            value,
            same_key && !self.block.is_empty(),
        );
        self.properties.add(internal, trailer, value);
        self.last.clear();
        self.last.extend_from_slice(internal);
        Ok(())
    }

    /// Returns the data size so far, counting the open block as uncompressed.
    pub(crate) fn size(&self) -> u64 {
        self.output.position() + self.block.size() as u64
    }

    /// Writes the remaining sections and syncs the file. The caller must sync the directory.
    ///
    /// # Errors
    /// After an I/O error, the table is unusable.
    pub(crate) fn finish(mut self) -> Result<TableMeta> {
        assert!(self.properties.entries > 0, "a table has entries");
        self.end_block(None)?;
        if self.index.bytes() > 0 {
            self.end_partition(0);
        }
        self.properties.largest = core::mem::take(&mut self.last);

        let data_end = self.output.position();
        let mut directory = SeparatorEncoder::default();
        // Filters are random bits, which do not compress.
        let mut plain = Framer::new(self.output.number, Compression::None);
        for partition in core::mem::take(&mut self.partitions) {
            let filter = match &partition.filter {
                Some(filter) => self.output.frame(&mut plain, filter)?.len,
                None => 0,
            };
            let index = self.output.frame(&mut self.framer, &partition.index)?.len;
            let separator = (&*partition.separator, partition.trailer);
            Directory::push(&mut directory, separator, partition.data, filter, index);
        }
        let directory = self.output.frame(&mut self.framer, &directory.finish())?;
        let properties = self.output.frame(&mut plain, &self.properties.encode())?;
        let footer = Footer { data_end, directory, properties };
        let size = self.output.finish(&footer)?;

        let Properties {
            entries,
            tombstones,
            smallest_sequence,
            largest_sequence,
            smallest,
            largest,
            ..
        } = self.properties;
        Ok(TableMeta {
            size,
            entries,
            tombstones,
            smallest_sequence,
            largest_sequence,
            smallest,
            largest,
        })
    }

    /// Writes the open block. `next` is the first user key of the next block, or `None` at the end.
    fn end_block(&mut self, next: Option<&[u8]>) -> Result<()> {
        self.block.finish();
        let handle = self.output.frame(&mut self.framer, self.block.bytes())?;
        if let Some(cache) = &self.cache {
            if self.properties.blocks.is_multiple_of(BLOCKS_PER_CACHE_CHECK) {
                let bytes = BLOCKS_PER_CACHE_CHECK as usize * self.options.block_bytes;
                self.cache_has_space = cache.has_space(bytes);
            }
            if self.cache_has_space {
                let block = Block::parse(self.block.bytes().to_vec());
                let block = Arc::new(block.expect("a newly built block is valid"));
                cache.insert(self.output.number, handle.offset, Cached::Block(block));
            }
        }
        self.block.clear();
        self.properties.blocks += 1;
        self.separator.clear();
        let last = key::split(&self.last);
        let trailer = match next {
            Some(next) => separate(last, next, &mut self.separator),
            None => {
                self.separator.extend_from_slice(last.0);
                0
            }
        };
        self.index.push(&self.separator, trailer, &[u64::from(handle.len)]);
        if self.index.bytes() >= self.options.partition_bytes {
            self.end_partition(trailer);
        }
        Ok(())
    }

    /// Ends a partition at the current separator.
    fn end_partition(&mut self, trailer: u64) {
        let filter = (self.options.filter_bits > 0)
            .then(|| Filter::build(&self.hashes, self.options.filter_bits).encode());
        self.hashes.clear();
        let end = self.output.position();
        self.partitions.push(Closed {
            separator: self.separator.clone(),
            trailer,
            data: end - self.partition_start,
            filter,
            index: self.index.finish(),
        });
        self.partition_start = end;
    }
}

/// The output file with its write buffer.
struct Output {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    number: u64,
    written: u64,
    buffer: Vec<u8>,
}

impl Output {
    fn create(disk: &dyn Disk, path: &Path, number: u64) -> Result<Self> {
        let file = disk.create(path).map_err(|error| Error::io("create", path, error))?;
        Ok(Self { file, path: path.to_owned(), number, written: 0, buffer: Vec::new() })
    }

    /// Returns the offset of the next frame.
    fn position(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn frame(&mut self, framer: &mut Framer, raw: &[u8]) -> Result<Handle> {
        let offset = self.position();
        let len = framer.append(raw, offset, &mut self.buffer);
        let handle = Handle { offset, len };
        assert_eq!(
            handle.end(),
            self.position(),
            "a frame is its stored bytes plus a trailer of {TRAILER} bytes"
        );
        if self.buffer.len() >= CHUNK {
            let before = self.written;
            self.write()?;
            if self.written / SYNC_BYTES > before / SYNC_BYTES {
                self.sync()?;
            }
        }
        Ok(handle)
    }

    fn write(&mut self) -> Result<()> {
        let written = self.file.write_all_at(&[&self.buffer], self.written);
        written.map_err(|error| Error::io("write", &self.path, error))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        self.file.sync().map_err(|error| Error::io("sync", &self.path, error))
    }

    /// Writes the buffer and the footer, syncs, and returns the file length.
    fn finish(&mut self, footer: &Footer) -> Result<u64> {
        let footer = footer.encode(self.number, self.position());
        debug_assert_eq!(footer.len(), FOOTER);
        self.buffer.extend_from_slice(&footer);
        self.write()?;
        self.sync()?;
        Ok(self.written)
    }
}
