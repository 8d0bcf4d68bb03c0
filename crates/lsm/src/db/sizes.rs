//! Estimates the sizes of key ranges from the indexes of the tables.

pub(crate) mod space;

use super::engine::{Engine, lock};
use crate::cursor::Cursor;
use crate::error::Result;
use crate::key::{self, Kind, LAST_SEQUENCE};
use crate::memtable::Memtable;
use crate::table::hash;
use crate::version::{File, Version};

/// The number of a memtable's entries that are examined. The older ones are extrapolated.
const MEMTABLE_SAMPLE: usize = 100_000;
/// A table remembers the sizes of at most this many ranges.
const MAX_KNOWN_SIZES: usize = 8192;
/// A value table usually overlaps all ranges. So about this many are measured, and stand for the
/// others.
const MEASURED_VALUE_TABLES: u64 = 256;

impl Engine {
    /// `ranges` are half-open, disjoint and ascending.
    pub(super) fn approximate_sizes(&self, ranges: &[(&[u8], &[u8])]) -> Result<Vec<u64>> {
        let mut sizes = vec![0; ranges.len()];
        let view = self.views.load();
        add_memtable(&view.memtable, ranges, &mut sizes);
        view.sealed.iter().for_each(|sealed| add_memtable(&sealed.memtable, ranges, &mut sizes));
        for (file, weight) in measured_tables(&view.version) {
            let first = ranges.partition_point(|(_, end)| *end <= file.meta.first());
            let later = ranges.iter().zip(&mut sizes).skip(first);
            for (range, size) in later.take_while(|((start, _), _)| *start <= file.meta.last()) {
                *size += (bytes_in_table(file, *range)? as f64 * weight) as u64;
            }
        }
        Ok(sizes)
    }
}

/// Returns the tables to measure, each with the factor by which its bytes count.
fn measured_tables(version: &Version) -> Vec<(&File, f64)> {
    let mut tables: Vec<_> = version.files().map(|(_, file)| (&**file, 1.0)).collect();
    let value_bytes = version.value_bytes();
    let is_sampled = version.value_files().count() as u64 > 2 * MEASURED_VALUE_TABLES;
    let stride = if is_sampled { (value_bytes / MEASURED_VALUE_TABLES).max(1) } else { 1 };
    // A table is chosen with a chance that fits its size, and stays chosen while others change.
    let chosen = version.value_files().map(|(_, file)| &**file).filter(|file| {
        let draw = hash(&file.meta.number.to_le_bytes()) as f64 / u64::MAX as f64;
        draw * stride as f64 <= file.meta.size as f64
    });
    let chosen: Vec<_> = chosen.collect();
    let stands_for = |file: &File| file.meta.size.max(stride) as f64;
    let scale = value_bytes as f64 / chosen.iter().map(|file| stands_for(file)).sum::<f64>();
    for file in chosen {
        tables.push((file, scale * stands_for(file) / file.meta.size.max(1) as f64));
    }
    tables
}

fn add_memtable(memtable: &Memtable, ranges: &[(&[u8], &[u8])], sizes: &mut [u64]) {
    let scale = (memtable.len() as f64 / MEMTABLE_SAMPLE as f64).max(1.0);
    for (key, _, _, value) in memtable.newest_first().take(MEMTABLE_SAMPLE) {
        let index = ranges.partition_point(|(_, end)| *end <= key);
        if ranges.get(index).is_some_and(|(start, _)| *start <= key) {
            sizes[index] += ((key.len() + value.len()) as f64 * scale) as u64;
        }
    }
}

/// A table never changes, so each range is measured once.
fn bytes_in_table(file: &File, (start, end): (&[u8], &[u8])) -> Result<u64> {
    let meta = &file.meta;
    if start <= meta.first() && meta.last() < end {
        return Ok(meta.size);
    }
    let id = hash(start).rotate_left(1) ^ hash(end);
    let mut known = lock(&file.sizes);
    if let Some(bytes) = known.get(&id) {
        return Ok(*bytes);
    }
    let bytes = measure(file, start, end)?;
    if known.len() == MAX_KNOWN_SIZES {
        known.clear();
    }
    known.insert(id, bytes);
    Ok(bytes)
}

/// The share of the file that corresponds to the range's share of the data blocks.
fn measure(file: &File, start: &[u8], end: &[u8]) -> Result<u64> {
    let meta = &file.meta;
    let table = file.table()?;
    let all = table.data_bytes();
    let from = if start <= meta.first() { 0 } else { table.approximate_offset(start)? };
    let to = if meta.last() < end { all } else { table.approximate_offset(end)? };
    if from == to {
        // The range lies within one block, so the index cannot tell it from an empty one.
        let mut first = Vec::new();
        key::encode(start, LAST_SEQUENCE, Kind::SEEK, &mut first);
        let mut cursor = table.cursor();
        cursor.seek(&first)?;
        let mut bytes = 0;
        while let Some((key, value)) = cursor.entry().filter(|(key, _)| key::split(key).0 < end) {
            bytes += (key.len() + value.len()) as u64;
            cursor.next()?;
        }
        return Ok(bytes);
    }
    Ok((to.saturating_sub(from) as f64 / all.max(1) as f64 * meta.size as f64) as u64)
}
