//! Why a file cannot be read as text.

use std::io;

/// Why a file cannot be read as text. The file's name is the caller's to say.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The system says so.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// It is compressed in a way that is not unpacked here.
    #[error("it is compressed with {with}; unpack it first, with `{unpack}`")]
    Compressed {
        /// The name of the compression.
        with: &'static str,
        /// The command that unpacks it, without the file's name.
        unpack: &'static str,
    },
    /// It is an archive of several files, as a workbook is.
    #[error("it is a ZIP archive or a workbook (xlsx, ods); unpack it, or save the sheet as CSV")]
    Archive,
    /// It is another kind of archive, or a binary format.
    #[error("it is {kind}; {advice}")]
    Container {
        /// What it is, such as "a tar archive".
        kind: &'static str,
        /// How to get text out of it.
        advice: &'static str,
    },
    /// Nearly nothing writes it.
    #[error("it is UTF-32; save it as UTF-8, or convert it with `iconv -f UTF-32 -t UTF-8`")]
    Utf32,
    /// It must be text to its last byte, and is not.
    #[error("line {line} is no UTF-8 text; save the file as UTF-8")]
    NotText {
        /// The line's number, from 1.
        line: usize,
    },
    /// It is longer than the caller takes.
    #[error("it is longer than {longest} bytes: is it the right file?")]
    TooLong {
        /// In bytes, unpacked.
        longest: u64,
    },
}
