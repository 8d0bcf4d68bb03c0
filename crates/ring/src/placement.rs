//! Which keys share a partition.

use core::fmt;

use crc::{CRC_16_XMODEM, Crc};

use crate::token::hash_tag;
use crate::{PartitionId, Partitions, Token};

/// Redis Cluster's hash. Its low bits are a key's slot.
static SLOT_HASH: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
const SLOT_BITS: u32 = 14;
/// The number of `range` in partition 0. It follows those of `single`.
const FIRST_RANGE_NUMBER: u32 = 2 + (1 << u16::BITS);

/// Maps keys to partitions, so that each *group* of keys stays together and can be read in order.
///
/// ```
/// use kvorum_ring::{Partitions, Placement};
///
/// let partitions = Partitions::new(256)?;
/// let ada = Placement::Tag.partition_of(partitions, b"{ada}/orders/17");
/// assert_eq!(Placement::Tag.partition_of_range(partitions, b"{ada}/", b"", None), Some(ada));
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Placement {
    /// Each key is its own group, placed by [`Token::of`].
    #[default]
    Key,
    /// A group is a Redis Cluster slot, so it has all keys with the same `{tag}`.
    Tag,
    /// All keys are one group, in this partition.
    Single(PartitionId),
    /// All keys are one group, whose ranges are in several partitions. Only a map of those ranges
    /// can place a key. The methods here name this partition, which has the first range.
    Range(PartitionId),
}

impl Placement {
    /// The partition of a key.
    #[must_use]
    pub fn partition_of(self, partitions: Partitions, key: &[u8]) -> PartitionId {
        match self {
            Self::Key => partitions.of(Token::of(key)),
            Self::Tag => partitions.of(slot_token(key)),
            Self::Single(partition) | Self::Range(partition) => partition,
        }
    }

    /// The key's point on the ring, if that decides its partition.
    #[must_use]
    pub fn token_of(self, key: &[u8]) -> Option<Token> {
        match self {
            Self::Key => Some(Token::of(key)),
            Self::Tag => Some(slot_token(key)),
            Self::Single(_) | Self::Range(_) => None,
        }
    }

    /// The partition of the keys with `prefix` and `start <= key < end`, if they are in one group.
    #[must_use]
    pub fn partition_of_range(
        self,
        partitions: Partitions,
        prefix: &[u8],
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Option<PartitionId> {
        match self {
            Self::Key => None,
            Self::Tag => {
                let shared = start.iter().zip(end.unwrap_or_default()).take_while(|(a, b)| a == b);
                let prefixes = [prefix, &start[..shared.count()]];
                let tagged = prefixes.into_iter().find(|prefix| hash_tag(prefix).is_some())?;
                Some(self.partition_of(partitions, tagged))
            }
            Self::Single(partition) | Self::Range(partition) => Some(partition),
        }
    }

    /// If all keys are one group, which is read in key order: the partition where that begins.
    #[must_use]
    pub fn first_partition(self) -> Option<PartitionId> {
        match self {
            Self::Key | Self::Tag => None,
            Self::Single(partition) | Self::Range(partition) => Some(partition),
        }
    }

    /// `key`, `tag`, `single` or `range`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Tag => "tag",
            Self::Single(_) => "single",
            Self::Range(_) => "range",
        }
    }

    /// Parses a [name](Self::name), where the empty one is `key`. Only `single` and `range` use
    /// the partition.
    #[must_use]
    pub fn from_name(name: &str, single: PartitionId) -> Option<Self> {
        let all = [Self::Key, Self::Tag, Self::Single(single), Self::Range(single)];
        all.into_iter().find(|placement| name.is_empty() || placement.name() == name)
    }

    /// A stable encoding: 0 for `key`, 1 for `tag`, 2 plus the partition for `single`, and 65,538
    /// plus the partition for `range`.
    #[must_use]
    pub fn to_number(self) -> u32 {
        match self {
            Self::Key => 0,
            Self::Tag => 1,
            Self::Single(partition) => 2 + u32::from(partition.0),
            Self::Range(partition) => FIRST_RANGE_NUMBER + u32::from(partition.0),
        }
    }

    /// The inverse of [`Self::to_number`].
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Some(match number {
            0 => Self::Key,
            1 => Self::Tag,
            2..FIRST_RANGE_NUMBER => Self::Single(PartitionId((number - 2) as u16)),
            _ => Self::Range(PartitionId((number - FIRST_RANGE_NUMBER).try_into().ok()?)),
        })
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

fn slot_token(key: &[u8]) -> Token {
    Token(u64::from(SLOT_HASH.checksum(hash_tag(key).unwrap_or(key))) << (64 - SLOT_BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis_cluster() {
        for (key, slot) in [("123456789", 12_739), ("foo", 12_182), ("a{foo}{b}", 12_182)] {
            assert_eq!(Placement::Tag.token_of(key.as_bytes()), Some(Token(slot << 50)), "{key}");
        }
    }

    #[test]
    fn a_range_needs_a_complete_tag() {
        let partitions = Partitions::new(256).unwrap();
        let of = |prefix: &str, start: &str, end: Option<&str>| {
            let end = end.map(str::as_bytes);
            Placement::Tag.partition_of_range(partitions, prefix.as_bytes(), start.as_bytes(), end)
        };
        let tagged = Some(PartitionId(12_182 / 64));
        assert_eq!(of("x{foo}", "", None), tagged);
        assert_eq!(of("", "{foo}1", Some("{foo}2")), tagged);
        assert_eq!(of("{foo", "", None), None);
        assert_eq!(of("{}{foo}", "", None), None);
        assert_eq!(of("", "{foo}1", None), None);
        assert_eq!(of("", "a{foo}", Some("b{foo}")), None);
    }
}
