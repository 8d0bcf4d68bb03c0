//! Reads one run in key order. It holds one block of the index, and loads values only on demand.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;

use crate::format::index::IndexEntry;
use crate::format::manifest::Run;
use crate::format::pack::Block;
use crate::{Error, Repository};

#[derive(Debug, Clone)]
pub(super) struct RunReader {
    /// The current entry; `None` before the first and after the last.
    pub(super) head: Option<IndexEntry>,
    /// The index blocks that are not loaded yet.
    index: VecDeque<Block>,
    /// The loaded index block, and the rest of its content.
    loaded_index: Option<(Block, Bytes)>,
    /// The value blocks, from that of the current entry on.
    values: VecDeque<Block>,
    /// The content of the first of `values`, once it was needed.
    loaded_values: Option<Bytes>,
    /// Where the current entry's values start in the first of `values`.
    offset: u64,
}

impl RunReader {
    pub(super) fn new(run: &Run) -> RunReader {
        RunReader {
            head: None,
            index: run.index.clone().into(),
            loaded_index: None,
            values: run.values.clone().into(),
            loaded_values: None,
            offset: 0,
        }
    }

    /// Moves to the next entry.
    pub(super) async fn advance(&mut self, repository: &Repository) -> Result<(), Error> {
        self.offset += self.head.take().map_or(0, |entry| entry.value_bytes());
        if let Some(block) = self.values.front()
            && self.offset >= u64::from(block.content_bytes)
        {
            self.values.pop_front();
            self.loaded_values = None;
            self.offset = 0;
        }
        if self.loaded_index.as_ref().is_none_or(|(_, rest)| rest.is_empty()) {
            self.loaded_index = match self.index.pop_front() {
                Some(block) => Some((block, Box::pin(repository.read_block(block)).await?)),
                None => None,
            };
        }
        if let Some((block, rest)) = &mut self.loaded_index {
            let entry = IndexEntry::decode_length_delimited(rest).ok().filter(|entry| {
                let room = self.values.front().map_or(0, |block| block.content_bytes);
                self.offset + entry.value_bytes() <= u64::from(room)
            });
            self.head = Some(entry.ok_or_else(|| repository.corrupt(&block.pack.object()))?);
        }
        Ok(())
    }

    /// The values of the current entry.
    pub(super) async fn values(&mut self, repository: &Repository) -> Result<Vec<Bytes>, Error> {
        let Some(entry) = &self.head else { return Ok(Vec::new()) };
        let Some(&block) = self.values.front().filter(|_| entry.value_bytes() > 0) else {
            return Ok(vec![Bytes::new(); entry.values.len()]);
        };
        let content = match &self.loaded_values {
            Some(content) => content,
            None => self.loaded_values.insert(Box::pin(repository.read_block(block)).await?),
        };
        // `advance` has checked that the values lie within the block.
        let mut rest = content.slice(self.offset as usize..);
        Ok(entry.values.iter().map(|value| rest.split_to(value.len as usize)).collect())
    }
}
