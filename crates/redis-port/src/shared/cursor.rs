//! `SCAN` cursors. Clients keep them as numbers, some as doubles, so one has 53 bits: a partition,
//! a hash of the last key that was returned from it, and the keyspace's placement. A node remembers
//! the keys of its recent cursors. Any other node finds the key by its hash in the partition.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;

use bytes::Bytes;
use kvorum_frontend::lock;
use kvorum_redis::Error;
use kvorum_redis_leader::Database;
use kvorum_ring::Placement;

const PARTITION_BITS: u32 = 16;
const HASH_BITS: u32 = 37;
/// The placement replaces the top two bits of the hash.
const PLACEMENT_SHIFT: u32 = PARTITION_BITS + HASH_BITS - 2;
/// A script's cursor is the first of these plus the hash, because Lua prints only 14 digits.
const OF_SCRIPTS: std::ops::Range<u64> = 1 << (HASH_BITS - 2)..1 << (HASH_BITS - 1);
const REMEMBERED: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Cursor(pub(super) u64);

impl Cursor {
    /// The start and the end of a scan.
    pub(crate) const ZERO: Self = Self(0);

    /// Like Redis, accepts whatever `strtoul` does, except for leading spaces.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, Error> {
        let number = str::from_utf8(text).ok().and_then(|text| match text.strip_prefix('-') {
            _ if text.is_empty() => Some(0),
            Some(digits) if !digits.starts_with('+') => digits.parse().ok().map(u64::wrapping_neg),
            _ => text.parse().ok(),
        });
        number.map(Self).ok_or(Error::fixed("ERR invalid cursor"))
    }

    pub(crate) fn at_start_of(partition: u32) -> Self {
        Self(partition.into())
    }

    pub(crate) fn after(database: Database, partition: u32, key: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        let hash =
            hasher.update(database.keyspace().as_bytes()).update(&[0]).update(key).finalize();
        let bits = hash.as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes);
        let hash = (bits >> (64 - HASH_BITS)) % (1 << (HASH_BITS - 2));
        Self(hash.max(1) << PARTITION_BITS | u64::from(partition))
    }

    /// The cursor as clients see it. The other methods use that of placement `key`.
    pub(crate) fn under(self, placement: Placement) -> Self {
        let code = match placement {
            _ if self == Self::ZERO => 0,
            Placement::Tag => 1,
            Placement::Single(_) | Placement::Range(_) => 2,
            _ => 0,
        };
        Self(self.0 & !(3 << PLACEMENT_SHIFT) | code << PLACEMENT_SHIFT)
    }

    /// The cursor as a script sees it, with placement `single` or `range`.
    pub(crate) fn for_script(self) -> u64 {
        OF_SCRIPTS.start + (self.0 >> PARTITION_BITS)
    }

    /// A script's cursor as other clients see it, and any other cursor unchanged.
    pub(crate) fn for_clients(self, placement: Placement) -> Self {
        if placement.first_partition().is_some() && OF_SCRIPTS.contains(&self.0) {
            return Self((self.0 - OF_SCRIPTS.start) << PARTITION_BITS).under(placement);
        }
        self
    }

    pub(crate) fn partition(self) -> u32 {
        (self.0 % (1 << PARTITION_BITS)) as u32
    }

    pub(crate) fn has_key(self) -> bool {
        self.0 >> PARTITION_BITS != 0
    }

    pub(crate) fn to_bytes(self) -> Bytes {
        self.0.to_string().into()
    }
}

/// The keys of the latest cursors that this node has returned.
#[derive(Default)]
pub(crate) struct Cursors(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    keys: HashMap<(Cursor, &'static str), Bytes>,
    oldest_first: VecDeque<(Cursor, &'static str)>,
}

impl Cursors {
    pub(crate) fn remember(&self, database: Database, partition: u32, key: &[u8]) -> Cursor {
        let cursor = Cursor::after(database, partition, key);
        let id = (cursor, database.keyspace());
        let mut remembered = lock(&self.0);
        if remembered.keys.insert(id, Bytes::copy_from_slice(key)).is_none() {
            remembered.oldest_first.push_back(id);
        }
        if remembered.oldest_first.len() > REMEMBERED
            && let Some(oldest) = remembered.oldest_first.pop_front()
        {
            remembered.keys.remove(&oldest);
        }
        cursor
    }

    pub(crate) fn key(&self, database: Database, cursor: Cursor) -> Option<Bytes> {
        lock(&self.0).keys.get(&(cursor, database.keyspace())).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_fit_in_a_double_and_only_the_latest_are_remembered() {
        let cursors = Cursors::default();
        let db = Database::new(0);
        let key = |number: usize| Bytes::from(number.to_string());
        let all: Vec<_> =
            (0..=REMEMBERED).map(|it| cursors.remember(db, 65_535, &key(it))).collect();
        for (number, cursor) in all.iter().copied().enumerate() {
            assert!(cursor.0 < 1 << 53 && cursor.has_key() && cursor.partition() == 65_535);
            assert_eq!(Cursor::parse(&cursor.to_bytes()), Ok(cursor));
            assert_eq!(cursors.key(db, cursor), (number > 0).then(|| key(number)));
            assert_eq!(cursors.key(Database::new(1), cursor), None);
        }
    }

    #[test]
    fn a_cursor_is_an_unsigned_number() {
        for (text, number) in [("", 0), ("007", 7), ("+7", 7), ("-1", u64::MAX)] {
            assert_eq!(Cursor::parse(text.as_bytes()), Ok(Cursor(number)));
        }
        for text in ["x", " 1", "1 ", "-", "-+1", "1.0", "18446744073709551616"] {
            assert!(Cursor::parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
