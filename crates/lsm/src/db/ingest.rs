//! Bulk ingestion. Entries bypass the WAL and the memtable: they are written to tables, which a
//! single manifest edit installs.

use core::fmt;
use std::sync::Arc;

use super::engine::{Engine, lock};
use super::read::cursors;
use super::tables::values::{Separator, ValueWriter};
use crate::compaction::outputs::{Outputs, SplitLimits, file_meta};
use crate::compaction::pick::rewrite;
use crate::error::{Error, Result};
use crate::key::{self, Kind, Sequence};
use crate::log::Segment;
use crate::names;
use crate::options::{LAST_LEVEL, LEVELS};
use crate::table::TableBuilder;
use crate::version::{File, FileMeta};

/// Stages entries for bulk ingestion. Dropping it without calling [`finish`](Self::finish) discards
/// them.
pub struct IngestWriter {
    engine: Arc<Engine>,
    /// A staging table of the added entries, which have no sequence number yet.
    staged: Option<(u64, TableBuilder)>,
    last: Vec<u8>,
    internal: Vec<u8>,
}

impl IngestWriter {
    pub(super) fn new(engine: &Arc<Engine>) -> Self {
        Self { engine: engine.clone(), staged: None, last: Vec::new(), internal: Vec::new() }
    }

    /// Adds an entry. Keys must be strictly ascending.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the key is not greater than the previous one, or if the key or
    /// value is too long.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let (key, value) = (key.as_ref(), value.as_ref());
        if key <= self.last.as_slice() {
            return Err(Error::Invalid("ingested keys must be non-empty and strictly ascending"));
        }
        if key.len() > crate::MAX_KEY || value.len() > crate::MAX_VALUE {
            return Err(Error::Invalid(
                "a key must be at most 64 KiB long, and a value at most 1 GiB",
            ));
        }
        let (_, table) = match &mut self.staged {
            Some(staged) => staged,
            none => {
                let (engine, number) = (&self.engine, self.engine.new_number());
                let options = engine.table_options(&engine.views.load().version, 0);
                let path = names::table(&engine.dir, number);
                none.insert((number, TableBuilder::new(&*engine.disk, &path, number, options)?))
            }
        };
        self.internal.clear();
        key::encode(key, 0, Kind::Put, &mut self.internal);
        table.add(&self.internal, value)?;
        self.engine.counters.loaded_bytes.add((key.len() + value.len()) as u64);
        self.last.clear();
        self.last.extend_from_slice(key);
        Ok(())
    }

    /// Commits all entries atomically and durably, overwriting existing values, and returns their
    /// sequence number. Other writers are blocked in the meantime.
    ///
    /// # Errors
    /// Same as [`Db::write`](crate::Db::write).
    pub fn finish(mut self) -> Result<Sequence> {
        let engine = &self.engine;
        engine.check()?;
        let Some((number, table)) = self.staged.take() else {
            return Ok(engine.snapshots.visible());
        };
        let finished = table.finish().inspect_err(|_| engine.remove_created(&[number]))?;
        let staged = File::new(file_meta(number, finished, 0), &engine.env);
        // The staging table is deleted once its entries have been copied to the final tables.
        staged.remove();
        engine.install_staged(&staged)
    }
}

impl Drop for IngestWriter {
    fn drop(&mut self) {
        if let Some((number, _)) = &self.staged {
            self.engine.remove_created(&[*number]);
        }
    }
}

impl fmt::Debug for IngestWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IngestWriter").finish_non_exhaustive()
    }
}

impl Engine {
    fn install_staged(&self, staged: &Arc<File>) -> Result<Sequence> {
        let mut log = self.lock_log();
        self.check()?;
        self.seal(&mut log).inspect_err(|error| self.poison(error))?;
        let sequence = log.writer.last_sequence() + 1;
        self.flush_upto(sequence)?;

        let pick = rewrite(LAST_LEVEL, staged.clone());
        let (level, reservation) = {
            let (mut state, view) = (self.jobs.state(), self.views.load());
            let (first, last) = pick.key_range();
            let alone = (0..LEVELS)
                .all(|level| view.version.overlapping(level, first, last).next().is_none());
            let free =
                alone && !(0..LEVELS).any(|level| state.busy.conflicts([level; 2], first, last));
            let reservation = free.then(|| state.busy.reserve(&pick));
            (if free { LAST_LEVEL } else { 0 }, reservation)
        };
        let written = self
            .with_new_tables(|new_number| self.write_staged(staged, level, sequence, new_number));
        let taken = written.and_then(|tables| {
            self.install(
                |_, edit| {
                    edit.added = tables;
                    edit.flushed = sequence;
                },
                None,
            )
        });
        self.jobs.finish(|state| {
            reservation.into_iter().for_each(|reservation| state.busy.release(reservation))
        });
        taken?;

        // The WAL resumes after the ingested sequence number. That needs a new segment, because
        // sequence numbers within a segment are contiguous. The edit has recorded that all earlier
        // writes are durable.
        let number = self.new_number();
        let path = names::log(&self.dir, number);
        let segment = Segment {
            path: &path,
            number,
            recycle: None,
            preallocate: Self::segment_preallocation(&self.options),
        };
        log.writer
            .restart(&*self.disk, segment, sequence + 1)
            .inspect_err(|error| self.poison(error))?;
        lock(&self.logs).push(number);
        self.snapshots.publish(sequence);
        let killed_bytes = if level == 0 { staged.meta.size } else { 0 };
        lock(&self.reclaimer.policy).census.note_change(killed_bytes);
        self.jobs.wake();
        Ok(sequence)
    }

    /// Rewrites the staged entries with their sequence number. Returns the tables and levels.
    fn write_staged(
        &self,
        staged: &Arc<File>,
        level: usize,
        sequence: Sequence,
        new_number: &dyn Fn() -> u64,
    ) -> Result<Vec<(usize, FileMeta)>> {
        let version = self.views.load().version.clone();
        let options = self.table_options(&version, level);
        let splits = SplitLimits::by_size(self.options.target_file_bytes);
        let mut outputs = Outputs::new(splits, || {
            let number = new_number();
            let path = names::table(&self.dir, number);
            Ok((number, TableBuilder::new(&*self.disk, &path, number, options)?))
        });
        let values = ValueWriter::new(&self.env, &self.options, &version, new_number);
        let mut separator = Separator::new(self.separation(), values);
        let (mut cursor, mut internal) = (cursors::bulk([staged.clone()].into()), Vec::new());
        cursor.first()?;
        while let Some((staged_key, value)) = cursor.entry() {
            internal.clear();
            key::encode(key::split(staged_key).0, sequence, Kind::Put, &mut internal);
            let (internal, value) = separator.separate(&internal, value)?;
            outputs.add(internal, value)?;
            cursor.next()?;
        }
        let mut tables: Vec<_> = outputs.finish()?.into_iter().map(|meta| (level, meta)).collect();
        tables.extend(separator.finish()?);
        self.note_written(&tables);
        Ok(tables)
    }
}
