//! The block cache: eviction of data blocks and index partitions, the budget for pinned memory, and
//! the read counters that all tables share. Entries are opaque except for their weight.

mod lru;
mod pins;
mod quick;
mod reads;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(crate) use lru::LruCache;
pub(crate) use quick::QuickCache;
pub(crate) use reads::{ReadTotals, Reads};

use crate::table::{Block, Partition};

/// Overhead per cache entry: the map, the queues and allocator padding.
const ENTRY_BYTES: usize = 256;

/// A cache entry.
#[derive(Clone)]
pub(crate) enum Cached {
    /// A data block.
    Block(Arc<Block>),
    /// The filter and index for a run of data blocks.
    Partition(Arc<Partition>),
}

impl Cached {
    /// Returns the entry's memory footprint in bytes.
    pub(crate) fn weight(&self) -> usize {
        ENTRY_BYTES
            + match self {
                Self::Block(block) => block.weight(),
                Self::Partition(partition) => partition.weight(),
            }
    }
}

/// A bounded cache of table blocks, keyed by file number and offset. File numbers are never reused,
/// so an entry cannot become stale.
pub(crate) trait BlockCache: Send + Sync {
    /// Looks up an entry and records the access, even on a miss.
    fn get(&self, file: u64, offset: u64) -> Option<Cached>;
    /// Like [`Self::get`], but never waits for another thread: a busy lock counts as a miss. The
    /// holder may be a flush, whose low priority can keep it off the CPU for long.
    fn try_get(&self, file: u64, offset: u64) -> Option<Cached>;
    /// Looks up an entry without recording an access.
    fn peek(&self, file: u64, offset: u64) -> Option<Cached>;
    /// Records an access to an entry that was reached without a lookup, unless that would wait.
    fn touch(&self, file: u64, offset: u64);
    /// Offers an entry to the cache, which may admit it and evict others.
    fn insert(&self, file: u64, offset: u64, cached: Cached);
    /// Like [`Self::insert`], but drops the entry instead of waiting for another thread.
    fn try_insert(&self, file: u64, offset: u64, cached: Cached);
    /// Returns whether `bytes` more would fit without an eviction.
    fn has_space(&self, bytes: usize) -> bool;
    /// Removes an entry of a file that will not be read again.
    fn remove(&self, file: u64, offset: u64);
    /// Returns the bytes in use, including pinned memory. This never waits for another thread.
    fn weight(&self) -> u64;
    /// Tries to reserve non-evictable memory for the filters and indexes of open tables. Pinned
    /// memory counts against the capacity.
    fn pin(&self, bytes: u64) -> bool;
    /// Releases pinned memory.
    fn unpin(&self, bytes: u64);
    /// Returns the counters of reads through this cache.
    fn reads(&self) -> &Arc<Reads>;
}
