//! Divides the ring into slices, in which the backup's keys can be joined with the target's.
//!
//! Keys are sorted only within a partition, and the two sides may have different numbers of
//! partitions. Both numbers are powers of two, so a partition of the coarser side covers whole
//! partitions of the finer side. A slice joins it with several of those, merged by key. If it
//! covers more than fit in memory, it is read once for each such group, and filtered.
//! To be joined, both sides must have the same kind of placement.

use std::ops::Range;

use kvorum_ring::{Partitions, Placement};

/// Limits on the open partitions of all concurrent slices. One of the backup holds 1.25 MiB for
/// each of its runs, or 2.25 MiB with the largest values, and one of the target a page of 256 KiB.
const OPEN_SOURCES: u32 = 8;
const OPEN_RUNS: u32 = 32;
const OPEN_TARGETS: u32 = 32;

#[derive(Debug, Clone, Copy)]
pub(super) struct Slices {
    source: Partitions,
    target: Partitions,
    /// The number of fine partitions in a slice.
    width: u32,
    open_sources: u32,
    pub(super) reads_target: bool,
}

#[derive(Debug)]
pub(super) struct Slice {
    pub(super) sources: Range<u32>,
    pub(super) targets: Range<u32>,
    /// The slice's fine partitions, if they are only a part of its coarse one.
    part: Option<(Partitions, Range<u32>)>,
}

impl Slices {
    /// `runs` is the most that a partition of the backup has.
    pub(super) fn joined(source: Partitions, target: Partitions, runs: usize) -> Slices {
        let open_sources = open_sources(runs);
        let sources = (source.count() / target.count()).min(open_sources);
        let targets = (target.count() / source.count()).min(OPEN_TARGETS);
        Slices { source, target, width: sources.max(targets), open_sources, reads_target: true }
    }

    /// For a target that is known to be empty: one slice for each partition of the backup.
    pub(super) fn source_only(source: Partitions, target: Partitions, runs: usize) -> Slices {
        let target = if target.count() < source.count() { target } else { source };
        Slices { source, target, width: 1, open_sources: open_sources(runs), reads_target: false }
    }

    pub(super) fn count(&self) -> u32 {
        self.source.count().max(self.target.count()) / self.width
    }

    /// The number of slices to work on at a time.
    pub(super) fn concurrency(&self) -> u32 {
        let Slice { sources, targets, .. } = self.get(0);
        let by_targets = OPEN_TARGETS / (targets.len() as u32).max(1);
        (self.open_sources / sources.len() as u32).min(by_targets).min(self.count())
    }

    /// Consecutive slices are in different partitions of the target, to spread the writes.
    pub(super) fn get(&self, index: u32) -> Slice {
        let is_source_fine = self.source.count() >= self.target.count();
        let (fine, coarse) =
            if is_source_fine { (self.source, self.target) } else { (self.target, self.source) };
        let ratio = fine.count() / coarse.count();
        let outer = index % coarse.count();
        let first = outer * ratio + index / coarse.count() * self.width;
        let (many, one) = (first..first + self.width, outer..outer + 1);
        let part = (self.reads_target && self.width < ratio).then(|| (fine, many.clone()));
        let (sources, targets) = if is_source_fine { (many, one) } else { (one, many) };
        Slice { sources, targets: if self.reads_target { targets } else { 0..0 }, part }
    }
}

impl Slice {
    /// Whether a key from one of the slice's partitions belongs to the slice.
    pub(super) fn contains(&self, placement: Placement, key: &[u8]) -> bool {
        self.part.as_ref().is_none_or(|(fine, range)| {
            range.contains(&placement.partition_of(*fine, key).0.into())
        })
    }
}

/// A power of two, so that slices divide a partition evenly.
fn open_sources(runs: usize) -> u32 {
    let fitting = OPEN_RUNS as usize / runs.next_power_of_two();
    (fitting as u32).clamp(1, OPEN_SOURCES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_in_one_slice_which_reads_it_from_both_sides() {
        let counts = [1, 2, 8, 16, 256].map(|count| Partitions::new(count).unwrap());
        let pairs = counts.iter().flat_map(|a| counts.map(|b| (*a, b)));
        for ((source, target), runs) in pairs.flat_map(|it| [0, 1, 5, 8].map(|runs| (it, runs))) {
            let joined = Slices::joined(source, target, runs);
            let source_only = Slices::source_only(source, target, runs);
            let all = |slices: Slices| (0..slices.count()).map(move |index| slices.get(index));
            for slices in [joined, source_only] {
                let open = |side: Range<u32>| side.len() as u32 * slices.concurrency();
                assert!((1..=OPEN_SOURCES).contains(&open(slices.get(0).sources)));
                assert!(open(slices.get(0).sources) * runs as u32 <= OPEN_RUNS);
                assert!(open(slices.get(0).targets) <= OPEN_TARGETS);
            }
            for number in 0..40 {
                let key = format!("key-{number}").into_bytes();
                let placement = [Placement::Key, Placement::Tag][number % 2];
                let of = |side: Partitions| u32::from(placement.partition_of(side, &key).0);
                let sides = |slice: Slice| {
                    let sides =
                        (slice.sources.contains(&of(source)), slice.targets.contains(&of(target)));
                    ((sides.0 || sides.1) && slice.contains(placement, &key)).then_some(sides)
                };
                let found = |slices| all(slices).filter_map(sides).collect::<Vec<_>>();
                assert_eq!(found(joined), [(true, true)]);
                assert_eq!(found(source_only), [(true, false)]);
            }
        }
    }
}
