//! WAL recovery. Segments are replayed into memtables and kept until those are flushed. Old
//! segments are never appended to.
//!
//! That only works for writes that are known to be durable, which after a clean close is all of
//! them. Later writes may exist only in the page cache, and another sync proves nothing: after a
//! failed sync, the OS may consider the pages clean (Rebello et al., "Can Applications Recover from
//! fsync Failures?", 2020). In that case all recovered writes are flushed to tables.
//!
//! They are also flushed if a segment starts after a gap, because a crash lost the unsynced tail of
//! an earlier one. That segment and all later ones are discarded. Their sequence numbers will be
//! reused, so no old segment may remain live. The same holds after an accepted loss of synced
//! writes, where the replay ends at the damage.

use std::cell::Cell;
use std::sync::Arc;

use super::loss::Loss;
use crate::batch::BatchView;
use crate::compaction::outputs::file_meta;
use crate::cursor::Cursor;
use crate::db::read::views::Sealed;
use crate::db::tables::values::{Separation, Separator, ValueWriter};
use crate::db::watermark::Watermark;
use crate::error::{Error, Result};
use crate::key::Sequence;
use crate::log::{self, End, FrameSummary, SegmentStart};
use crate::memtable::Memtable;
use crate::names::{self, FileName};
use crate::options::Options;
use crate::table::TableBuilder;
use crate::version::{FileMeta, TableEnv, Version};

/// Replays WAL segments into memtables, flushing them when there are too many.
pub(super) struct Recovery<'a> {
    env: &'a TableEnv,
    options: &'a Options,
    separation: Separation<'a>,
    version: &'a Version,
    watermark: Watermark,
    loss: &'a mut Loss,
    next_file: &'a mut u64,
    /// The active memtable.
    memtable: Arc<Memtable>,
    /// Full memtables, oldest first, each with the segment that holds the writes after it.
    full: Vec<Sealed>,
    tables: Vec<(usize, FileMeta)>,
    /// All writes up to this sequence number are in tables.
    flushed: Sequence,
    /// All writes up to this sequence number are known to be durable.
    durable: Sequence,
    /// Segments that hold unflushed writes.
    logs: Vec<u64>,
    /// The last sequence number recovered.
    last: Sequence,
    /// The number and end offset of the last segment read.
    end: Option<(u64, u64)>,
    /// Whether any segments were discarded.
    dropped: bool,
    /// Bytes discarded from torn tails and after a gap.
    torn: u64,
}

/// The result of a [`Recovery`].
pub(super) struct Recovered {
    memtable: Arc<Memtable>,
    full: Vec<Sealed>,
    pub(super) tables: Vec<(usize, FileMeta)>,
    pub(super) flushed: Sequence,
    pub(super) logs: Vec<u64>,
    pub(super) last: Sequence,
    pub(super) torn: u64,
}

impl Recovered {
    /// Returns the active memtable and the sealed ones, newest first. Once there are as many live
    /// segments as `options.memtables`, the active memtable is sealed too. This stops segments from
    /// piling up in a crash loop with few writes.
    pub(super) fn memtables(&self, log: u64, options: &Options) -> (Arc<Memtable>, Vec<Sealed>) {
        let (mut memtable, mut sealed) = (self.memtable.clone(), self.full.clone());
        if self.logs.len() >= options.memtables && !memtable.is_empty() {
            sealed.push(Sealed { memtable, last: self.last, next_log: log });
            memtable = Arc::new(Memtable::with_capacity(options.memtable_bytes));
        }
        sealed.reverse();
        (memtable, sealed)
    }
}

impl<'a> Recovery<'a> {
    pub(super) fn new(
        env: &'a TableEnv,
        options: &'a Options,
        separation: Separation<'a>,
        version: &'a Version,
        watermark: Watermark,
        loss: &'a mut Loss,
        next_file: &'a mut u64,
    ) -> Self {
        let memtable = Arc::new(Memtable::with_capacity(options.memtable_bytes));
        let last = version.flushed;
        let (full, tables, logs) = Default::default();
        Self {
            env,
            options,
            separation,
            version,
            watermark,
            loss,
            next_file,
            memtable,
            full,
            tables,
            flushed: last,
            durable: last,
            logs,
            last,
            end: None,
            dropped: false,
            torn: 0,
        }
    }

    /// Replaces the active memtable with an empty one, and returns the old one.
    fn next_memtable(&mut self) -> Arc<Memtable> {
        let next = Arc::new(Memtable::with_capacity(self.options.memtable_bytes));
        std::mem::replace(&mut self.memtable, next)
    }

    /// Replays the live segments in order, and ensures that the recovered writes are durable.
    pub(super) fn run(mut self, names: &[(String, FileName)]) -> Result<Recovered> {
        let mut numbers: Vec<u64> = names
            .iter()
            .filter_map(|(_, name)| match name {
                FileName::Log(number) => Some(*number),
                _ => None,
            })
            .filter(|number| *number >= self.version.log_number)
            .collect();
        numbers.sort_unstable();
        self.replay(&numbers)
            .and_then(|()| self.check_end())
            .or_else(|error| self.loss.report(error))?;
        if self.last > self.durable || self.dropped || self.loss.is_accepted() {
            let memtable = self.next_memtable();
            if !memtable.is_empty() {
                self.full.push(Sealed { memtable, last: self.last, next_log: u64::MAX });
            }
            while !self.full.is_empty() {
                self.write_table()?;
            }
            assert!(
                self.logs.is_empty() && self.flushed == self.last,
                "all recovered writes must be flushed"
            );
        }
        let Self { memtable, full, tables, flushed, logs, last, torn, .. } = self;
        Ok(Recovered { memtable, full, tables, flushed, logs, last, torn })
    }

    fn replay(&mut self, numbers: &[u64]) -> Result<()> {
        let mut starts = Vec::new();
        for number in numbers {
            starts.push(log::segment_start(
                &*self.env.disk,
                &names::log(&self.env.dir, *number),
                *number,
            )?);
        }
        for (at, number) in numbers.iter().enumerate() {
            // Check before replaying the segment: recovery must not skip over a gap.
            if starts[at].is_some_and(|start| start.is_used && start.first > self.last + 1) {
                return self.drop_logs(&numbers[at..]);
            }
            self.replay_log(*number, starts[at], &starts[at + 1..])?;
        }
        Ok(())
    }

    /// Fails if the replay ended before the watermark.
    fn check_end(&self) -> Result<()> {
        let (number, offset) = self.end.unwrap_or((self.version.log_number, 0));
        self.watermark.check_log(self.last, &names::log(&self.env.dir, number), offset)
    }

    /// Replays one segment. `later` describes the segments that follow it.
    fn replay_log(
        &mut self,
        number: u64,
        start: Option<SegmentStart>,
        later: &[Option<SegmentStart>],
    ) -> Result<()> {
        let path = names::log(&self.env.dir, number);
        let disk = self.env.disk.clone();
        // A crash may have interrupted the creation of any other segment.
        let was_created = [self.version.log_number, self.watermark.first_segment].contains(&number);
        if start.is_none() && was_created {
            return Err(Error::corruption(&path, 0, "the WAL segment has no valid header"));
        }
        let before = self.last;
        let mut used = later.iter().flatten().filter(|later| later.is_used);
        let claimed = used.clone().map(|later| later.synced_upto).max().unwrap_or(0);
        // This segment must hold the durable writes that precede the next one. If those are all
        // recovered already, it may be empty: a crash interrupted its creation, and the next
        // segment replaced it. Flushed writes do not matter.
        let before_next = later.iter().flatten().next().map_or(0, |next| next.first - 1);
        let missing =
            Some(claimed.min(before_next)).filter(|missing| *missing > before).unwrap_or(0);
        let each = |first, batch: BatchView<'_>| self.insert(number, first, batch);
        let recovered = log::recover(&*disk, &path, number, missing, each)?;
        let synced_bytes = recovered.synced_bytes.max(u64::from(was_created));
        if recovered.file_bytes < self.watermark.min_segment_bytes(number, synced_bytes) {
            let what = "the WAL segment is shorter than when it was synced";
            self.loss.report(Error::corruption(&path, recovered.file_bytes, what))?;
        }
        if let End::TornTail { dropped_bytes, .. } = recovered.end {
            self.torn += dropped_bytes;
        }
        let next =
            used.next().map(|next| next.first).filter(|next| next - 1 > self.version.flushed);
        // A segment that was never written to has no meaningful end.
        if start.is_some_and(|start| start.is_used)
            && next.is_some_and(|next| recovered.last_sequence >= next)
        {
            return Err(Error::corruption(&path, 0, "the WAL segment overlaps the next one"));
        }
        if self.last > before {
            self.logs.push(number);
        }
        // A segment that looks unused may have lost its only frame.
        if start.is_some_and(|start| start.is_used || start.first == self.last + 1) {
            self.end = Some((number, recovered.upto));
        }
        self.durable = self.durable.max(recovered.durable).max(claimed);
        Ok(())
    }

    /// Discards the segments after a gap. Fails if the missing writes were durable.
    fn drop_logs(&mut self, numbers: &[u64]) -> Result<()> {
        for number in numbers {
            let FrameSummary { durable, bytes } =
                log::frame_summary(&*self.env.disk, &names::log(&self.env.dir, *number), *number)?;
            if durable > self.last {
                let (before, end) = self.end.unwrap_or((*number, 0));
                let path = names::log(&self.env.dir, before);
                return Err(Error::corruption(
                    &path,
                    end,
                    "durable writes are missing at this offset",
                ));
            }
            self.torn += bytes;
        }
        self.dropped = true;
        Ok(())
    }

    /// Inserts a batch from the WAL into the memtable, unless it is already in a table.
    fn insert(&mut self, log: u64, first: Sequence, batch: BatchView<'_>) -> Result<()> {
        let Some(last) =
            (first + batch.len() as u64).checked_sub(1).filter(|last| *last > self.last)
        else {
            return Ok(());
        };
        if self.memtable.bytes() >= self.options.memtable_bytes && !self.memtable.is_empty() {
            let memtable = self.next_memtable();
            self.full.push(Sealed { memtable, last: self.last, next_log: log });
            if self.full.len() >= self.options.memtables {
                self.write_table()?;
            }
        }
        let mut memtable = self.memtable.writer();
        for (sequence, (kind, key, value)) in (first..).zip(batch.ops()) {
            if sequence > self.last {
                memtable.insert(key, sequence, kind, value);
            }
        }
        self.last = last;
        Ok(())
    }

    /// Flushes the oldest memtable.
    fn write_table(&mut self) -> Result<()> {
        let Sealed { memtable, last, next_log } = self.full.remove(0);
        let next_file = Cell::from_mut(self.next_file);
        let new_number = || next_file.replace(next_file.get() + 1);
        let number = new_number();
        let path = names::table(&self.env.dir, number);
        let options = crate::db::tables::table_options(self.options, self.version, 0);
        let mut table = TableBuilder::new(&*self.env.disk, &path, number, options)?;
        let values = ValueWriter::new(self.env, self.options, self.version, &new_number);
        let mut separator = Separator::new(self.separation, values);
        let mut cursor = memtable.sorted();
        cursor.first()?;
        while let Some((internal, value)) = cursor.entry() {
            let (internal, value) = separator.separate(internal, value)?;
            table.add(internal, value)?;
            cursor.next()?;
        }
        self.tables.push((0, file_meta(number, table.finish()?, 0)));
        self.tables.extend(separator.finish()?);
        self.flushed = last;
        self.logs.retain(|log| *log >= next_log);
        Ok(())
    }
}
