//! Moves the ranges of a keyspace that has got its own replication out of the shared pool.

use kvorum_cluster::Catalog;
use kvorum_ring::PartitionId;

use crate::{Move, Survey};

/// The most such moves of one keyspace at a time.
const MAX_MOVES: usize = 4;

/// What remains to be done outside a keyspace's pool.
#[derive(Debug, PartialEq, Eq)]
pub enum Departure {
    /// Journals outside the pool still own ranges, or are getting one. These moves should start.
    Moving(Vec<Move>),
    /// They own none, but some have not confirmed that they have deleted their rows.
    Deleting,
    /// None of them has a row.
    Done,
}

impl Departure {
    /// Judges a survey of all journals that the keyspace has used.
    #[must_use]
    pub fn of(catalog: &Catalog, survey: &Survey) -> Self {
        let partition = |journal: u32| PartitionId(journal as u16);
        let is_outside = |journal: u32| !catalog.is_in_pool(survey.keyspace, partition(journal));
        let running: Vec<Move> = survey.moves().collect();
        let mut sources = survey.ranges.journals();
        sources.retain(|journal| is_outside(*journal));
        if !sources.is_empty() || running.iter().any(|running| is_outside(running.target)) {
            let mut moves = Vec::new();
            for source in sources {
                // Each journal has its own counterpart, so all boundaries and pins stay.
                let target = u32::from(catalog.in_pool(survey.keyspace, partition(source)).0);
                let is_engaged = running.iter().any(|other| {
                    [source, target].contains(&other.source)
                        || [source, target].contains(&other.target)
                });
                if !is_engaged
                    && survey.reports.contains_key(&source)
                    && running.len() + moves.len() < MAX_MOVES
                    && let Some(range) = survey.ranges_of(source).pop()
                {
                    moves.push(Move::new(range, source, target));
                }
            }
            return Self::Moving(moves);
        }
        // A journal deletes a range's rows only once it has heard that the range has left.
        let mut reports = survey.reports.iter().filter(|(journal, _)| is_outside(**journal));
        if survey.silent().chain(survey.outdated()).any(is_outside)
            || reports.any(|(_, report)| report.has_leftovers || report.keys > 0)
        {
            return Self::Deleting;
        }
        Self::Done
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kvorum_cluster::{DEFAULT_KEYSPACE, PoolId};
    use kvorum_journal::{RangeMap, RangeReport};
    use kvorum_ring::Partitions;

    use super::*;

    /// Judges two ranges of a keyspace whose pool has the partitions from 8. Journals 1 and 2 are
    /// in the shared pool, and only journal 1 is sure to have answered.
    fn departure(owners: [u32; 2], second: Option<RangeReport>) -> Departure {
        let pools = [(DEFAULT_KEYSPACE, PoolId(1), None)];
        let catalog = Catalog::default().with_pools(Partitions::new(8).ok(), pools).unwrap();
        let ranges = RangeMap::new(vec![(Bytes::new(), owners[0]), ("m".into(), owners[1])]);
        let mut survey = Survey::new(DEFAULT_KEYSPACE, DEFAULT_KEYSPACE, ranges.unwrap());
        survey.add(1, Some(RangeReport::default()));
        survey.add(2, second);
        Departure::of(&catalog, &survey)
    }

    #[test]
    fn each_range_moves_to_the_same_partition_of_the_pool() {
        let Departure::Moving(moves) = departure([1, 2], Some(RangeReport::default())) else {
            panic!("both ranges are outside the pool");
        };
        assert!(moves.iter().map(|planned| (planned.source, planned.target)).eq([(1, 9), (2, 10)]));
    }

    #[test]
    fn a_departure_ends_once_every_old_journal_has_confirmed_that_it_is_empty() {
        assert_eq!(departure([9, 10], None), Departure::Deleting);
        let mut report = RangeReport::default();
        report.has_leftovers = true;
        assert_eq!(departure([9, 10], Some(report)), Departure::Deleting);
        assert_eq!(departure([9, 10], Some(RangeReport::default())), Departure::Done);
    }
}
