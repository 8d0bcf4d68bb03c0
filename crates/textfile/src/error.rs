//! Errors that prevent reading a file as text.

use std::io;

/// The reason why a file cannot be read as text. The caller adds the file's name.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system reported an error.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file uses an unsupported compression format.
    #[error("it is compressed with {with}; unpack it first, with `{unpack}`")]
    Compressed {
        /// The name of the compression.
        with: &'static str,
        /// The command that decompresses it, without the file's name.
        unpack: &'static str,
    },
    /// The file is a ZIP archive, which includes spreadsheet workbooks.
    #[error("it is a ZIP archive or a workbook (xlsx, ods); unpack it, or save the sheet as CSV")]
    Archive,
    /// The file is another kind of archive, or a binary format.
    #[error("it is {kind}; {advice}")]
    Container {
        /// The kind of file, such as "a tar archive".
        kind: &'static str,
        /// How to extract text from it.
        advice: &'static str,
    },
    /// The file is UTF-32, which is too rare to support.
    #[error("it is UTF-32; save it as UTF-8, or convert it with `iconv -f UTF-32 -t UTF-8`")]
    Utf32,
    /// The file seems to be UTF-16, but has no byte-order mark, and no encoding was specified.
    #[error("it looks like UTF-16 without a byte-order mark; save it as UTF-8")]
    UnmarkedUtf16 {
        /// The encoding that would read it.
        likely: crate::Encoding,
    },
    /// The file must be valid UTF-8 throughout, and is not.
    #[error("line {line} is not valid UTF-8; save the file as UTF-8")]
    NotText {
        /// The line's number, from 1.
        line: usize,
    },
    /// The file exceeds the caller's size limit.
    #[error("it is longer than {longest} bytes: is it the right file?")]
    TooLong {
        /// The limit, in decompressed bytes.
        longest: u64,
    },
}
