//! Adds sorted entries for new keys as one table, beside other writes.
//!
//! No other source has a version of these keys, so the table is right in any level. Its entries
//! take the last flushed sequence number, which every later write exceeds, even after a crash.

use std::sync::PoisonError;

use super::Db;
use super::engine::{Engine, lock};
use super::read::cursors;
use super::read::views::View;
use super::tables::values::{Separator, ValueWriter};
use crate::compaction::outputs::file_meta;
use crate::compaction::pick::rewrite;
use crate::compaction::reclaim::profile::Collector;
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::iter::MergeCursor;
use crate::key::{self, Kind, LAST_SEQUENCE};
use crate::names;
use crate::options::{LAST_LEVEL, LEVELS};
use crate::table::{Scan, TableBuilder};
use crate::version::{File, FileMeta, Version};

type Entry<'a> = (&'a [u8], &'a [u8]);

impl Db {
    /// Adds entries with strictly ascending keys, atomically and durably, and makes all earlier
    /// writes durable first. Unlike [`ingest`](Self::ingest), it writes them once and blocks no
    /// other writer, but it overwrites nothing.
    ///
    /// Returns the positions of the entries that it has left out, in order: those whose key has a
    /// value or was recently deleted, or all if compaction is behind. Write those as usual.
    ///
    /// The entries count as old writes: existing snapshots may see them, and a scan of the
    /// [changes](crate#scanning-changes) may not. Do not write their keys during the call, or later
    /// reads may return either value.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if a key is empty, out of order or too long, or if a value is too
    /// long. After any other error, either nothing was added or all later writes fail.
    pub fn backfill(&self, entries: &[(&[u8], &[u8])]) -> Result<Vec<usize>> {
        let engine = self.engine();
        // Otherwise it could create its file after the directory has been opened again.
        let _keeps_open = engine.backfills.read().unwrap_or_else(PoisonError::into_inner);
        engine.check()?;
        validate(entries)?;
        let view = engine.views.load();
        let left_out = engine.left_out(&view, entries)?;
        if left_out.len() == entries.len() {
            return Ok(left_out);
        }
        let positions = (0..entries.len()).filter(|at| left_out.binary_search(at).is_err());
        let (table, value_tables) = engine.with_new_tables(|new_number| {
            engine.write_backfill(new_number, &view.version, positions.map(|at| entries[at]))
        })?;
        engine.install_backfill(table, value_tables)?;
        Ok(left_out)
    }
}

fn validate(entries: &[Entry<'_>]) -> Result<()> {
    let fits = |(key, value): &Entry<'_>| {
        (1..=crate::MAX_KEY).contains(&key.len()) && value.len() <= crate::MAX_VALUE
    };
    if !entries.iter().all(fits) {
        return Err(Error::Invalid("a key must have 1 byte to 64 KiB, and a value at most 1 GiB"));
    }
    if !entries.is_sorted_by(|(key, _), (next, _)| key < next) {
        return Err(Error::Invalid("the keys of a backfill must be strictly ascending"));
    }
    Ok(())
}

impl Engine {
    fn left_out(&self, view: &View, entries: &[Entry<'_>]) -> Result<Vec<usize>> {
        let Some((&(first, _), &(last, _))) = entries.first().zip(entries.last()) else {
            return Ok(Vec::new());
        };
        let version = &view.version;
        let mut recent_drops = version.dropped.iter().filter(|range| range.upto >= version.flushed);
        // Such a range would hide the entries. And only ordinary writes are throttled.
        if recent_drops.any(|range| range.overlaps(first, last))
            || version.levels[0].len() > self.options.l0_slow
        {
            return Ok((0..entries.len()).collect());
        }
        let scan = Scan::new(Some(last), false);
        let sources = cursors::sources(view, &scan, |from, to| from <= last && first <= to);
        let mut stored = MergeCursor::new(sources);
        let mut target = Vec::new();
        let mut left_out = Vec::new();
        for (position, &(user_key, _)) in entries.iter().enumerate() {
            if position == 0 || key_at(&stored).is_some_and(|stored| stored < user_key) {
                target.clear();
                key::encode(user_key, LAST_SEQUENCE, Kind::SEEK, &mut target);
                stored.seek(&target)?;
            }
            // A tombstone counts too, because a lookup would stop at it.
            // So does a dead value with the same sequence number, which the new stub could not be
            // told from: its own stub may have been dropped, filtered or lost.
            if key_at(&stored) == Some(user_key) || version.has_value(user_key, version.flushed)? {
                left_out.push(position);
            }
        }
        Ok(left_out)
    }

    fn write_backfill<'a>(
        &self,
        new_number: &dyn Fn() -> u64,
        version: &Version,
        entries: impl Iterator<Item = Entry<'a>>,
    ) -> Result<(FileMeta, Vec<(usize, FileMeta)>)> {
        let number = new_number();
        let path = names::table(&self.dir, number);
        let options = self.table_options(version, LAST_LEVEL);
        let mut table = TableBuilder::new(&*self.disk, &path, number, options)?;
        let mut collector = Collector::new(self.filter.as_deref(), None);
        let values = ValueWriter::new(&self.env, &self.options, version, new_number);
        let mut separator = Separator::new(self.separation(), values);
        let mut internal = Vec::new();
        for (user_key, value) in entries {
            self.counters.loaded_bytes.add((user_key.len() + value.len()) as u64);
            internal.clear();
            key::encode(user_key, version.flushed, Kind::Put, &mut internal);
            let (internal, value) = separator.separate(&internal, value)?;
            table.add(internal, value)?;
            collector.add(internal, value);
        }
        let meta = file_meta(number, table.finish()?, 0);
        let value_tables = separator.finish()?;
        self.sync_log()?;
        lock(&self.reclaimer.policy).profiles.insert(number, collector.finish(meta.size));
        Ok((meta, value_tables))
    }

    /// Puts the table into the lowest level in which its range is free, with its value `tables`.
    fn install_backfill(&self, table: FileMeta, mut tables: Vec<(usize, FileMeta)>) -> Result<()> {
        let mut state = self.jobs.state();
        let version = self.views.load().version.clone();
        let is_free = |level: &usize| {
            version.overlapping(*level, table.first(), table.last()).next().is_none()
                && !state.busy.conflicts([*level; 2], table.first(), table.last())
        };
        let level = (self.limits(&version).base..LEVELS).rfind(is_free).unwrap_or(0);
        let place = rewrite(level, File::new(table.clone(), &self.env));
        let reservation = state.busy.reserve_together(&place);
        drop(state);
        tables.push((level, table));
        self.note_written(&tables);
        let installed = self.install(|_, edit| edit.added = tables, None);
        self.jobs.finish(|state| state.busy.release(reservation));
        installed
    }
}

fn key_at(cursor: &impl Cursor) -> Option<&[u8]> {
    cursor.entry().map(|(internal, _)| key::split(internal).0)
}
