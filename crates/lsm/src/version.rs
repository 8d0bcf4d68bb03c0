//! A version is the durable state of the database at one point in time: the tables in each level,
//! the dropped ranges, and the first live WAL segment. It excludes the memtables. Versions are
//! immutable, so readers can keep theirs while [`Edit`]s produce newer ones.
//!
//! L0 holds flushed tables, newest first, and these may overlap. In every other level, tables are
//! sorted and have disjoint user key ranges, so all of a level's versions of a key are in one
//! table. They are older than its versions in the levels above.
//!
//! These levels are the *tree*. Large values may be outside it, in [`values`].

use std::sync::Arc;

use crate::key::Sequence;
use crate::options::LEVELS;
use crate::table::head;

pub(crate) mod dropped;
pub(crate) mod edit;
pub(crate) mod file;
mod lookup;
pub(crate) mod manifest;
mod stub;
#[cfg(test)]
mod tests;
pub(crate) mod values;

pub(crate) use dropped::Dropped;
pub(crate) use edit::Edit;
pub(crate) use file::{File, FileMeta, SampledEntry, TableEnv, TableSample};
pub(crate) use lookup::Need;
pub(crate) use stub::Stub;
use values::{VALUE_LEVELS, ValueTables};

/// Tables of one level.
pub(crate) type Level = Arc<[Arc<File>]>;

/// The on-disk state at one point in time.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) levels: [Level; LEVELS],
    /// The first bytes of each table's last key, by level. Searching these touches few tables.
    ends: [Arc<[u64]>; LEVELS],
    /// The value tables, for each of [`VALUE_LEVELS`].
    values: [ValueTables; 2],
    pub(crate) dropped: Arc<[Dropped]>,
    /// WAL segments with lower numbers have been flushed to tables.
    pub(crate) log_number: u64,
    /// All writes up to this sequence number are in tables or have been superseded.
    pub(crate) flushed: Sequence,
}

impl Version {
    /// Returns the version of an empty database.
    pub(crate) fn empty() -> Self {
        Self {
            levels: std::array::from_fn(|_| Level::from([])),
            ends: Default::default(),
            values: Default::default(),
            dropped: Arc::from([]),
            log_number: 0,
            flushed: 0,
        }
    }

    /// Returns the version that results from applying an edit.
    ///
    /// # Errors
    /// Describes how the edit contradicts this version. For an edit from the manifest, that means
    /// corruption.
    pub(crate) fn apply(
        &self,
        edit: &Edit,
        mut file: impl FnMut(&FileMeta) -> Arc<File>,
    ) -> Result<Self, &'static str> {
        if edit.log_number < self.log_number || edit.flushed < self.flushed {
            return Err("an edit lowers the WAL number or the flushed sequence number");
        }
        let mut next = Self { log_number: edit.log_number, flushed: edit.flushed, ..self.clone() };
        for level in (0..LEVELS).chain(VALUE_LEVELS) {
            let now = self.level(level);
            let removed: Vec<u64> = edit
                .removed
                .iter()
                .filter(|(at, _)| *at == level)
                .map(|(_, number)| *number)
                .collect();
            let mut added = edit.added.iter().filter(|(at, _)| *at == level).peekable();
            if removed.is_empty() && added.peek().is_none() {
                continue;
            }
            let mut files: Vec<Arc<File>> = now.to_vec();
            files.retain(|file| !removed.contains(&file.meta.number));
            if files.len() + removed.len() != now.len() {
                return Err("an edit removes a table that is not in the version");
            }
            files.extend(added.map(|(_, meta)| file(meta)));
            if level >= LEVELS {
                next.values[level - LEVELS] = ValueTables::new(files);
                continue;
            }
            if level == 0 {
                files.sort_by_key(|file| std::cmp::Reverse((file.meta.newest, file.meta.number)));
            } else {
                files.sort_by(|a, b| a.meta.first().cmp(b.meta.first()));
                if !files.is_sorted_by(|a, b| a.meta.last() < b.meta.first()) {
                    return Err("two tables of a level overlap");
                }
            }
            next.ends[level] = files.iter().map(|file| head(file.meta.last())).collect();
            next.levels[level] = files.into();
        }
        if let Some(dropped) = &edit.dropped {
            next.dropped = dropped.as_slice().into();
        }
        Ok(next)
    }

    /// Returns a no-op edit, for the caller to fill in.
    pub(crate) fn edit(&self, next_file: u64) -> Edit {
        Edit { next_file, log_number: self.log_number, flushed: self.flushed, ..Edit::default() }
    }

    /// Returns the edit that builds this version from an empty one.
    pub(crate) fn whole(&self, next_file: u64) -> Edit {
        let mut edit = self.edit(next_file);
        edit.added = self.all_files().map(|(level, file)| (level, file.meta.clone())).collect();
        edit.dropped = Some(self.dropped.to_vec());
        edit
    }

    /// Returns the tables of a level of the tree, or of one of [`VALUE_LEVELS`].
    pub(crate) fn level(&self, level: usize) -> &Level {
        self.levels.get(level).unwrap_or_else(|| &self.values[level - LEVELS].files)
    }

    /// Iterates over the tables of the tree and the value tables, with their levels.
    pub(crate) fn all_files(&self) -> impl Iterator<Item = (usize, &Arc<File>)> {
        self.files().chain(self.value_files())
    }

    /// Iterates over the value tables with their levels.
    pub(crate) fn value_files(&self) -> impl Iterator<Item = (usize, &Arc<File>)> {
        VALUE_LEVELS
            .into_iter()
            .flat_map(|level| self.level(level).iter().map(move |file| (level, file)))
    }

    /// Returns the total size of the value tables in bytes.
    pub(crate) fn value_bytes(&self) -> u64 {
        self.values.iter().map(|tables| tables.bytes).sum()
    }

    /// Returns the total size of all tables in bytes.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.files().map(|(_, file)| file.meta.size).sum::<u64>() + self.value_bytes()
    }

    /// Iterates over the tables of the tree with their levels.
    pub(crate) fn files(&self) -> impl Iterator<Item = (usize, &Arc<File>)> {
        self.levels
            .iter()
            .enumerate()
            .flat_map(|(level, files)| files.iter().map(move |file| (level, file)))
    }

    /// Returns the total size of a level in bytes.
    pub(crate) fn bytes(&self, level: usize) -> u64 {
        self.levels[level].iter().map(|file| file.meta.size).sum()
    }

    /// Returns the tables of a level that overlap the user keys `first..=last`.
    pub(crate) fn overlapping<'a>(
        &'a self,
        level: usize,
        first: &'a [u8],
        last: &'a [u8],
    ) -> impl Iterator<Item = &'a Arc<File>> {
        let files = &self.levels[level];
        // L0 needs a full scan. Other levels use binary search.
        let (from, to) = match level {
            0 => (0, files.len()),
            _ => {
                let from = files.partition_point(|file| file.meta.last() < first);
                (from, from + files[from..].partition_point(|file| file.meta.first() <= last))
            }
        };
        files[from..to].iter().filter(move |file| file.meta.overlaps(first, last))
    }

    /// Returns the one table of a level other than L0 that may hold a key.
    pub(crate) fn holding(&self, level: usize, key: &[u8]) -> Option<&File> {
        let (files, ends, head) = (&self.levels[level], &self.ends[level], head(key));
        let from = ends.partition_point(|end| *end < head);
        let alike = &files[from..][..ends[from..].partition_point(|end| *end == head)];
        let file = files.get(from + alike.partition_point(|file| file.meta.last() < key))?;
        (file.meta.first() <= key).then_some(&**file)
    }

    /// Returns the dropped ranges that may still cover entries in the tree. A value without its
    /// stub is dead, so value tables need no such range.
    pub(crate) fn dropped_in_use(&self) -> Vec<Dropped> {
        let hides = |range: &&Dropped| self.files().any(|(_, file)| hides(range, &file.meta));
        self.dropped.iter().filter(hides).cloned().collect()
    }
}

/// Returns whether a dropped range may cover entries in a table.
pub(crate) fn hides(range: &Dropped, meta: &FileMeta) -> bool {
    meta.cleaned < range.id
        && meta.oldest <= range.upto
        && range.overlaps(meta.first(), meta.last())
}
