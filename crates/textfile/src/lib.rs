//! Reads text files regardless of their encoding and compression.
//!
//! Editors add byte-order marks, Windows writes UTF-16, and scripts compress their output.
//! [`TextFile`] reads all of these as UTF-8, in bounded memory. It handles opening and decoding,
//! not lines or formats.
//!
//! - A byte-order mark is removed, and UTF-16 is converted. Without a mark, UTF-16 is an error
//!   unless it is specified.
//! - gzip and zstd are decompressed. For other archives, the error explains how to unpack them.
//! - All other input is passed through unchanged, even if it is not valid UTF-8. A legacy code page
//!   cannot be detected, so it is converted only if it is specified ([`Encoding`]).
//!
//! ```
//! use std::io::Read;
//! use kvorum_textfile::{Encoding, TextFile};
//!
//! let saved: &[u8] = b"\xff\xfea\0\t\0b\0"; // UTF-16, with its mark
//! let mut text = String::new();
//! TextFile::new(saved, Encoding::Detect)?.read_to_string(&mut text)?;
//! assert_eq!(text, "a\tb");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

mod containers;
mod convert;
mod encoding;
mod error;
mod file;
mod start;
mod zstd;

pub use encoding::{Encoding, UnknownEncoding};
pub use error::Error;
pub use file::{Position, TextFile, has_old_line_ends, read_to_string};
pub use start::{MARK, needs_mark};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
