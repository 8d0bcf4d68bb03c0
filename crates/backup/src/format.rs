//! The stored format, without I/O. `docs/internals/backup.md` specifies it.

pub(crate) mod document;
pub(crate) mod index;
pub(crate) mod manifest;
pub(crate) mod pack;
pub(crate) mod seal;

/// The newest format that this crate reads and writes. A backup has format 1 if all its keyspaces
/// have placement `key`.
pub const FORMAT: u16 = 2;

/// zstd's default level.
const COMPRESSION_LEVEL: i32 = 3;
