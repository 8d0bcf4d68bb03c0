//! Stored keys. They start with the keyspace and partition, so that each partition of a keyspace is
//! a contiguous range in every engine.

use core::fmt;
use core::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};
use kvorum_ring::PartitionId;

use crate::KeyspaceId;

const PREFIX: usize = 4 + 2;

/// A key with its keyspace and partition: `keyspace (4 bytes, big endian), partition (2 bytes, big
/// endian), key`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoredKey(Bytes);

/// The bytes are too short to be a stored key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a stored key must be longer than its {PREFIX}-byte prefix, but this one has {len} bytes")]
pub struct BadStoredKey {
    /// The length in bytes.
    pub len: usize,
}

impl StoredKey {
    /// Builds a stored key, copying `key`.
    #[must_use]
    #[inline]
    pub fn new(keyspace: KeyspaceId, partition: PartitionId, key: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(PREFIX + key.len());
        bytes.extend_from_slice(&keyspace.0.to_be_bytes());
        bytes.extend_from_slice(&partition.0.to_be_bytes());
        bytes.extend_from_slice(key);
        Self(bytes.into())
    }

    /// Validates bytes from a peer or an engine.
    ///
    /// # Errors
    /// Fails if no key follows the prefix.
    #[inline]
    pub fn parse(bytes: Bytes) -> Result<Self, BadStoredKey> {
        if bytes.len() > PREFIX { Ok(Self(bytes)) } else { Err(BadStoredKey { len: bytes.len() }) }
    }

    /// The keyspace.
    #[must_use]
    #[inline]
    pub fn keyspace(&self) -> KeyspaceId {
        KeyspaceId(u32::from_be_bytes([self.0[0], self.0[1], self.0[2], self.0[3]]))
    }

    /// The partition.
    #[must_use]
    #[inline]
    pub fn partition(&self) -> PartitionId {
        PartitionId(u16::from_be_bytes([self.0[4], self.0[5]]))
    }

    /// The client's key, without the prefix.
    #[must_use]
    #[inline]
    pub fn key(&self) -> Bytes {
        self.0.slice(PREFIX..)
    }

    /// The whole stored key.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// The same key under another storage id.
    pub fn under(&self, id: KeyspaceId) -> Self {
        Self::new(id, self.partition(), &self.0[PREFIX..])
    }

    /// Copies the key into its own allocation. A key decoded from a message is a slice of the whole
    /// receive buffer, so it must be copied if it outlives the request.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self(Bytes::copy_from_slice(&self.0))
    }
}

impl fmt::Debug for StoredKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{:?}", self.keyspace().0, self.partition(), self.key())
    }
}

/// A range of stored keys within one partition of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The lower bound.
    pub start: Bytes,
    /// Whether the lower bound is exclusive.
    pub after_start: bool,
    /// The exclusive upper bound; `None` if the range extends to the end of the store.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// The keys of a partition that start with `prefix`, after the key `after` if one is given.
    #[must_use]
    pub fn of_partition(
        keyspace: KeyspaceId,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
    ) -> Self {
        let first = StoredKey::new(keyspace, partition, prefix).0;
        let end = successor_of_prefix(&first);
        let range = match after.filter(|after| *after >= prefix) {
            Some(after) => {
                Self { start: StoredKey::new(keyspace, partition, after).0, after_start: true, end }
            }
            None => Self { start: first.clone(), after_start: false, end },
        };
        // A cursor beyond the last key with the prefix yields an empty range.
        if range.is_reversed() {
            Self { start: first.clone(), after_start: false, end: Some(first) }
        } else {
            range
        }
    }

    /// The part of this range from `start` on, and before `end`.
    #[must_use]
    pub fn narrowed(mut self, start: StoredKey, end: Option<StoredKey>) -> Self {
        if start.0 > self.start {
            self.start = start.0;
            self.after_start = false;
        }
        self.end = end.map(|end| end.0).into_iter().chain(self.end).min();
        if self.is_reversed() {
            self.after_start = false;
            self.end = Some(self.start.clone());
        }
        self
    }

    /// The keys of a keyspace in `partition` and all later partitions.
    #[must_use]
    pub fn from_partition(keyspace: KeyspaceId, partition: PartitionId) -> Self {
        let mut start = BytesMut::with_capacity(PREFIX);
        start.put_u32(keyspace.0);
        start.put_u16(partition.0);
        let end = successor_of_prefix(&start[..4]);
        Self { start: start.freeze(), after_start: false, end }
    }

    /// All keys under these storage ids.
    #[must_use]
    pub fn of_storage_ids(ids: RangeInclusive<u32>) -> Self {
        let prefix = |id: u32| Bytes::copy_from_slice(&id.to_be_bytes());
        let end = ids.end().checked_add(1).map(prefix);
        Self { start: prefix(*ids.start()), after_start: false, end }
    }

    /// Whether the range ends before it starts. Engines reject such a range, some by panicking.
    #[must_use]
    #[inline]
    pub fn is_reversed(&self) -> bool {
        self.end
            .as_ref()
            .is_some_and(|end| *end < self.start || (self.after_start && *end == self.start))
    }

    /// The range's keyspace and partition; `None` if a peer sent a `start` too short to contain
    /// them.
    #[must_use]
    pub fn place(&self) -> Option<(KeyspaceId, PartitionId)> {
        let [a, b, c, d, e, f, ..] = self.start[..] else { return None };
        Some((
            KeyspaceId(u32::from_be_bytes([a, b, c, d])),
            PartitionId(u16::from_be_bytes([e, f])),
        ))
    }

    /// Whether a stored key lies in the range.
    #[must_use]
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        let from =
            if self.after_start { key > self.start.as_ref() } else { key >= self.start.as_ref() };
        from && self.end.as_ref().is_none_or(|end| key < end.as_ref())
    }
}

/// The smallest byte string greater than every string that starts with `prefix`.
fn successor_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_stored_key_keeps_its_parts() {
        let key = StoredKey::new(KeyspaceId(7), PartitionId(258), b"k\0");
        assert_eq!(key.as_bytes().as_ref(), [0, 0, 0, 7, 1, 2, b'k', 0]);
        assert_eq!(
            (key.keyspace(), key.partition(), key.key()),
            (KeyspaceId(7), PartitionId(258), Bytes::from_static(b"k\0"))
        );
        assert_eq!(StoredKey::parse(key.as_bytes().clone()), Ok(key));
        assert_eq!(StoredKey::parse(Bytes::from_static(b"123456")), Err(BadStoredKey { len: 6 }));
    }

    proptest! {
        #[test]
        fn a_range_holds_exactly_the_keys_with_its_prefix_after_its_cursor(
            prefix in prop::collection::vec(any::<u8>(), 0..3),
            after in prop::option::of(prop::collection::vec(any::<u8>(), 0..4)),
            key in prop::collection::vec(prop_oneof![Just(0u8), Just(255), any::<u8>()], 1..5),
            keyspace in prop_oneof![Just(1u32), Just(u32::MAX)],
            partition in prop_oneof![Just(0u16), Just(u16::MAX)],
        ) {
            let range = KeyRange::of_partition(
                KeyspaceId(keyspace),
                PartitionId(partition),
                &prefix,
                after.as_deref(),
            );
            let stored = StoredKey::new(KeyspaceId(keyspace), PartitionId(partition), &key);
            let expected =
                key.starts_with(&prefix) && after.as_ref().is_none_or(|after| key > *after);
            prop_assert_eq!(range.contains(stored.as_bytes()), expected);
            prop_assert!(!range.is_reversed());
            prop_assert_eq!(range.place(), Some((KeyspaceId(keyspace), PartitionId(partition))));
            let elsewhere = StoredKey::new(KeyspaceId(keyspace), PartitionId(partition ^ 1), &key);
            prop_assert!(!range.contains(elsewhere.as_bytes()));
        }
    }
}
