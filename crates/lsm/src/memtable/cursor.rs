//! A memtable cursor that shares ownership of its memtable. It sees all entries that existed when
//! it was created, and may or may not see later ones.

use std::sync::Arc;

use super::Memtable;
use super::node::Target;
use super::tree::{Position, Tree};
use crate::cursor::Cursor;
use crate::error::Result;
use crate::key;

/// A cursor that keeps its memtable alive.
pub(crate) struct MemtableCursor {
    memtable: Arc<Memtable>,
    /// Points into `memtable`, which is never replaced.
    pos: Option<Position<'static>>,
}

impl Memtable {
    /// Returns an unpositioned cursor. It first sorts the entries inserted since the previous
    /// cursor was created.
    pub(crate) fn cursor(self: &Arc<Self>) -> MemtableCursor {
        self.tree.catch_up(&self.last);
        MemtableCursor { memtable: Arc::clone(self), pos: None }
    }
}

impl MemtableCursor {
    fn go(
        &mut self,
        pos: impl for<'a> FnOnce(&'a Tree, Option<Position<'a>>) -> Option<Position<'a>>,
    ) -> Result<()> {
        let pos = pos(&self.memtable.tree, self.pos);
        // SAFETY: the tree lives as long as the memtable, which `self` keeps alive, and the
        // references that `entry` returns do not outlive the borrow of `self`.
        #[expect(unsafe_code, reason = "the cursor owns both the tree and a position in it")]
        let pos = pos.map(|pos| unsafe { pos.detached() });
        self.pos = pos;
        Ok(())
    }
}

impl Cursor for MemtableCursor {
    fn first(&mut self) -> Result<()> {
        self.go(|tree, _| tree.first())
    }

    fn last(&mut self) -> Result<()> {
        self.go(|tree, _| tree.last())
    }

    fn seek(&mut self, internal: &[u8]) -> Result<()> {
        let (key, trailer) = key::split(internal);
        self.go(|tree, _| tree.seek(Target { key, trailer }))
    }

    fn seek_before(&mut self, internal: &[u8]) -> Result<()> {
        let (key, trailer) = key::split(internal);
        self.go(|tree, _| tree.seek_before(Target { key, trailer }))
    }

    fn next(&mut self) -> Result<()> {
        self.go(|tree, pos| tree.next(pos.expect("the cursor is at an entry")))
    }

    fn prev(&mut self) -> Result<()> {
        self.go(|tree, pos| tree.prev(pos.expect("the cursor is at an entry")))
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.pos.map(|pos| pos.record().parts())
    }
}
