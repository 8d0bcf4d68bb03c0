//! Counts the records whose key an earlier record had, in bounded memory.
//!
//! It remembers the hashes of all keys up to a limit. Beyond that, it remembers the latest keys,
//! and a sample of the others that halves whenever it is full. Whether a key is in the sample
//! depends only on its hash, so a repeat in a sample of one in N keys stands for N repeats.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The size of the sample, whose table takes 18 MiB.
const MAX_SAMPLED: usize = 1_000_000;
/// The number of slots for the latest keys.
const RECENT_SLOTS: usize = 1 << 16;

pub(super) struct Repeats {
    /// The hashes that have at least `level` leading zeros.
    sample: HashSet<u64>,
    max_sampled: usize,
    level: u32,
    /// The latest hash for each value of the lowest bits. Tables are often sorted, so this finds
    /// repeats that are too rare for the sample.
    recent: Vec<u64>,
    count: u64,
}

impl Default for Repeats {
    fn default() -> Repeats {
        Repeats {
            sample: HashSet::new(),
            max_sampled: MAX_SAMPLED,
            level: 0,
            recent: vec![0; RECENT_SLOTS],
            count: 0,
        }
    }
}

impl Repeats {
    /// Adds a key, and returns whether it is known to have been added before.
    pub(super) fn add(&mut self, key: &[u8]) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        if std::mem::replace(&mut self.recent[hash as usize % RECENT_SLOTS], hash) == hash {
            self.count += 1;
            return true;
        }
        if hash.leading_zeros() < self.level {
            return false;
        }
        if !self.sample.insert(hash) {
            self.count += 1 << self.level;
            return true;
        }
        if self.sample.len() > self.max_sampled {
            self.level += 1;
            let sample = std::mem::take(&mut self.sample).into_iter();
            self.sample = sample.filter(|hash| hash.leading_zeros() >= self.level).collect();
        }
        false
    }

    /// The number of repeats so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Whether there were too many keys to remember all.
    pub(super) fn is_estimate(&self) -> bool {
        self.level > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_all(repeats: &mut Repeats, keys: impl Iterator<Item = u32>) -> usize {
        keys.filter(|key| repeats.add(&key.to_be_bytes())).count()
    }

    #[test]
    fn the_count_is_exact_while_all_keys_fit() {
        let mut repeats = Repeats::default();
        assert_eq!(add_all(&mut repeats, 0..50_000), 0);
        assert_eq!(add_all(&mut repeats, 40_000..60_000), 10_000);
        assert_eq!((repeats.count(), repeats.is_estimate()), (10_000, false));
    }

    #[test]
    fn more_keys_give_an_estimate_in_bounded_memory() {
        let mut repeats = Repeats { max_sampled: 2000, ..Repeats::default() };
        assert_eq!(add_all(&mut repeats, 0..150_000), 0);
        assert!(repeats.is_estimate() && repeats.sample.len() <= 2000);
        assert_eq!(add_all(&mut repeats, [150_000, 150_000].into_iter()), 1);
        add_all(&mut repeats, 0..100_000);
        assert!((85_000..115_000).contains(&repeats.count()), "{}", repeats.count());
    }
}
