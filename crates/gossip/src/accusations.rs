//! An index of the suspicions in all members' records, by target. `judgement.rs` derives verdicts
//! from it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::member::Incarnation;
use crate::record::Suspicion;
use crate::watch::SLACK;

/// One member's suspicion of another.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Accusation<I> {
    pub(crate) witness: I,
    pub(crate) incarnation: Incarnation,
    pub(crate) heartbeat: u64,
}

impl<I> Accusation<I> {
    /// Whether the suspicion is about this incarnation and is not refuted by this heartbeat.
    pub(crate) fn holds(&self, incarnation: Incarnation, heartbeat: u64) -> bool {
        self.incarnation == incarnation && heartbeat <= self.heartbeat.saturating_add(SLACK)
    }
}

/// All accusations, keyed by the suspected member.
#[derive(Clone, Debug)]
pub(crate) struct Accusations<I> {
    against: BTreeMap<I, Vec<Accusation<I>>>,
}

impl<I: Ord + Clone> Accusations<I> {
    pub(crate) fn new() -> Self {
        Self { against: BTreeMap::new() }
    }

    /// Replaces the previous suspicions of `witness` with its current ones. Returns whether they
    /// differ.
    pub(crate) fn replace<'a>(
        &mut self,
        witness: &I,
        before: impl Iterator<Item = &'a Suspicion<I>>,
        after: impl Iterator<Item = &'a Suspicion<I>>,
    ) -> bool
    where
        I: 'a,
    {
        let (before, after): (Vec<_>, Vec<_>) = (before.collect(), after.collect());
        if before == after {
            return false;
        }
        for suspicion in before {
            if let Some(accusations) = self.against.get_mut(&suspicion.target) {
                accusations.retain(|accusation| accusation.witness != *witness);
                if accusations.is_empty() {
                    self.against.remove(&suspicion.target);
                }
            }
        }
        for Suspicion { target, incarnation, heartbeat } in after {
            let accusations = self.against.entry(target.clone()).or_default();
            // A witness counts once per target, even if its record has duplicates. Keep the latest
            // incarnation and heartbeat.
            let accusation = Accusation {
                witness: witness.clone(),
                incarnation: *incarnation,
                heartbeat: *heartbeat,
            };
            match accusations.iter_mut().find(|it| it.witness == *witness) {
                Some(held) if (held.incarnation, held.heartbeat) < (*incarnation, *heartbeat) => {
                    *held = accusation;
                }
                Some(_) => {}
                None => accusations.push(accusation),
            }
        }
        true
    }

    pub(crate) fn against(&self, target: &I) -> &[Accusation<I>] {
        self.against.get(target).map_or(&[], Vec::as_slice)
    }

    /// Iterates over all suspected members.
    pub(crate) fn targets(&self) -> impl ExactSizeIterator<Item = (&I, &[Accusation<I>])> {
        self.against.iter().map(|(target, accusations)| (target, accusations.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec;

    fn suspicion(target: char, incarnation: u64, heartbeat: u64) -> Suspicion<char> {
        Suspicion { target, incarnation: Incarnation(incarnation), heartbeat }
    }

    #[test]
    fn a_witness_counts_once_per_target() {
        let mut accusations = Accusations::new();
        let published = [
            suspicion('x', 1, 9),
            suspicion('x', 2, 3),
            suspicion('x', 2, 1),
            suspicion('y', 1, 1),
        ];
        assert!(accusations.replace(&'a', [].iter(), published.iter()));
        let latest = Accusation { witness: 'a', incarnation: Incarnation(2), heartbeat: 3 };
        assert!(accusations.against(&'x').iter().eq([&latest]));
        assert!(!accusations.replace(&'a', published.iter(), published.iter()));
        let other = [suspicion('x', 2, 4)];
        assert!(accusations.replace(&'b', [].iter(), other.iter()));
        assert_eq!(
            accusations.targets().map(|(target, it)| (*target, it.len())).collect::<vec::Vec<_>>(),
            [('x', 2), ('y', 1)]
        );
        assert!(accusations.replace(&'a', published.iter(), [].iter()));
        assert_eq!(accusations.against(&'x').len(), 1);
        assert!(accusations.against(&'y').is_empty());
    }

    #[test]
    fn a_much_higher_heartbeat_refutes_an_accusation() {
        let accusation = Accusation { witness: 'a', incarnation: Incarnation(2), heartbeat: 10 };
        assert!(accusation.holds(Incarnation(2), 10) && accusation.holds(Incarnation(2), 14));
        assert!(!accusation.holds(Incarnation(2), 15));
        assert!(!accusation.holds(Incarnation(1), 10) && !accusation.holds(Incarnation(3), 10));
        let forgotten = Accusation { heartbeat: u64::MAX, ..accusation };
        assert!(forgotten.holds(Incarnation(2), u64::MAX));
    }
}
