//! Rebuilds a corrupt database from its readable data. All tables and WAL segments are read as far
//! as possible and rewritten to new tables under a new manifest. The old files are not touched
//! until that is done; then they are quarantined or deleted.

pub(super) mod quarantine;
mod salvage;
mod stubs;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use self::salvage::{Union, UntilCorruption, after_corruption};
use super::open::directory::{self, Listing};
use super::tables::table_options;
use super::tables::values::ValueWriter;
use super::watermark::Watermark;
use crate::cache::LruCache;
use crate::compaction::outputs::{Outputs, SplitLimits};
use crate::compaction::{Rules, survivors};
use crate::cursor::Cursor;
use crate::disk::{Disk, RealDisk};
use crate::error::{Error, Result};
use crate::key::{self, Kind, Sequence};
use crate::log;
use crate::memtable::Memtable;
use crate::names::{self, FileName};
use crate::options::{LAST_LEVEL, Options};
use crate::table::{Table, TableBuilder};
use crate::version::manifest::{self, Edits, Manifest};
use crate::version::values::LASTING;
use crate::version::{Edit, File, FileMeta, TableEnv, Version};

/// The result of a repair.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Repaired {
    /// Number of intact tables.
    pub tables: u64,
    /// Number of batches read from the WAL.
    pub batches: u64,
    /// Number of keys in the repaired database.
    pub keys: u64,
    /// The errors found, each with its file and offset.
    pub problems: Vec<Error>,
    /// The new paths of the corrupt files.
    pub quarantined: Vec<PathBuf>,
}

/// Rebuilds a corrupt database from its readable data. The database must not be open.
///
/// Repair rewrites all data, and needs free space equal to the database size. From a corrupt table
/// it salvages the entries before and after the corruption. A key whose newest version is lost may
/// revert to an older value, or reappear after a delete.
///
/// # Errors
/// Fails if the database is open, if a table needs a feature that this build lacks, or if the
/// salvaged data cannot be written.
pub fn repair(dir: impl AsRef<Path>, options: &Options) -> Result<Repaired> {
    repair_on(Arc::new(RealDisk), dir, options)
}

/// Like [`repair`], with a custom disk.
///
/// # Errors
/// Same as [`repair`].
pub fn repair_on(
    disk: Arc<dyn Disk>,
    dir: impl AsRef<Path>,
    options: &Options,
) -> Result<Repaired> {
    options.validate()?;
    let dir = dir.as_ref();
    directory::create(&*disk, dir)?;
    let _guard = directory::lock(&*disk, dir)?;
    let env = TableEnv::new(disk, dir, Arc::new(LruCache::new(options.cache_bytes as u64)));
    let edits = manifest::read(&*env.disk, dir).ok().flatten();
    let counter = edits.as_ref().map(Edits::next_file);
    let Listing { names, next_file } = directory::list(&*env.disk, dir, counter)?;
    let salvage = Salvage {
        env: &env,
        options,
        next_file,
        sources: Vec::new(),
        value_tables: Vec::new(),
        corrupt: Vec::new(),
        last: 0,
        watermark: Watermark::default(),
        done: Repaired::default(),
    };
    salvage.run(&names)
}

struct Salvage<'a> {
    env: &'a Arc<TableEnv>,
    options: &'a Options,
    next_file: u64,
    sources: Vec<Box<dyn Cursor + Send>>,
    /// Read only for the values of the stubs in `sources`.
    value_tables: Vec<(usize, FileMeta)>,
    corrupt: Vec<PathBuf>,
    /// The highest sequence number found.
    last: Sequence,
    watermark: Watermark,
    done: Repaired,
}

impl Salvage<'_> {
    fn run(mut self, names: &[(String, FileName)]) -> Result<Repaired> {
        let version = self.version();
        let in_use = |number: u64| {
            version.as_ref().is_none_or(|version| {
                version.all_files().any(|(_, file)| file.meta.number == number)
            })
        };
        let (first_log, flushed) =
            version.as_ref().map_or((0, 0), |version| (version.log_number, version.flushed));
        // A version without a WAL number does not need the WAL: an earlier repair wrote it, and
        // crashed before deleting the segments.
        let needed_from = if first_log == 0 { flushed + 1 } else { 0 };
        let mut logs: Vec<u64> = Vec::new();
        for (_, name) in names {
            match name {
                FileName::Table(number) if in_use(*number) => self.read_table(*number)?,
                FileName::Log(number) if *number >= first_log => logs.push(*number),
                _ => {}
            }
        }
        if let Some(version) = &version {
            self.last = self.last.max(version.flushed);
            for (_, file) in version.all_files() {
                if !names.iter().any(|(_, name)| *name == FileName::Table(file.meta.number)) {
                    self.done.problems.push(Error::corruption(
                        &file.path(),
                        0,
                        "the table is missing",
                    ));
                }
            }
        }
        logs.sort_unstable();
        let memtable = Arc::new(Memtable::with_capacity(self.options.memtable_bytes));
        let mut whole = version.is_some();
        for (at, number) in logs.iter().enumerate() {
            if whole && self.follows_torn_tail(&logs[at..]) {
                break;
            }
            whole &= self.read_log(*number, needed_from, &memtable);
        }
        if whole {
            let newest = names::log(&self.env.dir, logs.last().copied().unwrap_or(first_log));
            self.done.problems.extend(self.watermark.check_log(self.last, &newest, 0).err());
        }
        self.sources.push(Box::new(memtable.cursor()));
        self.write(version)?;
        self.quarantine_files(names)?;
        Ok(self.done)
    }

    /// Returns the version from the manifest, or `None` if it cannot be read completely.
    fn version(&mut self) -> Option<Version> {
        let disk = &*self.env.disk;
        let edits = match manifest::read(disk, &self.env.dir) {
            Ok(edits) => edits?,
            Err(error) => {
                self.done.problems.push(error);
                return None;
            }
        };
        self.watermark = Watermark::read(disk, &self.env.dir, &edits).unwrap_or_default();
        if let Err(error) = self.watermark.check_manifest(&edits) {
            self.done.problems.push(error);
            return None;
        }
        let mut version = Version::empty();
        for (offset, edit) in &edits.edits {
            match version.apply(edit, |meta| File::new(meta.clone(), self.env)) {
                Ok(next) => version = next,
                Err(what) => {
                    self.done.problems.push(Error::corruption(&edits.path, *offset, what));
                    return None;
                }
            }
        }
        Some(version)
    }

    /// Adds a table as a source. A corrupt table contributes the entries before its first
    /// corruption and after its last.
    fn read_table(&mut self, number: u64) -> Result<()> {
        let path = names::table(&self.env.dir, number);
        let table = match Table::open(&*self.env.disk, &path, number, self.env.cache.clone()) {
            Ok(table) => table,
            Err(error @ Error::MissingFeature { .. }) => return Err(error),
            Err(error) => {
                self.mark_corrupt(path, error);
                return Ok(());
            }
        };
        // A value table has deleted values but no tombstones, so its keys would come back to life.
        let holds_values = table.properties().holds_values;
        match table.verify() {
            Ok(()) => self.done.tables += 1,
            Err(error @ Error::MissingFeature { .. }) => return Err(error),
            Err(error) => {
                if !holds_values {
                    self.sources.push(Box::new(after_corruption(&table)));
                }
                self.mark_corrupt(path, error);
            }
        }
        if holds_values {
            self.value_tables.push((LASTING, stubs::describe(number, &table)));
        } else {
            self.sources.push(Box::new(UntilCorruption::of(&table)));
        }
        Ok(())
    }

    /// Replays a WAL segment from sequence number `from`, up to its end or its first corruption.
    /// Returns whether it is intact.
    fn read_log(&mut self, number: u64, from: Sequence, memtable: &Memtable) -> bool {
        let path = names::log(&self.env.dir, number);
        let read = log::recover(&*self.env.disk, &path, number, 0, |first, batch| {
            for (sequence, (kind, key, value)) in (first..).zip(batch.ops()) {
                // A previously recovered segment may overlap the next one.
                if sequence >= from
                    && memtable.get(key, sequence).is_none_or(|(found, _, _)| found != sequence)
                {
                    memtable.insert(key, sequence, kind, value);
                }
                self.last = self.last.max(sequence);
            }
            self.done.batches += 1;
            Ok(())
        });
        let whole = read.is_ok();
        if let Err(error) = read {
            self.mark_corrupt(path, error);
        }
        whole
    }

    /// Returns whether `logs` start after a gap that a crash left by losing an unsynced tail, by
    /// the same rule as recovery. This does not apply after a corrupt segment, where all remaining
    /// writes are salvaged.
    fn follows_torn_tail(&self, logs: &[u64]) -> bool {
        let (disk, path) = (&*self.env.disk, |number| names::log(&self.env.dir, number));
        let Ok(Some(start)) = log::segment_start(disk, &path(logs[0]), logs[0]) else {
            return false;
        };
        let nothing_durable = |number: &u64| {
            log::frame_summary(disk, &path(*number), *number)
                .is_ok_and(|frame_summary| frame_summary.durable <= self.last)
        };
        start.is_used && start.first > self.last + 1 && logs.iter().all(nothing_durable)
    }

    fn mark_corrupt(&mut self, path: PathBuf, error: Error) {
        self.done.problems.push(error);
        self.corrupt.push(path);
    }

    /// Writes all salvaged entries to the last level, and installs a new manifest.
    fn write(&mut self, version: Option<Version>) -> Result<()> {
        let version = version.unwrap_or_else(Version::empty);
        let options = table_options(self.options, &version, LAST_LEVEL);
        let env = self.env;
        let next_file = Cell::new(self.next_file);
        let new_number = || next_file.replace(next_file.get() + 1);
        let mut outputs =
            Outputs::new(SplitLimits::by_size(self.options.target_file_bytes), || {
                let number = new_number();
                let path = names::table(&env.dir, number);
                Ok((number, TableBuilder::new(&*env.disk, &path, number, options)?))
            });
        let added = Edit { added: std::mem::take(&mut self.value_tables), ..Edit::default() };
        let old_values = Version::empty().apply(&added, |meta| File::new(meta.clone(), env));
        let old_values = old_values.expect("value tables may overlap");
        let mut values = ValueWriter::new(env, self.options, &version, &new_number);
        let mut put = Vec::new();
        let mut has_lost_values = false;
        let mut union = Union::new(std::mem::take(&mut self.sources));
        union.first()?;
        let rules = Rules {
            snapshots: &[key::LAST_SEQUENCE],
            held: None,
            dropped: &version.dropped,
            filter: None,
        };
        let (keys, last) = (&mut self.done.keys, &mut self.last);
        survivors(
            &mut union,
            &rules,
            |_| true,
            |internal, value| {
                let (user_key, trailer) = key::split(internal);
                *last = (*last).max(trailer >> 8);
                if trailer as u8 == Kind::Stub as u8 {
                    let Some(value) = stubs::salvage_value(&old_values, user_key, trailer >> 8)?
                    else {
                        has_lost_values = true;
                        return Ok(());
                    };
                    put.clear();
                    key::encode(user_key, trailer >> 8, Kind::Put, &mut put);
                    values.add(LASTING, &put, &value)?;
                }
                *keys += 1;
                outputs.add(internal, value)
            },
        )?;
        let tables = outputs.finish()?;
        if has_lost_values {
            let what = "keys were left out because their values are unreadable or gone";
            self.done.problems.push(Error::corruption(&env.dir, 0, what));
        }
        let value_tables = values.finish()?;
        let number = new_number();
        let mut whole =
            Edit { next_file: number + 1, log_number: 0, flushed: self.last, ..Edit::default() };
        whole.added =
            tables.into_iter().map(|meta| (LAST_LEVEL, meta)).chain(value_tables).collect();
        let (disk, dir) = (&*self.env.disk, &*self.env.dir);
        Manifest::create(disk, dir, number, &whole, self.options.memtable_bytes as u64).map(|_| ())
    }

    /// Moves corrupt files to the quarantine directory, and deletes the other old files.
    fn quarantine_files(&mut self, names: &[(String, FileName)]) -> Result<()> {
        let (disk, dir) = (&*self.env.disk, &*self.env.dir);
        let quarantine = names::quarantine_dir(dir);
        if !self.corrupt.is_empty() {
            disk.create_dir(&quarantine)
                .map_err(|error| Error::io("create", &quarantine, error))?;
        }
        for (name, parsed) in names {
            let path = dir.join(name);
            if self.corrupt.contains(&path) {
                let to = quarantine.join(name);
                disk.rename(&path, &to).map_err(|error| Error::io("rename", &path, error))?;
                self.done.quarantined.push(to);
            } else if matches!(
                parsed,
                FileName::Log(_) | FileName::Table(_) | FileName::Manifest(_) | FileName::Watermark
            ) {
                disk.remove(&path).map_err(|error| Error::io("remove", &path, error))?;
            }
        }
        disk.sync_dir(dir).map_err(|error| Error::io("sync", dir, error))
    }
}
