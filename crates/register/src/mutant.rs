//! Rules that a test can switch off, to prove that it notices.

use crate::Group;

/// A rule that is switched off. A [`Replica`](crate::Replica) breaks those that are its own, and
/// the caller must break the others.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Mutant {
    /// A record of an earlier term counts as a vote.
    CopiesVote,
    /// A replica answers a candidate, but does not keep the promise.
    NoPromise,
    /// A new leader uses its own record without reading a quorum.
    NoRead,
    /// A replica accepts proposals from terms before its promise.
    AcceptAnyTerm,
    /// A restarted leader uses its term again.
    TermReused,
    /// The leader answers an operation that changes nothing without asking for votes.
    LocalNoOp,
    /// A retry runs although it has a receipt.
    NoIds,
    /// A put drops the receipts of the record that it replaces.
    BlindPut,
    /// A replica stores proposals that are not above its floor.
    LateCopies,
    /// A replica confirms a checkpoint although it has promised a later term.
    ConfirmAnyTerm,
    /// A checkpoint ends once a quorum has confirmed it.
    ConfirmMajority,
    /// A checkpoint starts once the leader has pulled from a quorum.
    GatherMajority,
    /// The epoch never rises, so a term outlasts a data loss.
    LossKeepsRow,
    /// A recovering replica acts as a complete one.
    SilentAnswers,
    /// A recovering or pending replica copies from only one other.
    FillFromOne,
    /// A new epoch ends the term, but is no promise, and no part of later terms.
    TermWithoutRow,
    /// A recovering or pending replica keeps the records that its sources have purged.
    NoMirror,
    /// Anti-entropy copies from a recovering replica to a complete one.
    RepairFromSilent,
    /// A recovering or pending replica does not take over the floor.
    FloorNotCopied,
    /// A replica answers requests from other epochs.
    AnyRow,
    /// During a move, a write needs only a majority of the old replicas.
    OldSetOnly,
    /// During a move, a get needs only a majority of the old replicas.
    GetOldSetOnly,
    /// A new leader takes a pending replica's record into account.
    NewcomerAsBase,
    /// A leader ignores the version floor.
    NoVersionFloor,
    /// An earlier leader's update is acknowledged although its version is below the version floor.
    AcknowledgeBelowFloor,
    /// A retry's age, instead of its anchor, decides whether a lost receipt can be its own.
    RetryByAge,
    /// A leader expires values by a clock that no quorum confirms.
    UnconfirmedClock,
    /// A replica whose disk is stalled goes on leading.
    StalledDiskLeads,
    /// Timeouts ignore the measured round trips.
    FixedTimeouts,
    /// A replica confirms a deposed leader's term for a read.
    ReadAnyTerm,
    /// A leader reads its own record although it has abandoned the proposal.
    ReadAbandoned,
}

impl Mutant {
    /// All mutants.
    pub const ALL: &[Self] = &[
        Self::CopiesVote,
        Self::NoPromise,
        Self::NoRead,
        Self::AcceptAnyTerm,
        Self::TermReused,
        Self::LocalNoOp,
        Self::NoIds,
        Self::BlindPut,
        Self::LateCopies,
        Self::ConfirmAnyTerm,
        Self::ConfirmMajority,
        Self::GatherMajority,
        Self::LossKeepsRow,
        Self::SilentAnswers,
        Self::FillFromOne,
        Self::TermWithoutRow,
        Self::NoMirror,
        Self::RepairFromSilent,
        Self::FloorNotCopied,
        Self::AnyRow,
        Self::OldSetOnly,
        Self::GetOldSetOnly,
        Self::NewcomerAsBase,
        Self::NoVersionFloor,
        Self::AcknowledgeBelowFloor,
        Self::RetryByAge,
        Self::UnconfirmedClock,
        Self::StalledDiskLeads,
        Self::FixedTimeouts,
        Self::ReadAnyTerm,
        Self::ReadAbandoned,
    ];

    /// The group as a replica with this mutant sees it.
    pub(crate) fn distort(self, group: Group) -> Group {
        match self {
            Self::LossKeepsRow | Self::TermWithoutRow => Group { epoch: 0, ..group },
            Self::SilentAnswers => Group { complete: group.old, ..group },
            _ => group,
        }
    }
}
