//! The stored format, without I/O. `docs/internals/backup.md` specifies it.

mod boundaries;
pub(crate) mod document;
pub(crate) mod index;
pub(crate) mod key;
pub(crate) mod keyspace;
pub(crate) mod manifest;
pub(crate) mod pack;
pub(crate) mod seal;

/// The newest format that this crate reads and writes. A backup has the oldest one that holds its
/// data: 2 adds placements; 3 placement `range`, keyspace notifications, size limits and strings
/// with roots; and 4 a keyspace's own replication.
pub(crate) const FORMAT: u16 = 4;

/// zstd's default level.
const COMPRESSION_LEVEL: i32 = 3;
