//! Key distributions: choose the record that an operation accesses.

use serde::{Deserialize, Serialize};

use crate::workload::random::Random;

/// How records are chosen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Distribution {
    /// Every record is equally likely.
    Uniform,
    /// YCSB's scrambled Zipfian distribution, with constant 0.99.
    #[default]
    Zipfian,
    /// Zipfian by age: the newest records are the most popular.
    Latest,
}

/// A distribution with its precomputed parameters.
#[derive(Debug, Clone)]
pub(crate) enum Sampler {
    Uniform { records: u64 },
    Zipfian { records: u64, ranks: Ranks },
    Latest { ranks: Ranks },
}

impl Sampler {
    pub(crate) fn new(kind: Distribution, records: u64) -> Sampler {
        match kind {
            Distribution::Uniform => Sampler::Uniform { records },
            Distribution::Zipfian => Sampler::Zipfian { records, ranks: Ranks::new() },
            Distribution::Latest => Sampler::Latest { ranks: Ranks::new() },
        }
    }

    /// Draws a record number. `newest` is the current number of records.
    pub(crate) fn draw(&self, newest: u64, random: &mut Random) -> u64 {
        match self {
            Sampler::Uniform { records } => random.below(*records),
            Sampler::Zipfian { records, ranks } => loop {
                if let Some(record) = scatter(ranks.rank(random.unit()), *records) {
                    return record;
                }
            },
            Sampler::Latest { ranks } => loop {
                let rank = ranks.rank(random.unit());
                if rank < newest {
                    return newest - 1 - rank;
                }
            },
        }
    }
}

/// The Zipfian skew.
const THETA: f64 = 0.99;
/// YCSB draws from this many ranks regardless of the number of records, so the hottest record
/// always gets the same share.
const RANKS: f64 = 10_000_000_001.0;
/// The sum of 1 / i^0.99 for i from 1 to ten billion, as YCSB has it.
const ZETA: f64 = 26.469_028_201_783_02;

/// Ranks with probabilities in proportion to 1 / rank^0.99, in constant time (Gray et al., "Quickly
/// generating billion-record synthetic databases", 1994, section 3.2), as YCSB draws them.
#[derive(Debug, Clone)]
pub(crate) struct Ranks {
    eta: f64,
    alpha: f64,
}

impl Ranks {
    fn new() -> Ranks {
        let zeta_of_two = 1.0 + 0.5f64.powf(THETA);
        let eta = (1.0 - (2.0 / RANKS).powf(1.0 - THETA)) / (1.0 - zeta_of_two / ZETA);
        Ranks { eta, alpha: 1.0 / (1.0 - THETA) }
    }

    /// Maps a uniform number in `[0, 1)` to a zero-based rank.
    fn rank(&self, unit: f64) -> u64 {
        let scaled = unit * ZETA;
        if scaled < 1.0 {
            0
        } else if scaled < 1.0 + 0.5f64.powf(THETA) {
            1
        } else {
            (RANKS * (self.eta * unit - self.eta + 1.0).powf(self.alpha)) as u64
        }
    }
}

/// Maps a rank to a record, so that hot records are not adjacent. Uses the absolute value of the
/// signed 64-bit FNV-1a hash of the rank. Like YCSB, it allows one record too many; it returns
/// `None` for that one, and the caller draws again.
fn scatter(rank: u64, records: u64) -> Option<u64> {
    let hash = rank.to_le_bytes().iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    let record = hash.cast_signed().unsigned_abs() % (records + 1);
    (record < records).then_some(record)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRAWS: usize = 1_000_000;

    /// How often each record was drawn, most often first.
    fn drawn(records: u64) -> Vec<(usize, u64)> {
        let mut random = Random::new(7, 0);
        let distribution = Sampler::new(Distribution::Zipfian, records);
        let mut drawn: Vec<u64> =
            (0..DRAWS).map(|_| distribution.draw(records, &mut random)).collect();
        drawn.sort_unstable();
        let mut runs: Vec<(usize, u64)> =
            drawn.chunk_by(|a, b| a == b).map(|run| (run.len(), run[0])).collect();
        runs.sort_unstable_by(|a, b| b.cmp(a));
        runs
    }

    #[test]
    fn the_constant_is_the_zeta_of_ten_billion() {
        const EXACT: u64 = 1 << 20;
        let exact: f64 = (1..=EXACT).map(|i| (i as f64).powf(-THETA)).sum();
        // Approximate the tail with the Euler-Maclaurin formula.
        let (from, to) = (EXACT as f64, 1e10_f64);
        let integral = (to.powf(1.0 - THETA) - from.powf(1.0 - THETA)) / (1.0 - THETA);
        let zeta = exact + integral + (to.powf(-THETA) - from.powf(-THETA)) / 2.0;
        assert!((zeta - ZETA).abs() < 1e-6, "{zeta}");
    }

    /// The expected values are those of YCSB's own generator, with 1,000 records.
    #[test]
    fn ranks_and_records_match_ycsb() {
        let ranks = Ranks::new();
        for (unit, rank, record) in [
            (0.0, 0, Some(144)),
            (0.037, 0, Some(144)),
            (0.038, 1, Some(610)),
            (0.05, 1, Some(610)),
            (0.06, 2, Some(213)),
            (0.1, 6, Some(942)),
            (0.25, 296, Some(809)),
            (0.5, 134552, Some(367)),
            (0.2688, 475, None),
            (0.9, 1170869537, Some(991)),
        ] {
            assert_eq!(
                (ranks.rank(unit), scatter(ranks.rank(unit), 1000)),
                (rank, record),
                "{unit}"
            );
        }
    }

    #[test]
    fn the_hottest_record_gets_the_same_share_of_any_number_of_records() {
        for records in [1000, 100_000] {
            let drawn = drawn(records);
            // Other ranks that hash to the same record add little.
            let share = drawn[0].0 as f64 / DRAWS as f64;
            assert!(
                (1.0 / ZETA - 0.001..1.0 / ZETA + 0.002).contains(&share),
                "{records} records: {share}"
            );
            assert_eq!(Some(drawn[0].1), scatter(0, records));
            assert_eq!(Some(drawn[1].1), scatter(1, records));
            assert!(drawn.iter().all(|&(_, record)| record < records));
        }
    }

    #[test]
    fn the_newest_record_stays_the_hottest_after_inserts() {
        let (mut random, latest) = (Random::new(1, 0), Sampler::new(Distribution::Latest, 10));
        for newest in [10, 1000] {
            let mut times = vec![0; newest as usize];
            (0..10_000).for_each(|_| times[latest.draw(newest, &mut random) as usize] += 1);
            let hottest = times.iter().max();
            assert_eq!(times.last(), hottest, "{newest}");
        }
    }

    #[test]
    fn every_record_of_a_tiny_dataset_is_drawn() {
        let mut random = Random::new(1, 0);
        for kind in [Distribution::Uniform, Distribution::Zipfian, Distribution::Latest] {
            for records in 1..=4 {
                let distribution = Sampler::new(kind, records);
                let mut seen = vec![false; records as usize];
                (0..1000)
                    .for_each(|_| seen[distribution.draw(records, &mut random) as usize] = true);
                assert!(seen.iter().all(|&seen| seen), "{kind:?}, {records}");
            }
        }
    }
}
