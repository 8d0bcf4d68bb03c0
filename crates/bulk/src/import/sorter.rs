//! Sorts more records than fit in memory: writes sorted *runs* to temporary files, and merges them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use kvorum_redis::paged::Record;
use tempfile::SpooledTempFile;

/// The memory of the records that are sorted together.
const RUN_BYTES: usize = 16 << 20;
/// What a record takes in memory besides its contents.
const BYTES_PER_RECORD: usize = size_of::<Place>() + 2 * LENGTH_BYTES;
/// In a run, the key and the value of a record each follow their length.
const LENGTH_BYTES: usize = 4;
const BUFFER_BYTES: usize = 32 << 10;
/// This many runs are merged into one, which bounds the open files.
const MAX_RUNS: usize = 64;

type Run = BufReader<SpooledTempFile>;

/// Calls block.
pub(super) struct Sorter {
    run_bytes: usize,
    /// The records of the next run as they arrive, in the encoding of a run.
    unsorted: Vec<u8>,
    places: Vec<Place>,
    unsorted_bytes: usize,
    /// Oldest first.
    runs: Vec<Run>,
}

/// Stands for an unsorted record. Most comparisons need only its prefix, and not the record.
struct Place {
    prefix: u64,
    offset: usize,
}

/// The records in the order of their keys, and those with the same key in the order of arrival.
pub(super) struct Sorted {
    runs: Vec<Run>,
    /// The next record of each run.
    heads: BinaryHeap<Reverse<Head>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    prefix: u64,
    key: Vec<u8>,
    run: usize,
    value: Vec<u8>,
}

impl Default for Sorter {
    fn default() -> Self {
        Self {
            run_bytes: RUN_BYTES,
            unsorted: Vec::new(),
            places: Vec::new(),
            unsorted_bytes: 0,
            runs: Vec::new(),
        }
    }
}

impl Sorter {
    pub(super) fn push(&mut self, (key, value): Record) -> io::Result<()> {
        self.unsorted_bytes += BYTES_PER_RECORD + key.len() + value.len();
        self.places.push(Place { prefix: prefix_of(&key), offset: self.unsorted.len() });
        write_record(&mut self.unsorted, &key, &value)?;
        if self.unsorted_bytes >= self.run_bytes {
            self.end_run(SpooledTempFile::new(0))?;
        }
        if self.runs.len() == MAX_RUNS {
            let mut all = Sorted::of(std::mem::take(&mut self.runs))?;
            let mut output = BufWriter::with_capacity(BUFFER_BYTES, SpooledTempFile::new(0));
            while let Some((key, value)) = all.next()? {
                write_record(&mut output, &key, &value)?;
            }
            self.runs.push(into_run(output)?);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<Sorted> {
        // The last run stays in memory, so a value of moderate size needs no file.
        self.end_run(SpooledTempFile::new(usize::MAX))?;
        Sorted::of(self.runs)
    }

    fn end_run(&mut self, file: SpooledTempFile) -> io::Result<()> {
        let Self { unsorted, places, .. } = self;
        let key = |place: &Place| string_at(unsorted, place.offset);
        places.sort_unstable_by(|left, right| {
            let by_key = left.prefix.cmp(&right.prefix).then_with(|| key(left).cmp(key(right)));
            by_key.then(left.offset.cmp(&right.offset))
        });
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, file);
        for Place { offset, .. } in places.drain(..) {
            let value_offset = offset + LENGTH_BYTES + string_at(unsorted, offset).len();
            let end = value_offset + LENGTH_BYTES + string_at(unsorted, value_offset).len();
            output.write_all(&unsorted[offset..end])?;
        }
        unsorted.clear();
        self.runs.push(into_run(output)?);
        self.unsorted_bytes = 0;
        Ok(())
    }
}

impl Sorted {
    fn of(runs: Vec<Run>) -> io::Result<Self> {
        let mut sorted = Self { runs, heads: BinaryHeap::new() };
        for run in 0..sorted.runs.len() {
            sorted.read_head(run)?;
        }
        Ok(sorted)
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Record>> {
        let Some(Reverse(Head { key, run, value, .. })) = self.heads.pop() else { return Ok(None) };
        self.read_head(run)?;
        Ok(Some((key, value)))
    }

    /// The value of the next record, if that has this key.
    pub(super) fn next_of(&mut self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        if self.heads.peek().is_none_or(|Reverse(head)| head.key != key) {
            return Ok(None);
        }
        Ok(self.next()?.map(|(_, value)| value))
    }

    fn read_head(&mut self, run: usize) -> io::Result<()> {
        let input = &mut self.runs[run];
        if !input.fill_buf()?.is_empty() {
            let key = read_string(input)?;
            let value = read_string(input)?;
            self.heads.push(Reverse(Head { prefix: prefix_of(&key), key, run, value }));
        }
        Ok(())
    }
}

/// The first bytes of a key, padded with zeros. A lower number means a lower key.
fn prefix_of(key: &[u8]) -> u64 {
    let mut prefix = [0; 8];
    let length = key.len().min(prefix.len());
    prefix[..length].copy_from_slice(&key[..length]);
    u64::from_be_bytes(prefix)
}

fn write_record(output: &mut impl Write, key: &[u8], value: &[u8]) -> io::Result<()> {
    for string in [key, value] {
        let length = u32::try_from(string.len()).map_err(io::Error::other)?;
        output.write_all(&length.to_le_bytes())?;
        output.write_all(string)?;
    }
    Ok(())
}

fn into_run(output: BufWriter<SpooledTempFile>) -> io::Result<Run> {
    let mut file = output.into_inner()?;
    file.rewind()?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, file))
}

fn string_at(records: &[u8], offset: usize) -> &[u8] {
    let (length, rest) = records[offset..].split_first_chunk().expect("a string starts here");
    &rest[..u32::from_le_bytes(*length) as usize]
}

fn read_string(input: &mut Run) -> io::Result<Vec<u8>> {
    let mut length = [0; LENGTH_BYTES];
    input.read_exact(&mut length)?;
    let mut string = vec![0; u32::from_le_bytes(length) as usize];
    input.read_exact(&mut string)?;
    Ok(string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_sorted_across_runs_and_equal_keys_keep_their_order() -> io::Result<()> {
        // Some keys differ only in their length, or only after their prefix.
        let key =
            |number: u32| [vec![0; number as usize % 11], vec![(number * 37 % 7) as u8]].concat();
        let record = |number: u32| (key(number), number.to_string().into());
        let mut records: Vec<Record> = (0..1000).map(record).collect();
        let mut sorter = Sorter { run_bytes: 7 * BYTES_PER_RECORD, ..Sorter::default() };
        for record in &records {
            sorter.push(record.clone())?;
            assert!(sorter.runs.len() < MAX_RUNS);
        }
        let mut sorted = sorter.finish()?;
        records.sort_by(|(left, _), (right, _)| left.cmp(right));
        for record in records {
            assert_eq!(sorted.next()?, Some(record));
        }
        assert_eq!(sorted.next()?, None);
        Ok(())
    }
}
