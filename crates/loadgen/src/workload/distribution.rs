//! Key distributions: choose the record that an operation accesses.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

use super::random::Random;
use super::zipf::{Ranks, Skew, Zeta};

/// YCSB's scrambled distribution draws from this many ranks regardless of the number of records,
/// so the hottest record always gets the same share.
const RANKS: u64 = 10_000_000_001;
/// The sum of 1 / i^0.99 for i from 1 to ten billion, as YCSB has it.
const ZETA: f64 = 26.469_028_201_783_02;

/// How records are chosen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Distribution {
    /// Every record is equally likely.
    Uniform,
    /// YCSB's scrambled Zipfian distribution.
    #[default]
    Zipfian,
    /// Zipfian by age: the newest records are the most popular.
    Latest,
    /// One record after another. It starts at a random one, and wraps around.
    Sequential,
}

impl Distribution {
    pub(crate) fn has_skew(self) -> bool {
        matches!(self, Distribution::Zipfian | Distribution::Latest)
    }
}

/// A distribution with its precomputed parameters.
#[derive(Debug)]
pub(super) enum Sampler {
    Uniform { records: u64 },
    Zipfian { records: u64, ranks: Ranks },
    Latest { zeta: Zeta },
    Sequential { records: u64, next: AtomicU64 },
}

impl Sampler {
    pub(super) fn new(
        kind: Distribution,
        skew: Skew,
        records: u64,
        random: &mut Random,
    ) -> Sampler {
        match kind {
            Distribution::Uniform => Sampler::Uniform { records },
            Distribution::Zipfian => Sampler::Zipfian { records, ranks: scrambled_ranks(skew) },
            Distribution::Latest => Sampler::Latest { zeta: Zeta::new(skew) },
            Distribution::Sequential => {
                Sampler::Sequential { records, next: AtomicU64::new(random.below(records)) }
            }
        }
    }

    /// Draws a position in the order of insertion. `existing` is the current number of records.
    pub(super) fn draw(&self, existing: u64, random: &mut Random) -> u64 {
        match self {
            Sampler::Uniform { records } => random.below(*records),
            Sampler::Zipfian { records, ranks } => loop {
                if let Some(record) = scatter(ranks.rank(random.unit()), *records) {
                    return record;
                }
            },
            Sampler::Latest { zeta } => existing - 1 - zeta.ranks(existing).rank(random.unit()),
            Sampler::Sequential { records, next } => next.fetch_add(1, Ordering::Relaxed) % records,
        }
    }
}

fn scrambled_ranks(skew: Skew) -> Ranks {
    let zeta = Zeta::new(skew);
    if skew == Skew::default() { zeta.ranks_with_sum(RANKS, ZETA) } else { zeta.ranks(RANKS) }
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
mod tests;
