//! The contents of one simulated file: its current state, and the states that each sector and the
//! length can revert to in a crash. Fault scheduling is in `faults`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::random::{Random, Survival};

/// The unit of atomic writes, in bytes.
pub(super) const SECTOR: usize = 512;

/// Maximum number of states kept per sector between syncs, including the durable one. Excess states
/// are dropped from the middle. Writeback could have left any of the kept states on the medium.
const MAX_STATES: usize = 6;

/// `None` is all zeros.
type Sector = Option<Arc<[u8; SECTOR]>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    len: u64,
    /// Non-zero sectors, by index.
    sectors: BTreeMap<u64, Arc<[u8; SECTOR]>>,
    /// Sectors that a crash may revert to an earlier state.
    unsynced: BTreeMap<u64, Earlier<Sector>>,
    unsynced_len: Earlier<u64>,
}

/// The earlier states, starting with the durable one.
#[derive(Clone, Debug)]
struct Earlier<T> {
    states: Vec<T>,
    /// Whether the next sync persists the current state. After a failed sync it does not, because
    /// the OS marks the page clean.
    dirty: bool,
}

impl<T> Default for Earlier<T> {
    fn default() -> Self {
        Self { states: Vec::new(), dirty: false }
    }
}

impl<T> Earlier<T> {
    fn push(&mut self, state: T) {
        if self.states.len() == MAX_STATES {
            self.states.remove(MAX_STATES / 2);
        }
        self.states.push(state);
        self.dirty = true;
    }
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let end = offset.checked_add(buffer.len() as u64).filter(|end| *end <= self.len);
        if end.is_none() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        for (number, within, part) in pieces(offset, buffer.len()) {
            match self.sectors.get(&number) {
                Some(sector) => buffer[part].copy_from_slice(&sector[within]),
                None => buffer[part].fill(0),
            }
        }
        Ok(())
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) {
        for (number, within, part) in pieces(offset, bytes.len()) {
            let before = self.sectors.get(&number).cloned();
            let mut sector = before.as_deref().copied().unwrap_or([0; SECTOR]);
            sector[within].copy_from_slice(&bytes[part]);
            self.sectors.insert(number, Arc::new(sector));
            self.unsynced.entry(number).or_default().push(before);
        }
        if !bytes.is_empty() {
            self.grow(offset + bytes.len() as u64);
        }
    }

    /// Extends the file to at least `len` bytes. The new part reads as zeros.
    pub(super) fn grow(&mut self, len: u64) {
        if len > self.len {
            self.unsynced_len.push(self.len);
            self.len = len;
        }
    }

    /// Sets the length. In a crash, the truncated sectors and the length revert independently,
    /// which is harsher than most file systems.
    pub(super) fn truncate(&mut self, len: u64) {
        if len >= self.len {
            return self.grow(len);
        }
        for (number, sector) in cut(&mut self.sectors, len) {
            self.unsynced.entry(number).or_default().push(Some(sector));
        }
        self.unsynced_len.push(self.len);
        self.len = len;
    }

    /// Makes the current state durable, except for sectors that a failed sync marked clean and that
    /// were not rewritten since.
    pub(super) fn sync(&mut self) {
        self.unsynced.retain(|_, earlier| !earlier.dirty);
        if self.unsynced_len.dirty {
            self.unsynced_len = Earlier::default();
        }
    }

    /// Simulates a failed sync. Each dirty sector either keeps its new state or reverts to the
    /// durable one, and later syncs skip it in both cases.
    pub(super) fn fail_sync(&mut self, random: &mut Random) {
        let sectors = &mut self.sectors;
        self.unsynced.retain(|number, earlier| {
            let dropped = earlier.dirty && random.coin();
            if dropped {
                match earlier.states.swap_remove(0) {
                    Some(sector) => sectors.insert(*number, sector),
                    None => sectors.remove(number),
                };
            }
            earlier.dirty = false;
            !dropped
        });
        self.unsynced_len.dirty = false;
        // A reverted sector may lie beyond the current end.
        cut(&mut self.sectors, self.len);
    }

    /// Returns the contents after a crash, all of them durable.
    pub(super) fn survivor(&self, random: &mut Random) -> Self {
        let survival = Survival::draw(random);
        let mut sectors = self.sectors.clone();
        for (number, earlier) in &self.unsynced {
            match earlier.states.get(survival.pick(earlier.states.len(), random)) {
                Some(Some(sector)) => drop(sectors.insert(*number, sector.clone())),
                Some(None) => drop(sectors.remove(number)),
                // Keep the current state.
                None => {}
            }
        }
        let lengths = &self.unsynced_len.states;
        let len = lengths.get(survival.pick(lengths.len(), random)).copied().unwrap_or(self.len);
        cut(&mut sectors, len);
        Self { len, sectors, ..Self::default() }
    }

    /// Flips one bit, both on the medium and in the page cache.
    pub(super) fn flip(&mut self, offset: u64, bit: u8) {
        assert!(offset < self.len && bit < 8, "the bit to flip must be within the file");
        let (number, within) = (offset / SECTOR as u64, (offset % SECTOR as u64) as usize);
        let flip = |sector: &mut Arc<[u8; SECTOR]>| Arc::make_mut(sector)[within] ^= 1 << bit;
        flip(self.sectors.entry(number).or_insert_with(|| Arc::new([0; SECTOR])));
        for state in
            self.unsynced.get_mut(&number).into_iter().flat_map(|earlier| &mut earlier.states)
        {
            flip(state.get_or_insert_with(|| Arc::new([0; SECTOR])));
        }
    }
}

/// Zeroes all data beyond `len`, and returns the previous state of the affected sectors.
fn cut(sectors: &mut BTreeMap<u64, Arc<[u8; SECTOR]>>, len: u64) -> Vec<(u64, Arc<[u8; SECTOR]>)> {
    let mut changed: Vec<_> = sectors.split_off(&len.div_ceil(SECTOR as u64)).into_iter().collect();
    let within = (len % SECTOR as u64) as usize;
    if let Some(sector) = sectors.get_mut(&(len / SECTOR as u64))
        && within > 0
    {
        changed.push((len / SECTOR as u64, sector.clone()));
        Arc::make_mut(sector)[within..].fill(0);
    }
    changed
}

/// Splits a byte range by sector, yielding the sector index, the range within the sector and the
/// range within the buffer.
fn pieces(
    offset: u64,
    len: usize,
) -> impl Iterator<Item = (u64, core::ops::Range<usize>, core::ops::Range<usize>)> {
    let mut done = 0;
    core::iter::from_fn(move || {
        if done == len {
            return None;
        }
        let at = offset + done as u64;
        let from = (at % SECTOR as u64) as usize;
        let step = (SECTOR - from).min(len - done);
        let piece = (at / SECTOR as u64, from..from + step, done..done + step);
        done += step;
        Some(piece)
    })
}
