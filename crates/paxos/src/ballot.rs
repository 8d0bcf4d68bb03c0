//! Ballot numbers, which order proposals.

/// A ballot number. Ballots are unique, because each includes its proposer's id. A proposer must
/// use each ballot only once; if it does not remember its ballots across a restart, it must take a
/// new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ballot<N> {
    /// The round, which takes precedence over `by`.
    pub round: u64,
    /// The proposer's id.
    pub by: N,
}

impl<N> Ballot<N> {
    /// Returns the proposer's ballot in the round after `seen`.
    ///
    /// The round saturates at `u64::MAX`, where a ballot would be reused. Callers should therefore
    /// ignore ballots with implausibly high rounds.
    #[must_use]
    pub fn above<M>(seen: Option<&Ballot<M>>, by: N) -> Self {
        Self { round: seen.map_or(1, |seen| seen.round.saturating_add(1)), by }
    }
}
