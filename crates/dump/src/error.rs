//! Errors that end the reading or writing of a dump. A single bad line is not one of them.

use std::io;

use crate::limits::shortened;
use crate::{Encoding, Format};

/// Why a dump cannot be read or written. The caller adds the file's name.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operating system reported an error.
    #[error(transparent)]
    Io(io::Error),
    /// The input is truncated, exceeds a limit, or has a structure that cannot be parsed.
    #[error("{0}")]
    Malformed(String),
    /// Decompression failed. Records that were read earlier may be corrupt too.
    #[error(transparent)]
    Corrupt(io::Error),
    /// The input seems to be UTF-16, but has no byte-order mark. This encoding would read it.
    #[error("it looks like UTF-16 without a byte-order mark; specify the encoding {0}")]
    UnmarkedUtf16(Encoding),
    /// The input is an archive or another kind of file that is not text.
    #[error(transparent)]
    NotText(kvorum_textfile::Error),
    /// Columns or a separator were named, but the input has this format.
    #[error("columns and a separator can be named only for csv, not for {0}")]
    ColumnsNeedCsv(Format),
    /// Escapes were disabled, but the input has this format.
    #[error("escapes can be disabled only for tsv and csv, not for {0}")]
    EscapesNeedTsv(Format),
    /// No format was specified, and the content contradicts the file's name.
    #[error("expected {expected}, but the content looks like {found}; specify the format")]
    FormatMismatch {
        /// The format that the name implies.
        expected: Format,
        /// The format that the content suggests.
        found: Format,
    },
    /// The output file's extension implies a format that cannot be written.
    #[error("a dump is written as tsv or jsonl, not as {0}")]
    UnsupportedExtension(String),
}

impl Error {
    /// Classifies an error of a parser or of the decoder below it.
    pub(crate) fn reading(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Error::Malformed(shortened(error.to_string()))
            }
            io::ErrorKind::InvalidInput => Error::Corrupt(error),
            _ => Error::Io(error),
        }
    }

    pub(crate) fn opening(error: kvorum_textfile::Error) -> Error {
        match error {
            kvorum_textfile::Error::Io(error) => Error::reading(error),
            kvorum_textfile::Error::UnmarkedUtf16 { likely } => Error::UnmarkedUtf16(likely),
            other => Error::NotText(other),
        }
    }
}

/// A parser's error that becomes [`Error::Malformed`].
pub(crate) fn malformed(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
