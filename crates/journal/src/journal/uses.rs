//! Keeps the [sketch](crate::capacity::Sketch) of recent uses, so that eviction knows the hot keys
//! also after a change of leader and after a first limit.
//!
//! A journal that evicts commits the changed parts of its sketch at intervals, and a new leader
//! loads them before it evicts anything. Any other journal only notes uses in memory.

use core::time::Duration;

use bytes::Bytes;

use super::{BatchJob, Chore, Journal};
use crate::format::{Change, Kind, decode, encode};
use crate::range::successor;
use crate::scan::Scan;
use crate::{Eviction, Mutant, Range, Row};

const MAX_PART_CELLS: usize = 4096;
/// A save writes up to this many cells, or the sketch divided by [`SAVES_PER_ROUND`] if that is
/// more.
const MIN_SAVED_CELLS: u64 = 64 << 10;
const SAVES_PER_ROUND: u64 = 64;
/// Saves also cover the whole sketch within this many ticks, which is a quarter of a lap of the
/// queue. In a cache that turns over quickly, they would otherwise be older than all its keys.
const TICKS_PER_ROUND: u64 = 4;
/// The length of a tick in a journal without an eviction queue.
const TIMED_TICK: Duration = Duration::from_secs(60);
/// Such a journal begins to note uses only with this many cells for each key. With too few, unused
/// keys would look used, and the times of the last writes are the better guide for a first limit.
const MIN_CELLS_PER_KEY: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct Uses {
    /// Whether the sketch has all parts that earlier leaders have saved.
    is_loaded: bool,
    /// Until then, the key from which the next parts are read.
    load_from: Bytes,
    /// Whether a chore that loads or saves parts has been started, and has not run yet.
    is_running: bool,
    /// The time of the next save; `None` while there is nothing to save.
    save_at: Option<Duration>,
    /// The part at which the next save begins, so that all get their turn.
    next_part: usize,
    /// The tick of the last save.
    saved_tick: u64,
    /// When the current tick ends, in a journal that does not evict.
    tick_ends_at: Option<Duration>,
}

fn part_key(number: u32) -> Bytes {
    Kind::Uses.key(&number.to_be_bytes())
}

impl<C> Journal<C> {
    /// Brings the tick and the size of the sketch up to date.
    pub(super) fn maintain_sketch(&mut self) {
        let unix_ms = self.conditions.unix_ms;
        let max_bytes = self.conditions.limits.sketch_bytes;
        let ledger = self.state.ledger.as_mut();
        if let Some(ledger) = ledger.filter(|ledger| ledger.eviction() != Eviction::None) {
            // The ledger continues the ticks from before the limit, so that those uses still count.
            ledger.tick = ledger.tick.max(self.sketch.tick());
            self.sketch.advance(ledger.tick, unix_ms);
            self.sketch.set_part_cells(Some(self.config.entry_bytes.min(MAX_PART_CELLS)));
            // A sketch that grew with a census would spread each early use over many cells.
            self.sketch.fit(ledger.lap_items(self.state.keys), max_bytes);
            self.uses.tick_ends_at = None;
            return;
        }
        self.sketch.set_part_cells(None);
        let now = self.conditions.now;
        let mut tick = self.sketch.tick().max(self.state.ledger.map_or(0, |ledger| ledger.tick));
        if now >= *self.uses.tick_ends_at.get_or_insert(now + TIMED_TICK) {
            self.uses.tick_ends_at = None;
            tick += 1;
        }
        self.sketch.advance(tick, unix_ms);
        // The two bounds differ, so that a journal near one does not start afresh all the time.
        let keys = self.state.keys;
        if keys > max_bytes {
            self.sketch.clear();
        } else if self.sketch.cells() > 0 || (1..=max_bytes / MIN_CELLS_PER_KEY).contains(&keys) {
            self.sketch.fit(keys, max_bytes);
        }
    }

    fn stored_parts(&self) -> u32 {
        self.state.ledger.as_ref().map_or(0, |ledger| ledger.stored_parts)
    }

    /// Whether the uses that earlier leaders have saved are still being read. No key may be judged
    /// meanwhile, because the hottest ones would look unused.
    pub(super) fn is_loading_uses(&self) -> bool {
        !self.uses.is_loaded
            && self.sketch.is_saved()
            && self.stored_parts() > 0
            && !self.config.omits(Mutant::ForgetUses)
    }

    /// Whether there are parts to load, to save or to delete.
    pub(super) fn has_work_on_uses(&self) -> bool {
        let has_changes =
            self.sketch.has_unsaved_parts() || self.stored_parts() as usize > self.sketch.parts();
        let may_save = self.conditions.may_save_uses && self.conditions.peers_are_current;
        self.is_loading_uses() || has_changes && may_save
    }

    pub(super) fn start_loading_uses(&mut self) {
        if self.is_loading_uses() && !self.uses.is_running {
            self.uses.is_running = true;
            let range = Range { start: self.uses.load_from.clone(), ..Range::default() };
            self.start_scan(BatchJob::of_chore(Chore::LoadUses), Scan::new(Kind::Uses, range));
        }
    }

    pub(super) fn load_uses(&mut self, job: &BatchJob<C>) {
        self.uses.is_running = false;
        let page = self.page(job);
        for found in page.rows {
            if let Ok(part) = decode(found.row.value) {
                self.sketch.load_part(&part);
            }
        }
        match page.resume_after {
            Some(last) => self.uses.load_from = successor(&last),
            None => {
                self.uses.is_loaded = true;
                self.uses.saved_tick = self.sketch.tick();
            }
        }
        // Writers may be waiting for eviction, which has waited for this.
        self.start_eviction();
    }

    pub(super) fn start_saving_uses(&mut self) {
        // A save replaces stored parts, so it must wait until the sketch has their uses.
        if self.uses.is_running || self.is_loading_uses() {
            return;
        }
        if !self.has_work_on_uses() {
            self.uses.save_at = None;
            return;
        }
        let now = self.conditions.now;
        if now >= *self.uses.save_at.get_or_insert(now + self.config.save_uses_after) {
            self.uses.save_at = None;
            self.uses.is_running = true;
            self.queue.push_back(BatchJob::of_chore(Chore::SaveUses));
        }
    }

    pub(super) fn save_uses(&mut self) {
        self.uses.is_running = false;
        if self.is_loading_uses() || !self.has_work_on_uses() {
            return;
        }
        self.uses.is_loaded = true;
        self.begin_chore();
        self.save_parts();
        // The parts of a larger sketch have uses that are stored nowhere else, until all parts of
        // the present one are saved.
        if !self.sketch.has_unsaved_parts() {
            self.delete_excess_parts();
        }
    }

    fn save_parts(&mut self) {
        let cells = self.sketch.cells();
        let ticks = (self.sketch.tick() - self.uses.saved_tick).min(TICKS_PER_ROUND);
        self.uses.saved_tick = self.sketch.tick();
        let wanted_cells = cells / SAVES_PER_ROUND + cells * ticks / TICKS_PER_ROUND;
        let max_bytes = (wanted_cells.max(MIN_SAVED_CELLS) as usize).min(self.config.entry_bytes);
        let mut saved_bytes = 0;
        let parts = self.sketch.parts();
        for _ in 0..parts {
            let number = self.uses.next_part % parts;
            self.uses.next_part = number + 1;
            let Some(part) = self.sketch.take_part(number) else { continue };
            let row = Row { version: self.state.version, ..Row::new(encode(&part)) };
            saved_bytes += row.value.len();
            let key = part_key(number as u32);
            self.record(false, Change { key, row: Some(Box::new(row)), ..Change::default() });
            let ledger = self.ledger();
            ledger.stored_parts = ledger.stored_parts.max(number as u32 + 1);
            if saved_bytes >= max_bytes {
                break;
            }
        }
    }

    fn delete_excess_parts(&mut self) {
        let stored = self.stored_parts();
        let at_once = self.config.load_keys as u32;
        let kept = (self.sketch.parts() as u32).max(stored.saturating_sub(at_once));
        for number in kept..stored {
            self.record(true, Change { key: part_key(number), ..Change::default() });
        }
        self.ledger().stored_parts = stored.min(kept);
    }
}
