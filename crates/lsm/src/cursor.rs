//! The bidirectional cursor that every source of sorted entries implements. Memtables, blocks,
//! tables, levels and their merge are cursors over *internal* keys. The `iter` module builds the
//! user-facing iterator on top.

use crate::error::Result;

/// A position among entries that are sorted by internal key (`key::compare`).
pub(crate) trait Cursor {
    /// Moves to the first entry.
    fn first(&mut self) -> Result<()>;
    /// Moves to the last entry.
    fn last(&mut self) -> Result<()>;
    /// Moves to the first entry at or after an encoded internal key.
    fn seek(&mut self, internal: &[u8]) -> Result<()>;
    /// Moves to the last entry strictly before an encoded internal key.
    fn seek_before(&mut self, internal: &[u8]) -> Result<()>;
    /// Moves to the next entry. The cursor must be at an entry.
    fn next(&mut self) -> Result<()>;
    /// Moves to the previous entry. The cursor must be at an entry.
    fn prev(&mut self) -> Result<()>;
    /// Returns the current encoded internal key and value, or `None` if the cursor is unpositioned
    /// or past either end.
    fn entry(&self) -> Option<(&[u8], &[u8])>;
}

impl<C: Cursor + ?Sized> Cursor for Box<C> {
    fn first(&mut self) -> Result<()> {
        (**self).first()
    }

    fn last(&mut self) -> Result<()> {
        (**self).last()
    }

    fn seek(&mut self, internal: &[u8]) -> Result<()> {
        (**self).seek(internal)
    }

    fn seek_before(&mut self, internal: &[u8]) -> Result<()> {
        (**self).seek_before(internal)
    }

    fn next(&mut self) -> Result<()> {
        (**self).next()
    }

    fn prev(&mut self) -> Result<()> {
        (**self).prev()
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        (**self).entry()
    }
}
