//! Random number streams derived from one 64-bit seed. Each purpose has its own stream, so extra
//! draws for one do not affect the others.

use core::time::Duration;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// A SplitMix64 generator (Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators",
/// OOPSLA 2014).
#[derive(Clone, Debug)]
pub(crate) struct Random(SplitMix64);

/// The purpose of a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// The run's configuration: sizes, consistency levels and clock skews.
    Shape,
    /// Ids, and the seeds of the state machines.
    Identity,
    /// Message delays and losses.
    Network,
    /// Disk latencies and the outcomes of state file saves.
    Disk,
    /// Client operations.
    Client,
    /// The fault schedule.
    Fault,
    /// The store contents that survive crashes and failures.
    Store,
    /// Write ids, and the nodes that retries go to.
    Names,
    /// The configuration of a garbage collection scenario.
    GcShape,
    /// The fault schedule of such a scenario.
    GcFault,
    /// The effects of those faults on individual messages.
    GcNetwork,
    /// The scenario that a seed chooses for a strong keyspace.
    StrongScenario,
    /// The configuration of a run on a strong keyspace.
    StrongShape,
    /// Its operations.
    StrongWorkload,
    /// Its truncations and layout changes.
    StrongOperator,
    /// The schedule of gray faults.
    GrayFault,
    /// The times of a rolling upgrade.
    Upgrade,
    /// How the clients of a strong keyspace behave.
    StrongHabits,
    /// How long shards collect batches.
    Batches,
    /// The settings of repair, the ids of openings, and which stops are clean.
    Repair,
    /// The configuration of a run on a keyspace with a placement.
    PlacementShape,
    /// Its placements, conversions and their faults.
    Placement,
    /// The settings of journals.
    JournalShape,
    /// Transfers, watches and backups.
    Bank,
    /// Redis commands, and their leaders' seeds.
    Redis,
    /// The scenario that a seed chooses for placement `range`.
    RangeScenario,
    /// Its boundaries and journals.
    RangeShape,
    /// Which requests are marked as bulk work.
    Bulk,
    /// The configuration of a run with pools.
    PoolShape,
    /// Its changes of replicas, and its other keyspaces.
    Pools,
}

impl Random {
    /// The stream of a run for one purpose.
    pub(crate) fn stream(seed: u64, purpose: Purpose) -> Self {
        let base = seed ^ (purpose as u64 + 1).wrapping_mul(0xd6e8_feb8_6659_fd93);
        Self(SplitMix64::seed_from_u64(SplitMix64::seed_from_u64(base).next_u64()))
    }

    /// Returns a uniformly distributed number.
    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number in `0..bound`, with negligible bias. `bound` must be positive.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "bound must be positive");
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns an index in `0..len`.
    pub(crate) fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns `true` with a probability of `chance` in 1,000.
    pub(crate) fn permille(&mut self, chance: u16) -> bool {
        self.below(1000) < u64::from(chance)
    }

    /// Picks an item by weight. Returns `None` if all weights are zero.
    pub(crate) fn weighted<T: Copy>(&mut self, things: &[(T, u16)]) -> Option<T> {
        let total: u64 = things.iter().map(|(_, weight)| u64::from(*weight)).sum();
        if total == 0 {
            return None;
        }
        let mut ticket = self.below(total);
        for (thing, weight) in things {
            match ticket.checked_sub(u64::from(*weight)) {
                Some(rest) => ticket = rest,
                None => return Some(*thing),
            }
        }
        unreachable!("the ticket is below the sum of the weights")
    }

    /// Returns a duration of `least..=most` microseconds.
    pub(crate) fn micros(&mut self, min: u64, max: u64) -> Duration {
        Duration::from_micros(min + self.below(max - min + 1))
    }

    /// Returns a duration of `least..=most` milliseconds, with microsecond resolution to keep ties
    /// rare.
    pub(crate) fn millis(&mut self, min: u64, max: u64) -> Duration {
        self.micros(min * 1000, max * 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generator_is_splitmix64() {
        let mut random = Random(SplitMix64::seed_from_u64(1_234_567));
        assert_eq!(
            [random.next(), random.next(), random.next()],
            [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423]
        );
    }

    #[test]
    fn streams_of_one_seed_differ_and_repeat() {
        let first = |purpose| Random::stream(7, purpose).next();
        assert_ne!(first(Purpose::Network), first(Purpose::Disk));
        assert_eq!(first(Purpose::Network), first(Purpose::Network));
        assert_ne!(first(Purpose::Network), Random::stream(8, Purpose::Network).next());
    }

    #[test]
    fn random_values_are_within_their_bounds() {
        let mut random = Random::stream(1, Purpose::Client);
        let drawn: Vec<u64> = (0..1000).map(|_| random.below(3)).collect();
        assert!(
            (0..3).all(|number| drawn.contains(&number)) && drawn.iter().all(|number| *number < 3)
        );
        assert!(
            (0..1000).all(|_| (2..=4).contains(&random.millis(2, 4).as_micros().div_ceil(1000)))
        );
        assert!((0..1000).all(|_| random.permille(1000) && !random.permille(0)));
        let drawn: Vec<char> =
            (0..1000).filter_map(|_| random.weighted(&[('a', 1), ('b', 0), ('c', 9)])).collect();
        let count = |wanted| drawn.iter().filter(|thing| **thing == wanted).count();
        assert!(drawn.len() == 1000 && count('b') == 0 && (50..200).contains(&count('a')));
        assert_eq!(random.weighted(&[('a', 0)]), None);
    }
}
