//! Point lookups in the tables of a version: of a key in the tree, and of a stub's value. They do
//! not see the memtables.

use super::dropped::covered;
use super::{File, Version};
use crate::error::{Error, Result};
use crate::key::{Kind, LAST_SEQUENCE, Sequence};
use crate::table::{self, Lookup, Reach, Value};

/// Number of table lookups that are started together: enough for L0, if compaction keeps up, and
/// one table from each of a few levels.
const PARALLEL_LOOKUPS: usize = 12;

const NO_VALUE: &str = "no value table has the value of an entry";

/// An entry of the tree.
pub(crate) struct Entry<'a> {
    pub(crate) file: &'a File,
    pub(crate) sequence: Sequence,
    pub(crate) kind: Kind,
    /// The value, or the stub.
    pub(crate) value: Value,
}

/// Who can still read a stored version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// New readers.
    Current,
    /// Only readers at earlier sequence numbers, of which this is the lowest.
    Reader(Sequence),
    /// Nobody, now or after any crash.
    Dead,
}

impl Version {
    /// Returns the newest entry of a key at or below a sequence number, unless it is in a dropped
    /// range.
    #[inline]
    pub(crate) fn find(
        &self,
        key: &[u8],
        at: Sequence,
        reach: Reach<'_>,
    ) -> Result<Lookup<Entry<'_>>> {
        let hash = table::hash(key);
        let flushed =
            self.levels[0].iter().filter(|file| file.meta.overlaps(key, key)).map(|file| &**file);
        let mut files =
            flushed.chain((1..self.levels.len()).filter_map(|level| self.holding(level, key)));
        // An absent key is looked up in every table. Start the lookups together so that their cache
        // misses overlap.
        let started: [_; PARALLEL_LOOKUPS] = std::array::from_fn(|_| {
            let file = files.next()?;
            Some((file, file.opened().map(|table| table.search(key, hash, at))))
        });
        for (file, started) in started.into_iter().flatten().chain(files.map(|file| (file, None))) {
            let search = match started {
                Some(search) => search,
                None if !reach.may_block() && file.opened().is_none() => return Ok(Lookup::OnDisk),
                None => file.table()?.search(key, hash, at),
            };
            match search.finish(reach)? {
                Lookup::Found((sequence, ..)) if covered(&self.dropped, key, sequence) => break,
                Lookup::Found((sequence, kind, value)) => {
                    return Ok(Lookup::Found(Entry { file, sequence, kind, value }));
                }
                Lookup::OnDisk => return Ok(Lookup::OnDisk),
                Lookup::Absent => {}
            }
        }
        Ok(Lookup::Absent)
    }

    /// Like [`find`](Self::find), for a caller that may block.
    pub(crate) fn entry(&self, key: &[u8], at: Sequence) -> Result<Option<Entry<'_>>> {
        match self.find(key, at, Reach::Disk)? {
            Lookup::Found(entry) => Ok(Some(entry)),
            Lookup::Absent => Ok(None),
            Lookup::OnDisk => unreachable!("disk reads are allowed"),
        }
    }

    /// Returns the value tables that may hold a value.
    pub(crate) fn covering(&self, key: &[u8], sequence: Sequence) -> impl Iterator<Item = &File> {
        self.values.iter().flat_map(move |tables| tables.covering(key, sequence))
    }

    /// Looks a value up in the value tables.
    pub(crate) fn find_value(
        &self,
        key: &[u8],
        sequence: Sequence,
        reach: Reach<'_>,
    ) -> Result<Lookup<Value>> {
        for file in self.covering(key, sequence) {
            match file.find_value(key, sequence, reach)? {
                Lookup::Absent => {}
                found => return Ok(found),
            }
        }
        Ok(Lookup::Absent)
    }

    /// Returns whether a value table has this value.
    pub(crate) fn has_value(&self, key: &[u8], sequence: Sequence) -> Result<bool> {
        Ok(matches!(self.find_value(key, sequence, Reach::Disk)?, Lookup::Found(_)))
    }

    /// Returns the error for a stub without a value. It names the stub's table, whose quarantine
    /// removes the stub.
    pub(crate) fn missing_value(&self, key: &[u8], sequence: Sequence) -> Error {
        match self.entry(key, sequence) {
            Ok(Some(stub)) => Error::corruption(&stub.file.path(), 0, NO_VALUE),
            Ok(None) => Error::Invalid(NO_VALUE),
            Err(error) => error,
        }
    }

    /// Tells who can read the entry that has this key, sequence number and kind. For a value in a
    /// value table, that is its stub. `readers` are the numbers that readers may use, ascending
    /// and ending with the visible one.
    ///
    /// A newer write in a memtable must not count here: a crash can lose it, and the old value is
    /// then current again.
    pub(crate) fn need(
        &self,
        key: &[u8],
        sequence: Sequence,
        kind: Kind,
        readers: &[Sequence],
    ) -> Result<Need> {
        let is_seen_at = |at| -> Result<bool> {
            let found = self.entry(key, at)?;
            Ok(found.is_some_and(|entry| entry.sequence == sequence && entry.kind == kind))
        };
        if is_seen_at(LAST_SEQUENCE)? {
            return Ok(Need::Current);
        }
        // Whatever hides the entry from the first reader after it also hides it from later ones.
        match readers.get(readers.partition_point(|reader| *reader < sequence)) {
            Some(&reader) if is_seen_at(reader)? => Ok(Need::Reader(reader)),
            Some(_) => Ok(Need::Dead),
            // An ingestion installs its entries before it makes them visible.
            None => Ok(Need::Reader(sequence)),
        }
    }
}

impl File {
    /// Looks a value up in this value table.
    pub(crate) fn find_value(
        &self,
        key: &[u8],
        sequence: Sequence,
        reach: Reach<'_>,
    ) -> Result<Lookup<Value>> {
        if !reach.may_block() && self.opened().is_none() {
            return Ok(Lookup::OnDisk);
        }
        Ok(match self.table()?.search(key, table::hash(key), sequence).finish(reach)? {
            Lookup::Found((found, _, value)) if found == sequence => Lookup::Found(value),
            // An older value of the key is no substitute.
            Lookup::Found(_) | Lookup::Absent => Lookup::Absent,
            Lookup::OnDisk => Lookup::OnDisk,
        })
    }
}
