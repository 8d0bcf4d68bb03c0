//! Eviction by CLOCK: a *step* takes the oldest items of the queue. A key that has been used since
//! it was queued gets a second chance at the end of the queue, and any other is deleted.
//!
//! The same steps, without deletes, drop the items of keys that are gone.

use bytes::Bytes;

use super::limit::Debt;
use super::{BatchJob, Chore, Journal};
use crate::capacity::{Item, Ledger, Segment, segment_key};
use crate::format::{Change, decode};
use crate::transaction::lookup;
use crate::writes::disown;
use crate::{Mutant, Notice, Row};

/// A step looks at enough items to compare their last uses, and at most at this many loads of them.
const MIN_ITEMS: u64 = 8;
const MAX_LOADS: u64 = 4;
/// A queue may have this many items, and two for each key, before it is cleaned.
const SPARE_ITEMS: u64 = 64;
/// Writers wait for at most this many second chances in a row, or for one lap.
const MAX_SPARED: u64 = 32 << 10;
/// After that, a step evicts at least this part of its keys.
const FORCED_DIVISOR: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Evictor {
    is_queued: bool,
    /// The batch of the last step.
    batch: Option<u64>,
    /// The number of items of the queued step.
    items: u64,
    /// A bound on that, after a step has had no room for its rows.
    max_items: Option<u64>,
    /// The second chances since the last unused key.
    spared: u64,
}

/// An item with its place in the queue.
struct Candidate {
    item: Item,
    /// The tick and the version of its segment.
    tick: u64,
    version: u64,
    ends_segment: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    /// The item stands for no evictable row.
    Void,
    Unused,
    /// Its key was last used in this tick.
    Used(u64),
    /// Its key was used, but has to go.
    Displaced,
}

impl<C> Journal<C> {
    pub(super) fn needs_eviction(&self) -> bool {
        let Some(ledger) = &self.state.ledger else { return false };
        let most_items = match ledger.policy {
            Some(_) => 2 * ledger.fill.evictable_keys + SPARE_ITEMS,
            None => 0,
        };
        ledger.start < ledger.end
            && !ledger.needs_census()
            && (ledger.items > most_items || self.debt().bytes > 0)
    }

    pub(super) fn start_eviction(&mut self) {
        // With one step for each batch, commands keep their share of the journal.
        if self.needs_eviction()
            && !self.evictor.is_queued
            && self.evictor.batch != Some(self.batch.number)
        {
            self.evictor.is_queued = true;
            self.evictor.items = self.items_for_step();
            self.queue.push_back(BatchJob::of_chore(Chore::Eviction));
        }
    }

    /// Returns the job if its registers have to be loaded first.
    pub(super) fn run_eviction(&mut self, mut job: BatchJob<C>) -> Option<BatchJob<C>> {
        if self.needs_eviction() {
            match self.read_queue().and_then(|candidates| self.load_rows(candidates)) {
                Ok(candidates) => self.consume(candidates),
                Err(missing) => {
                    job.keys = missing;
                    return Some(job);
                }
            }
        }
        self.evictor.is_queued = false;
        self.evictor.batch = Some(self.batch.number);
        self.release_throttled();
        None
    }

    fn ledger(&mut self) -> &mut Ledger {
        self.state.ledger.as_mut().expect("a queue has a ledger")
    }

    fn items_for_step(&mut self) -> u64 {
        let mean_bytes = self.ledger().fill.mean_bytes();
        let wanted = match self.debt().bytes {
            0 => u64::MAX,
            bytes => bytes.div_ceil(mean_bytes).max(self.evictor.spared),
        };
        let loadable = self.conditions.capacity.step_bytes as u64 / mean_bytes;
        let most = self.evictor.max_items.unwrap_or(MAX_LOADS * self.config.load_keys as u64);
        wanted.min(loadable).max(MIN_ITEMS).min(most)
    }

    /// The first items of the queue, or else the segments to load.
    fn read_queue(&mut self) -> Result<Vec<Candidate>, Vec<Bytes>> {
        let Ledger { start, offset, end, items, .. } = *self.ledger();
        let wanted = self.evictor.items as usize;
        let mut candidates = Vec::with_capacity(wanted);
        for number in start..end {
            if candidates.len() >= wanted {
                break;
            }
            let register = segment_key(number);
            if !self.try_load(&register) {
                let segments = (wanted - candidates.len()) as u64 * (end - start) / items.max(1);
                return Err((number..end.min(number + segments + 1)).map(segment_key).collect());
            }
            let row = lookup(self.layers(), &register).flatten().cloned().unwrap_or_default();
            let Segment { tick, mut items } = decode(row.value).unwrap_or_default();
            if number == start {
                items.drain(..items.len().min(offset as usize));
            }
            if items.is_empty() {
                // A damaged segment must not block the queue.
                items.push(Item { register: Row::register(&[]), queued: u64::MAX });
            }
            let last = items.len() - 1;
            for (index, item) in items.into_iter().enumerate() {
                let ends_segment = index == last;
                candidates.push(Candidate { item, tick, version: row.version, ends_segment });
            }
        }
        candidates.truncate(wanted);
        Ok(candidates)
    }

    /// The first candidates, as far as the batch has room for their rows, or else the rows to load.
    fn load_rows(&mut self, mut candidates: Vec<Candidate>) -> Result<Vec<Candidate>, Vec<Bytes>> {
        let since = self.ledger().since;
        let mut missing = Vec::new();
        let mut ready = 0;
        for Candidate { item, version, .. } in &candidates {
            if *version > since && !self.try_load(&item.register) {
                missing.push(item.register.clone());
            } else if missing.is_empty() {
                ready += 1;
            }
        }
        if missing.is_empty() {
            let doubled = self.evictor.max_items.map(|items| 2 * items);
            self.evictor.max_items = doubled.filter(|items| *items < self.config.load_keys as u64);
            return Ok(candidates);
        }
        if self.batch.loaded_bytes < 2 * self.conditions.capacity.step_bytes {
            return Err(missing);
        }
        if ready == 0 {
            missing.truncate(1);
            return Err(missing);
        }
        self.evictor.max_items = Some(candidates.len().div_ceil(4) as u64);
        candidates.truncate(ready);
        Ok(candidates)
    }

    fn standing(&self, ledger: &Ledger, candidate: &Candidate) -> Standing {
        let Item { register, queued } = &candidate.item;
        let Some(row) = lookup(self.layers(), register).flatten() else { return Standing::Void };
        if self.is_stray(register) {
            return Standing::Void;
        }
        // The item may be older than the policy, or than the row. A key that has lost its expiry
        // since then may hold the only copy of its data.
        let is_valid = candidate.version > ledger.since
            && row.queued == *queued
            && ledger.is_evictable(self.weigh(register, row));
        if !is_valid && !self.config.omits(Mutant::EvictByOldItem) {
            return Standing::Void;
        }
        match self.sketch.last_use(&register[1..]) {
            Some(tick) if tick > candidate.tick => Standing::Used(tick),
            _ if row.version > candidate.version => Standing::Used(candidate.tick),
            _ => Standing::Unused,
        }
    }

    /// Decides which keys go, if the journal has a debt.
    fn judge(&mut self, candidates: &[Candidate], debt: Debt) -> Vec<Standing> {
        let ledger = *self.ledger();
        let mut standings: Vec<_> =
            candidates.iter().map(|candidate| self.standing(&ledger, candidate)).collect();
        let mut live: Vec<_> =
            standings.iter_mut().filter(|standing| **standing != Standing::Void).collect();
        let keys = ledger.fill.evictable_keys;
        let least = if keys > self.sketch.cells() {
            // A crowded sketch makes all keys look used.
            live.len() / 2
        } else if debt.is_urgent && self.evictor.spared >= keys.min(MAX_SPARED) {
            live.len().div_ceil(FORCED_DIVISOR)
        } else {
            return standings;
        };
        live.sort();
        for standing in live.into_iter().take(least) {
            if *standing != Standing::Unused {
                *standing = Standing::Displaced;
            }
        }
        standings
    }

    fn consume(&mut self, candidates: Vec<Candidate>) {
        let debt = self.debt();
        let standings = self.judge(&candidates, debt);
        self.begin_chore();
        let max_batch_bytes = self.batch.bytes + self.config.entry_bytes / 2;
        let mut freed_bytes = 0;
        for (candidate, standing) in candidates.into_iter().zip(standings) {
            let Candidate { item, ends_segment, .. } = candidate;
            match standing {
                Standing::Void => {}
                Standing::Unused | Standing::Displaced
                    if debt.bytes > 0 && !self.is_locked(&item.register) =>
                {
                    if standing == Standing::Unused {
                        self.evictor.spared = 0;
                    }
                    freed_bytes += self.evict_row(item.register);
                }
                _ => {
                    self.evictor.spared += u64::from(debt.bytes > 0);
                    self.batch.bytes += item.register.len();
                    self.batch.queued.push(item);
                }
            }
            self.pop_item(ends_segment);
            if debt.bytes > 0 && freed_bytes >= debt.bytes || self.batch.bytes >= max_batch_bytes {
                break;
            }
        }
        self.credit_writers(freed_bytes);
    }

    fn pop_item(&mut self, ends_segment: bool) {
        let ledger = self.ledger();
        ledger.items = ledger.items.saturating_sub(1);
        ledger.offset += 1;
        if ends_segment {
            let key = segment_key(ledger.start);
            ledger.start += 1;
            ledger.offset = 0;
            self.record(true, Change { key, ..Change::default() });
        }
    }

    /// Deletes a row, and returns its size.
    fn evict_row(&mut self, key: Bytes) -> u64 {
        let Some(row) = lookup(self.layers(), &key).flatten().cloned() else { return 0 };
        let weighed = self.weigh(&key, &row);
        self.ledger().fill.evicted_bytes += weighed.bytes;
        if row.is_expired(self.conditions.expired_ms) {
            self.expire(key, row);
            return weighed.bytes;
        }
        self.ledger().fill.evicted_keys += 1;
        self.activity.evictions += 1;
        self.tally(&key, Some(weighed), None);
        if self.conditions.announces_expiry {
            let notice = Notice { bytes: key.slice(1..), is_eviction: true, is_expiry: false };
            self.batch.commit.notices.push(notice);
        }
        // Like an expiry, each eviction is a transaction of its own for watchers.
        self.state.version = self.next_version();
        self.record(
            true,
            Change { key, old_due_ms: row.due_ms, is_eviction: true, ..Change::default() },
        );
        if let Some(extent) = row.pages() {
            self.record(false, disown(extent));
        }
        weighed.bytes
    }
}
