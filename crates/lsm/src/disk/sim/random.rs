//! A small seeded PRNG, which makes the simulated disk reproducible.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// A SplitMix64 generator (Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators",
/// OOPSLA 2014).
#[derive(Clone, Debug)]
pub(crate) struct Random(SplitMix64);

impl Random {
    /// Creates an independent stream of `seed` for one purpose.
    pub(crate) fn new(seed: u64, purpose: u64) -> Self {
        let base = seed ^ purpose.wrapping_add(1).wrapping_mul(0xd6e8_feb8_6659_fd93);
        Self(SplitMix64::seed_from_u64(SplitMix64::seed_from_u64(base).next_u64()))
    }

    /// Returns a uniformly distributed number.
    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, which must not be zero. The bias is negligible for
    /// simulation.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the bound must be positive");
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns an index below `len`.
    pub(crate) fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Flips a fair coin.
    pub(crate) fn coin(&mut self) -> bool {
        self.next() >> 63 == 0
    }
}

/// How much unsynced state survives a crash. "None" and "all" are separate cases, because deciding
/// many parts independently would almost never produce either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survival {
    Nothing,
    Everything,
    Some,
}

impl Survival {
    pub(super) fn draw(random: &mut Random) -> Self {
        match random.below(4) {
            0 => Self::Nothing,
            1 => Self::Everything,
            _ => Self::Some,
        }
    }

    /// Decides whether one part survives.
    pub(super) fn survives(self, random: &mut Random) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Some => random.coin(),
        }
    }

    /// Picks the state that survives: 0 is the durable one, and `last` is the current one.
    pub(super) fn pick(self, last: usize, random: &mut Random) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Everything => last,
            Self::Some => random.index(last + 1),
        }
    }
}
