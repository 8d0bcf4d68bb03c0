//! Estimates the dead share of tables, by looking up a sample of their entries in the tree.
//!
//! An estimate only chooses tables, so a wrong one costs space or I/O but never data. It is renewed
//! once writes have killed enough bytes to matter, which a sample of each flush tells. So the work
//! follows the garbage, and a database that only grows does little of it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::neighbors::Neighbors;
use crate::error::Result;
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};
use crate::memtable::Memtable;
use crate::options::LEVELS;
use crate::version::dropped::covered;
use crate::version::{Dropped, File, Need, Stub, Version};

/// The samples of a table. They give its dead share to about six percentage points.
const SAMPLES: u64 = 64;
/// The samples of a memtable.
const WRITE_SAMPLES: u64 = 32;
/// All estimates are renewed whenever this part of the tables may have died.
const RENEWAL_DIVISOR: u64 = 16;
/// The number of dropped ranges that are remembered.
const MAX_DROPS: usize = 1024;

/// Measures how much has happened since the database was opened.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The estimated bytes of stored values that were overwritten, deleted or filtered.
    killed_bytes: u64,
    /// The number of flushes and other events that may have killed some.
    changes: u64,
}

/// What is known about one table.
#[derive(Debug, Default)]
pub(crate) struct Estimate {
    samples: u32,
    dead: u32,
    /// The dead samples that were in a dropped range.
    dropped: u32,
    /// The other samples, if there is memory for them.
    live: Option<Vec<Sample>>,
    /// A snapshot or baseline that keeps a sample alive.
    kept_by: Option<Sequence>,
    progress: Progress,
    taken_at: Duration,
}

#[derive(Debug)]
struct Sample {
    internal: Box<[u8]>,
    /// A large entry may stand for several samples.
    weight: u32,
}

/// The state of the database when estimates are taken.
pub(crate) struct Situation<'a> {
    pub(crate) version: &'a Version,
    /// The sequence numbers that readers may use, ascending and ending with the visible one.
    pub(crate) readers: &'a [Sequence],
    pub(crate) now: Duration,
}

/// The estimates of all tables.
#[derive(Default)]
pub(crate) struct Census {
    estimates: BTreeMap<u64, Estimate>,
    pub(crate) progress: Progress,
    /// The ranges that were dropped most recently. A version forgets them once the tree is clean.
    pub(crate) drops: Vec<Dropped>,
    /// The memory of the samples.
    sample_bytes: usize,
}

impl Census {
    /// Records an event that has killed about this many bytes of values, once it is installed.
    pub(crate) fn note_change(&mut self, killed_bytes: u64) {
        self.progress.killed_bytes += killed_bytes;
        self.progress.changes += 1;
    }

    /// Records dropped ranges, which may have killed all of `value_bytes`.
    pub(crate) fn note_drop(&mut self, ranges: &[Dropped], value_bytes: u64) {
        self.note_change(value_bytes);
        self.drops.extend_from_slice(ranges);
        self.drops.drain(..self.drops.len().saturating_sub(MAX_DROPS));
    }

    pub(crate) fn dead_share(&self, file: &File) -> f64 {
        self.share(file, |estimate| estimate.dead)
    }

    pub(crate) fn dropped_share(&self, file: &File) -> f64 {
        self.share(file, |estimate| estimate.dropped)
    }

    pub(crate) fn dead_bytes(&self, file: &File) -> u64 {
        ((file.meta.size as f64 * self.dead_share(file)) as u64).min(file.meta.size)
    }

    fn share(&self, file: &File, count: fn(&Estimate) -> u32) -> f64 {
        let Some(estimate) = self.estimates.get(&file.meta.number) else { return 0.0 };
        f64::from(count(estimate)) / f64::from(estimate.samples.max(1))
    }

    /// Returns whether a table's estimate may be far too low. `total_bytes` is the size of all
    /// tables that are estimated now.
    pub(crate) fn is_outdated(&self, file: &File, total_bytes: u64, readers: &[Sequence]) -> bool {
        let estimate = self.estimates.get(&file.meta.number);
        let is_released = |reader| readers[..readers.len() - 1].binary_search(&reader).is_err();
        self.killed_since(file) > total_bytes / RENEWAL_DIVISOR
            || estimate.and_then(|estimate| estimate.kept_by).is_some_and(is_released)
    }

    /// Returns whether a table needs a routine estimate, which finds the garbage that the samples
    /// of flushes have missed, and that of earlier runs. It gets at most one per `interval`.
    pub(crate) fn is_old(&self, file: &File, now: Duration, interval: Duration) -> bool {
        self.estimates.get(&file.meta.number).is_none_or(|estimate| {
            estimate.progress.changes != self.progress.changes
                && now >= estimate.taken_at + interval
        })
    }

    /// Returns the bytes that were killed in any table since the estimate of this one.
    pub(crate) fn killed_since(&self, file: &File) -> u64 {
        let estimate = self.estimates.get(&file.meta.number);
        self.progress.killed_bytes - estimate.map_or(0, |estimate| estimate.progress.killed_bytes)
    }

    /// Lends out the samples of a table, for its next estimate.
    pub(crate) fn begin(&mut self, number: u64) -> Estimate {
        let Some(known) = self.estimates.get_mut(&number) else { return Estimate::default() };
        self.sample_bytes -= known.memory();
        Estimate { live: known.live.take(), ..*known }
    }

    /// Stores an estimate. Its samples are kept while those of all tables fit into `memory`.
    pub(crate) fn insert(&mut self, number: u64, mut estimate: Estimate, memory: usize) {
        self.remove(number);
        if self.sample_bytes + estimate.memory() > memory {
            estimate.live = None;
        }
        self.sample_bytes += estimate.memory();
        self.estimates.insert(number, estimate);
    }

    pub(crate) fn remove(&mut self, number: u64) {
        if let Some(estimate) = self.estimates.remove(&number) {
            self.sample_bytes -= estimate.memory();
        }
    }
}

impl Estimate {
    /// Looks up the samples that were alive. `progress` must be older than the version.
    pub(crate) fn renew(
        mut self,
        level: usize,
        file: &std::sync::Arc<File>,
        situation: &Situation<'_>,
        progress: Progress,
        drops: &[Dropped],
    ) -> Self {
        let is_shadowed = || {
            !Neighbors::of(situation.version, level, std::slice::from_ref(file)).newer.is_empty()
        };
        // An estimate is not worth failing the database for. Reads, compactions and checks report
        // an unreadable table.
        if (level < LEVELS && !is_shadowed())
            || self.look_up(level, file, situation, drops).is_err()
        {
            self = Self::default();
        }
        Self { progress, taken_at: situation.now, ..self }
    }

    fn look_up(
        &mut self,
        level: usize,
        file: &File,
        situation: &Situation<'_>,
        drops: &[Dropped],
    ) -> Result<()> {
        let dropped_before = self.dropped;
        let samples = match self.live.take() {
            Some(samples) => samples,
            None => {
                let samples = read_samples(file)?;
                self.samples = samples.iter().map(|sample| sample.weight).sum();
                (self.dead, self.dropped) = (0, 0);
                samples
            }
        };
        self.kept_by = None;
        let mut live = Vec::with_capacity(samples.len());
        for sample in samples {
            let (user_key, trailer) = key::split(&sample.internal);
            let own_kind = Kind::from_byte(trailer as u8).filter(|_| level < LEVELS);
            let kind = own_kind.unwrap_or(Kind::Stub);
            match situation.version.need(user_key, trailer >> 8, kind, situation.readers)? {
                Need::Current => live.push(sample),
                Need::Reader(reader) => {
                    self.kept_by = Some(reader);
                    live.push(sample);
                }
                Need::Dead => {
                    self.dead += sample.weight;
                    if covered(drops, user_key, trailer >> 8) {
                        self.dropped += sample.weight;
                    }
                }
            }
        }
        self.dropped = self.dropped.max(dropped_before);
        // The tables of the tree are seldom estimated twice.
        self.live = (level >= LEVELS).then_some(live);
        Ok(())
    }

    fn memory(&self) -> usize {
        let samples = self.live.iter().flatten();
        samples.map(|sample| 2 * size_of::<Sample>() + sample.internal.len()).sum()
    }
}

/// Returns entries that are spread evenly over the bytes of a table.
fn read_samples(file: &File) -> Result<Vec<Sample>> {
    let table = file.table()?;
    let stride = table.data_bytes().div_ceil(SAMPLES).max(1);
    let mut samples: Vec<Sample> = Vec::new();
    table.sample_bytes(stride / 2, stride, |internal, _| match samples.last_mut() {
        Some(last) if *last.internal == *internal => last.weight += 1,
        _ => samples.push(Sample { internal: internal.into(), weight: 1 }),
    })?;
    Ok(samples)
}

/// Estimates the bytes of stored values that the writes of a memtable after `since` replace.
pub(crate) fn replaced_bytes(version: &Version, memtable: &Memtable, since: Sequence) -> u64 {
    let newer = memtable.largest_sequence().unwrap_or(0).saturating_sub(since);
    let step = newer.min(memtable.len() as u64).div_ceil(WRITE_SAMPLES).max(1);
    let writes = memtable.newest_first().take_while(|(_, sequence, ..)| *sequence > since);
    // An odd step does not keep missing one of two kinds of writes that alternate.
    let step = step | 1;
    let mut bytes = 0;
    for (key, ..) in writes.step_by(step as usize) {
        if let Ok(Some(old)) = version.entry(key, LAST_SEQUENCE) {
            bytes += match old.kind {
                Kind::Stub => Stub::decode(&old.value).value_len.into(),
                Kind::Put => old.value.len() as u64,
                Kind::Delete => 0,
            };
        }
    }
    bytes * step
}
