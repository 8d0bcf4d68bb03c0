//! The *sketch* remembers roughly when each key was last used, in a few bytes for each key.
//!
//! Time is counted in *ticks*, which advance as keys are appended to the eviction queue. A use
//! writes the current tick into two one-byte cells, chosen by the key's hash. Other keys may
//! overwrite those cells with later ticks, so the older of the two is the better estimate, as in a
//! count-min sketch.
//!
//! A journal that evicts saves its sketch for the next leader, in *parts* of consecutive cells.

use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

/// Ticks wrap around with this period. A cell holds `1 + tick % PERIOD`, or [`UNUSED`].
const PERIOD: u64 = 255;
const UNUSED: u8 = 0;
/// Cells older than this many ticks are cleared, before the wrap-around makes them look recent.
const MAX_AGE: u64 = 128;
/// Each tick clears the old cells of a share of the sketch. This many ticks cover all cells.
const CLEARING_TICKS: u64 = 64;
/// More cells for each key would not improve the hit ratio of eviction.
const CELLS_PER_KEY: u64 = 4;
const MIN_CELLS: u64 = 256;

#[derive(Debug, Default)]
pub(crate) struct Sketch {
    cells: Vec<u8>,
    tick: u64,
    /// The Unix times at which the recent ticks ended, the latest first.
    ends_ms: VecDeque<u64>,
    unix_ms: u64,
    /// The number of cells in a part; `None` if the sketch is not saved.
    part_cells: Option<usize>,
    /// For each part, whether it has changed since it was last saved.
    is_unsaved: Vec<bool>,
    unsaved_parts: usize,
}

/// The stored form of a part. It describes itself, so a sketch of any size can take it in.
#[derive(Message)]
pub(crate) struct Part {
    /// The sketch's tick when the part was saved.
    #[prost(uint64, tag = "1")]
    tick: u64,
    /// The number of cells of the whole sketch.
    #[prost(uint64, tag = "2")]
    total_cells: u64,
    #[prost(uint64, tag = "3")]
    first_cell: u64,
    #[prost(bytes = "bytes", tag = "4")]
    cells: Bytes,
    /// Only in the first part: the ends of the ticks before `tick`, the latest first. Each is the
    /// difference from the previous one in this list, in milliseconds.
    #[prost(sint64, repeated, tag = "5")]
    ends: Vec<i64>,
}

impl Sketch {
    pub(crate) fn cells(&self) -> u64 {
        self.cells.len() as u64
    }

    pub(crate) fn tick(&self) -> u64 {
        self.tick
    }

    pub(crate) fn touch(&mut self, key: &[u8]) {
        if self.cells.is_empty() {
            return;
        }
        let current = (self.tick % PERIOD) as u8 + 1;
        for index in self.indexes(key) {
            if self.cells[index] != current {
                self.cells[index] = current;
                self.mark_unsaved(index);
            }
        }
    }

    /// The tick of a key's last use, or a later one if other keys have overwritten both of its
    /// cells. `None` if the key has not been used recently.
    pub(crate) fn last_use(&self, key: &[u8]) -> Option<u64> {
        if self.cells.is_empty() {
            return None;
        }
        let [first, second] = self.indexes(key).map(|index| age(self.cells[index], self.tick));
        self.tick.checked_sub(first?.max(second?))
    }

    /// The time since the end of the tick in which a key was last used; [`Duration::MAX`] if no use
    /// is remembered.
    pub(crate) fn idle_time(&self, key: &[u8]) -> Duration {
        match self.last_use(key).map(|tick| (self.tick - tick) as usize) {
            Some(0) => Duration::ZERO,
            // As for the ages in the queue, a time from a clock that was far ahead counts as old.
            Some(age) if age <= self.ends_ms.len() => {
                Duration::from_millis(self.unix_ms.abs_diff(self.ends_ms[age - 1]))
            }
            _ => Duration::MAX,
        }
    }

    pub(crate) fn advance(&mut self, tick: u64, unix_ms: u64) {
        self.unix_ms = unix_ms;
        if self.tick < tick {
            // The first part has the ends of the ticks.
            self.mark_unsaved(0);
        }
        if self.tick + MAX_AGE < tick {
            self.cells.fill(UNUSED);
            self.ends_ms.clear();
            self.tick = tick;
        }
        while self.tick < tick {
            self.tick += 1;
            self.ends_ms.truncate(MAX_AGE as usize - 1);
            self.ends_ms.push_front(unix_ms);
            let share = self.tick % CLEARING_TICKS;
            let [start, end] =
                [share, share + 1].map(|share| (self.cells() * share / CLEARING_TICKS) as usize);
            for cell in &mut self.cells[start..end] {
                if age(*cell, self.tick) > Some(MAX_AGE) {
                    *cell = UNUSED;
                }
            }
        }
    }

    /// Resizes the sketch for a number of keys and a memory limit, and keeps the recorded uses.
    /// Does nothing if the current size is close enough.
    pub(crate) fn fit(&mut self, keys: u64, max_bytes: u64) {
        let wanted = (keys * CELLS_PER_KEY).next_power_of_two().min(max_bytes).max(MIN_CELLS);
        let old = self.cells();
        let is_too_large = old > 4 * wanted || old > wanted.max(max_bytes.saturating_add(old / 4));
        if !is_too_large && wanted <= old + old / 4 {
            return;
        }
        let old_cells = core::mem::replace(&mut self.cells, vec![UNUSED; wanted as usize]);
        let has_uses = self.merge(&old_cells, 0..old, old, self.tick);
        self.divide_into_parts(has_uses);
    }

    /// Forgets all uses, and frees their memory.
    pub(crate) fn clear(&mut self) {
        self.cells = Vec::new();
        self.divide_into_parts(false);
    }

    /// Takes in the cells at `indexes` of a sketch that had `total_cells` at `tick`. Returns
    /// whether they had any recent use.
    fn merge(&mut self, cells: &[u8], indexes: Range<u64>, total_cells: u64, tick: u64) -> bool {
        let ticks_since = self.tick - tick;
        let mut has_uses = false;
        for (index, cell) in indexes.zip(cells) {
            let own_age = age(*cell, tick).map(|age| age + ticks_since);
            let Some(own_age) = own_age.filter(|age| *age <= MAX_AGE) else { continue };
            has_uses = true;
            // Each cell stands for an interval of hashes. Copy its tick to all cells that overlap
            // the interval, unless they have a more recent one.
            let start = (index * self.cells() / total_cells) as usize;
            let end = ((index + 1) * self.cells()).div_ceil(total_cells) as usize;
            for own in &mut self.cells[start..end] {
                if age(*own, self.tick).is_none_or(|other| other > own_age) {
                    *own = *cell;
                }
            }
        }
        has_uses
    }

    /// The cells of a key. Saved parts depend on them, so the hash function must never change.
    fn indexes(&self, key: &[u8]) -> [usize; 2] {
        let hash = xxh3_64(key);
        [hash, hash.rotate_left(32)]
            .map(|hash| ((u128::from(hash) * u128::from(self.cells())) >> 64) as usize)
    }
}

/// Saving and loading.
impl Sketch {
    /// Starts to keep track of the changes in parts of this size, or with `None` stops that.
    pub(crate) fn set_part_cells(&mut self, part_cells: Option<usize>) {
        if self.part_cells != part_cells {
            self.part_cells = part_cells;
            let has_uses = self.cells.iter().any(|cell| *cell != UNUSED);
            self.divide_into_parts(has_uses);
        }
    }

    pub(crate) fn is_saved(&self) -> bool {
        self.part_cells.is_some()
    }

    /// The number of parts; 0 if the sketch is not saved.
    pub(crate) fn parts(&self) -> usize {
        self.is_unsaved.len()
    }

    pub(crate) fn has_unsaved_parts(&self) -> bool {
        self.unsaved_parts > 0
    }

    /// Returns the part with this number if it is unsaved, and counts it as saved from now on.
    pub(crate) fn take_part(&mut self, number: usize) -> Option<Part> {
        let part_cells = self.part_cells?;
        if !core::mem::take(&mut self.is_unsaved[number]) {
            return None;
        }
        self.unsaved_parts -= 1;
        let start = number * part_cells;
        let end = (start + part_cells).min(self.cells.len());
        let mut ends = Vec::new();
        if number == 0 {
            let mut previous_ms = 0;
            for end_ms in &self.ends_ms {
                ends.push(end_ms.wrapping_sub(previous_ms).cast_signed());
                previous_ms = *end_ms;
            }
        }
        Some(Part {
            tick: self.tick,
            total_cells: self.cells(),
            first_cell: start as u64,
            cells: Bytes::copy_from_slice(&self.cells[start..end]),
            ends,
        })
    }

    /// Adds the uses that an earlier leader has saved. A part that no leader can have written is
    /// ignored, because without it eviction is only less exact.
    pub(crate) fn load_part(&mut self, part: &Part) {
        let end_cell = part.first_cell.saturating_add(part.cells.len() as u64);
        let is_valid = part.tick <= self.tick
            && end_cell <= part.total_cells
            && part.total_cells.checked_mul(self.cells()).is_some();
        if !is_valid {
            return;
        }
        self.merge(&part.cells, part.first_cell..end_cell, part.total_cells, part.tick);
        if part.total_cells != self.cells() {
            // Each part of this sketch replaces a stored one that covers other keys.
            self.divide_into_parts(true);
        }
        if !part.ends.is_empty() {
            let ticks_since = (self.tick - part.tick).min(MAX_AGE);
            self.ends_ms.resize(ticks_since as usize, self.unix_ms);
            let mut end_ms = 0_u64;
            for difference in part.ends.iter().take((MAX_AGE - ticks_since) as usize) {
                end_ms = end_ms.wrapping_add_signed(*difference);
                self.ends_ms.push_back(end_ms);
            }
        }
    }

    fn divide_into_parts(&mut self, are_unsaved: bool) {
        let parts = self.part_cells.map_or(0, |part_cells| self.cells.len().div_ceil(part_cells));
        self.is_unsaved.clear();
        self.is_unsaved.resize(parts, are_unsaved);
        self.unsaved_parts = if are_unsaved { parts } else { 0 };
    }

    fn mark_unsaved(&mut self, cell: usize) {
        if let Some(part_cells) = self.part_cells
            && let Some(is_unsaved) = self.is_unsaved.get_mut(cell / part_cells)
            && !*is_unsaved
        {
            *is_unsaved = true;
            self.unsaved_parts += 1;
        }
    }
}

/// The number of ticks since a cell was written.
fn age(cell: u8, tick: u64) -> Option<u64> {
    let written = u64::from(cell.checked_sub(1)?);
    Some((tick + PERIOD - written) % PERIOD)
}
