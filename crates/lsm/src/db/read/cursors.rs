//! Builds the cursors for a scan or compaction: one per memtable, one per L0 table, and one per
//! lower level.

use std::sync::Arc;

use super::views::View;
use crate::cursor::Cursor;
use crate::error::Result;
use crate::iter::{self, LevelCursor};
use crate::table::TableCursor;
use crate::version::Level;

/// Any source of entries.
pub(crate) type Source = Box<dyn Cursor + Send>;

/// Non-overlapping tables in key order.
pub(crate) struct Tables {
    files: Level,
    /// Whether the tables are read once in full, bypassing the block cache.
    bulk: bool,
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
        Ok(if self.bulk { table.bulk_cursor() } else { table.cursor() })
    }
}

/// Returns a cursor for a single full pass over non-overlapping tables.
pub(crate) fn bulk(files: Level) -> Source {
    Box::new(LevelCursor::new(Tables { files, bulk: true }))
}

/// Returns a cursor over non-overlapping tables, which are opened lazily.
fn level(files: Level) -> Source {
    Box::new(LevelCursor::new(Tables { files, bulk: false }))
}

/// Returns cursors for the sources of `view`, skipping tables and levels whose first and last user
/// key fail `overlaps`.
pub(crate) fn sources(view: &View, overlaps: impl Fn(&[u8], &[u8]) -> bool) -> Vec<Source> {
    let mut sources: Vec<Source> =
        Vec::with_capacity(2 + view.sealed.len() + view.version.levels[0].len() + 4);
    sources.push(Box::new(view.memtable.cursor()));
    sources.extend(view.sealed.iter().map(|sealed| Box::new(sealed.memtable.cursor()) as Source));
    let (flushed, sorted) = view.version.levels.split_first().expect("there are levels");
    let wanted = flushed.iter().filter(|file| overlaps(file.meta.first(), file.meta.last()));
    sources.extend(wanted.map(|file| level(Arc::from([file.clone()]))));
    for files in sorted {
        if let (Some(first), Some(last)) = (files.first(), files.last())
            && overlaps(first.meta.first(), last.meta.last())
        {
            sources.push(level(files.clone()));
        }
    }
    sources
}
