//! The table reader: point lookups, and the loading and caching of blocks and partitions.

use std::path::Path;
use std::sync::Arc;

use super::block::Block;
use super::cursor::TableCursor;
use super::frame::Handle;
use super::layout::{Layout, Source};
use super::partition::Partition;
use super::properties::Properties;
use super::slot::Slot;
use super::value::Value;
use crate::cache::{BlockCache, Cached, ReadTotals, Reads};
use crate::db::OnMiss;
use crate::disk::Disk;
use crate::disk::descriptors::TableFile;
use crate::error::{Error, Result};
use crate::key::{self, Kind, Sequence};

/// A shared handle to an open table. Dropping the last handle removes the table's entries from the
/// cache, except for blocks whose partition is no longer in memory, which stay until they are
/// evicted.
#[derive(Clone)]
pub(crate) struct Table(pub(super) Arc<Opened>);

/// How far a lookup may go for data that is not in the block cache.
#[derive(Clone, Copy)]
pub(crate) enum Reach<'a> {
    /// Memory only. The function decides whether a block may come from the OS page cache.
    Memory(&'a dyn Fn() -> OnMiss),
    /// The disk.
    Disk,
}

impl Reach<'_> {
    pub(crate) fn may_block(self) -> bool {
        matches!(self, Self::Disk)
    }
}

/// The result of a lookup.
pub(crate) enum Lookup<T> {
    Found(T),
    Absent,
    /// The lookup needs a read that its `Reach` does not allow.
    OnDisk,
}

/// The state shared by all handles to a table.
pub(super) struct Opened {
    pub(super) layout: Layout,
    partitions: Box<[Held]>,
    cache: Arc<dyn BlockCache>,
    reads: Arc<Reads>,
    /// Size of this table's pinned partitions, which is charged to the cache.
    pinned: u64,
}

/// How a partition is held.
enum Held {
    /// Pinned in memory while the table is open.
    Pinned(Arc<Partition>),
    /// Owned by the cache, which may evict it.
    Cached(Slot<Partition>),
}

impl Table {
    /// Opens a table and validates its footer, directory and properties. If the cache's pinning
    /// budget allows, all filters and indexes are also loaded, validated and pinned. Otherwise they
    /// are loaded on demand.
    ///
    /// # Errors
    /// Fails on I/O errors and corruption.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: &Path,
        number: u64,
        cache: Arc<dyn BlockCache>,
    ) -> Result<Self> {
        let file = disk.open(path).map_err(|error| Error::io("open", path, error))?;
        Self::read(TableFile::Owned(file), path, number, cache)
    }

    /// Like [`Self::open`], for any kind of file.
    pub(crate) fn read(
        file: TableFile,
        path: &Path,
        number: u64,
        cache: Arc<dyn BlockCache>,
    ) -> Result<Self> {
        let layout = Layout::read(Source::new(file, path, number))?;
        let mut pinned = 0;
        let partitions = match pin(&layout, &*cache)? {
            Some(partitions) => {
                partitions.iter().for_each(|partition| find_cached(partition, number, &*cache));
                pinned = partitions.iter().map(Partition::weight).sum::<usize>() as u64;
                partitions.into_iter().map(|partition| Held::Pinned(Arc::new(partition))).collect()
            }
            None => {
                layout.directory.locations.iter().map(|_| Held::Cached(Slot::empty())).collect()
            }
        };
        Ok(Self(Arc::new(Opened {
            layout,
            partitions,
            reads: cache.reads().clone(),
            cache,
            pinned,
        })))
    }

    /// Returns the sequence number, kind and value of a key's newest version at or below
    /// `at_or_below`.
    ///
    /// # Errors
    /// Fails on I/O errors and corruption.
    #[cfg(test)]
    pub(crate) fn get(
        &self,
        user_key: &[u8],
        at_or_below: Sequence,
    ) -> Result<Option<(Sequence, Kind, Value)>> {
        match self.search(user_key, super::hash::hash(user_key), at_or_below).finish(Reach::Disk)? {
            Lookup::Found(found) => Ok(Some(found)),
            Lookup::Absent => Ok(None),
            Lookup::OnDisk => unreachable!("disk reads are allowed"),
        }
    }

    /// Starts a lookup of a key with the given [`hash`](super::hash::hash), and prefetches the
    /// first memory that it will need. Start the lookups in several tables before finishing any, so
    /// that their CPU cache misses overlap.
    #[inline]
    pub(crate) fn search<'a>(
        &'a self,
        user_key: &'a [u8],
        hash: u64,
        at_or_below: Sequence,
    ) -> Search<'a> {
        let trailer = key::trailer(at_or_below, Kind::SEEK);
        let partition = self.0.layout.directory.separators.find(user_key, trailer);
        if let Some(Held::Pinned(partition)) = self.0.partitions.get(partition) {
            partition.prefetch(hash);
        }
        Search { table: &self.0, user_key, hash, trailer, partition }
    }

    /// Returns a cursor for user scans. It adds the blocks it reads to the cache, and reads ahead
    /// with a growing window once it detects a forward scan.
    pub(crate) fn cursor(&self) -> TableCursor {
        TableCursor::new(self.clone(), true)
    }

    /// Returns a cursor for a single full pass. It reads ahead from the start, and does not fill
    /// the cache.
    pub(crate) fn bulk_cursor(&self) -> TableCursor {
        TableCursor::new(self.clone(), false)
    }

    /// Returns the table's counts and key bounds.
    pub(crate) fn properties(&self) -> &Properties {
        &self.0.layout.properties
    }

    /// Returns the lookup counters of all tables that share this cache.
    #[cfg_attr(not(test), expect(dead_code, reason = "the database reads these from its cache"))]
    pub(crate) fn reads(&self) -> ReadTotals {
        self.0.reads.totals()
    }

    /// Returns the size of the pinned filters and indexes in bytes.
    #[cfg_attr(not(test), expect(dead_code, reason = "the cache keeps the sum"))]
    pub(crate) fn pinned_bytes(&self) -> u64 {
        self.0.pinned
    }

    /// Returns the size of the data blocks, which come first in the file.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.0.layout.data_end
    }

    /// Returns the approximate file offset of a user key, to within one block.
    ///
    /// # Errors
    /// Fails on I/O errors and corruption, if the partition has to be read.
    pub(crate) fn approximate_offset(&self, user_key: &[u8]) -> Result<u64> {
        let opened = &*self.0;
        let number = opened.layout.directory.separators.find(user_key, u64::MAX);
        if number == opened.partitions.len() {
            return Ok(opened.layout.data_end);
        }
        let partition = opened.partition(number)?;
        let block = partition.separators.find(user_key, u64::MAX).min(partition.blocks() - 1);
        Ok(partition.handle(block).offset)
    }
}

/// A lookup in one table that has been started.
pub(crate) struct Search<'a> {
    table: &'a Opened,
    user_key: &'a [u8],
    hash: u64,
    trailer: u64,
    /// Index of the partition that may hold the key, or the partition count if there is none.
    partition: usize,
}

impl Search<'_> {
    /// Returns the sequence number, kind and value of the key's newest visible version.
    ///
    /// # Errors
    /// Fails on I/O errors and corruption.
    pub(crate) fn finish(self, reach: Reach<'_>) -> Result<Lookup<(Sequence, Kind, Value)>> {
        let Self { table: opened, user_key, hash, trailer, partition: number } = self;
        let Some(held) = opened.partitions.get(number) else { return Ok(Lookup::Absent) };
        let loaded;
        let partition = match held {
            Held::Pinned(partition) => &**partition,
            Held::Cached(slot) => {
                loaded = match (opened.partition_in_memory(number, slot, reach), reach) {
                    (Some(partition), _) => partition,
                    (None, Reach::Disk) => opened.read_partition(number, slot)?,
                    (None, Reach::Memory(on_miss)) => {
                        if on_miss() == OnMiss::Return {
                            return Ok(Lookup::OnDisk);
                        }
                        let location = &opened.layout.directory.locations[number];
                        match opened.layout.read_partition_nowait(location)? {
                            Some(partition) => {
                                opened.keep_partition(number, slot, partition, reach)
                            }
                            None => return Ok(Lookup::OnDisk),
                        }
                    }
                };
                &*loaded
            }
        };
        if !partition.may_contain(hash) {
            opened.reads.count(Reads::FILTERED);
            return Ok(Lookup::Absent);
        }
        let block_number = partition.separators.find(user_key, trailer);
        // Only in a corrupt table can the directory point to a partition without such a block.
        if block_number == partition.blocks() {
            return Ok(Lookup::Absent);
        }
        let block = match (opened.block_in_memory(partition, block_number, reach), reach) {
            (Some(block), _) => block,
            (None, Reach::Disk) => opened.read_block(partition, block_number, true)?,
            (None, Reach::Memory(on_miss)) => {
                let keep = match on_miss() {
                    OnMiss::Return => return Ok(Lookup::OnDisk),
                    on_miss => on_miss == OnMiss::ReadAndCache,
                };
                match opened.layout.source.read_frame_nowait(partition.handle(block_number))? {
                    Some(raw) => opened.new_block(partition, block_number, raw, keep, reach)?,
                    None => return Ok(Lookup::OnDisk),
                }
            }
        };
        let found = match block.search(user_key, hash, trailer) {
            Ok(found) => found,
            // The block's offset is only needed for the error.
            corrupt => {
                opened.layout.source.check(partition.handle(block_number).offset, corrupt)?
            }
        };
        let Some((trailer, value)) = found else {
            if partition.has_filter() {
                opened.reads.count(Reads::FALSE_POSITIVE);
            }
            return Ok(Lookup::Absent);
        };
        opened.reads.count(Reads::FOUND);
        let kind = Kind::from_byte(trailer as u8).expect("blocks validate the kinds they return");
        Ok(Lookup::Found((trailer >> 8, kind, Value::new(block, value))))
    }
}

/// Fills the slots of blocks that were cached while the table was written, so that reads reach them
/// directly and they are evicted with the table.
fn find_cached(partition: &Partition, file: u64, cache: &dyn BlockCache) {
    for number in 0..partition.blocks() {
        if let Some(Cached::Block(block)) = cache.peek(file, partition.handle(number).offset) {
            partition.slot(number).set(&block, block.bytes().as_ptr_range().end);
        }
    }
}

/// Loads all partitions with a single read, if the pinning budget allows.
fn pin(layout: &Layout, cache: &dyn BlockCache) -> Result<Option<Vec<Partition>>> {
    let metadata = layout.metadata();
    // Estimate before reading: an index takes about 40 bytes per block more in memory than on disk.
    let wanted =
        (metadata.end - metadata.start) + 40 * layout.properties.blocks.min(layout.data_end / 16);
    if !cache.pin(wanted) {
        return Ok(None);
    }
    let read = || {
        let bytes = layout.source.read(metadata.start, (metadata.end - metadata.start) as usize)?;
        let partition = |location: &super::directory::PartitionLocation| {
            let range = location.range();
            let (start, end) =
                ((range.start - metadata.start) as usize, (range.end - metadata.start) as usize);
            layout.decode_partition(location, &bytes[start..end])
        };
        layout.directory.locations.iter().map(partition).collect::<Result<Vec<_>>>()
    };
    let partitions = read();
    cache.unpin(wanted);
    let partitions = partitions?;
    let weight = partitions.iter().map(Partition::weight).sum::<usize>() as u64;
    Ok(cache.pin(weight).then_some(partitions))
}

impl Opened {
    pub(super) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn partition(&self, number: usize) -> Result<Arc<Partition>> {
        match &self.partitions[number] {
            Held::Pinned(partition) => Ok(partition.clone()),
            Held::Cached(slot) => match self.partition_in_memory(number, slot, Reach::Disk) {
                Some(partition) => Ok(partition),
                None => self.read_partition(number, slot),
            },
        }
    }

    /// Looks an entry up in the cache. A read that must not block does not wait for its lock.
    fn cached(&self, offset: u64, reach: Reach<'_>) -> Option<Cached> {
        let file = self.layout.source.number();
        match reach {
            Reach::Disk => self.cache.get(file, offset),
            Reach::Memory(_) => self.cache.try_get(file, offset),
        }
    }

    /// Offers an entry to the cache. A read that must not block does not wait for its lock.
    fn offer(&self, offset: u64, cached: Cached, reach: Reach<'_>) {
        let file = self.layout.source.number();
        match reach {
            Reach::Disk => self.cache.insert(file, offset, cached),
            Reach::Memory(_) => self.cache.try_insert(file, offset, cached),
        }
    }

    /// Returns an unpinned partition if it is cached.
    fn partition_in_memory(
        &self,
        number: usize,
        slot: &Slot<Partition>,
        reach: Reach<'_>,
    ) -> Option<Arc<Partition>> {
        let (file, offset) =
            (self.layout.source.number(), self.layout.directory.locations[number].range().start);
        if let Some(partition) = slot.get() {
            if partition.count_use() {
                self.cache.touch(file, offset);
            }
            return Some(partition);
        }
        match self.cached(offset, reach) {
            Some(Cached::Partition(partition)) => {
                slot.set(&partition, core::ptr::null());
                Some(partition)
            }
            _ => None,
        }
    }

    #[inline(never)]
    fn read_partition(&self, number: usize, slot: &Slot<Partition>) -> Result<Arc<Partition>> {
        let location = &self.layout.directory.locations[number];
        Ok(self.keep_partition(number, slot, self.layout.read_partition(location)?, Reach::Disk))
    }

    /// Adds a partition that has been read to the cache.
    fn keep_partition(
        &self,
        number: usize,
        slot: &Slot<Partition>,
        partition: Partition,
        reach: Reach<'_>,
    ) -> Arc<Partition> {
        let partition = Arc::new(partition);
        slot.set(&partition, core::ptr::null());
        let offset = self.layout.directory.locations[number].range().start;
        self.offer(offset, Cached::Partition(partition.clone()), reach);
        partition
    }

    /// Returns a block if it is cached.
    #[inline]
    pub(super) fn block_in_memory(
        &self,
        partition: &Partition,
        number: usize,
        reach: Reach<'_>,
    ) -> Option<Arc<Block>> {
        let slot = partition.slot(number);
        if let Some(block) = slot.get() {
            if block.count_use() {
                self.cache.touch(self.layout.source.number(), partition.handle(number).offset);
            }
            return Some(block);
        }
        // The slot is empty after its partition is reloaded, but the block may still be cached. The
        // lookup also informs the cache's eviction policy.
        match self.cached(partition.handle(number).offset, reach) {
            Some(Cached::Block(block)) => {
                slot.set(&block, block.bytes().as_ptr_range().end);
                Some(block)
            }
            _ => None,
        }
    }

    #[inline(never)]
    pub(super) fn read_block(
        &self,
        partition: &Partition,
        number: usize,
        keep: bool,
    ) -> Result<Arc<Block>> {
        let raw = self.layout.source.read_frame(partition.handle(number))?;
        self.new_block(partition, number, raw, keep, Reach::Disk)
    }

    /// Parses a block that has been read, and adds it to the cache if `keep` is set.
    pub(super) fn new_block(
        &self,
        partition: &Partition,
        number: usize,
        raw: Vec<u8>,
        keep: bool,
        reach: Reach<'_>,
    ) -> Result<Arc<Block>> {
        let Handle { offset, .. } = partition.handle(number);
        let block = Arc::new(self.layout.source.check(offset, Block::parse(raw))?);
        self.reads.count(Reads::READ);
        if keep {
            partition.slot(number).set(&block, block.bytes().as_ptr_range().end);
            self.offer(offset, Cached::Block(block.clone()), reach);
        }
        Ok(block)
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        let file = self.layout.source.number();
        for (held, location) in self.partitions.iter().zip(&self.layout.directory.locations) {
            let partition = match held {
                Held::Pinned(partition) => Some(partition.clone()),
                Held::Cached(slot) => {
                    slot.get().inspect(|_| self.cache.remove(file, location.range().start))
                }
            };
            if let Some(partition) = partition {
                partition.in_memory().for_each(|offset| self.cache.remove(file, offset));
            }
        }
        self.cache.unpin(self.pinned);
    }
}
