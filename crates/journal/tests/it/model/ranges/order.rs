//! Checks a finished history. Each increment makes a new value, so the reads fix the order.

use std::collections::BTreeMap;

use kvorum_journal::Cursor;

use super::super::{Verdict, check};
use super::operation::{Observed, RANGES};

/// A transaction, with the steps at which its client has begun it and has got the reply.
pub(super) struct Finished {
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) observed: Observed,
}

/// The journal and the place of each increment, by its writer.
pub(super) type Places = BTreeMap<u64, Vec<(u32, Cursor)>>;

/// Runs them one after another, and returns the final counters.
pub(super) fn serialize(history: &[Finished]) -> Result<Vec<u64>, &'static str> {
    let mut counters = vec![0; RANGES as usize];
    let mut rest: Vec<_> = history.iter().collect();
    while let Some(first_end) = rest.iter().map(|finished| finished.ended).min() {
        let may_be_next = |index: &usize| {
            let Finished { began, observed, .. } = rest[*index];
            let is_current = |(range, value): (&u32, &u64)| counters[*range as usize] == *value;
            let has_other_reader = |range: &u32| {
                let others = rest.iter().enumerate().filter(|(other, _)| other != index);
                let mut reads = others.filter_map(|(_, other)| other.observed.reads.get(range));
                reads.any(|value| *value == counters[*range as usize])
            };
            *began <= first_end
                && observed.reads.iter().all(is_current)
                && !observed.increments.iter().any(has_other_reader)
        };
        let next = (0..rest.len()).find(may_be_next).ok_or("no order explains the reads")?;
        for range in &rest.swap_remove(next).observed.increments {
            counters[*range as usize] += 1;
        }
    }
    Ok(counters)
}

pub(super) fn check_cuts(history: &[Finished], places: &Places) -> Verdict {
    let cuts = history.iter().map(|finished| &finished.observed.cut);
    for cut in cuts.filter(|cut| !cut.is_empty()) {
        for increments in places.values() {
            let before = increments.iter().filter(|(journal, place)| *place <= cut[journal]);
            check([0, increments.len()].contains(&before.count()), "a cut divides a transaction")?;
        }
    }
    Ok(())
}
