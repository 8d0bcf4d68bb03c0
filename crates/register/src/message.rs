//! The messages of elections and checkpoints. Records travel by the caller's own means.

use alloc::vec::Vec;

use crate::{Ballot, Term, varint};

/// A message between two replicas of the same epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Message {
    /// Asks for a promise.
    Prepare(Term),
    /// The sender accepts nothing from an earlier term.
    Promise {
        /// The promised term.
        term: Term,
        /// The highest version that the sender may have stored.
        version: u64,
        /// The sender's schema version.
        schema: u64,
    },
    /// The sender has promised this later term.
    Refuse(Term),
    /// Asks the receiver to pull from the leader.
    Spread {
        /// The next floor.
        mark: Ballot,
        /// The schema version that the pull must cover.
        schema: u64,
    },
    /// The sender has all of the leader's records up to this ballot.
    Confirm(Ballot),
    /// The floor has risen to this ballot.
    Floor(Ballot),
}

impl Message {
    /// Appends the encoding.
    pub fn encode(self, out: &mut Vec<u8>) {
        let of = |term| Ballot::new(term, 0);
        let (kind, ballot, numbers) = match self {
            Self::Prepare(term) => (1, of(term), [0, 0]),
            Self::Promise { term, version, schema } => (2, of(term), [version, schema]),
            Self::Refuse(term) => (3, of(term), [0, 0]),
            Self::Spread { mark, schema } => (4, mark, [0, schema]),
            Self::Confirm(mark) => (5, mark, [0, 0]),
            Self::Floor(floor) => (6, floor, [0, 0]),
        };
        out.push(kind);
        ballot.encode(out);
        numbers.into_iter().for_each(|number| varint::put(out, number));
    }

    /// Decodes the start of `bytes` and advances them; `None` if they are invalid.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (kind, ballot) = (*bytes.split_off_first()?, Ballot::decode(bytes)?);
        let (version, schema) = (varint::take(bytes)?, varint::take(bytes)?);
        Some(match kind {
            1 => Self::Prepare(ballot.term),
            2 => Self::Promise { term: ballot.term, version, schema },
            3 => Self::Refuse(ballot.term),
            4 => Self::Spread { mark: ballot, schema },
            5 => Self::Confirm(ballot),
            6 => Self::Floor(ballot),
            _ => return None,
        })
    }
}
