//! A cursor over a data block.

use std::sync::Arc;

use super::{Block, MALFORMED};
use crate::key;
use crate::table::corruption::Checked;

/// A cursor that reuses its buffers across blocks. It starts unpositioned.
#[derive(Default)]
pub(in crate::table) struct BlockCursor {
    block: Option<Arc<Block>>,
    /// The current internal key.
    key: Vec<u8>,
    here: EntryPosition,
    at_entry: bool,
    /// The entries just before the current one, with their internal keys. Backward iteration
    /// decodes a whole restart interval at once.
    back: Vec<(EntryPosition, usize)>,
    back_keys: Vec<u8>,
}

/// The position of an entry.
#[derive(Clone, Copy, Default)]
struct EntryPosition {
    /// Index of the entry in the block.
    index: u32,
    /// Offset of the next key.
    next: usize,
    /// Start and end offsets of the value. The next value starts at `end`.
    value: usize,
    end: usize,
}

impl BlockCursor {
    /// Switches to a block, leaving the cursor unpositioned.
    pub(in crate::table) fn enter(&mut self, block: Arc<Block>) {
        self.block = Some(block);
        self.leave();
    }

    /// Makes the cursor unpositioned.
    pub(in crate::table) fn leave(&mut self) {
        self.at_entry = false;
        self.back.clear();
    }

    /// Returns the current encoded internal key and value.
    #[inline]
    pub(in crate::table) fn entry(&self) -> Option<(&[u8], &[u8])> {
        match &self.block {
            Some(block) if self.at_entry => {
                Some((&self.key, &block.bytes[self.here.value..self.here.end]))
            }
            _ => None,
        }
    }

    pub(in crate::table) fn first(&mut self) -> Checked<()> {
        self.start_at(0)
    }

    pub(in crate::table) fn last(&mut self) -> Checked<()> {
        self.here = EntryPosition { index: self.block().count, ..EntryPosition::default() };
        self.back.clear();
        self.prev()
    }

    /// Moves to the first entry at or after an internal key, if there is one.
    pub(in crate::table) fn seek(&mut self, internal: &[u8]) -> Checked<()> {
        let (user_key, trailer) = key::split(internal);
        let restart = self.block().restart_before(user_key, trailer)?;
        self.start_at(restart)?;
        while self.at_entry && key::compare(&self.key, internal).is_lt() {
            self.next()?;
        }
        Ok(())
    }

    /// Moves to the last entry before an internal key, if there is one.
    pub(in crate::table) fn seek_before(&mut self, internal: &[u8]) -> Checked<()> {
        self.seek(internal)?;
        if self.at_entry { self.prev() } else { self.last() }
    }

    #[inline]
    pub(in crate::table) fn next(&mut self) -> Checked<()> {
        self.back.clear();
        self.decode(self.here.index + 1, self.here.next, self.here.end)
    }

    pub(in crate::table) fn prev(&mut self) -> Checked<()> {
        if self.back.is_empty() {
            self.at_entry = false;
            let here = self.here;
            if here.index == 0 {
                return Ok(());
            }
            self.decode_back(here.index)?;
        }
        let (position, key_start) = self.back.pop().ok_or(MALFORMED)?;
        self.key.clear();
        self.key.extend_from_slice(&self.back_keys[key_start..]);
        self.back_keys.truncate(key_start);
        (self.here, self.at_entry) = (position, true);
        Ok(())
    }

    fn block(&self) -> &Block {
        self.block.as_ref().expect("the cursor has entered a block")
    }

    fn start_at(&mut self, restart: u32) -> Checked<()> {
        self.leave();
        let block = self.block();
        let (index, (key, value)) = (restart * block.interval, block.restart(restart)?);
        self.key.clear();
        self.key.extend_from_slice(&[0; key::TRAILER]);
        self.decode(index, key, value)
    }

    /// Decodes the entry at these key and value offsets. `self.key` must hold the previous entry's
    /// key, unless this is a restart point.
    #[inline]
    fn decode(&mut self, index: u32, key: usize, value: usize) -> Checked<()> {
        self.at_entry = false;
        let block = self.block.as_ref().expect("the cursor has entered a block");
        if index >= block.count {
            let complete = key == block.tags as usize && value == block.keys as usize;
            return if complete { Ok(()) } else { Err(MALFORMED) };
        }
        let raw = block.raw(key)?;
        let (_, end) = block.value(value, &raw)?;
        let trailer = block.trailer(index)?;
        if raw.shared + key::TRAILER > self.key.len() {
            return Err(MALFORMED);
        }
        self.key.truncate(raw.shared);
        self.key.extend_from_slice(&block.bytes[raw.own..raw.end]);
        self.key.extend_from_slice(&trailer.to_le_bytes());
        self.here = EntryPosition { index, next: raw.end, value, end: end as usize };
        self.at_entry = true;
        Ok(())
    }

    /// Buffers the entries from the preceding restart point up to `index`, leaving the cursor
    /// unpositioned.
    fn decode_back(&mut self, index: u32) -> Checked<()> {
        let restart = (index - 1) / self.block().interval;
        self.start_at(restart)?;
        self.back_keys.clear();
        while self.at_entry && self.here.index < index {
            self.back.push((self.here, self.back_keys.len()));
            self.back_keys.extend_from_slice(&self.key);
            // Not `next`, which would clear the buffered entries.
            self.decode(self.here.index + 1, self.here.next, self.here.end)?;
        }
        self.at_entry = false;
        Ok(())
    }
}
