//! The *sketch* remembers roughly when each key was last used, in a few bytes for each key.
//!
//! Time is counted in *ticks*, which advance as keys are appended to the eviction queue. A use
//! writes the current tick into two one-byte cells, chosen by the key's hash. Other keys may
//! overwrite those cells with later ticks, so the older of the two is the better estimate, as in a
//! count-min sketch.

use core::hash::BuildHasher;
use core::time::Duration;
use std::collections::VecDeque;

use foldhash::quality::FixedState;

/// Ticks wrap around with this period. A cell holds `1 + tick % PERIOD`, or [`UNUSED`].
const PERIOD: u64 = 255;
const UNUSED: u8 = 0;
/// Cells older than this many ticks are cleared, before the wrap-around makes them look recent.
const MAX_AGE: u64 = 128;
/// The cells are divided into this many parts, and each tick clears the old cells of one part.
const PARTS: u64 = 64;
/// More cells for each key would not improve the hit ratio of eviction.
const CELLS_PER_KEY: u64 = 4;
const MIN_CELLS: u64 = 256;

#[derive(Debug, Default)]
pub(crate) struct Sketch {
    cells: Vec<u8>,
    tick: u64,
    /// When each of the recent ticks ended, the latest first.
    ends: VecDeque<Duration>,
    now: Duration,
}

impl Sketch {
    pub(crate) fn cells(&self) -> u64 {
        self.cells.len() as u64
    }

    pub(crate) fn touch(&mut self, key: &[u8]) {
        if !self.cells.is_empty() {
            for index in self.indexes(key) {
                self.cells[index] = (self.tick % PERIOD) as u8 + 1;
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
        Some(self.tick - first?.max(second?))
    }

    /// The time since the end of the tick in which a key was last used; [`Duration::MAX`] if no use
    /// is remembered.
    pub(crate) fn idle_time(&self, key: &[u8]) -> Duration {
        match self.last_use(key).map(|tick| (self.tick - tick) as usize) {
            Some(0) => Duration::ZERO,
            Some(age) if age <= self.ends.len() => self.now.saturating_sub(self.ends[age - 1]),
            _ => Duration::MAX,
        }
    }

    pub(crate) fn advance(&mut self, tick: u64, now: Duration) {
        self.now = now;
        if self.tick + MAX_AGE < tick {
            self.cells.fill(UNUSED);
            self.ends.clear();
            self.tick = tick;
        }
        while self.tick < tick {
            self.tick += 1;
            self.ends.truncate(MAX_AGE as usize - 1);
            self.ends.push_front(now);
            let part = self.tick % PARTS;
            let [start, end] = [part, part + 1].map(|part| (self.cells() * part / PARTS) as usize);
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
        let mut cells = vec![UNUSED; wanted as usize];
        for (index, cell) in (0..).zip(&self.cells) {
            let Some(own_age) = age(*cell, self.tick).filter(|age| *age <= MAX_AGE) else {
                continue;
            };
            // Each cell stands for an interval of hashes. Copy its tick to all new cells that
            // overlap the interval, unless they have a more recent one.
            let start = (index * wanted / old) as usize;
            let end = ((index + 1) * wanted).div_ceil(old) as usize;
            for new in &mut cells[start..end] {
                if age(*new, self.tick).is_none_or(|other| other > own_age) {
                    *new = *cell;
                }
            }
        }
        self.cells = cells;
    }

    fn indexes(&self, key: &[u8]) -> [usize; 2] {
        let hash = FixedState::default().hash_one(key);
        [hash, hash.rotate_left(32)]
            .map(|hash| ((u128::from(hash) * u128::from(self.cells())) >> 64) as usize)
    }
}

/// The number of ticks since a cell was written.
fn age(cell: u8, tick: u64) -> Option<u64> {
    let written = u64::from(cell.checked_sub(1)?);
    Some((tick + PERIOD - written) % PERIOD)
}
