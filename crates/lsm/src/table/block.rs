//! Data blocks: sorted entries, encoded so that a lookup skips most of them.
//!
//! ```text
//! values     concatenated
//! keys       per entry: length of the prefix shared with the previous user key, suffix length,
//!            value length (varints); the suffix
//! tags       `tag width` bytes each: (sequence << 2 | kind) minus the block's smallest tag
//! buckets    one byte each: the restart point for user keys with this hash; 255 none, 254 several
//! restarts   for every `interval`th entry, which shares no prefix: key offset and value offset
//!            (u32 each)
//! tail       end of the values (u32) | entries (u32) | smallest tag (u64) | tag width (u8) |
//!            interval (u16) | buckets (u16)
//! ```
//!
//! A lookup scans up to `interval` keys. Interleaved with values, each key would be in a different
//! cache line. So the keys are stored together, and a value is only touched on a match.
//!
//! The sequence numbers in a block are close together, so a tag takes about 3 bytes, or none if all
//! are equal. Tags are stored separately too, because a lookup only reads those of the matching
//! key. The buckets follow RocksDB's data block hash index.
//!
//! The bytes have passed their checksum, but are still untrusted. Malformed data is detected
//! lazily, when it is accessed.

use core::cmp::Ordering;

mod builder;
mod cursor;

pub(super) use builder::BlockBuilder;
pub(super) use cursor::BlockCursor;

use super::corruption::{Checked, Corruption};
use super::slot::Uses;
use super::{hash, varint};
use crate::key::{self, Kind};

/// Length of the tail in bytes.
const TAIL: usize = 21;
/// Length of a restart point in bytes.
const RESTART: usize = 8;
/// Marks a bucket without keys.
const EMPTY: u8 = 255;
/// Marks a bucket with keys from several restart intervals, or with a key whose versions span
/// intervals.
const AMBIGUOUS: u8 = 254;
/// Maximum number of restart points that buckets can address.
const MAX_INDEXED_RESTARTS: usize = 254;

const MALFORMED: Corruption = Corruption("an entry of a block is malformed");

/// A data block in memory.
///
/// The bytes are a separate allocation, so that a slot's weak reference to an evicted block retains
/// only a few words.
#[derive(Debug)]
pub(crate) struct Block {
    bytes: Vec<u8>,
    count: u32,
    interval: u32,
    /// Offsets of the keys, tags, buckets and restart points. Values start at 0.
    keys: u32,
    tags: u32,
    buckets: u32,
    restarts: u32,
    smallest_tag: u64,
    tag_width: u32,
    uses: Uses,
}

/// A prefix-compressed key as stored in the block.
struct RawKey {
    shared: usize,
    /// Start and end offsets of the suffix. The next key starts at `end`.
    own: usize,
    end: usize,
    value_len: usize,
}

impl Block {
    /// Locates the sections of a block, without decoding its entries.
    pub(super) fn parse(bytes: Vec<u8>) -> Checked<Self> {
        let corruption = Corruption("the section sizes of a block are inconsistent");
        let tail: &[u8; TAIL] = bytes.last_chunk().ok_or(corruption)?;
        let number = |from: usize, to: usize| {
            tail[from..to].iter().rev().fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
        };
        let (keys, count, smallest_tag) = (number(0, 4), number(4, 8), number(8, 16));
        let (tag_width, interval, buckets) = (number(16, 17), number(17, 19), number(19, 21));
        if count == 0 || interval == 0 || tag_width > 8 {
            return Err(corruption);
        }
        let before = |end: u64, len: u64| end.checked_sub(len).ok_or(corruption);
        let restarts_at =
            before((bytes.len() - TAIL) as u64, count.div_ceil(interval) * RESTART as u64)?;
        let buckets_at = before(restarts_at, buckets)?;
        let tags_at = before(buckets_at, count * tag_width)?;
        if u32::try_from(bytes.len()).is_err() || keys > tags_at {
            return Err(corruption);
        }
        Ok(Self {
            bytes,
            count: count as u32,
            interval: interval as u32,
            keys: keys as u32,
            tags: tags_at as u32,
            buckets: buckets_at as u32,
            restarts: restarts_at as u32,
            smallest_tag,
            tag_width: tag_width as u32,
            uses: Uses::default(),
        })
    }

    /// Returns the memory footprint in bytes.
    pub(crate) fn weight(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity()
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the number of entries, which is at least one.
    pub(super) fn entries(&self) -> u32 {
        self.count
    }

    /// Counts an access, and returns whether to report it to the cache.
    #[inline]
    pub(super) fn count_use(&self) -> bool {
        self.uses.count()
    }

    /// Finds the newest version of a user key with a trailer of at most `trailer`. Returns its
    /// trailer and the range of its value.
    pub(super) fn search(
        &self,
        user_key: &[u8],
        hash: u64,
        trailer: u64,
    ) -> Checked<Option<(u64, (u32, u32))>> {
        let restart = match self.bucket(hash) {
            Some(EMPTY) => return Ok(None),
            Some(AMBIGUOUS) | None => self.restart_before(user_key, trailer)?,
            Some(restart) => u32::from(restart),
        };
        let (mut at, mut value) = self.restart(restart)?;
        let end = self.tags as usize;
        // Length of the prefix that the target shares with the previous key. All keys up to that
        // one are smaller.
        let mut matched = 0;
        let mut index = restart * self.interval;
        while at < end {
            let raw = self.raw(at)?;
            if raw.shared == 0 {
                // This may be a restart point, which does not record its prefix shared with the
                // previous key.
                matched = 0;
            }
            match raw.shared.cmp(&matched) {
                // This key differs from the target at the same byte as the previous key, so it is
                // smaller too.
                Ordering::Greater => {}
                // This key differs from the previous one within the matched prefix, so it is
                // greater than the target.
                Ordering::Less => return Ok(None),
                Ordering::Equal => {
                    let (wanted, own) = (&user_key[matched..], &self.bytes[raw.own..raw.end]);
                    let common = common_prefix(wanted, own);
                    matched += common;
                    match (wanted.get(common), own.get(common)) {
                        (None, None) => {
                            let found = self.trailer(index)?;
                            if found <= trailer {
                                return Ok(Some((found, self.value(value, &raw)?)));
                            }
                        }
                        (None, Some(_)) => return Ok(None),
                        (Some(wanted), Some(own)) if own > wanted => return Ok(None),
                        (Some(_), _) => {}
                    }
                }
            }
            (at, value, index) = (raw.end, value + raw.value_len, index + 1);
        }
        Ok(None)
    }

    /// Returns the bucket for a hash, or `None` if the block has no buckets.
    #[inline]
    fn bucket(&self, hash: u64) -> Option<u8> {
        let count = self.restarts - self.buckets;
        (count > 0).then(|| self.bytes[(self.buckets + hash::reduce(hash as u32, count)) as usize])
    }

    fn restart_count(&self) -> u32 {
        self.count.div_ceil(self.interval)
    }

    /// Returns the key and value offsets of a restart point.
    #[inline]
    fn restart(&self, restart: u32) -> Checked<(usize, usize)> {
        let at = self.restarts as usize + RESTART * restart as usize;
        let bytes: Option<&[u8; RESTART]> =
            if restart < self.restart_count() { self.bytes[at..].first_chunk() } else { None };
        let both = u64::from_le_bytes(
            *bytes.ok_or(Corruption("a block's restart point is out of range"))?,
        );
        Ok((both as u32 as usize, (both >> 32) as usize))
    }

    /// Returns the last restart point before an internal key, or the first one if there is none.
    fn restart_before(&self, user_key: &[u8], trailer: u64) -> Checked<u32> {
        let (mut from, mut to) = (0, self.restart_count());
        while to - from > 1 {
            let middle = from.midpoint(to);
            let raw = self.raw(self.restart(middle)?.0)?;
            if raw.shared != 0 {
                return Err(MALFORMED);
            }
            let before = match self.bytes[raw.own..raw.end].cmp(user_key) {
                Ordering::Less => true,
                Ordering::Equal => self.trailer(middle * self.interval)? > trailer,
                Ordering::Greater => false,
            };
            if before {
                from = middle;
            } else {
                to = middle;
            }
        }
        Ok(from)
    }

    /// Returns the trailer of the entry at `index`, validating its sequence number and kind.
    #[inline]
    fn trailer(&self, index: u32) -> Checked<u64> {
        if index >= self.count {
            return Err(MALFORMED);
        }
        let at = self.tags as usize + index as usize * self.tag_width as usize;
        // The tail follows the tags, so 8 bytes are always readable.
        let word = self.bytes.get(at..).and_then(<[u8]>::first_chunk).ok_or(MALFORMED)?;
        let mask = if self.tag_width == 8 { u64::MAX } else { (1 << (8 * self.tag_width)) - 1 };
        let tag = self.smallest_tag.wrapping_add(u64::from_le_bytes(*word) & mask);
        let (sequence, kind) = (tag >> 2, Kind::from_byte(tag as u8 & 3));
        match kind {
            Some(kind) if sequence <= key::LAST_SEQUENCE => Ok(key::trailer(sequence, kind)),
            _ => Err(Corruption("an entry has an invalid sequence number or kind")),
        }
    }

    /// Decodes the key at offset `at`.
    #[inline]
    fn raw(&self, at: usize) -> Checked<RawKey> {
        let decode = || {
            let (shared, at) = varint::get32(&self.bytes, at)?;
            let (own, at) = varint::get32(&self.bytes, at)?;
            let (value, at) = varint::get32(&self.bytes, at)?;
            let end = at + own as usize;
            Some(RawKey { shared: shared as usize, own: at, end, value_len: value as usize })
        };
        decode().filter(|raw| raw.end <= self.tags as usize).ok_or(MALFORMED)
    }

    /// Returns the range of a key's value, which starts at `start`.
    #[inline]
    fn value(&self, start: usize, key: &RawKey) -> Checked<(u32, u32)> {
        let end = start + key.value_len;
        if end <= self.keys as usize { Ok((start as u32, end as u32)) } else { Err(MALFORMED) }
    }
}

/// Converts a trailer to a tag.
fn tag(trailer: u64) -> u64 {
    trailer >> 8 << 2 | trailer & 3
}

/// Returns the length of the common prefix of two keys.
#[inline]
pub(super) fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let (mut common, mut a_rest, mut b_rest) = (0, a, b);
    while let (Some((x, a_next)), Some((y, b_next))) =
        (a_rest.split_first_chunk::<8>(), b_rest.split_first_chunk::<8>())
    {
        let difference = u64::from_le_bytes(*x) ^ u64::from_le_bytes(*y);
        if difference != 0 {
            return common + difference.trailing_zeros() as usize / 8;
        }
        (common, a_rest, b_rest) = (common + 8, a_next, b_next);
    }
    common + a_rest.iter().zip(b_rest).take_while(|(x, y)| x == y).count()
}
