//! Evicts keys with the CLOCK algorithm. Each *step* takes the oldest items of the eviction queue.
//! As a rule, a key that has been used since it was queued gets a second chance at the end of the
//! queue, and any other is deleted. A key that is younger than the [debt](Debt) allows also goes to
//! the end, but keeps its age.
//!
//! Steps also run when nothing has to be evicted, if the queue has too many stale items. They then
//! drop those items, and delete no key.

use bytes::Bytes;

use super::limit::Debt;
use super::{BatchJob, Chore, Journal};
use crate::capacity::{Item, Ledger, Segment, segment_key};
use crate::format::{Change, decode};
use crate::transaction::lookup;
use crate::writes::disown;
use crate::{Mutant, Notice, Row};

/// A step normally reads at least this many items, so that it can compare when their keys were last
/// used.
const MIN_ITEMS: u64 = 8;
/// A step examines at most as many items as this many loads can fetch.
const MAX_LOADS: u64 = 4;
/// Stale items are dropped once the queue has more than two items for each evictable key, plus this
/// many.
const SPARE_ITEMS: u64 = 64;
/// While writers wait for eviction, at most this many keys in a row get a second chance, or all
/// evictable keys if those are fewer. Steps then evict used keys too.
const MAX_SPARED: u64 = 32 << 10;
/// Such a forced step denies a second chance to at least one in this many of its keys, the least
/// recently used.
const FORCED_DIVISOR: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Evictor {
    is_queued: bool,
    /// The number of the batch in which the last step ran.
    batch: Option<u64>,
    /// The number of items that the queued step will examine.
    items: u64,
    /// A lower limit than usual on the items of a step. It is set when the rows of a step did not
    /// fit in its batch, and doubles with each step that fits.
    max_items: Option<u64>,
    /// The number of second chances since an unused key was last evicted.
    spared: u64,
}

/// An item of the eviction queue that a step examines.
struct Candidate {
    item: Item,
    /// The tick in which the item was queued.
    tick: u64,
    /// The journal's version when the item was queued.
    version: u64,
    ends_segment: bool,
}

/// How recently a candidate's key was used. `Unused` sorts before `Used`, and older ticks first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Recency {
    /// The item is stale: its key is gone, has moved away, is no longer evictable, or has been
    /// queued again.
    Void,
    Unused,
    /// The key has been used since it was queued, last in this tick.
    Used(u64),
    /// The key has been used, but is evicted anyway, because the step must evict something.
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
            && !self.is_loading_uses()
            && (ledger.items > most_items || self.debt().bytes > 0)
    }

    pub(super) fn start_eviction(&mut self) {
        // Run at most one step in each batch, so that eviction does not starve the clients'
        // requests.
        if self.needs_eviction()
            && !self.evictor.is_queued
            && self.evictor.batch != Some(self.batch.number)
        {
            self.evictor.is_queued = true;
            self.evictor.items = self.items_for_step();
            self.queue.push_back(BatchJob::of_chore(Chore::Eviction));
        }
    }

    /// Runs one step of eviction. Returns the job if segments or rows have to be loaded first.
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

    pub(super) fn ledger(&mut self) -> &mut Ledger {
        self.state.ledger.as_mut().expect("a queue or a stored sketch has a ledger")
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

    /// Returns the first items of the queue, or as an error the segments that must be loaded first.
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
                // The segment is missing or corrupt. Give it one stale item, so that the step
                // consumes the segment instead of stopping at it forever.
                items.push(Item { register: Row::register(&[]), queued: u64::MAX, used_ms: None });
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

    /// Returns the candidates once their rows are loaded, or as an error the rows to load. If the
    /// batch has no room for more rows, returns only the leading candidates that are loaded.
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

    fn recency(&self, ledger: &Ledger, candidate: &Candidate) -> Recency {
        let Item { register, queued, .. } = &candidate.item;
        let Some(row) = lookup(self.layers(), register).flatten() else { return Recency::Void };
        if self.is_stray(register) {
            return Recency::Void;
        }
        // Skip an item from before the last census, or from before the key was deleted and written
        // again. Also skip a key that is no longer evictable: under `volatile-lru`, a key whose
        // expiry was removed may hold the only copy of its data.
        let is_valid = candidate.version > ledger.since
            && row.queued == *queued
            && ledger.is_evictable(self.weigh(register, row));
        if !is_valid && !self.config.omits(Mutant::EvictByOldItem) {
            return Recency::Void;
        }
        let key = &register[1..];
        // Ticks stand still in a journal without writes. A use within the item's own tick counts
        // if that tick has lasted for most of the item's life.
        let is_late = || {
            let half_age = self.age_ms(&candidate.item).unwrap_or(0) / 2;
            self.sketch.idle_time(key).as_millis() < half_age.into()
        };
        match self.sketch.last_use(key) {
            Some(tick) if tick > candidate.tick || tick == candidate.tick && is_late() => {
                Recency::Used(tick)
            }
            _ if row.version > candidate.version => Recency::Used(candidate.tick),
            _ => Recency::Unused,
        }
    }

    fn age_ms(&self, item: &Item) -> Option<u64> {
        Some(self.conditions.unix_ms.abs_diff(item.used_ms?))
    }

    /// Whether writers have waited through so many second chances that keys in use have to go.
    fn is_forced(&self, ledger: &Ledger, debt: Debt) -> bool {
        debt.is_urgent
            && !debt.may_fall_short
            && self.evictor.spared >= ledger.fill.evictable_keys.min(MAX_SPARED)
    }

    /// Rates each candidate. If second chances cannot be relied on to free space, also marks the
    /// least recently used candidates as displaced.
    fn judge(&mut self, candidates: &[Candidate], debt: Debt) -> Vec<Recency> {
        let ledger = *self.ledger();
        let mut recencies: Vec<_> =
            candidates.iter().map(|candidate| self.recency(&ledger, candidate)).collect();
        let mut live: Vec<_> =
            recencies.iter_mut().filter(|recency| **recency != Recency::Void).collect();
        let keys = ledger.fill.evictable_keys;
        let least = if keys > self.sketch.cells() {
            // With more keys than cells, collisions in the sketch make nearly all keys look used.
            // Displace the older half.
            live.len() / 2
        } else if self.is_forced(&ledger, debt) {
            live.len().div_ceil(FORCED_DIVISOR)
        } else {
            return recencies;
        };
        live.sort();
        for recency in live.into_iter().take(least) {
            if *recency != Recency::Unused {
                *recency = Recency::Displaced;
            }
        }
        recencies
    }

    fn consume(&mut self, candidates: Vec<Candidate>) {
        let debt = self.debt();
        let recencies = self.judge(&candidates, debt);
        let ledger = *self.ledger();
        let unix_ms = self.conditions.unix_ms;
        let ignores_age = debt.bytes == 0
            || self.is_forced(&ledger, debt)
            || self.config.omits(Mutant::EvictYoungKeys);
        let min_age_ms = if ignores_age { 0 } else { debt.min_age_ms };
        let has_older = ledger.ages.unwrap_or_default().mean_ms(unix_ms) >= min_age_ms;
        self.begin_chore();
        let max_batch_bytes = self.batch.bytes + self.config.entry_bytes / 2;
        let mut freed_bytes = 0;
        for (candidate, recency) in candidates.into_iter().zip(recencies) {
            let item = &candidate.item;
            let is_young = self.age_ms(item).is_some_and(|age_ms| age_ms < min_age_ms);
            let is_locked = self.is_locked(&item.register);
            match recency {
                Recency::Void => {}
                // The journal has no more keys that are old enough for its quota.
                _ if is_young && !has_older => {
                    if let (Some(ages), Some(used_ms)) = (&mut self.ledger().ages, item.used_ms) {
                        ages.head_ms = used_ms;
                    }
                    break;
                }
                Recency::Unused | Recency::Displaced
                    if debt.bytes > 0 && !is_young && !is_locked =>
                {
                    if recency == Recency::Unused {
                        self.evictor.spared = 0;
                    }
                    freed_bytes += self.evict_row(item.register.clone());
                }
                _ => {
                    self.evictor.spared += u64::from(debt.bytes > 0);
                    self.batch.bytes += item.register.len();
                    let is_unused = recency == Recency::Unused && !is_locked;
                    let used_ms = item.used_ms.filter(|_| is_unused).unwrap_or(unix_ms);
                    let again = self.item(item.register.clone(), item.queued, used_ms);
                    self.batch.queued.push(again);
                }
            }
            self.pop_item(&candidate);
            if debt.bytes > 0 && freed_bytes >= debt.bytes || self.batch.bytes >= max_batch_bytes {
                break;
            }
        }
        self.credit_writers(freed_bytes);
    }

    fn pop_item(&mut self, candidate: &Candidate) {
        let ledger = self.ledger();
        if let (Some(ages), Some(used_ms)) = (&mut ledger.ages, candidate.item.used_ms)
            && candidate.version > ledger.since
        {
            ages.remove(used_ms);
        }
        ledger.items = ledger.items.saturating_sub(1);
        ledger.offset += 1;
        if ledger.items == 0 {
            // A corrupt segment takes its items' times with it, which must not stay in the sum.
            ledger.ages = None;
        }
        if candidate.ends_segment {
            let key = segment_key(ledger.start);
            ledger.start += 1;
            ledger.offset = 0;
            self.record(true, Change { key, ..Change::default() });
        }
    }

    /// Evicts a row, and returns its size. A row that has already expired counts as an expiry.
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
        // Give each eviction a version of its own, so that watchers see it as a separate
        // transaction, as they do an expiry.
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
