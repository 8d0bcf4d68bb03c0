//! Blocked Bloom filters. All bits of a key are in one cache line, so a lookup costs at most one
//! cache miss (Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters",
//! 2007). Filters operate on key hashes.

use std::sync::OnceLock;

use super::corruption::{Checked, Corruption};
use super::hash;
use super::prefetch::prefetch;

/// Number of bits in a cache line.
const LINE: usize = 512;
/// More probes than this do not help at any filter size.
const MAX_PROBES: u32 = 16;
/// Length of the header, which holds the number of probes.
const HEADER: usize = 1;

/// A cache line of bits.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Line([u64; LINE / 64]);

/// A Bloom filter: a set of keys with rare false positives.
pub(super) struct Filter {
    probes: u32,
    lines: Box<[Line]>,
}

impl Filter {
    /// Builds a filter from key hashes, with about `bits_per_key` bits for each.
    pub(super) fn build(hashes: &[u64], bits_per_key: u8) -> Self {
        let lines = (hashes.len() * usize::from(bits_per_key)).div_ceil(LINE).max(1);
        // The search takes longer than filling a small filter does.
        static BEST_PROBES: [OnceLock<u32>; 256] = [const { OnceLock::new() }; 256];
        let best = &BEST_PROBES[usize::from(bits_per_key)];
        let mut filter = Self {
            probes: *best.get_or_init(|| best_probes(f64::from(bits_per_key))),
            lines: vec![Line([0; LINE / 64]); lines].into_boxed_slice(),
        };
        for hash in hashes {
            let line = filter.line(*hash);
            for bit in probes(*hash, filter.probes) {
                filter.lines[line].0[bit / 64] |= 1 << (bit % 64);
            }
        }
        filter
    }

    /// Returns whether a key may be in the set. There are no false negatives.
    #[inline]
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        let line = &self.lines[self.line(hash)].0;
        // About half of the bits are set, so an absent key rarely needs a third probe.
        probes(hash, self.probes).all(|bit| line[bit / 64] >> (bit % 64) & 1 == 1)
    }

    /// Prefetches the line that [`may_contain`](Self::may_contain) will read.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch(core::ptr::from_ref(&self.lines[self.line(hash)]).addr(), 1);
    }

    /// Returns the memory footprint in bytes.
    pub(super) fn weight(&self) -> usize {
        size_of_val::<[Line]>(&self.lines)
    }

    /// Encodes the number of probes (u8), followed by the lines.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER + self.weight());
        bytes.push(self.probes as u8);
        for word in self.lines.iter().flat_map(|line| &line.0) {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Checked<Self> {
        let corruption = Corruption("a filter is malformed");
        let ([probes], lines) = bytes.split_first_chunk::<HEADER>().ok_or(corruption)?;
        let (lines, rest) = lines.as_chunks::<{ LINE / 8 }>();
        let whole = rest.is_empty() && !lines.is_empty() && u32::try_from(lines.len()).is_ok();
        if !whole || !(1..=MAX_PROBES).contains(&u32::from(*probes)) {
            return Err(corruption);
        }
        let line = |bytes: &[u8; LINE / 8]| {
            let (words, _) = bytes.as_chunks::<8>();
            Line(std::array::from_fn(|word| u64::from_le_bytes(words[word])))
        };
        Ok(Self { probes: u32::from(*probes), lines: lines.iter().map(line).collect() })
    }

    #[inline]
    fn line(&self, hash: u64) -> usize {
        hash::reduce((hash >> 32) as u32, self.lines.len() as u32) as usize
    }
}

/// Returns the bit positions for a hash within its line. Each takes 9 bits of a product, so one
/// product yields 7.
#[inline]
fn probes(hash: u64, count: u32) -> impl Iterator<Item = usize> {
    // The upper half selected the line, so keys in one line only differ in the lower half. The
    // multiplication spreads it upwards.
    let mut state = (hash ^ hash << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut left = 0;
    let mut bits = 0;
    (0..count).map(move |_| {
        if left == 0 {
            (bits, left) = (state, 7);
            state = (state ^ state >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        }
        let bit = (bits >> 55) as usize;
        bits <<= 9;
        left -= 1;
        bit
    })
}

/// Returns the number of probes that minimises the false positive rate.
fn best_probes(bits_per_key: f64) -> u32 {
    let rate = |probes: &u32| false_positive_rate(bits_per_key, *probes);
    (1..=MAX_PROBES).min_by(|a, b| rate(a).total_cmp(&rate(b))).expect("there are candidates")
}

/// Returns the expected false positive rate. The number of keys per line is Poisson-distributed,
/// and in a line of `n` keys a bit is clear with probability (1 - 1/512)^(n probes).
pub(super) fn false_positive_rate(bits_per_key: f64, probes: u32) -> f64 {
    let mean = LINE as f64 / bits_per_key.max(0.01);
    let (mut rate, mut log_chance) = (0.0, -mean);
    // Lines with more keys than this have negligible probability.
    let max = (mean + 12.0 * mean.sqrt() + 12.0) as u32;
    for keys in 0..=max {
        let empty = (1.0 - 1.0 / LINE as f64).powi((keys * probes) as i32);
        rate += log_chance.exp() * (1.0 - empty).powi(probes as i32);
        log_chance += mean.ln() - f64::from(keys + 1).ln();
    }
    rate
}
