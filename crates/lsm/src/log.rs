//! The write-ahead log (WAL): one frame per batch, in sequence order, in preallocated and recycled
//! segment files. This module defines the format, writes it, and distinguishes a torn tail from
//! corruption during recovery. The `db` module decides when to sync and rotate, and applies the
//! batches.
//!
//! ```text
//! segment = header, frame ..., zeros or stale data
//!
//! header (40 bytes)                          frame (40 bytes, then operations, then zeros up to
//!                                            a multiple of 8)
//!  0  magic "kvlsmlog"                        0  crc32 of bytes 4..40, masked with the frame's
//!                                                offset in the file
//!  8  version: 2                              4  crc32 of operations and zeros
//! 12  crc32 of the 36 other bytes             8  segment number
//! 16  segment number                         16  sequence number of the first operation
//! 24  sequence number of its first operation 24  synced_upto: every write up to this one was
//!                                                durable when the frame was written
//! 32  synced_upto, as in a frame             32  length of the operations in bytes
//!                                            36  number of operations
//! ```
//!
//! All integers are little-endian, and frames are 8-byte aligned. A frame header has its own
//! checksum, so that a corrupt length is never trusted, and so that the header remains usable if
//! the operations are lost.
//!
//! **End of the log.** A crash can lose any sector of an unsynced frame, so the log ends at the
//! first bad frame, unless that frame was durable. Later frames reveal this through `synced_upto`.
//! If any frame after the bad one claims that it was durable, an acknowledged write is corrupt and
//! recovery fails. Otherwise the bad frame and all later ones are discarded. The segment header
//! makes the same claim, but it only counts once the segment has a frame. A cleanly closed log ends
//! with an empty frame, which carries this claim and spares recovery the search for later frames.
//! If the claims are lost with the tail, only `db/watermark` reveals it.
//!
//! **Rotation.** A new segment is in use as soon as its header and name are durable, even if the
//! previous segment is not synced. The next sync covers the previous segment first, unless its
//! batches have been flushed by then. So a segment that never needed a sync is deleted before the
//! OS writes it back. Until then, a crash can lose the tail of one segment and keep parts of later
//! ones. A segment that starts after a gap is discarded along with all later ones, unless one of
//! them claims that the missing writes were durable. Recovery never continues such a log: it
//! flushes the recovered writes, making all old segments obsolete, before it reuses the lost
//! sequence numbers.
//!
//! **Recycling.** A synced segment whose batches have been flushed is renamed and given a new
//! number. Its stale frames carry the old number, so they cannot be mistaken for new ones. Segment
//! numbers are never reused.

mod frame;
mod older;
mod reader;
mod writer;

#[cfg(test)]
mod tests;

pub(crate) use older::Older;
#[cfg(test)]
pub(crate) use reader::Recovered;
pub(crate) use reader::{End, FrameSummary, SegmentStart, frame_summary, recover, segment_start};
pub(crate) use writer::{Segment, Writer};

use crate::key::Sequence;

pub(crate) const MAGIC: [u8; 8] = *b"kvlsmlog";
const VERSION: u32 = 2;
/// Length of a segment header in bytes.
const HEADER: usize = 40;

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Header {
    number: u64,
    first: Sequence,
    synced_upto: Sequence,
}

/// The reason why a segment header is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BadHeader {
    /// The header is corrupt, was never written, or belongs to another segment.
    NotOurs,
    /// The header belongs to this segment, but has an unsupported format version.
    UnknownVersion,
}

impl Header {
    fn encode(self) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.number.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.first.to_le_bytes());
        bytes[32..].copy_from_slice(&self.synced_upto.to_le_bytes());
        let checksum = Self::checksum(&bytes);
        bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; HEADER], number: u64) -> Result<Self, BadHeader> {
        let header = Self {
            number: u64_at(bytes, 16),
            first: u64_at(bytes, 24),
            synced_upto: u64_at(bytes, 32),
        };
        if bytes[..8] != MAGIC || header.number != number {
            return Err(BadHeader::NotOurs);
        }
        // The header length of other versions is unknown, so their checksums cannot be verified.
        let has_our_checksum = u32_at(bytes, 12) == Self::checksum(&header.encode());
        match u32_at(bytes, 8) {
            VERSION if has_our_checksum && header.synced_upto < header.first => Ok(header),
            // If only the version field differs, the header is corrupt.
            version if version != VERSION && !has_our_checksum => Err(BadHeader::UnknownVersion),
            _ => Err(BadHeader::NotOurs),
        }
    }

    fn checksum(bytes: &[u8; HEADER]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&bytes[..12]);
        hasher.update(&bytes[16..]);
        hasher.finalize()
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("the slice has four bytes"))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("the slice has eight bytes"))
}
