//! The proposer role.

use alloc::collections::BTreeSet;

use crate::{Answer, ProposerError, Request};

/// Returns the size of the smallest majority of `voters`.
#[must_use]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Runs both phases of Paxos for one ballot. If it is preempted, create a new proposer with a
/// higher ballot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Proposer<N, B, V> {
    voters: BTreeSet<N>,
    needed: usize,
    ballot: B,
    phase: Phase<B, V>,
    /// The acceptors that have responded positively in this phase.
    acks: BTreeSet<N>,
    has_proposed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase<B, V> {
    /// Phase 1: collecting promises, and the accepted value with the highest ballot.
    Preparing {
        newest: Option<(B, V)>,
    },
    /// A quorum has promised, and the caller has not yet proposed a value.
    Free,
    Accepting(V),
    Ended,
}

/// The result of handling a response.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Step<B, V> {
    /// Wait for more responses.
    Wait,
    /// A quorum has promised. Call [`Proposer::try_propose`].
    ///
    /// A value returned here may already have been chosen. For single-decree Paxos, propose exactly
    /// that value. For a register (CASPaxos), propose the new value derived from it.
    Propose(Option<V>),
    /// The value is chosen. This is final.
    Chosen(V),
    /// The proposer was preempted by this higher ballot. Retry above it after a random delay, or
    /// two proposers may livelock.
    Outbid(B),
}

impl<N: Ord + Clone, B: Ord + Clone, V: Clone> Proposer<N, B, V> {
    /// Starts phase 1. `needed` is the quorum size. Any two quorums must intersect, so it must be
    /// at least a [`majority`]. This is not checked; [`Self::try_new`] checks it.
    #[must_use]
    pub fn new(voters: impl IntoIterator<Item = N>, needed: usize, ballot: B) -> Self {
        Self {
            voters: voters.into_iter().collect(),
            needed,
            ballot,
            phase: Phase::Preparing { newest: None },
            acks: BTreeSet::new(),
            has_proposed: false,
        }
    }

    /// Starts phase 1 with a quorum size of `needed`, usually a [`majority`]. A voter that is
    /// listed twice counts once.
    ///
    /// # Errors
    /// Fails if `needed` is less than a majority of the voters, or more than all of them.
    pub fn try_new(
        voters: impl IntoIterator<Item = N>,
        needed: usize,
        ballot: B,
    ) -> Result<Self, ProposerError> {
        let proposer = Self::new(voters, needed, ballot);
        let voters = proposer.voters.len();
        if needed < majority(voters) {
            Err(ProposerError::QuorumTooSmall { needed, voters })
        } else if needed > voters {
            Err(ProposerError::QuorumTooLarge { needed, voters })
        } else {
            Ok(proposer)
        }
    }

    /// The proposer's ballot.
    #[must_use]
    pub fn ballot(&self) -> &B {
        &self.ballot
    }

    /// The request to send in the current phase, or `None` if there is none. Resend it if a
    /// response may have been lost.
    #[must_use]
    pub fn request(&self) -> Option<Request<B, V>> {
        match &self.phase {
            Phase::Preparing { .. } => Some(Request::Prepare(self.ballot.clone())),
            Phase::Accepting(value) => Some(Request::Accept(self.ballot.clone(), value.clone())),
            Phase::Free | Phase::Ended => None,
        }
    }

    /// The acceptors that have not yet responded positively in this phase.
    pub fn unanswered(&self) -> impl Iterator<Item = &N> {
        self.voters.difference(&self.acks)
    }

    /// Whether a value has been proposed. From then on it may be chosen, regardless of the
    /// responses that this proposer receives.
    #[must_use]
    pub fn may_be_chosen(&self) -> bool {
        self.has_proposed
    }

    /// Starts phase 2 with `value`. Has no effect unless a quorum has promised;
    /// [`Self::try_propose`] reports that.
    pub fn propose(&mut self, value: V) {
        if matches!(self.phase, Phase::Free) {
            self.phase = Phase::Accepting(value);
            self.acks.clear();
            self.has_proposed = true;
        }
    }

    /// Starts phase 2 with `value`. Call it once, after [`Step::Propose`].
    ///
    /// # Errors
    /// Fails in any other phase, and leaves the proposer unchanged.
    pub fn try_propose(&mut self, value: V) -> Result<(), ProposerError> {
        match self.phase {
            Phase::Preparing { .. } => Err(ProposerError::NotPromised),
            Phase::Accepting(_) => Err(ProposerError::AlreadyProposed),
            Phase::Ended => Err(ProposerError::Ended),
            Phase::Free => {
                self.propose(value);
                Ok(())
            }
        }
    }

    /// Handles an acceptor's response. Responses for another ballot or phase are ignored.
    pub fn answered(&mut self, from: &N, answer: Answer<B, V>) -> Step<B, V> {
        if !self.voters.contains(from) {
            return Step::Wait;
        }
        match (answer, &mut self.phase) {
            (Answer::Promised { ballot, accepted }, Phase::Preparing { newest })
                if ballot == self.ballot =>
            {
                if accepted.as_ref().map(|(at, _)| at) > newest.as_ref().map(|(at, _)| at) {
                    *newest = accepted;
                }
                self.acks.insert(from.clone());
                if self.acks.len() < self.needed {
                    return Step::Wait;
                }
                let newest = newest.take().map(|(_, value)| value);
                self.phase = Phase::Free;
                Step::Propose(newest)
            }
            (Answer::Accepted(ballot), Phase::Accepting(value)) if ballot == self.ballot => {
                self.acks.insert(from.clone());
                if self.acks.len() < self.needed {
                    return Step::Wait;
                }
                let value = value.clone();
                self.phase = Phase::Ended;
                Step::Chosen(value)
            }
            (Answer::Refused { ballot, promised }, phase)
                if ballot == self.ballot && !matches!(phase, Phase::Ended) =>
            {
                *phase = Phase::Ended;
                Step::Outbid(promised)
            }
            _ => Step::Wait,
        }
    }
}
