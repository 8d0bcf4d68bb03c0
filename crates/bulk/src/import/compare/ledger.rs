//! Joins the fingerprints of two sides by key, with bounded memory. They are spread over temporary
//! files by the hash of their keys, so that each file can be joined by itself.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use kvorum_client::Bytes;
use kvorum_dump::Expiry;
use tempfile::SpooledTempFile;

use super::Difference;
use super::fingerprint::{Fingerprint, difference};
use crate::pages::explained;

const BUCKETS: usize = 32;
/// A larger bucket is spread over new ones. In memory, it would take about five times as much.
const MAX_BUCKET_BYTES: u64 = if cfg!(test) { 1 << 10 } else { 4 << 20 };
/// A bucket that is still too large at this depth repeats few keys, which take little memory.
const MAX_DEPTH: u32 = 4;
const SPOOLED_BYTES: usize = 64 << 10;
/// How expiries without a time are written.
const UNSPECIFIED: u64 = u64::MAX;
const NEVER: u64 = u64::MAX - 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::import) enum Side {
    Source,
    Keyspace,
}

pub(in crate::import) struct Ledger {
    /// Whether the source's repetitions of a key are siblings. Otherwise the last one counts.
    has_siblings: bool,
    hasher: RandomState,
    /// The buckets that have not been joined.
    buckets: Vec<Bucket>,
    rows: u64,
    keys: u64,
}

struct Bucket {
    file: BufWriter<SpooledTempFile>,
    rows: u64,
    bytes: u64,
    depth: u32,
}

struct Row {
    side: Side,
    key: Bytes,
    prints: Vec<Fingerprint>,
}

#[derive(Default)]
struct Pair {
    source: Vec<Fingerprint>,
    stored: Vec<Fingerprint>,
    is_excluded: bool,
}

impl Ledger {
    pub(in crate::import) fn new(has_siblings: bool) -> Ledger {
        let buckets = Bucket::at_depth(0);
        Ledger { has_siblings, hasher: RandomState::new(), buckets, rows: 0, keys: 0 }
    }

    /// Adds the values of a key. Without any, the key is excluded from the comparison. All keys
    /// must be added before the first call of [`Ledger::next_differences`].
    pub(in crate::import) fn add(
        &mut self,
        side: Side,
        key: &Bytes,
        prints: &[Fingerprint],
    ) -> io::Result<()> {
        self.rows += 1;
        let index = self.index_of(key, 0);
        self.buckets[index].write(side, key, prints).map_err(explained)
    }

    /// The number of calls of [`Ledger::add`].
    pub(in crate::import) fn rows(&self) -> u64 {
        self.rows
    }

    /// The number of distinct keys that have been joined.
    pub(in crate::import) fn keys(&self) -> u64 {
        self.keys
    }

    /// Joins some more keys, and returns those that differ, if any. `None` after the last key.
    pub(in crate::import) fn next_differences(
        &mut self,
        now_ms: u64,
    ) -> io::Result<Option<Vec<(Bytes, Difference)>>> {
        while let Some(bucket) = self.buckets.pop() {
            if bucket.bytes <= MAX_BUCKET_BYTES || bucket.depth == MAX_DEPTH {
                return self.join(bucket, now_ms).map(Some).map_err(explained);
            }
            self.split(bucket).map_err(explained)?;
        }
        Ok(None)
    }

    fn index_of(&self, key: &[u8], depth: u32) -> usize {
        self.hasher.hash_one((depth, key)) as usize % BUCKETS
    }

    fn split(&mut self, bucket: Bucket) -> io::Result<()> {
        let depth = bucket.depth + 1;
        let mut smaller = Bucket::at_depth(depth);
        for row in bucket.into_rows()? {
            let Row { side, key, prints } = row?;
            smaller[self.index_of(&key, depth)].write(side, &key, &prints)?;
        }
        self.buckets.extend(smaller);
        Ok(())
    }

    fn join(&mut self, bucket: Bucket, now_ms: u64) -> io::Result<Vec<(Bytes, Difference)>> {
        let mut pairs = BTreeMap::<Bytes, Pair>::new();
        for row in bucket.into_rows()? {
            let Row { side, key, mut prints } = row?;
            let pair = pairs.entry(key).or_default();
            pair.is_excluded |= prints.is_empty();
            if side == Side::Keyspace {
                pair.stored = prints;
            } else if self.has_siblings {
                // An import adds only the values that the key does not have yet.
                prints.retain(|print| !pair.source.contains(print));
                pair.source.extend(prints);
            } else {
                pair.source = prints;
            }
        }
        self.keys += pairs.len() as u64;
        let compared = pairs.into_iter().filter(|(_, pair)| !pair.is_excluded);
        let differing = compared
            .filter_map(|(key, pair)| Some((key, difference(&pair.source, &pair.stored, now_ms)?)));
        Ok(differing.collect())
    }
}

impl Bucket {
    fn at_depth(depth: u32) -> Vec<Bucket> {
        let new = |_| {
            let file = BufWriter::new(SpooledTempFile::new(SPOOLED_BYTES));
            Bucket { file, rows: 0, bytes: 0, depth }
        };
        (0..BUCKETS).map(new).collect()
    }

    fn write(&mut self, side: Side, key: &[u8], prints: &[Fingerprint]) -> io::Result<()> {
        let mut row = vec![u8::from(side == Side::Keyspace)];
        row.extend((key.len() as u32).to_le_bytes());
        row.extend_from_slice(key);
        row.extend((prints.len() as u32).to_le_bytes());
        for print in prints {
            let expiry = match print.expiry {
                Expiry::At(unix_ms) => unix_ms.min(NEVER - 1),
                Expiry::Never => NEVER,
                _ => UNSPECIFIED,
            };
            row.push(print.tag);
            row.extend(print.hash.to_le_bytes());
            row.extend(expiry.to_le_bytes());
        }
        self.rows += 1;
        self.bytes += row.len() as u64;
        self.file.write_all(&row)
    }

    /// The rows, in the order in which they were written.
    fn into_rows(self) -> io::Result<impl Iterator<Item = io::Result<Row>>> {
        let mut file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        let mut input = BufReader::new(file);
        Ok((0..self.rows).map(move |_| read_row(&mut input)))
    }
}

fn read_row(input: &mut impl Read) -> io::Result<Row> {
    let side = if read_array(input)? == [0] { Side::Source } else { Side::Keyspace };
    let mut key = vec![0; u32::from_le_bytes(read_array(input)?) as usize];
    input.read_exact(&mut key)?;
    let mut prints = Vec::new();
    for _ in 0..u32::from_le_bytes(read_array(input)?) {
        let [tag] = read_array(input)?;
        let hash = u64::from_le_bytes(read_array(input)?);
        let expiry = match u64::from_le_bytes(read_array(input)?) {
            UNSPECIFIED => Expiry::Unspecified,
            NEVER => Expiry::Never,
            unix_ms => Expiry::At(unix_ms),
        };
        prints.push(Fingerprint { tag, hash, expiry });
    }
    Ok(Row { side, key: key.into(), prints })
}

fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut array = [0; N];
    input.read_exact(&mut array)?;
    Ok(array)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_are_found_across_split_buckets_and_the_last_record_of_a_key_counts() {
        let mut ledger = Ledger::new(false);
        let mut add = |side, number: u64, hash| {
            let print = Fingerprint { tag: 0, hash, expiry: Expiry::Never };
            ledger.add(side, &number.to_string().into(), &[print]).unwrap();
        };
        for number in 0..3000 {
            add(Side::Source, number, 0);
            add(Side::Source, number, number);
            add(Side::Keyspace, number + 1, if number == 6 { 0 } else { number + 1 });
        }
        let mut found = BTreeMap::new();
        while let Some(differences) = ledger.next_differences(0).unwrap() {
            found.extend(differences);
        }
        let expected =
            [("0", Difference::Missing), ("7", Difference::Value), ("3000", Difference::Extra)];
        assert_eq!(found, expected.map(|(key, difference)| (key.into(), difference)).into());
        assert_eq!(ledger.keys(), 3001);
    }
}
