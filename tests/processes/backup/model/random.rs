//! The random choices of a history, from one seed.

use crate::backup::harness::noise;

/// The prefixes of the keys. One is a prefix of another.
const PREFIXES: [&str; 3] = ["a", "a:", "b:"];
const KEYS_PER_PREFIX: usize = 60;

pub(crate) struct Random(fastrand::Rng);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    pub(crate) fn number(&mut self) -> u64 {
        self.0.u64(..)
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0.usize(..bound)
    }

    pub(crate) fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub(super) fn prefix(&mut self) -> &'static str {
        self.pick(&PREFIXES)
    }

    /// A key. A few are chosen often, and some are not UTF-8.
    pub(super) fn key(&mut self) -> Vec<u8> {
        let bound = self.pick(&[3, KEYS_PER_PREFIX, KEYS_PER_PREFIX]);
        let number = self.below(bound);
        let suffix: &[u8] = if number % 10 == 2 { b"\0\xff" } else { b"" };
        [self.prefix().as_bytes(), number.to_string().as_bytes(), suffix].concat()
    }

    /// A value. Some are empty, and some recur, so that a write may change nothing but the dot.
    pub(super) fn value(&mut self) -> Vec<u8> {
        match self.below(12) {
            0 => Vec::new(),
            1 | 2 => b"again".to_vec(),
            3 => noise(self.number(), 2000),
            _ => noise(self.number(), 1 + self.below(60)),
        }
    }
}
