//! The stored format, without I/O. `docs/internals/backup.md` specifies it.

pub(crate) mod document;
pub(crate) mod index;
pub(crate) mod manifest;
pub(crate) mod pack;
pub(crate) mod seal;

/// The version of the format that this crate writes.
pub const FORMAT: u16 = 1;

/// zstd's default level.
const COMPRESSION_LEVEL: i32 = 3;
