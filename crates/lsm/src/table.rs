//! Sorted string tables (SSTables): immutable files of entries in internal key order, with their
//! builder and reader. Tables know only internal keys and values, not levels, versions or
//! snapshots.
//!
//! # File format
//!
//! ```text
//! +--------------+-----+--------------+ 0
//! | data block 0 | ... | data block n |          entries in order, about `block_bytes` each
//! +----------+---+-----+----------+---+-----+ data end
//! | filter 0 | index 0 | filter 1 | index 1 | ...  one pair for each partition of the data blocks
//! +----------+---------+----------+---------+
//! | directory                               |    the partitions: last key, and lengths
//! +-----------------------------------------+
//! | properties                              |    counts, first and last key
//! +-----------------------------------------+
//! | footer                                  |    fixed size: section offsets, version, magic
//! +-----------------------------------------+ file end
//! ```
//!
//! Every section except the footer is a *frame* ([`frame`]): optionally compressed bytes, followed
//! by a trailer with the codec, the uncompressed length and a checksum. The checksum is salted with
//! the file number and the frame's offset, which detects misdirected reads and writes. Frames are
//! contiguous: the index stores only their lengths, and the reader checks that these add up to the
//! start of the next section. So every byte of the file is covered by a checksum.
//!
//! A small table has one partition. A large one has many, so that its filters and indexes need not
//! be in memory all at once: those that do not fit the pinning budget are read and cached one
//! partition at a time. A partition's filter and index cover the same keys, so a lookup needs one
//! of each.
//!
//! All integers are little-endian, and varints are LEB128.

mod block;
mod builder;
mod corruption;
mod cursor;
mod directory;
mod filter;
mod footer;
mod frame;
mod hash;
mod layout;
mod partition;
mod prefetch;
mod properties;
mod reader;
mod separators;
mod slot;
#[cfg(test)]
pub(crate) mod tests;
mod value;
mod varint;
mod verify;

use crate::options::Compression;

pub(crate) use block::Block;
pub(crate) use builder::{NOT_ASCENDING, TableBuilder, TableMeta};
pub(crate) use corruption::salvage::CorruptTable;
pub(crate) use cursor::{Scan, TableCursor};
pub(crate) use hash::hash;
pub(crate) use partition::Partition;
pub(crate) use prefetch::prefetch;
pub(crate) use reader::{Lookup, Reach, Table};
pub(crate) use separators::head;
pub(crate) use value::Value;

/// Options for writing a table. Readers do not need them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct TableOptions {
    /// Maximum uncompressed size of a data block. A single larger entry still gets a block.
    pub(crate) block_bytes: usize,
    /// Number of entries between restart points, which store their key in full. 1 to 65,535.
    pub(crate) restart_interval: usize,
    /// The compression for blocks that benefit from it.
    pub(crate) compression: Compression,
    /// Filter bits per user key, or 0 for no filter.
    pub(crate) filter_bits: u8,
    /// The size of the index at which a partition ends.
    pub(crate) partition_bytes: usize,
}
