//! Tracks the key ranges and levels under compaction, so that concurrent compactions never overlap.

use super::pick::Pick;
use crate::options::LEVELS;
use crate::version::File;

/// The ranges that running compactions read from and write to.
#[derive(Default)]
pub(crate) struct Busy {
    ranges: Vec<Reserved>,
    last: u64,
}

struct Reserved {
    id: u64,
    levels: [usize; 2],
    first: Box<[u8]>,
    last: Box<[u8]>,
    /// The numbers of the inputs, if they are value tables. Those only conflict with themselves.
    value_tables: Vec<u64>,
    /// The most that the compaction writes.
    bytes: u64,
}

impl Busy {
    /// Returns whether a compaction of user keys `first..=last` between `levels` would conflict
    /// with a running one.
    pub(crate) fn conflicts(&self, levels: [usize; 2], first: &[u8], last: &[u8]) -> bool {
        self.ranges.iter().any(|reserved| {
            let same_level = reserved.levels.iter().any(|level| levels.contains(level));
            // L0 tables are compacted together, so only one L0 compaction runs at a time.
            let both_top = reserved.levels[0] == 0 && levels[0] == 0;
            both_top || same_level && *reserved.first <= *last && *reserved.last >= *first
        })
    }

    /// Returns whether a running compaction conflicts with the rewrite of one table.
    pub(crate) fn blocks(&self, level: usize, file: &File) -> bool {
        if level < LEVELS {
            return self.conflicts([level; 2], file.meta.first(), file.meta.last());
        }
        self.ranges.iter().any(|reserved| reserved.value_tables.contains(&file.meta.number))
    }

    /// Reserves the range of a compaction and returns the reservation id.
    pub(crate) fn reserve(&mut self, pick: &Pick) -> u64 {
        let (first, last) = pick.key_range();
        debug_assert!(
            if pick.level < LEVELS {
                !self.conflicts([pick.level, pick.output], first, last)
            } else {
                !pick.inputs.iter().any(|file| self.blocks(pick.level, file))
            },
            "a picked compaction must not conflict with a running one"
        );
        self.reserve_together(pick)
    }

    /// Reserves one of several picks that form a single operation, and may therefore overlap each
    /// other.
    pub(crate) fn reserve_together(&mut self, pick: &Pick) -> u64 {
        let (levels, (first, last)) = ([pick.level, pick.output], pick.key_range());
        let value_tables = pick.inputs.iter().filter(|_| pick.level >= LEVELS);
        self.last += 1;
        self.ranges.push(Reserved {
            id: self.last,
            levels,
            first: first.into(),
            last: last.into(),
            value_tables: value_tables.map(|file| file.meta.number).collect(),
            bytes: pick.scratch(),
        });
        self.last
    }

    /// Returns the disk space that the running compactions may use.
    pub(crate) fn scratch(&self) -> u64 {
        self.ranges.iter().map(|reserved| reserved.bytes).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(crate) fn release(&mut self, id: u64) {
        self.ranges.retain(|reserved| reserved.id != id);
    }
}
