//! Tells live entries from garbage, by looking up a sample that is spread evenly over the bytes.

use crate::compaction::filter::Hint;
use crate::compaction::reclaim::profile::hint;
use crate::db::engine::{Engine, lock};
use crate::db::read::views::View;
use crate::error::Result;
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};
use crate::memtable::Memtable;
use crate::options::LEVELS;
use crate::table::{Lookup, Reach, hash};
use crate::version::{File, Need, SampledEntry, TableSample};

use super::{bytes_in_table, measured_tables};

/// The most entries that are looked up for all tables together, and about as many for a memtable.
const SAMPLES: u64 = 512;

/// The estimated disk space of some keys; see [`Db::space`](crate::Db::space).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Space {
    /// The current values in tables.
    pub table_live_bytes: u64,
    /// The overwritten, deleted and expired values in tables, and the tombstones there.
    pub table_garbage_bytes: u64,
    /// The current values that are only in the WAL so far.
    pub log_live_bytes: u64,
    /// The other writes in the WAL.
    pub log_garbage_bytes: u64,
}

/// A half-open range of keys, and the index of its group.
struct GroupRange<'a> {
    start: &'a [u8],
    end: &'a [u8],
    group: usize,
}

/// What the tables hold of one group.
#[derive(Clone, Copy, Default)]
struct Tally {
    bytes: u64,
    samples: u64,
    garbage_samples: u64,
}

impl Engine {
    pub(crate) fn space<K: AsRef<[u8]>>(&self, groups: &[Vec<(K, K)>]) -> Result<Vec<Space>> {
        let mut ranges = Vec::new();
        for (group, own) in groups.iter().enumerate() {
            for (start, end) in own {
                ranges.push(GroupRange { start: start.as_ref(), end: end.as_ref(), group });
            }
        }
        ranges.sort_by_key(|range| range.start);

        let view = self.views.load();
        let mut spaces = Vec::new();
        for tally in self.tally_tables(&view, &ranges, groups.len())? {
            let garbage = tally.bytes * tally.garbage_samples / tally.samples.max(1);
            spaces.push(Space {
                table_live_bytes: tally.bytes - garbage,
                table_garbage_bytes: garbage,
                ..Space::default()
            });
        }
        for memtable in memtables(&view) {
            self.add_logged(&view, memtable, &ranges, &mut spaces);
        }
        Ok(spaces)
    }

    fn tally_tables(
        &self,
        view: &View,
        ranges: &[GroupRange<'_>],
        groups: usize,
    ) -> Result<Vec<Tally>> {
        let now = self.filter_time();
        let total = view.version.total_bytes();
        // With a power of two, a table keeps its sample while the store changes its size.
        let stride = (total / SAMPLES).next_power_of_two();
        let mut tallies = vec![Tally::default(); groups];
        for (file, weight) in measured_tables(&view.version) {
            let first = ranges.partition_point(|range| range.end <= file.meta.first());
            for range in ranges[first..].iter().take_while(|range| range.start <= file.meta.last())
            {
                let bytes = bytes_in_table(file, (range.start, range.end))?;
                tallies[range.group].bytes += (bytes as f64 * weight) as u64;
            }
        }
        for (level, file) in view.version.all_files() {
            let mut sample = lock(&file.sample);
            if sample.stride != stride {
                *sample = self.sample_table(file, stride)?;
            }
            for entry in &mut sample.entries {
                let Some(group) = group_of(ranges, &entry.key) else { continue };
                if entry.garbage_at > now && is_replaced(view, level, file, entry)? {
                    entry.garbage_at = 0;
                }
                tallies[group].samples += 1;
                tallies[group].garbage_samples += u64::from(entry.garbage_at <= now);
            }
        }
        Ok(tallies)
    }

    fn sample_table(&self, file: &File, stride: u64) -> Result<TableSample> {
        let mut entries = Vec::new();
        // A table that is smaller than the stride has a sample with a chance that fits its size.
        let first = hash(&file.meta.number.to_le_bytes()) % stride;
        if first < file.meta.size {
            file.table()?.sample_bytes(first, stride, |internal, value| {
                let (key, trailer) = key::split(internal);
                let kind = Kind::from_byte(trailer as u8).unwrap_or(Kind::Delete);
                entries.push(SampledEntry {
                    key: key.into(),
                    sequence: trailer >> 8,
                    garbage_at: garbage_at(hint(self.filter.as_deref(), kind, key, value)),
                });
            })?;
        }
        Ok(TableSample { stride, entries })
    }

    fn add_logged(
        &self,
        view: &View,
        memtable: &Memtable,
        ranges: &[GroupRange<'_>],
        spaces: &mut [Space],
    ) {
        let now = self.filter_time();
        let size = |key: &[u8], value: &[u8]| (key.len() + value.len()) as u64;
        let total: u64 = memtable.newest_first().map(|(key, _, _, value)| size(key, value)).sum();
        let stride = (total / SAMPLES).max(1);
        let mut passed = 0;
        for (key, sequence, kind, value) in memtable.newest_first() {
            passed += size(key, value);
            if passed < stride {
                continue;
            }
            let bytes = passed - passed % stride;
            passed -= bytes;
            let Some(group) = group_of(ranges, key) else { continue };
            if garbage_at(hint(self.filter.as_deref(), kind, key, value)) <= now
                || is_replaced_in_memory(view, key, sequence)
            {
                spaces[group].log_garbage_bytes += bytes;
            } else {
                spaces[group].log_live_bytes += bytes;
            }
        }
    }
}

fn group_of(ranges: &[GroupRange<'_>], key: &[u8]) -> Option<usize> {
    let range = ranges.get(ranges.partition_point(|range| range.end <= key))?;
    if range.start <= key { Some(range.group) } else { None }
}

fn garbage_at(hint: Hint) -> u64 {
    if hint.is_marker { 0 } else { hint.expiry.map_or(u64::MAX, |(at, _)| at) }
}

fn memtables(view: &View) -> impl Iterator<Item = &Memtable> {
    std::iter::once(&*view.memtable).chain(view.sealed.iter().map(|sealed| &*sealed.memtable))
}

fn is_replaced_in_memory(view: &View, key: &[u8], sequence: Sequence) -> bool {
    let mut versions = memtables(view).filter_map(|memtable| memtable.get(key, LAST_SEQUENCE));
    versions.any(|(found, ..)| found > sequence)
}

/// The entry's own table is not searched, so Bloom filters answer for most live entries.
fn is_replaced(view: &View, level: usize, own: &File, entry: &SampledEntry) -> Result<bool> {
    let SampledEntry { key, sequence, .. } = entry;
    if is_replaced_in_memory(view, key, *sequence) {
        return Ok(true);
    }
    let version = &view.version;
    if level >= LEVELS {
        return Ok(version.need(key, *sequence, Kind::Stub, &[LAST_SEQUENCE])? == Need::Dead);
    }
    let flushed = version.levels[0].iter().filter(|file| file.meta.overlaps(key, key));
    let compacted = (1..version.levels.len()).filter_map(|level| version.holding(level, key));
    let newer = flushed.map(|file| &**file).chain(compacted);
    for file in newer.take_while(|file| file.meta.number != own.meta.number) {
        let search = file.table()?.search(key, hash(key), LAST_SEQUENCE);
        if let Lookup::Found(_) = search.finish(Reach::Disk)? {
            return Ok(true);
        }
    }
    Ok(false)
}
