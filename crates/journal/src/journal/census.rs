//! Keeps the [`Ledger`], which has the total size of the rows, in sync with the rows.
//!
//! Setting a size limit or changing its policy starts a *census*: a recount that scans all rows in
//! key order, adds up their sizes, and appends the evictable ones to the eviction queue. The move
//! of a range can start one too. The census's position is committed, so a new leader continues it.
//! Meanwhile, a write adjusts the totals only if the census has already passed its key.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{BatchJob, Chore, Journal};
use crate::capacity::{Item, Ledger, Segment, Totals, Weighed};
use crate::format::{Change, Kind, encode};
use crate::log::slice::Slice;
use crate::range::successor;
use crate::scan::Scan;
use crate::{Eviction, Fill, Mutant, PageRow, Range, Row};

/// The most items in one segment of the eviction queue. A step of eviction decodes whole segments,
/// so they are small.
const SEGMENT_ITEMS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Census {
    /// During a census, the first key that has not been counted, including the work of uncommitted
    /// batches.
    pub(super) next_key: Bytes,
    /// The same key as of the last commit.
    pub(super) committed_key: Bytes,
    is_running: bool,
    /// The size limit when this leader last applied current settings.
    max_bytes: Option<u64>,
}

impl<C> Journal<C> {
    /// Applies the caller's size limit and policy, and starts a census if the policy has changed.
    /// The next commit records the change.
    pub(super) fn adopt_capacity(&mut self) {
        let capacity = self.conditions.capacity;
        let policy = capacity.max_bytes.map(|_| capacity.eviction.to_number());
        if self.state.ledger.is_none() && policy.is_none() {
            return;
        }
        let ledger = self.state.ledger.get_or_insert_default();
        // Ignore settings that are older than the stored ones. Otherwise: an operator switches
        // eviction off or raises the limit, a new leader has not heard of that yet, and it evicts
        // keys that the operator now expects to stay.
        let is_outdated =
            capacity.version < ledger.settings_version && !self.config.omits(Mutant::RevertPolicy);
        if is_outdated || ledger.policy == policy && self.census.max_bytes == capacity.max_bytes {
            return;
        }
        self.census.max_bytes = capacity.max_bytes;
        ledger.settings_version = capacity.version;
        if ledger.policy != policy {
            ledger.policy = policy;
            self.restart_census();
        }
    }

    /// Adds the rows of a range that this journal has taken over to its counts.
    pub(super) fn add_range(&mut self, rows: Totals) {
        self.state.keys += rows.keys;
        self.state.expiring += rows.expiring_keys;
        match self.state.ledger.as_mut().filter(|ledger| ledger.policy.is_some()) {
            None => {}
            Some(ledger) if ledger.fill.is_complete && ledger.eviction() == Eviction::None => {
                ledger.fill.bytes += rows.bytes;
            }
            // Adding the total is not enough. Either the new rows have to join the eviction queue,
            // or a running census has passed some of their keys and would still count the others.
            Some(_) => self.restart_census(),
        }
    }

    /// Subtracts the rows of a range that this journal has given away from its counts.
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
        ledger.ages = None;
        ledger.fill = Fill {
            is_complete: self.state.keys == 0,
            evicted_keys: ledger.fill.evicted_keys,
            evicted_bytes: ledger.fill.evicted_bytes,
            ..Fill::default()
        };
        self.census.next_key = Bytes::new();
        // Drop the items that the open batch has queued, because the census will queue those keys.
        self.batch.queued.clear();
        // Without a size limit, the sizes of pages are not computed. A snapshot from before now may
        // thus have wrong sizes for the rows that its transaction replaces, so invalidate it.
        self.invalidate_reads();
    }

    /// The function that returns the size of a row's pages. Without a size limit that size is not
    /// needed, so this returns a function that skips the work.
    pub(super) fn scale(&self) -> fn(&Row) -> u64 {
        if self.state.fill().is_some() { self.config.paged_bytes } else { |_| 0 }
    }

    pub(super) fn weigh(&self, register: &[u8], row: &Row) -> Weighed {
        Weighed::of(&register[1..], row, self.scale())
    }

    /// Updates the ledger for a row that changes from `old` to `new`, and appends the key to the
    /// eviction queue if it has become evictable.
    pub(super) fn tally(&mut self, register: &Bytes, old: Option<Weighed>, new: Option<&mut Row>) {
        let Some(ledger) = self.state.ledger.as_mut().filter(|ledger| ledger.policy.is_some())
        else {
            if let Some(row) = new {
                // A row that was copied from another journal still refers to that journal's queue.
                row.queued = 0;
            }
            return;
        };
        let key = &register[1..];
        // Adjust the totals only for a key that the census has passed. It will count any later key
        // with the row that the key has then.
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
            let item = self.item(register.clone(), row.queued, self.conditions.unix_ms);
            self.batch.queued.push(item);
        }
    }

    pub(super) fn item(&self, register: Bytes, queued: u64, used_ms: u64) -> Item {
        Item { register, queued, used_ms: self.conditions.peers_are_current.then_some(used_ms) }
    }

    /// The Unix time of the last use of a key that this leader has seen, if it remembers one.
    pub(super) fn noted_use_ms(&self, key: &[u8]) -> Option<u64> {
        let idle_ms = u64::try_from(self.sketch.idle_time(key).as_millis()).ok()?;
        Some(self.conditions.unix_ms.saturating_sub(idle_ms))
    }

    /// The Unix time of a key's last write, or of a later use here or before a move.
    fn last_use_ms(&self, key: &[u8], row: &Row) -> u64 {
        let stored_ms = (self.config.time_of_version)(row.version).max(row.used_ms);
        // A version can be ahead of the clock.
        stored_ms.max(self.noted_use_ms(key).unwrap_or(0)).min(self.conditions.unix_ms)
    }

    /// Adds the items that the open batch has queued for eviction to its commit, as new segments.
    pub(super) fn append_segments(&mut self) {
        let mut queued = core::mem::take(&mut self.batch.queued).into();
        self.append_segments_from(&mut queued, &mut Slice::unlimited());
    }

    /// Moves the first items of `queued` into new segments, until the slice is over.
    pub(super) fn append_segments_from(&mut self, queued: &mut VecDeque<Item>, slice: &mut Slice) {
        while !queued.is_empty() && !slice.is_over() {
            let items: Vec<_> = queued.drain(..queued.len().min(SEGMENT_ITEMS)).collect();
            for item in &items {
                slice.spend_row(item.register.len());
            }
            let ledger = self.state.ledger.as_mut().expect("only a ledger queues keys");
            let segment = Segment { tick: ledger.tick, items };
            let key = ledger.append(&segment.items, self.state.keys);
            let row = Row { version: self.state.version, ..Row::new(encode(&segment)) };
            self.record(false, Change { key, row: Some(Box::new(row)), ..Change::default() });
        }
    }

    pub(super) fn needs_census(&self) -> bool {
        self.state.ledger.as_ref().is_some_and(Ledger::needs_census)
    }

    pub(super) fn start_census(&mut self) {
        if self.needs_census()
            && !self.census.is_running
            && !self.is_loading_uses()
            && self.conditions.may_sweep_backlog
        {
            self.census.is_running = true;
            let range = Range { start: self.census.next_key.clone(), ..Range::default() };
            self.start_scan(BatchJob::of_chore(Chore::Census), Scan::new(Kind::Row, range));
        }
    }

    pub(super) fn run_census(&mut self, job: &BatchJob<C>) {
        self.census.is_running = false;
        // Drop the page if the census was restarted or ended while the page was being read.
        let start = job.scan.as_ref().map(|scan| &scan.range.start);
        if !self.needs_census() || start != Some(&self.census.next_key) {
            return;
        }
        let mut page = self.page(job);
        page.rows.retain(|found| self.owns(&found.key));
        self.begin_chore();
        let mut ledger = self.state.ledger.expect("a census has a ledger");
        for PageRow { key, row } in page.rows {
            let weighed = Weighed::of(&key, &row, self.config.paged_bytes);
            ledger.add(weighed);
            self.batch.bytes += key.len();
            // Do not queue a key twice: if it has become evictable since the census began, that
            // write has queued it.
            if ledger.is_evictable(weighed)
                && row.queued <= ledger.since
                && !self.config.omits(Mutant::CensusQueuesNothing)
            {
                let item = self.item(Row::register(&key), row.queued, self.last_use_ms(&key, &row));
                self.batch.queued.push(item);
            }
        }
        ledger.fill.is_complete = page.resume_after.is_none();
        self.state.ledger = Some(ledger);
        self.census.next_key = page.resume_after.as_deref().map_or_default(successor);
    }
}
