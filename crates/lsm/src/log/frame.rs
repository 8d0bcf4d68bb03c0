//! Encoding and validation of a frame header. The reader and the writer handle the sequence of
//! frames.

use super::{u32_at, u64_at};
use crate::batch::MAX_BATCH;
use crate::key::{LAST_SEQUENCE, Sequence};

/// Length of a frame header in bytes.
pub(super) const FRAME_HEADER: usize = 40;
/// Alignment of frames, and of the segment number within them, which recovery scans for.
pub(super) const ALIGNMENT: usize = 8;
/// Offset of the segment number in a frame.
pub(super) const NUMBER_AT: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    /// The segment number.
    pub(super) number: u64,
    /// Sequence number of the first operation, or of the next one if the frame is empty.
    pub(super) first: Sequence,
    pub(super) synced_upto: Sequence,
    /// Length of the operations in bytes.
    pub(super) len: u32,
    /// Number of operations.
    pub(super) count: u32,
    /// Checksum of the operations and padding.
    pub(super) checksum: u32,
}

impl FrameHeader {
    pub(super) fn encode(self, offset: u64) -> [u8; FRAME_HEADER] {
        debug_assert!(self.is_plausible(), "invalid frame header: {self:?}");
        let mut bytes = [0; FRAME_HEADER];
        bytes[4..8].copy_from_slice(&self.checksum.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.number.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.first.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.synced_upto.to_le_bytes());
        bytes[32..36].copy_from_slice(&self.len.to_le_bytes());
        bytes[36..].copy_from_slice(&self.count.to_le_bytes());
        let own = own_checksum(&bytes, offset);
        bytes[..4].copy_from_slice(&own.to_le_bytes());
        bytes
    }

    /// Decodes a frame header, if it is valid for this segment and offset.
    pub(super) fn decode(bytes: &[u8; FRAME_HEADER], offset: u64, number: u64) -> Option<Self> {
        if u64_at(bytes, NUMBER_AT) != number || u32_at(bytes, 0) != own_checksum(bytes, offset) {
            return None;
        }
        let header = Self {
            number,
            first: u64_at(bytes, 16),
            synced_upto: u64_at(bytes, 24),
            len: u32_at(bytes, 32),
            count: u32_at(bytes, 36),
            checksum: u32_at(bytes, 4),
        };
        header.is_plausible().then_some(header)
    }

    fn is_plausible(self) -> bool {
        self.synced_upto < self.first
            && self.first <= LAST_SEQUENCE
            && LAST_SEQUENCE - self.first >= u64::from(self.count)
            && self.len as usize <= MAX_BATCH
            && (self.len == 0) == (self.count == 0)
    }

    /// Returns the sequence number after the frame's last operation.
    pub(super) fn next(self) -> Sequence {
        self.first + u64::from(self.count)
    }

    /// Returns the length of the operations including padding.
    pub(super) fn padded_len(self) -> usize {
        (self.len as usize).next_multiple_of(ALIGNMENT)
    }
}

/// The checksum covers the offset, so that a copy of a frame elsewhere, such as inside a value, is
/// invalid.
fn own_checksum(bytes: &[u8; FRAME_HEADER], offset: u64) -> u32 {
    crc32fast::hash(&bytes[4..]) ^ offset as u32 ^ (offset >> 32) as u32
}
