//! The numbers and rules that the reader and the writer share. Redis's `rdb.h` defines them.

use crc::{CRC_64_REDIS, Crc, Table};

use crate::StreamId;

/// The number of bytes that [`is_rdb`] needs.
pub const SIGNATURE_BYTES: usize = HEADER_BYTES + 1;

pub(crate) const HEADER_BYTES: usize = 9;
/// Valkey numbers its own versions from here. It gives some codes other meanings than Redis does.
pub(crate) const FIRST_VALKEY_VERSION: u16 = 80;

pub(crate) static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);
pub(crate) type Digest = crc::Digest<'static, u64, Table<16>>;

/// The first byte of a value.
pub(crate) mod code {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SORTED_SET_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_OF_ZIPLISTS: u8 = 14;
    pub(crate) const STREAM: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
    pub(crate) const LIST_OF_LISTPACKS: u8 = 18;
    /// Adds the counters of Redis 7. Each later code of a stream adds to the one before it.
    pub(crate) const STREAM_COUNTERS: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_ACTIVE_TIMES: u8 = 21;
    pub(crate) const VALKEY_HASH_TTLS: u8 = 22;
    pub(crate) const HASH_TTLS: u8 = 24;
    pub(crate) const HASH_LISTPACK_TTLS: u8 = 25;
    pub(crate) const STREAM_PRODUCERS: u8 = 26;
    pub(crate) const STREAM_RELEASED: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
}

/// The first byte of anything else in a file.
pub(crate) mod opcode {
    /// Redis: metadata that modules have attached to the next key. Valkey: a slot migration.
    pub(crate) const KEY_METADATA: u8 = 243;
    pub(crate) const SLOT_INFO: u8 = 244;
    pub(crate) const LIBRARY: u8 = 245;
    pub(crate) const MODULE_DATA: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const RESIZE: u8 = 251;
    pub(crate) const EXPIRY_MS: u8 = 252;
    pub(crate) const EXPIRY_SECONDS: u8 = 253;
    pub(crate) const SELECT: u8 = 254;
    pub(crate) const END: u8 = 255;
}

/// The flags of an entry in a stream's node.
pub(crate) const IS_DELETED: i64 = 1;
pub(crate) const HAS_MASTER_FIELDS: i64 = 2;
/// Stands for an unknown number of entries that a group has read.
pub(crate) const UNKNOWN_COUNT: u64 = u64::MAX;

/// Whether a file with these first bytes is an RDB file. Valid UTF-8 never passes for one.
#[must_use]
pub fn is_rdb(first: &[u8]) -> bool {
    match first.split_first_chunk() {
        Some((header, [next, ..])) => version_of(header).is_some() && *next >= opcode::LIBRARY,
        _ => false,
    }
}

pub(crate) fn version_of(header: &[u8; HEADER_BYTES]) -> Option<u16> {
    let digits = header.strip_prefix(b"REDIS").or_else(|| header.strip_prefix(b"VALKEY"))?;
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    str::from_utf8(digits).ok()?.parse().ok()
}

/// What the oldest encoding of a stream says about its entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span {
    pub(crate) length: u64,
    pub(crate) first_id: StreamId,
    pub(crate) last_id: StreamId,
}

impl Span {
    /// The number of entries that Redis 7 assumes a group to have read, if the encoding lacks it.
    pub(crate) fn entries_read(&self, last_delivered_id: StreamId) -> Option<u64> {
        if self.length == 0 || last_delivered_id == self.last_id {
            Some(self.length)
        } else if last_delivered_id <= self.first_id {
            Some(u64::from(last_delivered_id == self.first_id))
        } else {
            None
        }
    }
}
