//! The durable result of checkpoints on one replica.

/// The times that a replica stores for a partition. The unit is the caller's, and 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Marks {
    /// Only a pull from another replica may add a version up to this time.
    pub closed: u64,
    /// All complete replicas agree up to this time, apart from the garbage that some have purged.
    pub floor: u64,
    /// When the partition was rebuilt without a complete replica. A lost replica may return with
    /// the only copy of a version up to this time, so the absence of such a version proves nothing.
    pub rebuilt: u64,
}

impl Marks {
    /// Length of the encoding, in bytes.
    pub const BYTES: usize = 24;

    /// Whether a version with this time exists only if the complete replicas have it.
    #[must_use]
    pub fn is_settled(&self, time: u64) -> bool {
        time <= self.floor && (time > self.rebuilt || self.rebuilt == 0) && self.floor > 0
    }

    /// Combines the marks of two complete replicas. Commutative, associative and idempotent.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let (floor, rebuilt) = (self.floor, self.rebuilt).max((other.floor, other.rebuilt));
        Self { closed: self.closed.max(other.closed), floor, rebuilt }
    }

    /// The encoding: `closed`, `floor` and `rebuilt`, big-endian.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        for (word, time) in
            bytes.as_chunks_mut::<8>().0.iter_mut().zip([self.closed, self.floor, self.rebuilt])
        {
            word.copy_from_slice(&time.to_be_bytes());
        }
        bytes
    }

    /// Decodes the start of `bytes`; `None` if there are too few.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self { closed: word(bytes, 0)?, floor: word(bytes, 1)?, rebuilt: word(bytes, 2)? })
    }
}

/// The big-endian number at a position in a sequence of them.
pub(crate) fn word(bytes: &[u8], index: usize) -> Option<u64> {
    Some(u64::from_be_bytes(*bytes.get(8 * index..)?.first_chunk()?))
}
