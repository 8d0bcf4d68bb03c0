//! The error type of the table decoders. They do not know the file, so the caller adds the path and
//! offset.

pub(super) mod salvage;

/// A description of the corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Corruption(pub(super) &'static str);

/// Not corruption: another version of this crate wrote the table.
pub(super) const OTHER_FORMAT: Corruption =
    Corruption("the table has an unsupported format version");

/// Not corruption: the block has a valid checksum, and a build with the feature can read it.
pub(super) const NEEDS_ZSTD: Corruption = Corruption("a block needs the feature `zstd`");

pub(super) type Checked<T> = Result<T, Corruption>;
