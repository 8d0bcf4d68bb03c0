//! Writes the output tables of flushes and compactions, with the options of their level.

pub(super) mod values;

use std::cell::RefCell;
use std::io::ErrorKind;
use std::sync::atomic::Ordering;

use self::values::{Separation, Separator, ValueWriter};
use super::engine::{Engine, lock};
use super::read::cursors::Source;
use crate::compaction::outputs::{Outputs, SplitLimits};
use crate::compaction::reclaim::neighbors::Shadows;
use crate::compaction::reclaim::profile::Collector;
use crate::compaction::{Rules, survivors};
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::names;
use crate::options::{LAST_LEVEL, Options};
use crate::table::{TableBuilder, TableOptions};
use crate::version::{Dropped, FileMeta, Version};

/// A compaction checks for shutdown, pending flushes and its rate limit at this interval.
const ENTRIES_PER_PAUSE: u32 = 128;

/// Describes the output of a flush or compaction.
pub(super) struct Output<'a> {
    pub(super) level: usize,
    pub(super) splits: SplitLimits<'a>,
    /// The dropped ranges that may cover entries.
    pub(super) dropped: &'a [Dropped],
    /// Newer tables that are not inputs. The entries that they shadow are left out.
    pub(super) newer: Option<Source>,
    /// The size at which writing fails as if the disk were full.
    pub(super) budget: Option<u64>,
    pub(super) separation: Separation<'a>,
}

/// The result of a flush or compaction, which is durable but not installed yet.
pub(super) struct Written {
    /// The new tables with their levels.
    pub(super) tables: Vec<(usize, FileMeta)>,
    /// The size of the values whose stubs the filter has removed or replaced.
    pub(super) filtered_value_bytes: u64,
}

/// Returns the options for writing a table to `level`.
pub(super) fn table_options(options: &Options, version: &Version, level: usize) -> TableOptions {
    let targets = options.level_targets(version.bytes(LAST_LEVEL));
    TableOptions {
        block_bytes: options.block_bytes,
        restart_interval: options.restart_interval,
        compression: options.level_compression(level, &targets),
        filter_bits: options.level_filter_bits(&targets)[level],
        partition_bytes: options.partition_bytes(version.bytes(LAST_LEVEL) + version.value_bytes()),
    }
}

impl Engine {
    pub(crate) fn table_options(&self, version: &Version, level: usize) -> TableOptions {
        table_options(&self.options, version, level)
    }

    /// Writes the surviving entries of `cursor` to tables. The tables are durable but not yet
    /// installed. On failure they are deleted.
    pub(super) fn write_tables(
        &self,
        cursor: &mut dyn Cursor,
        version: &Version,
        output: Output<'_>,
        lowest: impl FnMut(&[u8]) -> bool,
        pause: impl FnMut(u64) -> Result<()>,
    ) -> Result<Written> {
        self.with_new_tables(|new_number| {
            self.write_outputs(cursor, version, output, lowest, pause, new_number)
        })
    }

    /// Lends `write` a source of table numbers. If it fails, those tables are deleted.
    pub(super) fn with_new_tables<T>(
        &self,
        write: impl FnOnce(&dyn Fn() -> u64) -> Result<T>,
    ) -> Result<T> {
        let created = RefCell::new(Vec::new());
        let written = write(&|| {
            let number = self.new_number();
            created.borrow_mut().push(number);
            number
        });
        written.inspect_err(|_| self.remove_created(&created.borrow()))
    }

    /// Returns the rule for the values of new writes.
    pub(super) fn separation(&self) -> Separation<'_> {
        let min_bytes = self.min_separated_bytes.load(Ordering::Relaxed);
        Separation {
            min_bytes: (min_bytes > 0).then_some(min_bytes),
            filter: self.filter.as_deref(),
        }
    }

    /// Counts new tables, which are about to be installed.
    pub(super) fn note_written(&self, tables: &[(usize, FileMeta)]) {
        for (level, meta) in tables {
            self.counters.written[*level].add(meta.size);
            lock(&self.reclaimer.space).wrote(meta.size);
        }
    }

    /// Deletes the outputs of a failed operation, since the disk may be full.
    pub(crate) fn remove_created(&self, tables: &[u64]) {
        for number in tables {
            // Files that cannot be deleted now are deleted on the next open.
            let _ = self.disk.remove(&names::table(&self.dir, *number));
        }
    }

    /// Implements `write_tables`.
    fn write_outputs(
        &self,
        cursor: &mut dyn Cursor,
        version: &Version,
        Output { level, splits, dropped, newer, budget, separation }: Output<'_>,
        lowest: impl FnMut(&[u8]) -> bool,
        mut pause: impl FnMut(u64) -> Result<()>,
        new_number: &dyn Fn() -> u64,
    ) -> Result<Written> {
        let (snapshots, held) = self.snapshots.list();
        let filter = self.filter.as_deref();
        let rules = Rules { snapshots: &snapshots, held, dropped, filter };
        let mut shadows = newer.map(|newer| Shadows::new(newer, snapshots[0]));
        let options = self.table_options(version, level);
        let mut outputs = Outputs::new(splits, || {
            let number = new_number();
            let path = names::table(&self.dir, number);
            let table = TableBuilder::new(&*self.disk, &path, number, options)?;
            Ok((number, table.cached_by(self.env.cache.clone())))
        });
        let values = ValueWriter::new(&self.env, &self.options, version, new_number).cached();
        let mut separator = Separator::new(separation, values);
        let filtered_at = held.is_none().then(|| self.filter_time());
        let mut collectors: Vec<Collector<'_>> = Vec::new();
        let (mut entries, mut bytes, mut shadowed) = (0, 0, 0);
        cursor.first()?;
        let mut discarded = survivors(cursor, &rules, lowest, |internal, value| {
            entries += 1;
            bytes += (internal.len() + value.len()) as u64;
            if entries == ENTRIES_PER_PAUSE {
                pause(bytes)?;
                (entries, bytes) = (0, 0);
            }
            if shadows.as_mut().map_or(Ok(false), |shadows| shadows.hides(internal))? {
                shadowed += 1;
                return Ok(());
            }
            let (internal, value) = separator.separate(internal, value)?;
            let is_replaced = snapshots.len() > 1 && outputs.repeats(internal);
            outputs.add(internal, value)?;
            if budget.is_some_and(|budget| outputs.bytes() > budget) {
                return Err(Error::io("compact", &self.dir, ErrorKind::StorageFull.into()));
            }
            let table = outputs.tables() - 1;
            if table == collectors.len() {
                collectors.push(Collector::new(filter, filtered_at));
            }
            collectors[table].add(internal, value);
            if is_replaced {
                collectors[table].add_replaced(internal.len() + value.len());
            }
            Ok(())
        })?;
        discarded.hidden += shadowed;
        self.counters.add_discarded(discarded);
        let tables = outputs.finish()?;
        let value_tables = separator.finish()?;
        let profiles = tables.iter().zip(collectors);
        let profiles = profiles.map(|(meta, collector)| (meta.number, collector.finish(meta.size)));
        lock(&self.reclaimer.policy).profiles.extend(profiles);
        let tables: Vec<_> =
            tables.into_iter().map(|meta| (level, meta)).chain(value_tables).collect();
        self.note_written(&tables);
        Ok(Written { tables, filtered_value_bytes: discarded.filtered_value_bytes })
    }
}
