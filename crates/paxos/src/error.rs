//! Mistakes in the use of a proposer.

use core::fmt;

use crate::majority;

/// A call to a [`Proposer`](crate::Proposer) was rejected, and changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposerError {
    /// Two quorums of this size need not intersect, so two values could be chosen.
    QuorumTooSmall {
        /// The quorum size.
        needed: usize,
        /// The number of distinct voters.
        voters: usize,
    },
    /// There are too few voters for a quorum, so no value could be chosen.
    QuorumTooLarge {
        /// The quorum size.
        needed: usize,
        /// The number of distinct voters.
        voters: usize,
    },
    /// A quorum has not yet promised.
    NotPromised,
    /// This ballot already has a value.
    AlreadyProposed,
    /// The ballot was preempted, or its value was chosen.
    Ended,
}

impl fmt::Display for ProposerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::QuorumTooSmall { needed, voters } => write!(
                f,
                "a quorum of {needed} among {voters} voters is unsafe; use at least {}",
                majority(voters)
            ),
            Self::QuorumTooLarge { needed, voters } => write!(
                f,
                "a quorum of {needed} cannot form among {voters} distinct voters; check the voters"
            ),
            Self::NotPromised => {
                f.write_str("cannot propose before a quorum has promised; wait for Step::Propose")
            }
            Self::AlreadyProposed => {
                f.write_str("cannot propose twice in one ballot; wait for its outcome")
            }
            Self::Ended => {
                f.write_str("cannot propose in a ballot that has ended; start a higher one")
            }
        }
    }
}

impl core::error::Error for ProposerError {}
