//! The ancestry of a record across terms. It lets a deposed leader learn whether its last proposal
//! took effect.

use alloc::vec::Vec;

use crate::{Ballot, Term};

/// The number of earlier terms that a record remembers.
const TERMS: usize = 2;

/// The records that a record was computed from. Within a term, each record of a register is based
/// on the previous one, so the last ballot of each term describes them all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lineage {
    /// The last ancestor in each of the latest earlier terms, oldest first.
    ancestors: [Option<Ballot>; TERMS],
    /// Ancestors up to this ballot are forgotten.
    forgotten: Ballot,
}

/// What became of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// It took effect.
    Applied,
    /// It did not take effect, and never will.
    Lost,
    /// The lineage does not reach back far enough.
    Unknown,
}

impl Lineage {
    /// The lineage of a record that replaces none. A tombstone up to the replica's `floor` may have
    /// been purged.
    #[must_use]
    pub fn first(floor: Ballot) -> Self {
        Self { ancestors: [None; TERMS], forgotten: floor }
    }

    /// The lineage of a record of `term` that replaces the record with this lineage and `ballot`.
    #[must_use]
    pub fn extended(mut self, ballot: Ballot, term: Term) -> Self {
        if ballot.term != term {
            self.ancestors.rotate_left(1);
            let oldest = self.ancestors[TERMS - 1].replace(ballot);
            self.forgotten = self.forgotten.max(oldest.unwrap_or_default());
        }
        self
    }

    /// The fate of a `proposal` for the same register, once the record of `term` that has this
    /// lineage is committed.
    #[must_use]
    pub fn fate(&self, term: Term, proposal: Ballot) -> Fate {
        let mut ancestors = self.ancestors.iter().flatten();
        if proposal <= self.forgotten || proposal.term >= term {
            Fate::Unknown
        } else if ancestors.any(|it| it.term == proposal.term && *it >= proposal) {
            Fate::Applied
        } else {
            Fate::Lost
        }
    }

    /// Appends the encoding: the number of ancestors, their ballots, and the forgotten ballot.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let ancestors = self.ancestors.iter().flatten();
        out.push(ancestors.clone().count() as u8);
        ancestors.chain([&self.forgotten]).for_each(|ballot| ballot.encode(out));
    }

    /// Decodes the start of `bytes` and advances them; `None` if they are invalid.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let unused = TERMS.checked_sub(usize::from(*bytes.split_off_first()?))?;
        let mut ancestors = [None; TERMS];
        for ancestor in &mut ancestors[unused..] {
            *ancestor = Some(Ballot::decode(bytes)?);
        }
        Some(Self { ancestors, forgotten: Ballot::decode(bytes)? })
    }
}
