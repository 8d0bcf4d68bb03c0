//! [`Requirement`]: the responses that an operation needs, and whether it has or can still get
//! them.
//!
//! This is the quorum arithmetic, as pure functions of replica sets. [`Write`](crate::Write) and
//! [`Read`](crate::Read) decide which replicas to contact, and when.

use crate::{Error, Level, ReplicaSet};

#[cfg(test)]
mod tests;

/// A set of replicas, of which `need` must respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct QuorumSet {
    /// The replicas whose responses count towards this set.
    pub members: ReplicaSet,
    /// Number of responses required, from 1 to the number of members.
    pub need: u8,
}

impl QuorumSet {
    /// Counts the given replicas that are members of this set.
    pub(crate) const fn count(&self, replicas: ReplicaSet) -> usize {
        self.members.intersection(replicas).len()
    }

    /// Whether the given replicas satisfy this set.
    pub(crate) const fn is_met(&self, replicas: ReplicaSet) -> bool {
        self.count(replicas) >= self.need as usize
    }
}

/// An operation's quorum: 1 to 16 [`QuorumSet`]s, all of which must be met.
///
/// One set expresses "R of N". Several express "a majority in each data centre" or, during
/// rebalancing, the joint quorum "W of the old replicas and W of the new ones", in which a shared
/// replica counts in both. Every set needs at least one response.
///
/// Two operations intersect in at least one replica if they share a set of N members, of which one
/// needs R and the other W, with R + W > N (Gifford, "Weighted Voting for Replicated Data", 1979;
/// Dynamo, section 4.5).
///
/// ```
/// use kvorum_quorum::{Level, ReplicaSet, Requirement};
///
/// // Three replicas in data centre 0, two in data centre 1.
/// let each = Requirement::resolve(Level::EachQuorum, &[0, 0, 0, 1, 1], 0)?;
/// assert_eq!(each.minimum(), 4);
/// assert!(!each.is_met(ReplicaSet::first(4)));
/// assert!(each.is_met([0, 2, 3, 4].into_iter().collect()));
/// # Ok::<(), kvorum_quorum::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Requirement {
    /// The first `len` are in use; the others stay `UNUSED`, so that equal requirements compare
    /// equal.
    sets: [QuorumSet; Requirement::MAX_SETS],
    len: u8,
}

const UNUSED: QuorumSet = QuorumSet { members: ReplicaSet::EMPTY, need: 0 };

impl Requirement {
    /// Maximum number of sets. They are stored inline to avoid allocation.
    const MAX_SETS: usize = 16;

    /// Resolves a consistency level against a replica set.
    ///
    /// `centres` has the data centre number of each replica, in replica order, and `local` is the
    /// coordinator's. A majority of n is n / 2 + 1. Only [`Level::LocalQuorum`] and
    /// [`Level::EachQuorum`] depend on data centres.
    ///
    /// # Errors
    ///
    /// - [`Error::TooFewReplicas`]: the level needs more replicas than there are; every level but
    ///   `local_quorum` needs at least one.
    /// - [`Error::NoLocalReplica`]: `local_quorum`, and no replica is in the data centre `local`.
    /// - [`Error::TooManyReplicas`]: more than 64 replicas.
    /// - [`Error::TooManySets`]: `each_quorum` over more than 16 data centres.
    pub fn resolve(level: Level, centres: &[u8], local: u8) -> Result<Requirement, Error> {
        let have = centres.len();
        if have > ReplicaSet::POSITIONS {
            return Err(Error::TooManyReplicas { have });
        }
        let need = match level {
            Level::One => 1,
            Level::Two => 2,
            Level::Three => 3,
            Level::Number(number) => usize::from(number.get()),
            Level::Quorum => majority(have),
            Level::All => have.max(1),
            Level::LocalQuorum => {
                let members = replicas_in(local, centres);
                if members.is_empty() {
                    return Err(Error::NoLocalReplica);
                }
                return Requirement::from_sets(&[quorum_of(members)]);
            }
            Level::EachQuorum if have > 0 => return Requirement::quorum_in_each(centres),
            Level::EachQuorum => 1,
        };
        if need > have {
            return Err(Error::TooFewReplicas { level, need, have });
        }
        Requirement::from_sets(&[QuorumSet {
            members: ReplicaSet::first(have),
            need: narrow(need),
        }])
    }

    /// Creates a requirement that all of `sets` are met. Sets may overlap.
    ///
    /// # Errors
    ///
    /// - [`Error::NoSets`], [`Error::TooManySets`]: not 1 to 16 sets.
    /// - [`Error::InvalidSet`]: a set needs no responses, or more than it has members.
    pub fn from_sets(sets: &[QuorumSet]) -> Result<Requirement, Error> {
        if sets.is_empty() {
            return Err(Error::NoSets);
        }
        let mut requirement = Requirement { sets: [UNUSED; Self::MAX_SETS], len: 0 };
        for &set in sets {
            requirement.push(set)?;
        }
        Ok(requirement)
    }

    /// The sets, in the order given; at least one.
    pub fn sets(&self) -> &[QuorumSet] {
        &self.sets[..usize::from(self.len)]
    }

    /// Whether these responses satisfy every set.
    pub fn is_met(&self, answered: ReplicaSet) -> bool {
        self.sets().iter().all(|set| set.is_met(answered))
    }

    /// Whether these responses would be enough if every replica in `open` also responded.
    pub fn is_possible(&self, answered: ReplicaSet, open: ReplicaSet) -> bool {
        self.is_met(answered.union(open))
    }

    /// A lower bound on the number of further responses needed. It is 0 exactly when the
    /// requirement is met.
    ///
    /// The bound is exact for one set, for disjoint sets, and for any two sets. Three or more
    /// overlapping sets may need more, so the estimate may rise after a response.
    pub fn missing(&self, answered: ReplicaSet) -> usize {
        let gap = |set: &QuorumSet| usize::from(set.need).saturating_sub(set.count(answered));
        if let [only] = self.sets() {
            return gap(only);
        }
        // Take the largest gap first. The responses that close it can also close the next gap, but
        // only as far as the two sets overlap. The remainder needs further responses from outside
        // all sets taken so far.
        let mut left = self.sets;
        let mut counted = ReplicaSet::EMPTY;
        let mut missing = 0;
        loop {
            let Some(widest) =
                left.iter_mut().max_by_key(|set| gap(set)).filter(|set| gap(set) > 0)
            else {
                return missing;
            };
            let unanswered = widest.members.difference(answered);
            missing += gap(widest).saturating_sub(unanswered.intersection(counted).len());
            counted = counted.union(unanswered);
            *widest = UNUSED;
        }
    }

    /// A lower bound on the total number of responses needed, from 1 to 64:
    /// [`missing`](Requirement::missing) with no responses.
    pub fn minimum(&self) -> usize {
        self.missing(ReplicaSet::EMPTY)
    }

    /// A majority in every data centre, in the order of their first replicas.
    fn quorum_in_each(centres: &[u8]) -> Result<Requirement, Error> {
        let mut requirement = Requirement { sets: [UNUSED; Self::MAX_SETS], len: 0 };
        let mut rest = ReplicaSet::first(centres.len());
        while let Some(position) = rest.lowest() {
            let members = replicas_in(centres[position], centres);
            requirement.push(quorum_of(members))?;
            rest = rest.difference(members);
        }
        Ok(requirement)
    }

    fn push(&mut self, set: QuorumSet) -> Result<(), Error> {
        let (need, have) = (usize::from(set.need), set.members.len());
        if need == 0 || need > have {
            return Err(Error::InvalidSet { need, have });
        }
        *self.sets.get_mut(usize::from(self.len)).ok_or(Error::TooManySets)? = set;
        self.len += 1;
        Ok(())
    }
}

/// The replicas in one data centre.
fn replicas_in(centre: u8, centres: &[u8]) -> ReplicaSet {
    centres
        .iter()
        .enumerate()
        .filter(|&(_, &of)| of == centre)
        .map(|(position, _)| position)
        .collect()
}

fn quorum_of(members: ReplicaSet) -> QuorumSet {
    QuorumSet { members, need: narrow(majority(members.len())) }
}

/// The smallest size at which any two subsets of `n` intersect (Thomas, "A Majority Consensus
/// Approach to Concurrency Control", 1979).
const fn majority(n: usize) -> usize {
    n / 2 + 1
}

fn narrow(need: usize) -> u8 {
    assert!(
        need <= ReplicaSet::POSITIONS,
        "a set never needs more responses than there are positions"
    );
    need as u8
}
