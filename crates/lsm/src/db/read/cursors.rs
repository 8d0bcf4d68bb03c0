//! Builds the cursors for a scan or compaction: one per memtable, one per L0 table, and one per
//! lower level.

use std::sync::Arc;

use super::views::View;
use crate::cursor::Cursor;
use crate::error::Result;
use crate::iter::{self, Edges, LevelCursor};
use crate::key::Sequence;
use crate::table::{Scan, TableCursor};
use crate::version::{Level, Version};

/// Any source of entries.
pub(crate) type Source = Box<dyn Cursor + Send>;

/// Non-overlapping tables in key order.
pub(crate) struct Tables {
    files: Level,
    /// `None` if the tables are read once in full, bypassing the block cache.
    scan: Option<Arc<Scan>>,
}

impl iter::Level for Tables {
    type Cursor = TableCursor;

    fn tables(&self) -> usize {
        self.files.len()
    }

    fn smallest(&self, table: usize) -> &[u8] {
        &self.files[table].meta.smallest
    }

    fn largest(&self, table: usize) -> &[u8] {
        &self.files[table].meta.largest
    }

    fn open(&self, table: usize) -> Result<TableCursor> {
        let table = self.files[table].table()?;
        Ok(self.scan.as_ref().map_or_else(|| table.bulk_cursor(), |scan| table.scan_cursor(scan)))
    }
}

/// Returns a cursor for a single full pass over non-overlapping tables.
pub(crate) fn bulk(files: Level) -> Source {
    Box::new(LevelCursor::new(Tables { files, scan: None }))
}

/// Returns a cursor over non-overlapping tables, which are opened lazily.
pub(super) fn level(files: Level, scan: &Arc<Scan>) -> Source {
    Box::new(LevelCursor::new(Tables { files, scan: Some(scan.clone()) }))
}

/// Returns cursors for the sources of `view`, skipping tables and levels whose first and last user
/// key fail `overlaps`.
pub(crate) fn sources(
    view: &View,
    scan: &Arc<Scan>,
    overlaps: impl Fn(&[u8], &[u8]) -> bool,
) -> Vec<Source> {
    let mut sources: Vec<Source> =
        Vec::with_capacity(2 + view.sealed.len() + view.version.levels[0].len() + 4);
    sources.push(Box::new(view.memtable.cursor()));
    sources.extend(view.sealed.iter().map(|sealed| Box::new(sealed.memtable.cursor()) as Source));
    let (flushed, sorted) = view.version.levels.split_first().expect("there are levels");
    let wanted = flushed.iter().filter(|file| overlaps(file.meta.first(), file.meta.last()));
    sources.extend(wanted.map(|file| level(Arc::from([file.clone()]), scan)));
    for files in sorted {
        if let (Some(first), Some(last)) = (files.first(), files.last())
            && overlaps(first.meta.first(), last.meta.last())
        {
            sources.push(level(files.clone(), scan));
        }
    }
    sources
}

/// Returns cursors for the memtables whose highest sequence number passes `selects`.
pub(super) fn memtables(view: &View, selects: impl Fn(Sequence) -> bool) -> Vec<Source> {
    let memtables = view.sealed.iter().map(|sealed| &sealed.memtable).chain([&view.memtable]);
    memtables
        .filter(|memtable| memtable.largest_sequence().is_some_and(&selects))
        .map(|memtable| Box::new(memtable.cursor()) as Source)
        .collect()
}

/// Returns the tables in a range whose highest sequence number passes `selects`, as sorted runs
/// that are not empty.
pub(super) fn runs(
    version: &Version,
    edges: &Edges,
    selects: impl Fn(Sequence) -> bool,
) -> Vec<Level> {
    let levels = &version.levels;
    let mut runs = Vec::new();
    for run in levels[0].chunks(1).chain(levels[1..].iter().map(|files| &**files)) {
        let from = run.partition_point(|file| !edges.is_above_lower(file.meta.last()));
        let files: Vec<_> = run[from..]
            .iter()
            .take_while(|file| edges.is_below_upper(file.meta.first()))
            .filter(|file| selects(file.meta.newest))
            .cloned()
            .collect();
        if !files.is_empty() {
            runs.push(files.into());
        }
    }
    runs
}
