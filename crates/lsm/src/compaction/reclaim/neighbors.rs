//! Compares tables that are rewritten within their level with the other tables that overlap them.
//! This removes the same entries as a merge through all levels, without rewriting those tables.

use std::sync::Arc;

use crate::cursor::Cursor;
use crate::error::Result;
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};
use crate::table::{self, Lookup, Reach};
use crate::version::{File, Version};

/// The tables that overlap some tables of one level.
#[derive(Default)]
pub(crate) struct Neighbors {
    /// Sorted runs of the tables with newer versions.
    pub(crate) newer: Vec<Vec<Arc<File>>>,
    /// Sorted runs of the tables with older versions.
    older: Vec<Vec<Arc<File>>>,
}

impl Neighbors {
    /// Finds the neighbors of `files`. In L0 they must be adjacent in age.
    pub(crate) fn of(version: &Version, level: usize, files: &[Arc<File>]) -> Self {
        let mut neighbors = Self::default();
        let first = files.iter().map(|file| file.meta.first()).min().unwrap_or_default();
        let last = files.iter().map(|file| file.meta.last()).max().unwrap_or_default();
        let mut is_passed = false;
        for file in version.levels[0].iter() {
            if files.iter().any(|own| own.meta.number == file.meta.number) {
                is_passed = true;
            } else if file.meta.overlaps(first, last) {
                let side = if is_passed { &mut neighbors.older } else { &mut neighbors.newer };
                side.push(vec![file.clone()]);
            }
        }
        for other in (1..version.levels.len()).filter(|other| *other != level) {
            let run: Vec<_> = version.overlapping(other, first, last).cloned().collect();
            if !run.is_empty() {
                if other < level { &mut neighbors.newer } else { &mut neighbors.older }.push(run);
            }
        }
        neighbors
    }

    /// Looks up a key in the older tables. Yields each table that has it, with the size of the
    /// entry. Bloom filters answer most lookups of absent keys.
    pub(crate) fn older_versions<'a>(
        &'a self,
        key: &'a [u8],
        at_or_below: Sequence,
    ) -> impl Iterator<Item = Result<(&'a File, u64)>> {
        let hash = table::hash(key);
        let candidates = self.older.iter().filter_map(move |run| {
            let file = run.get(run.partition_point(|file| file.meta.last() < key))?;
            (file.meta.first() <= key).then_some(&**file)
        });
        let find = move |file: &'a File| {
            Ok(match file.table()?.search(key, hash, at_or_below).finish(Reach::Disk)? {
                Lookup::Found((_, _, value)) => {
                    Some((file, (key.len() + key::TRAILER + value.len()) as u64))
                }
                Lookup::Absent | Lookup::OnDisk => None,
            })
        };
        candidates.filter_map(move |file| find(file).transpose())
    }
}

/// Tells whether entries are shadowed by newer tables, in one pass over those.
pub(crate) struct Shadows<C> {
    newer: C,
    /// The oldest sequence number that a reader may use.
    oldest_reader: Sequence,
    is_positioned: bool,
}

impl<C: Cursor> Shadows<C> {
    pub(crate) fn new(newer: C, oldest_reader: Sequence) -> Self {
        Self { newer, oldest_reader, is_positioned: false }
    }

    /// Returns whether every reader sees a newer version of this entry. Call it in key order.
    pub(crate) fn hides(&mut self, internal: &[u8]) -> Result<bool> {
        /// Seeking is cheaper than stepping over more entries than this.
        const MAX_STEPS: usize = 16;
        let (user_key, trailer) = key::split(internal);
        let mut steps = if self.is_positioned { 0 } else { MAX_STEPS };
        loop {
            if steps == MAX_STEPS {
                let mut target = Vec::new();
                key::encode(user_key, LAST_SEQUENCE, Kind::SEEK, &mut target);
                self.newer.seek(&target)?;
                self.is_positioned = true;
            }
            let Some((newer, _)) = self.newer.entry() else { return Ok(false) };
            let (newer_key, newer_trailer) = key::split(newer);
            if newer_key > user_key {
                return Ok(false);
            }
            if newer_key == user_key && newer_trailer >> 8 <= self.oldest_reader {
                return Ok(newer_trailer > trailer);
            }
            self.newer.next()?;
            steps += 1;
        }
    }
}
