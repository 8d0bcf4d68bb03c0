//! The table footer, which is read first:
//!
//! ```text
//! data end (u64) | directory: offset (u64), stored bytes (u32) | properties: the same |
//! checksum (u32) | version (u32) | magic (u64)
//! ```
//!
//! The checksum covers all other fields of the footer, and is salted like a frame's.

use super::corruption::{Checked, Corruption, OTHER_FORMAT};
use super::frame::{self, Handle};

/// Length of the footer in bytes.
pub(super) const FOOTER: usize = 48;
/// The magic number at the end of a table file.
const MAGIC: u64 = u64::from_le_bytes(*b"kvtable\n");
/// The format version. No other version can be read.
const VERSION: u32 = 1;

/// The locations of a table's sections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    /// Offset at which the data blocks end and the filters and indexes start.
    pub(super) data_end: u64,
    pub(super) directory: Handle,
    pub(super) properties: Handle,
}

impl Footer {
    /// Encodes the footer for the given file number and offset.
    pub(super) fn encode(&self, file: u64, offset: u64) -> [u8; FOOTER] {
        let mut bytes = [0; FOOTER];
        bytes[..8].copy_from_slice(&self.data_end.to_le_bytes());
        for (handle, at) in [(self.directory, 8), (self.properties, 20)] {
            bytes[at..at + 8].copy_from_slice(&handle.offset.to_le_bytes());
            bytes[at + 8..at + 12].copy_from_slice(&handle.len.to_le_bytes());
        }
        bytes[36..40].copy_from_slice(&VERSION.to_le_bytes());
        bytes[40..].copy_from_slice(&MAGIC.to_le_bytes());
        let checksum = checksum(&bytes, file, offset);
        // The version and magic come last, so that they are at the same position in all future
        // versions.
        bytes[32..36].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes a footer, checking that its sections are contiguous and end at the footer.
    pub(super) fn decode(bytes: &[u8; FOOTER], file: u64, offset: u64) -> Checked<Self> {
        if number(bytes, 40, 8) != MAGIC {
            return Err(Corruption("the file does not end with the table magic number"));
        }
        let version = number(bytes, 36, 4);
        if checksum(bytes, file, offset) != number(bytes, 32, 4) as u32 {
            return Err(Corruption("the checksum of the footer does not match"));
        }
        if version != u64::from(VERSION) {
            return Err(OTHER_FORMAT);
        }
        let handle = |at: usize| Handle {
            offset: number(bytes, at, 8),
            len: number(bytes, at + 8, 4) as u32,
        };
        let footer =
            Self { data_end: number(bytes, 0, 8), directory: handle(8), properties: handle(20) };
        let ends = |handle: Handle| handle.offset.checked_add(handle.frame_bytes() as u64);
        let fits = footer.data_end <= footer.directory.offset
            && ends(footer.directory) == Some(footer.properties.offset)
            && ends(footer.properties) == Some(offset);
        if fits {
            Ok(footer)
        } else {
            Err(Corruption("the section offsets of a table are inconsistent"))
        }
    }
}

/// Computes the footer checksum, with the checksum field zeroed.
fn checksum(bytes: &[u8; FOOTER], file: u64, offset: u64) -> u32 {
    let mut covered = *bytes;
    covered[32..36].fill(0);
    frame::checksum(&covered, file, offset)
}

fn number(bytes: &[u8; FOOTER], at: usize, len: usize) -> u64 {
    bytes[at..at + len].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
