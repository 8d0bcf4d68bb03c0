//! Generates keys and values from a key number and a version, so that every byte an engine returns
//! can be checked without a second copy of the data.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Length of a key in bytes.
pub(crate) const KEY: usize = 16;
/// The default length of a value in bytes.
pub(crate) const DEFAULT_VALUE: usize = 128;

/// The length of all values in this process.
static VALUE_BYTES: AtomicUsize = AtomicUsize::new(DEFAULT_VALUE);

pub(crate) type Key = [u8; KEY];
pub(crate) type Value = Vec<u8>;

/// Sets the length of the values. Call it before the first is made.
pub(crate) fn set_value_bytes(bytes: usize) {
    VALUE_BYTES.store(bytes, Ordering::Relaxed);
}

pub(crate) fn value_bytes() -> usize {
    VALUE_BYTES.load(Ordering::Relaxed)
}

/// The increment of splitmix64 (Steele et al., Fast Splittable Pseudorandom Number Generators,
/// 2014).
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// A bijection of 64-bit numbers whose outputs look random: the finalizer of splitmix64.
pub(crate) fn mix(mut number: u64) -> u64 {
    number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

/// The key of a number. Consecutive numbers are scattered over the key space. Keys are unique,
/// because their first half is a bijection of the number.
pub(crate) fn key(number: u64) -> Key {
    key_at(mix(number.wrapping_add(GOLDEN)))
}

/// The key whose first half is `place`, big-endian. Keys sort in the order of these prefixes.
pub(crate) fn key_at(place: u64) -> Key {
    let mut key = [0; KEY];
    key[..8].copy_from_slice(&place.to_be_bytes());
    key[8..].copy_from_slice(&mix(place ^ GOLDEN).to_be_bytes());
    key
}

/// The `(key prefix, number)` of each of `numbers`, in key order.
pub(crate) fn sorted(numbers: Range<u64>) -> Vec<(u64, u64)> {
    let mut places: Vec<(u64, u64)> =
        numbers.map(|number| (mix(number.wrapping_add(GOLDEN)), number)).collect();
    places.sort_unstable();
    places
}

/// A value: its version, then half random and half repeated bytes, so that it is partly
/// compressible.
pub(crate) fn value(number: u64, version: u32) -> Value {
    let mut value = vec![0; value_bytes()];
    let (head, rest) = value.split_at_mut(8);
    head[..4].copy_from_slice(&version.to_le_bytes());
    head[4..].copy_from_slice(&(number as u32).to_le_bytes());
    let (random, repeating) = rest.split_at_mut(value_bytes() / 2);
    let seed = mix(number ^ (u64::from(version) << 40));
    for (at, word) in random.chunks_exact_mut(8).enumerate() {
        word.copy_from_slice(
            &mix(seed.wrapping_add(GOLDEN.wrapping_mul(at as u64 + 1))).to_le_bytes(),
        );
    }
    repeating.fill(b'a' + (number % 26) as u8);
    value
}

/// The version stored in a value.
pub(crate) fn version_of(value: &[u8]) -> Option<u32> {
    value.first_chunk().map(|version| u32::from_le_bytes(*version))
}

/// Whether `bytes` is exactly the value for this number and version.
pub(crate) fn is_value(bytes: &[u8], number: u64, version: u32) -> bool {
    *bytes == *value(number, version)
}

/// A permutation of `0..count` that differs for each pass. A stride coprime to `count` reaches
/// every number.
pub(crate) fn in_pass(pass: u32, count: u64) -> impl Fn(u64) -> u64 {
    let common = |mut a: u64, mut b: u64| {
        while b > 0 {
            (a, b) = (b, a % b);
        }
        a
    };
    let wanted = mix(u64::from(pass).wrapping_mul(GOLDEN)) % count.max(1);
    let stride = (wanted.max(1)..).find(|stride| common(*stride, count) == 1).unwrap_or(1);
    move |place| {
        ((u128::from(place) * u128::from(stride) + u128::from(pass)) % u128::from(count)) as u64
    }
}

/// A deterministic PRNG.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(mix(seed.wrapping_add(1)))
    }

    /// A uniform number below `limit`, with negligible bias.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(GOLDEN);
        ((u128::from(mix(self.0)) * u128::from(limit)) >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const VALUE: usize = DEFAULT_VALUE;

    #[test]
    fn no_two_numbers_share_a_key() {
        // Each step of the finalizer is invertible, so it is a bijection. Check the inverse on
        // numbers of all sizes.
        let undo_shift = |number: u64, by: u32| {
            let mut known = number;
            for _ in 0..64 / by {
                known = number ^ (known >> by);
            }
            known
        };
        let inverse = |odd: u64| {
            (0..6).fold(odd, |x, _| x.wrapping_mul(2_u64.wrapping_sub(odd.wrapping_mul(x))))
        };
        for number in (0..100_000).chain((0..64).map(|bit| 1 << bit)).chain([u64::MAX]) {
            let mut back = undo_shift(mix(number), 31).wrapping_mul(inverse(0x94d0_49bb_1331_11eb));
            back = undo_shift(back, 27).wrapping_mul(inverse(0xbf58_476d_1ce4_e5b9));
            assert_eq!(undo_shift(back, 30), number);
        }
        let keys: HashSet<Key> = (0..100_000).map(key).collect();
        assert_eq!(keys.len(), 100_000);
    }

    #[test]
    fn keys_sort_by_their_prefix() {
        let sorted = sorted(0..1000);
        assert!(sorted.windows(2).all(|two| key(two[0].1) < key(two[1].1)));
        assert!(sorted.iter().all(|(place, number)| key(*number) == key_at(*place)));
        assert_eq!(sorted.iter().map(|(_, number)| number).collect::<HashSet<_>>().len(), 1000);
    }

    #[test]
    fn any_changed_byte_is_detected() {
        let good = value(7, 3);
        assert!(is_value(&good, 7, 3));
        for at in 0..VALUE {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(!is_value(&bad, 7, 3), "byte {at}");
        }
        assert!(!is_value(&good[..VALUE - 1], 7, 3) && !is_value(&[], 7, 3));
        assert!(
            !is_value(&good, 8, 3) && !is_value(&good, 7, 4) && !is_value(&value(7 + 26, 3), 7, 3)
        );
        assert_eq!((version_of(&good), version_of(&good[..3])), (Some(3), None));
    }

    #[test]
    fn half_of_a_value_repeats_itself() {
        let value = value(1, 0);
        let repeating = value.iter().rev().take_while(|byte| **byte == value[VALUE - 1]).count();
        assert!((VALUE / 2 - 8..=VALUE / 2).contains(&repeating), "{repeating}");
    }

    #[test]
    fn each_pass_is_a_different_permutation() {
        for count in [1, 2, 3, 10, 1000, 1024, 250_000] {
            let passes: Vec<Vec<u64>> =
                (0..3).map(|pass| (0..count).map(in_pass(pass, count)).collect()).collect();
            for pass in &passes {
                assert_eq!(pass.iter().collect::<HashSet<_>>().len() as u64, count);
                assert!(pass.iter().all(|number| *number < count));
            }
            assert!(count < 10 || passes[0] != passes[1] && passes[1] != passes[2], "{count}");
        }
    }

    #[test]
    fn random_numbers_stay_below_their_limit_and_reach_all_of_it() {
        let mut random = Random::new(1);
        let seen: HashSet<u64> = (0..1000).map(|_| random.below(10)).collect();
        assert_eq!(seen, (0..10).collect());
    }
}
