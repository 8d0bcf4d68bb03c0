//! Why input cannot be read.

use std::io;

/// Why a file or a payload cannot be read. Reading cannot continue after any of these.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The source has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The input does not start as a file does, or does not end as a payload does.
    #[error("it is not in Redis's RDB format")]
    NotRdb,
    /// The input ends before its last value or its checksum.
    #[error("it is truncated")]
    Truncated,
    /// The checksum does not match, so anything that was read may be wrong.
    #[error("its checksum is wrong")]
    Checksum,
    /// The input breaks a rule of the format.
    #[error("it is corrupt: {0}")]
    Corrupt(&'static str),
    /// The input has a type or an opcode of a later version, or is corrupt.
    #[error("it has the unknown type {code}, in version {version} of the format")]
    UnknownType {
        /// The type or opcode.
        code: u8,
        /// The version that the input states.
        version: u16,
    },
    /// A payload holds a value of a module's type, or of another type with this name.
    #[error("its type is {0}")]
    Foreign(String),
    /// More data follows the checksum, as in an append-only file with an RDB preamble.
    #[error("more data follows its end")]
    TrailingData,
}
