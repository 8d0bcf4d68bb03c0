//! The durable state of a replica, apart from its records.

use alloc::vec::Vec;

use crate::{Ballot, Term, varint};

/// What a replica stores once for all registers of its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Marks {
    /// The replica accepts nothing from an earlier term.
    pub promise: Term,
    /// All complete replicas hold the same records up to this ballot, apart from the tombstones
    /// that some have purged. These records are committed.
    pub floor: Ballot,
    /// No record that the replica has stored has a higher version.
    pub ceiling: u64,
}

impl Marks {
    /// Appends the encoding: the promise, the floor, and the ceiling in LEB128.
    pub fn encode(self, out: &mut Vec<u8>) {
        self.promise.encode(out);
        self.floor.encode(out);
        varint::put(out, self.ceiling);
    }

    /// Decodes the start of `bytes` and advances them; `None` if they are invalid.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (promise, floor) = (Term::decode(bytes)?, Ballot::decode(bytes)?);
        Some(Self { promise, floor, ceiling: varint::take(bytes)? })
    }

    /// Combines the marks of two complete replicas. Commutative, associative and idempotent.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            promise: self.promise.max(other.promise),
            floor: self.floor.max(other.floor),
            ceiling: self.ceiling.max(other.ceiling),
        }
    }
}
