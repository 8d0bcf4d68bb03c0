//! Terms, which order leaders, and ballots, which order records.

use alloc::vec::Vec;
use core::fmt;

use crate::{Place, varint};

/// A period of leadership over all registers of a group. Only one process ever uses a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Term {
    /// The [epoch](crate::Group::epoch) of the group.
    pub epoch: u64,
    /// Rises with each election of an epoch. Round 0 has no leader.
    pub round: u64,
    /// The leader.
    pub place: Place,
}

/// Identifies a record, and orders it among the records of its register.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Ballot {
    /// The term in which the record was proposed.
    pub term: Term,
    /// Counts the term's proposals over all registers, from 1.
    pub counter: u64,
}

impl Term {
    /// Creates a term.
    #[must_use]
    pub const fn new(epoch: u64, round: u64, place: Place) -> Self {
        Self { epoch, round, place }
    }

    /// Appends the encoding: three LEB128 numbers.
    pub fn encode(self, out: &mut Vec<u8>) {
        for number in [self.epoch, self.round, self.place.into()] {
            varint::put(out, number);
        }
    }

    /// Decodes the start of `bytes` and advances them; `None` if they are invalid.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (epoch, round) = (varint::take(bytes)?, varint::take(bytes)?);
        Some(Self { epoch, round, place: varint::take(bytes)?.try_into().ok()? })
    }
}

impl Ballot {
    /// Lower than the ballot of any record.
    pub const ZERO: Self = Self::new(Term::new(0, 0, 0), 0);

    /// Creates a ballot.
    #[must_use]
    pub const fn new(term: Term, counter: u64) -> Self {
        Self { term, counter }
    }

    /// Appends the encoding: the term, and the counter in LEB128.
    pub fn encode(self, out: &mut Vec<u8>) {
        self.term.encode(out);
        varint::put(out, self.counter);
    }

    /// Decodes the start of `bytes` and advances them; `None` if they are invalid.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self { term: Term::decode(bytes)?, counter: varint::take(bytes)? })
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.epoch, self.round, self.place)
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.term, self.counter)
    }
}
