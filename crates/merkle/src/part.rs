//! Hash ranges: all keys whose hash has a given prefix.

use crate::KeyHash;

/// Number of subranges per range.
pub const FAN_OUT: usize = 1 << BITS;
/// The deepest level, with 4^12 ranges.
pub const MAX_LEVEL: u8 = 12;
const BITS: u32 = 2;

/// A hash range: one of the `4^level` nodes on a level of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Part {
    level: u8,
    index: u32,
}

impl Part {
    /// All keys.
    pub const WHOLE: Self = Self { level: 0, index: 0 };

    /// Returns the range with this index on this level, or `None` if either is out of bounds.
    #[must_use]
    pub fn new(level: u8, index: u32) -> Option<Self> {
        let exists = level <= MAX_LEVEL && u64::from(index) < 1 << (BITS * u32::from(level));
        exists.then_some(Self { level, index })
    }

    /// The range's depth in the tree. The root is level 0.
    #[must_use]
    pub fn level(self) -> u8 {
        self.level
    }

    /// The range's index within its level.
    #[must_use]
    pub fn index(self) -> u32 {
        self.index
    }

    /// Returns the range that contains `key` on the given level.
    #[must_use]
    pub fn of(key: KeyHash, level: u8) -> Self {
        let level = level.min(MAX_LEVEL);
        let bits = BITS * u32::from(level);
        Self { level, index: key.0.checked_shr(u64::BITS - bits).unwrap_or(0) as u32 }
    }

    /// Whether the range contains `key`.
    #[must_use]
    pub fn contains(self, key: KeyHash) -> bool {
        Self::of(key, self.level) == self
    }

    /// Iterates over the subranges `levels` levels down.
    pub(crate) fn below(self, levels: u8) -> impl Iterator<Item = Self> {
        let (level, bits) = (self.level + levels, BITS * u32::from(levels));
        let first = self.index << bits;
        (first..first + (1 << bits)).map(move |index| Self { level, index })
    }
}
