//! Text files as people save them.
//!
//! An editor puts a byte-order mark in front, Windows writes UTF-16, a script compresses what it
//! keeps: the text is the same. [`TextFile`] reads it as UTF-8, bounded in memory whatever the
//! file's size. It owns opening and decoding, and neither lines nor formats.
//!
//! - A byte-order mark is taken away, and UTF-16 is converted.
//! - gzip and zstd are unpacked. Of other archives the error says how to unpack them.
//! - Everything else stays as it is, byte for byte: what is no UTF-8 is not judged here. An old
//!   code page cannot be told by its bytes, so it is converted only if it is named ([`Encoding`]).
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
mod frames;
mod members;
mod start;

pub use encoding::{Encoding, UnknownEncoding};
pub use error::Error;
pub use file::{Position, TextFile, has_old_line_ends, read_to_string};
pub use start::{MARK, needs_mark};
