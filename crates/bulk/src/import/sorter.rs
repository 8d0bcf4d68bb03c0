//! Sorts more records than fit in memory: writes sorted *runs* to temporary files, and merges them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use kvorum_redis::paged::Record;
use tempfile::SpooledTempFile;

/// The memory of the records that are sorted together.
const RUN_BYTES: usize = 16 << 20;
/// What a record takes in memory besides its contents.
const BYTES_PER_RECORD: usize = 80;
/// This many runs are merged into one, which bounds the open files.
const MAX_RUNS: usize = 64;

type Run = BufReader<SpooledTempFile>;

/// Calls block.
pub(super) struct Sorter {
    run_bytes: usize,
    unsorted: Vec<Record>,
    unsorted_bytes: usize,
    /// Oldest first.
    runs: Vec<Run>,
}

/// The records in the order of their keys, and those with the same key in the order of arrival.
pub(super) struct Sorted {
    runs: Vec<Run>,
    /// The next record of each run.
    heads: BinaryHeap<Reverse<Head>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    key: Vec<u8>,
    run: usize,
    value: Vec<u8>,
}

impl Default for Sorter {
    fn default() -> Self {
        Self { run_bytes: RUN_BYTES, unsorted: Vec::new(), unsorted_bytes: 0, runs: Vec::new() }
    }
}

impl Sorter {
    pub(super) fn push(&mut self, (key, value): Record) -> io::Result<()> {
        self.unsorted_bytes += BYTES_PER_RECORD + key.len() + value.len();
        self.unsorted.push((key, value));
        if self.unsorted_bytes >= self.run_bytes {
            self.end_run(SpooledTempFile::new(0))?;
        }
        if self.runs.len() == MAX_RUNS {
            let mut all = Sorted::of(std::mem::take(&mut self.runs))?;
            let records = std::iter::from_fn(|| all.next().transpose());
            self.runs.push(write_run(SpooledTempFile::new(0), records)?);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<Sorted> {
        // The last run stays in memory, so a value of moderate size needs no file.
        self.end_run(SpooledTempFile::new(usize::MAX))?;
        Sorted::of(self.runs)
    }

    fn end_run(&mut self, file: SpooledTempFile) -> io::Result<()> {
        self.unsorted.sort_by(|(left, _), (right, _)| left.cmp(right));
        self.runs.push(write_run(file, self.unsorted.drain(..).map(Ok))?);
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
        let Some(Reverse(Head { key, run, value })) = self.heads.pop() else { return Ok(None) };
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
            self.heads.push(Reverse(Head { key, run, value: read_string(input)? }));
        }
        Ok(())
    }
}

fn write_run(
    file: SpooledTempFile,
    records: impl Iterator<Item = io::Result<Record>>,
) -> io::Result<Run> {
    let mut output = BufWriter::new(file);
    for record in records {
        let (key, value) = record?;
        for string in [key, value] {
            let length = u32::try_from(string.len()).map_err(io::Error::other)?;
            output.write_all(&length.to_le_bytes())?;
            output.write_all(&string)?;
        }
    }
    let mut file = output.into_inner()?;
    file.rewind()?;
    Ok(BufReader::new(file))
}

fn read_string(input: &mut Run) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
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
        let record = |number: u32| (vec![(number * 37 % 101) as u8], number.to_string().into());
        let mut records: Vec<Record> = (0..1000).map(record).collect();
        let mut sorter = Sorter { run_bytes: 7 * BYTES_PER_RECORD, ..Sorter::default() };
        for record in &records {
            sorter.push(record.clone())?;
            assert!(sorter.runs.len() < MAX_RUNS);
        }
        let mut sorted = sorter.finish()?;
        records.sort_by_key(|(key, _)| key[0]);
        for record in records {
            assert_eq!(sorted.next()?, Some(record));
        }
        assert_eq!(sorted.next()?, None);
        Ok(())
    }
}
