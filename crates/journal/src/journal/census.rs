//! Keeps the ledger equal to the rows.
//!
//! A new policy starts a *census*: a pass over the rows, which counts and queues them. Its position
//! is committed, so a new leader continues it. Writes adjust the sums only behind that position.

use bytes::Bytes;

use super::{BatchJob, Chore, Journal};
use crate::capacity::{Item, Ledger, Segment, Sketch, Totals, Weighed};
use crate::format::{Change, Kind, encode};
use crate::range::successor;
use crate::scan::Scan;
use crate::{Eviction, Fill, Mutant, PageRow, Range, Row};

/// A step of eviction decodes whole segments, so they are small.
const SEGMENT_ITEMS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Census {
    /// The first key that is not counted: after the evaluated jobs, and after the committed ones.
    pub(super) next_key: Bytes,
    pub(super) committed_key: Bytes,
    is_running: bool,
}

impl<C> Journal<C> {
    /// Takes over the caller's settings. The next commit records them.
    pub(super) fn adopt_capacity(&mut self) {
        let capacity = self.conditions.capacity;
        let policy = capacity.max_bytes.map(|_| capacity.eviction.to_number());
        if self.state.ledger.is_none() && policy.is_none() {
            return;
        }
        let ledger = self.state.ledger.get_or_insert_default();
        if ledger.eviction() == Eviction::None {
            self.sketch = Sketch::default();
        } else {
            self.sketch.advance(ledger.tick, self.conditions.now);
            self.sketch.fit(ledger.fill.evictable_keys, self.conditions.limits.sketch_bytes);
        }
        // A new leader may not have heard of the latest settings. It must not bring back a policy
        // that deletes keys which the operator now expects to stay.
        let is_outdated =
            capacity.version < ledger.settings_version && !self.config.omits(Mutant::RevertPolicy);
        if ledger.policy == policy || is_outdated {
            return;
        }
        ledger.policy = policy;
        ledger.settings_version = capacity.version;
        self.restart_census();
    }

    /// Counts the rows of a range that this journal has taken over.
    pub(super) fn add_range(&mut self, rows: Totals) {
        self.state.keys += rows.keys;
        self.state.expiring += rows.expiring_keys;
        match self.state.ledger.as_mut().filter(|ledger| ledger.policy.is_some()) {
            None => {}
            Some(ledger) if ledger.fill.is_complete && ledger.eviction() == Eviction::None => {
                ledger.fill.bytes += rows.bytes;
            }
            // The rows have to join the queue, or the census has passed some of them.
            Some(_) => self.restart_census(),
        }
    }

    /// The opposite, for a range that it has given away.
    pub(super) fn remove_range(&mut self, rows: Totals) {
        self.state.keys = self.state.keys.saturating_sub(rows.keys);
        self.state.expiring = self.state.expiring.saturating_sub(rows.expiring_keys);
        match self.state.ledger.as_mut().filter(|ledger| ledger.policy.is_some()) {
            None => {}
            Some(ledger) if ledger.fill.is_complete => ledger.remove_range(rows),
            Some(_) => self.restart_census(),
        }
    }

    fn restart_census(&mut self) {
        let ledger = self.state.ledger.as_mut().expect("a census has a ledger");
        ledger.since = self.state.version;
        ledger.fill = Fill {
            is_complete: self.state.keys == 0,
            evicted_keys: ledger.fill.evicted_keys,
            evicted_bytes: ledger.fill.evicted_bytes,
            ..Fill::default()
        };
        self.census.next_key = Bytes::new();
        // The census will queue these keys.
        self.batch.queued.clear();
        // A snapshot from before now may not have weighed the pages of the rows that it replaces.
        self.next_turn();
    }

    /// The function that weighs pages. Without a limit, no one needs its result.
    pub(super) fn scale(&self) -> fn(&Row) -> u64 {
        if self.state.fill().is_some() { self.config.paged_bytes } else { |_| 0 }
    }

    pub(super) fn weigh(&self, register: &[u8], row: &Row) -> Weighed {
        Weighed::of(&register[1..], row, self.scale())
    }

    /// Enters the change of a key in the ledger, and queues the key if it has become evictable.
    pub(super) fn tally(&mut self, register: &Bytes, old: Option<Weighed>, new: Option<&mut Row>) {
        let Some(ledger) = self.state.ledger.as_mut().filter(|ledger| ledger.policy.is_some())
        else {
            if let Some(row) = new {
                // A copy from another journal has that one's mark.
                row.queued = 0;
            }
            return;
        };
        let key = &register[1..];
        // The census will count a later key as it finds it then.
        let is_counted = ledger.fill.is_complete
            || *key < *self.census.next_key
            || self.config.omits(Mutant::CountAheadOfCensus);
        if let Some(old) = old.filter(|_| is_counted) {
            ledger.remove(old);
        }
        let Some(row) = new else { return };
        let weighed = Weighed::of(key, row, self.config.paged_bytes);
        if is_counted {
            ledger.add(weighed);
        }
        if !ledger.is_evictable(weighed) {
            row.queued = old.map_or(0, |old| old.queued);
        } else if let Some(old) = old.filter(|old| ledger.is_evictable(*old)) {
            row.queued = old.queued;
            self.sketch.touch(key);
        } else {
            row.queued = self.state.version;
            self.batch.queued.push(Item { register: register.clone(), queued: row.queued });
        }
    }

    /// Adds the keys that the open batch has queued to its commit.
    pub(super) fn append_segments(&mut self) {
        for items in core::mem::take(&mut self.batch.queued).chunks(SEGMENT_ITEMS) {
            let ledger = self.state.ledger.as_mut().expect("only a ledger queues keys");
            let segment = Segment { tick: ledger.tick, items: items.to_vec() };
            let key = ledger.append(items.len() as u64);
            let row = Row { version: self.state.version, ..Row::new(encode(&segment)) };
            self.record(false, Change { key, row: Some(Box::new(row)), ..Change::default() });
        }
    }

    pub(super) fn needs_census(&self) -> bool {
        self.state.ledger.as_ref().is_some_and(Ledger::needs_census)
    }

    pub(super) fn start_census(&mut self) {
        if self.needs_census() && !self.census.is_running && self.conditions.may_sweep_backlog {
            self.census.is_running = true;
            let range = Range { start: self.census.next_key.clone(), ..Range::default() };
            self.start_scan(BatchJob::of_chore(Chore::Census), Scan::new(Kind::Row, range));
        }
    }

    pub(super) fn run_census(&mut self, job: &BatchJob<C>) {
        self.census.is_running = false;
        // The policy may have changed while the page was read.
        let start = job.scan.as_ref().map(|scan| &scan.range.start);
        if !self.needs_census() || start != Some(&self.census.next_key) {
            return;
        }
        let mut page = self.page(job);
        page.rows.retain(|found| self.owns(&found.key));
        self.begin_chore();
        let ledger = self.state.ledger.as_mut().expect("a census has a ledger");
        for PageRow { key, row } in page.rows {
            let weighed = Weighed::of(&key, &row, self.config.paged_bytes);
            ledger.add(weighed);
            self.batch.bytes += key.len();
            // A key that has become evictable since the census began was queued by that write.
            if ledger.is_evictable(weighed)
                && row.queued <= ledger.since
                && !self.config.omits(Mutant::CensusQueuesNothing)
            {
                self.batch.queued.push(Item { register: Row::register(&key), queued: row.queued });
            }
        }
        ledger.fill.is_complete = page.resume_after.is_none();
        self.census.next_key = page.resume_after.as_deref().map(successor).unwrap_or_default();
    }
}
