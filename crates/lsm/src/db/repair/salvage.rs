//! Cursors over the readable parts of corrupt tables.

use std::sync::Arc;

use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::key;
use crate::memtable::Memtable;
use crate::options::Options;
use crate::table::{Table, TableCursor};

/// Returns the entries after the last corruption in a table. They are buffered in memory, since
/// tables are small.
pub(super) fn after_corruption(table: &Table) -> impl Cursor + Send + use<> {
    let memtable = Arc::new(Memtable::with_capacity(Options::default().memtable_bytes));
    let mut cursor = table.cursor();
    let mut placed = cursor.last();
    while let (Ok(()), Some((internal, value))) = (&placed, cursor.entry()) {
        let (user_key, trailer) = key::split(internal);
        let Some(kind) = key::Kind::from_byte(trailer as u8) else { break };
        memtable.insert(user_key, trailer >> 8, kind, value);
        placed = cursor.prev();
    }
    memtable.cursor()
}

/// A forward cursor that stops at a table's first corruption.
pub(super) struct UntilCorruption {
    cursor: TableCursor,
    ended: bool,
}

impl UntilCorruption {
    pub(super) fn of(table: &Table) -> Self {
        Self { cursor: table.bulk_cursor(), ended: false }
    }

    fn go(&mut self, step: impl FnOnce(&mut TableCursor) -> Result<()>) -> Result<()> {
        // The error was already reported when the table was verified.
        self.ended = step(&mut self.cursor).is_err();
        Ok(())
    }
}

impl Cursor for UntilCorruption {
    fn first(&mut self) -> Result<()> {
        self.go(Cursor::first)
    }

    fn last(&mut self) -> Result<()> {
        self.go(Cursor::last)
    }

    fn seek(&mut self, internal: &[u8]) -> Result<()> {
        self.go(|cursor| cursor.seek(internal))
    }

    fn seek_before(&mut self, internal: &[u8]) -> Result<()> {
        self.go(|cursor| cursor.seek_before(internal))
    }

    fn next(&mut self) -> Result<()> {
        self.go(Cursor::next)
    }

    fn prev(&mut self) -> Result<()> {
        self.go(Cursor::prev)
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.cursor.entry().filter(|_| !self.ended)
    }
}

/// A forward merge that removes duplicate entries. There are few sources, so it finds the minimum
/// by linear search.
pub(super) struct Union {
    sources: Vec<Box<dyn Cursor + Send>>,
    current: Option<usize>,
}

impl Union {
    pub(super) fn new(sources: Vec<Box<dyn Cursor + Send>>) -> Self {
        Self { sources, current: None }
    }

    fn find(&mut self) {
        let key = |source: &usize| self.sources[*source].entry().map(|(internal, _)| internal);
        let alive = (0..self.sources.len()).filter(|source| key(source).is_some());
        self.current =
            alive.min_by(|a, b| key::compare(key(a).unwrap_or(&[]), key(b).unwrap_or(&[])));
    }
}

impl Cursor for Union {
    fn first(&mut self) -> Result<()> {
        for source in &mut self.sources {
            source.first()?;
        }
        self.find();
        Ok(())
    }

    fn next(&mut self) -> Result<()> {
        let (here, _) = self.entry().expect("the cursor is at an entry");
        let here = here.to_vec();
        for source in &mut self.sources {
            if source.entry().is_some_and(|(internal, _)| internal == here) {
                source.next()?;
            }
        }
        self.find();
        Ok(())
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.sources[self.current?].entry()
    }

    fn last(&mut self) -> Result<()> {
        Err(Error::Invalid("repair cursors only iterate forward"))
    }

    fn seek(&mut self, _: &[u8]) -> Result<()> {
        Err(Error::Invalid("repair cursors only iterate forward"))
    }

    fn seek_before(&mut self, _: &[u8]) -> Result<()> {
        Err(Error::Invalid("repair cursors only iterate forward"))
    }

    fn prev(&mut self) -> Result<()> {
        Err(Error::Invalid("repair cursors only iterate forward"))
    }
}
