//! The Merkle tree of one replica.

mod saved;

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use crate::part::{FAN_OUT, MAX_LEVEL, Part};
use crate::{Item, KeyHash};

/// A hash tree over buckets of keys.
///
/// A bucket's hash is the XOR of its items' digests, and an inner node's hash is the XOR of its
/// children. Only the buckets and the root are stored: an update changes two words, and the hash of
/// a range is computed from its buckets on demand. Hashes do not depend on insertion order.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    level: u8,
    /// Allocated on the first insert.
    buckets: Vec<u64>,
    items: u64,
    /// The XOR of all buckets.
    root: u64,
}

impl Tree {
    /// Creates a tree with `4^level` buckets of 8 bytes each. `level` is capped at [`MAX_LEVEL`].
    /// No memory is allocated before the first insert.
    #[must_use]
    pub fn new(level: u8) -> Self {
        Self { level: level.min(MAX_LEVEL), buckets: Vec::new(), items: 0, root: 0 }
    }

    /// The level of the leaf buckets.
    #[must_use]
    pub fn level(&self) -> u8 {
        self.level
    }

    /// Number of items.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.items
    }

    /// Whether the tree has no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items == 0
    }

    /// Heap memory used by the buckets, in bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.buckets.capacity() * size_of::<u64>()
    }

    /// Inserts an item, which must not be in the tree.
    pub fn insert(&mut self, item: Item) {
        self.items += 1;
        self.toggle(item);
    }

    /// Removes an item, which must be in the tree.
    pub fn remove(&mut self, item: Item) {
        self.items = self.items.saturating_sub(1);
        self.toggle(item);
    }

    fn toggle(&mut self, Item { key, digest }: Item) {
        if self.buckets.is_empty() {
            self.buckets = vec![0; buckets(self.level)];
        }
        self.buckets[Part::of(key, self.level).index() as usize] ^= digest;
        self.root ^= digest;
    }

    /// Returns the hash of a range, or `None` if the range is finer than the buckets.
    #[must_use]
    pub fn sum(&self, part: Part) -> Option<u64> {
        let finer = self.level.checked_sub(part.level())?;
        if part == Part::WHOLE || self.buckets.is_empty() {
            return Some(self.root);
        }
        Some(self.buckets[below(part, finer)].iter().fold(0, |sum, bucket| sum ^ bucket))
    }

    /// Returns a salted 16-bit fingerprint of each subrange `levels` levels down, or `None` if
    /// those are finer than the buckets.
    pub(crate) fn checks(&self, part: Part, levels: u8, salt: u64) -> Option<Vec<u16>> {
        // Scramble the salt, which may be a small counter.
        let salt = salt.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let salt = (salt ^ salt >> 32) | 1;
        let check = |part| Some((self.sum(part)?.wrapping_mul(salt) >> 48) as u16);
        (part.level() + levels <= self.level).then(|| part.below(levels).map(check).collect())?
    }

    /// The bucket that a key belongs to.
    #[must_use]
    pub fn bucket(&self, key: KeyHash) -> Part {
        Part::of(key, self.level)
    }

    /// Merges buckets down to `4^level`, trading resolution for memory.
    pub fn coarsen(&mut self, level: u8) {
        if level >= self.level {
            return;
        }
        if !self.buckets.is_empty() {
            let width = buckets(self.level - level);
            let sum = |of: &[u64]| of.iter().fold(0, |sum, bucket| sum ^ bucket);
            self.buckets = self.buckets.chunks(width).map(sum).collect();
        }
        self.level = level;
    }
}

/// Trees are equal if they have the same level and the same items.
impl PartialEq for Tree {
    fn eq(&self, other: &Self) -> bool {
        let is_zero = |tree: &Self| tree.buckets.iter().all(|bucket| *bucket == 0);
        (self.level, self.items) == (other.level, other.items)
            && (self.buckets == other.buckets || is_zero(self) && is_zero(other))
    }
}

impl Eq for Tree {}

fn buckets(level: u8) -> usize {
    FAN_OUT.pow(u32::from(level))
}

/// Returns the bucket indices of a range, in a tree whose leaves are `finer` levels below it.
fn below(part: Part, finer: u8) -> Range<usize> {
    let width = buckets(finer);
    let first = part.index() as usize * width;
    first..first + width
}
