//! The division of the ring into Q equal partitions.

use core::fmt;

use crate::{Error, Token};

/// The number of a partition, counted clockwise from token 0.
///
/// The type does not enforce the partition count. Validate untrusted ids with
/// [`Partitions::contains`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId(pub u16);

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The division of the ring into Q equal token ranges (Dynamo, 2007, section 6.2, strategies 2 and
/// 3).
///
/// Q is fixed when a cluster is created. It is a power of two, so a token's top bits are its
/// partition. More partitions spread load more evenly and move in smaller units; fewer make the
/// table smaller. The default of 256 suits a few dozen nodes.
///
/// ```
/// # use kvorum_ring::{PartitionId, Partitions, Token};
/// let partitions = Partitions::new(256)?;
/// assert_eq!(partitions.of(Token(0xabcd_0000_0000_0000)), PartitionId(0xab));
/// assert_eq!(partitions.start(PartitionId(0xab)), Token(0xab00_0000_0000_0000));
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Partitions {
    /// Q is two to this power, `0..=16`.
    bits: u32,
}

impl Partitions {
    /// Divides the ring into `count` partitions.
    ///
    /// # Errors
    /// [`Error::PartitionCount`] unless `count` is a power of two in `1..=65_536`.
    pub fn new(count: u32) -> Result<Partitions, Error> {
        let bits = count.trailing_zeros();
        if count.is_power_of_two() && bits <= u16::BITS {
            Ok(Partitions { bits })
        } else {
            Err(Error::PartitionCount { count })
        }
    }

    /// Q, the number of partitions.
    #[must_use]
    pub fn count(self) -> u32 {
        1 << self.bits
    }

    /// The partition that contains a token.
    #[must_use]
    pub fn of(self, token: Token) -> PartitionId {
        // With one partition the shift is 64 bits, which would overflow.
        PartitionId(token.0.checked_shr(u64::BITS - self.bits).unwrap_or(0) as u16)
    }

    /// The first token of a partition.
    ///
    /// # Panics
    /// If the partition does not exist. Validate untrusted ids with [`contains`](Self::contains).
    #[must_use]
    pub fn start(self, partition: PartitionId) -> Token {
        assert!(self.contains(partition), "the partition id is out of range");
        Token(u64::from(partition.0).checked_shl(u64::BITS - self.bits).unwrap_or(0))
    }

    /// Whether this partition exists.
    #[must_use]
    pub fn contains(self, partition: PartitionId) -> bool {
        u32::from(partition.0) < self.count()
    }

    /// Every partition once, clockwise from token 0.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = PartitionId> + Clone {
        let last = self.of(Token(u64::MAX));
        (0..=last.0).map(PartitionId)
    }
}

/// 256 partitions.
impl Default for Partitions {
    fn default() -> Self {
        Partitions { bits: 8 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every valid partition count.
    fn divisions() -> impl Iterator<Item = Partitions> {
        (0..=16).map(|bits| Partitions::new(1 << bits).unwrap())
    }

    #[test]
    fn only_powers_of_two_up_to_65536_are_accepted() {
        for count in 0..=70_000 {
            let wanted = (0..=16).any(|bits| count == 1 << bits);
            assert_eq!(Partitions::new(count).is_ok(), wanted, "{count}");
        }
        for count in [1 << 17, 1 << 31, u32::MAX] {
            assert_eq!(Partitions::new(count), Err(Error::PartitionCount { count }));
        }
    }

    #[test]
    fn the_default_is_256() {
        assert_eq!(Partitions::new(256), Ok(Partitions::default()));
    }

    #[test]
    fn partitions_are_equal_and_cover_the_ring_without_gap_or_overlap() {
        for partitions in divisions() {
            let count = u64::from(partitions.count());
            assert_eq!(partitions.iter().count() as u64, count);
            let mut expected_start = 0u128;
            for (partition, number) in partitions.iter().zip(0..=u16::MAX) {
                assert_eq!(partition, PartitionId(number));
                assert!(partitions.contains(partition));
                let start = partitions.start(partition);
                assert_eq!(u128::from(start.0), expected_start);
                expected_start += (1 << 64) / u128::from(count);
                let end = Token((expected_start - 1) as u64);
                assert_eq!((partitions.of(start), partitions.of(end)), (partition, partition));
            }
            assert_eq!(expected_start, 1 << 64);
        }
    }

    #[test]
    fn a_number_past_the_last_partition_is_not_contained() {
        assert!(!Partitions::new(1).unwrap().contains(PartitionId(1)));
        assert!(!Partitions::new(256).unwrap().contains(PartitionId(256)));
        assert!(Partitions::new(65_536).unwrap().contains(PartitionId(u16::MAX)));
    }

    #[test]
    #[should_panic(expected = "partition id is out of range")]
    fn the_start_of_an_unknown_partition_panics() {
        let _ = Partitions::new(4).unwrap().start(PartitionId(4));
    }
}
