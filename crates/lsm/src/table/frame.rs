//! Frames are the on-disk form of every kind of block. A frame holds opaque bytes, compressed if
//! that saves enough, followed by a trailer:
//!
//! ```text
//! length before compression (u32) | codec (u8) | checksum (u32)
//! ```
//!
//! The checksum is the CRC-32 of the stored bytes, the length, the codec, the file number and the
//! frame's offset.

use super::corruption::{Checked, Corruption};
use crate::options::Compression;

/// Length of the trailer in bytes.
pub(super) const TRAILER: usize = 9;
/// The highest compression ratio that LZ4 can reach. Writers hold other codecs to it too, so a
/// reader's allocation is bounded by the size of its input.
const MAX_RATIO: usize = 255;

const NONE: u8 = 0;
const LZ4: u8 = 1;
const ZSTD: u8 = 2;

/// The location of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handle {
    pub(super) offset: u64,
    /// Stored bytes, without the trailer.
    pub(super) len: u32,
}

impl Handle {
    /// Returns the offset of the next frame.
    pub(super) fn end(self) -> u64 {
        self.offset + self.frame_bytes() as u64
    }

    /// Returns the length of the frame, including its trailer.
    pub(super) fn frame_bytes(self) -> usize {
        self.len as usize + TRAILER
    }
}

/// Encodes the frames of one file.
pub(super) struct Framer {
    file: u64,
    compression: Compression,
    #[cfg(feature = "zstd")]
    zstd: Option<zstd::bulk::Compressor<'static>>,
    #[cfg(feature = "zstd")]
    zstd_level: i32,
}

impl Framer {
    pub(super) fn new(file: u64, compression: Compression) -> Self {
        Self {
            file,
            compression,
            #[cfg(feature = "zstd")]
            zstd: None,
            #[cfg(feature = "zstd")]
            zstd_level: ZSTD_LEVEL,
        }
    }

    /// Selects the fastest regular level of zstd, for tables that writers may be waiting for.
    #[cfg(feature = "zstd")]
    pub(super) fn favour_speed(&mut self) {
        self.zstd_level = 1;
    }

    /// Appends a frame for `raw`, to be written at `offset` in the file. Returns the stored length.
    pub(super) fn append(&mut self, raw: &[u8], offset: u64, into: &mut Vec<u8>) -> u32 {
        let raw_len =
            u32::try_from(raw.len()).expect("key and value limits keep a block below 4 GiB");
        let start = into.len();
        let codec = self.compress(raw, into).unwrap_or_else(|| {
            into.truncate(start);
            into.extend_from_slice(raw);
            NONE
        });
        let stored = into.len() - start;
        into.extend_from_slice(&raw_len.to_le_bytes());
        into.push(codec);
        let checksum = checksum(&into[start..], self.file, offset);
        into.extend_from_slice(&checksum.to_le_bytes());
        stored as u32
    }

    /// Appends the compressed bytes and returns the codec. Returns `None` if compression is not
    /// worthwhile, in which case the caller must discard any appended bytes.
    fn compress(&mut self, raw: &[u8], into: &mut Vec<u8>) -> Option<u8> {
        let start = into.len();
        let (codec, stored) = match self.compression {
            Compression::None => return None,
            Compression::Lz4 => {
                into.resize(start + lz4_flex::block::get_maximum_output_size(raw.len()), 0);
                (LZ4, lz4_flex::block::compress_into(raw, &mut into[start..]).ok()?)
            }
            #[cfg(feature = "zstd")]
            Compression::Zstd => {
                into.resize(start + zstd::zstd_safe::compress_bound(raw.len()), 0);
                let compressor = match &mut self.zstd {
                    Some(compressor) => compressor,
                    none => none.insert(zstd::bulk::Compressor::new(self.zstd_level).ok()?),
                };
                (ZSTD, compressor.compress_to_buffer(raw, &mut into[start..]).ok()?)
            }
        };
        into.truncate(start + stored);
        // Saving less than 12% does not pay for decompression on every read.
        let worth = stored as u64 * 100 <= raw.len() as u64 * 88 && raw.len() <= stored * MAX_RATIO;
        worth.then_some(codec)
    }
}

/// The library's default. Higher levels slow down writing more than they shrink blocks of a few
/// KiB.
#[cfg(feature = "zstd")]
const ZSTD_LEVEL: i32 = 3;

/// Returns the uncompressed length that an unverified frame claims.
pub(super) fn claimed_len(frame: &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(*frame.last_chunk::<TRAILER>()?.first_chunk()?) as usize)
}

/// Verifies a frame, including its trailer, and returns its uncompressed contents.
pub(super) fn open(mut frame: Vec<u8>, file: u64, offset: u64) -> Checked<Vec<u8>> {
    let (covered, stored_checksum) =
        frame.split_last_chunk::<4>().ok_or(Corruption("a frame is too short"))?;
    if checksum(covered, file, offset) != u32::from_le_bytes(*stored_checksum) {
        return Err(Corruption("the checksum of a block does not match"));
    }
    let (rest, codec) =
        covered.split_last_chunk::<1>().ok_or(Corruption("a frame is too short"))?;
    let (stored, raw_len) =
        rest.split_last_chunk::<4>().ok_or(Corruption("a frame is too short"))?;
    let raw_len = u32::from_le_bytes(*raw_len) as usize;
    if codec[0] == NONE {
        if raw_len != stored.len() {
            return Err(Corruption("the length of a block does not match"));
        }
        frame.truncate(raw_len);
        return Ok(frame);
    }
    if raw_len > stored.len().saturating_mul(MAX_RATIO) {
        return Err(Corruption("the length of a compressed block is impossible"));
    }
    let mut raw = vec![0; raw_len];
    let decompressed = match codec[0] {
        LZ4 => lz4_flex::block::decompress_into(stored, &mut raw).ok(),
        #[cfg(feature = "zstd")]
        ZSTD => decompress_zstd(stored, &mut raw),
        #[cfg(not(feature = "zstd"))]
        ZSTD => return Err(super::corruption::NEEDS_ZSTD),
        _ => return Err(Corruption("the codec of a block is unknown")),
    };
    if decompressed != Some(raw_len) {
        return Err(Corruption("a compressed block cannot be decompressed"));
    }
    Ok(raw)
}

/// Decompresses with a thread-local context. Creating one takes longer than decompressing a block
/// of a few KiB.
#[cfg(feature = "zstd")]
fn decompress_zstd(stored: &[u8], raw: &mut [u8]) -> Option<usize> {
    use std::cell::RefCell;

    use zstd::bulk::Decompressor;

    thread_local! {
        static DECOMPRESSOR: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
    }
    DECOMPRESSOR.with_borrow_mut(|kept| {
        let decompressor = match kept {
            Some(decompressor) => decompressor,
            none => none.insert(Decompressor::new().ok()?),
        };
        decompressor.decompress_to_buffer(stored, raw).ok()
    })
}

/// Finds the end of a frame whose length is unknown: the first trailer with a valid checksum.
pub(super) struct EndFinder {
    file: u64,
    offset: u64,
    /// The checksum of the `searched` bytes at which no trailer starts.
    hasher: crc32fast::Hasher,
    searched: usize,
}

impl EndFinder {
    pub(super) fn new(file: u64, offset: u64) -> Self {
        Self { file, offset, hasher: crc32fast::Hasher::new(), searched: 0 }
    }

    /// Searches the next bytes. They must start with the last `TRAILER - 1` of the previous call.
    pub(super) fn search(&mut self, bytes: &[u8]) -> Option<Handle> {
        for trailer in bytes.windows(TRAILER) {
            let (covered, stored_checksum) = trailer.split_last_chunk::<4>()?;
            let is_possible = match covered[4] {
                NONE => claimed_len(trailer) == Some(self.searched),
                codec => matches!(codec, LZ4 | ZSTD),
            };
            if is_possible {
                let mut hasher = self.hasher.clone();
                hasher.update(covered);
                if salted(hasher, self.file, self.offset) == u32::from_le_bytes(*stored_checksum) {
                    let len = u32::try_from(self.searched).ok()?;
                    return Some(Handle { offset: self.offset, len });
                }
            }
            self.hasher.update(&trailer[..1]);
            self.searched += 1;
        }
        None
    }
}

/// Computes a checksum salted with the file number and offset, so that the same bytes are invalid
/// anywhere else.
pub(super) fn checksum(covered: &[u8], file: u64, offset: u64) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(covered);
    salted(hasher, file, offset)
}

fn salted(mut hasher: crc32fast::Hasher, file: u64, offset: u64) -> u32 {
    let mut salt = [0; 16];
    salt[..8].copy_from_slice(&file.to_le_bytes());
    salt[8..].copy_from_slice(&offset.to_le_bytes());
    hasher.update(&salt);
    hasher.finalize()
}
