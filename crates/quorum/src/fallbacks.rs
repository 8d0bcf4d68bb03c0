//! `Fallbacks`: the replica slots of an operation that are served by fallback nodes.
//!
//! This module tracks the remaining fallbacks and the state of each request, and chooses the slots
//! for the next ones. The write or read decides when a fallback is needed, and the caller selects
//! the node.

use crate::{Effect, Input, ReplicaSet, Requirement};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fallbacks {
    /// Number of fallbacks still available. A failed one stays consumed, since the caller has
    /// already tried all its candidates.
    pub(crate) left: usize,
    /// The slots for which a fallback was requested. The two sets below are disjoint subsets of it.
    pub(crate) asked: ReplicaSet,
    pub(crate) done: ReplicaSet,
    rejected: ReplicaSet,
}

impl Fallbacks {
    pub(crate) fn new(left: usize) -> Fallbacks {
        Fallbacks {
            left,
            asked: ReplicaSet::EMPTY,
            done: ReplicaSet::EMPTY,
            rejected: ReplicaSet::EMPTY,
        }
    }

    /// Records a fallback's result.
    pub(crate) fn note(&mut self, input: Input) {
        match input {
            Input::StoodIn { replica } if self.asked.contains(replica) => {
                self.done.insert(replica);
                self.rejected.remove(replica);
            }
            Input::NoStandIn { replica } if self.pending().contains(replica) => {
                self.rejected.insert(replica);
            }
            Input::Answer { .. }
            | Input::Error { .. }
            | Input::StoodIn { .. }
            | Input::NoStandIn { .. } => {}
        }
    }

    /// The slots with an outstanding fallback request.
    pub(crate) fn pending(&self) -> ReplicaSet {
        self.asked.difference(self.done).difference(self.rejected)
    }

    /// Requests a fallback for each of these slots.
    pub(crate) fn ask(&mut self, slots: ReplicaSet, out: &mut impl Extend<Effect>) {
        assert!(
            slots.len() <= self.left,
            "an operation requests no more fallbacks than are available"
        );
        assert!(slots.intersection(self.asked).is_empty(), "a slot gets at most one fallback");
        self.left -= slots.len();
        self.asked = self.asked.union(slots);
        out.extend(slots.iter().map(|replica| Effect::StandIn { replica }));
    }

    /// Chooses up to `max` slots that meet the requirement together with `succeeded`, using as few
    /// as possible. Stops early if more slots would not help, leaving the requirement unmet.
    ///
    /// The choice is greedy: first the slot in the most unmet sets, then one in `better`, then the
    /// lowest position. This is optimal for one set, for disjoint sets, and for any two sets, since
    /// a slot in both is never worse than a slot in one. For three or more overlapping sets it may
    /// not be (the set cover problem).
    pub(crate) fn choose(
        &self,
        requirement: &Requirement,
        succeeded: ReplicaSet,
        better: ReplicaSet,
        others: ReplicaSet,
        max: usize,
    ) -> ReplicaSet {
        let mut chosen = ReplicaSet::EMPTY;
        let candidates = better.union(others).difference(self.asked).difference(succeeded);
        while chosen.len() < max.min(self.left) {
            let left = candidates.difference(chosen);
            let serves = |slot: usize| {
                let sets = requirement.sets().iter();
                sets.filter(|set| {
                    set.members.contains(slot) && !set.is_met(succeeded.union(chosen))
                })
                .count()
            };
            // The largest wins, so the lowest position has to rank highest.
            let rank =
                |&slot: &usize| (serves(slot), better.contains(slot), core::cmp::Reverse(slot));
            let Some(best) = left.iter().max_by_key(rank).filter(|&slot| serves(slot) > 0) else {
                break;
            };
            chosen.insert(best);
        }
        chosen
    }
}
