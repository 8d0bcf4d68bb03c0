//! Writes one run, cutting its index and its values into blocks.

use bytes::Bytes;
use prost::Message;

use super::packs::{Content, PackWriter};
use crate::Error;
use crate::format::index::IndexEntry;
use crate::format::manifest::Run;

#[derive(Debug)]
pub(crate) struct RunWriter<'a> {
    packs: &'a PackWriter,
    run: Run,
    index: Vec<u8>,
    values: Vec<u8>,
}

impl<'a> RunWriter<'a> {
    pub(crate) fn new(packs: &'a PackWriter) -> Self {
        RunWriter { packs, run: Run::default(), index: Vec::new(), values: Vec::new() }
    }

    /// Appends an entry, whose key must be greater than all before.
    pub(crate) async fn push(&mut self, entry: &IndexEntry, values: &[Bytes]) -> Result<(), Error> {
        self.run.bytes += entry.bytes();
        entry.encode_length_delimited(&mut self.index).expect("a vector grows as needed");
        values.iter().for_each(|value| self.values.extend_from_slice(value));
        self.flush(Content::block_bytes).await
    }

    /// The size of the keys and values so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.run.bytes
    }

    /// Returns the entries so far as a run of their own.
    pub(crate) async fn snapshot(&mut self) -> Result<Run, Error> {
        self.flush(|_| 1).await?;
        Ok(self.run.clone())
    }

    /// Returns the run; `None` if it is empty.
    pub(crate) async fn finish(mut self) -> Result<Option<Run>, Error> {
        self.flush(|_| 1).await?;
        Ok((!self.run.index.is_empty()).then_some(self.run))
    }

    /// Makes a block of each buffer that has reached its threshold.
    async fn flush(&mut self, threshold: fn(Content) -> usize) -> Result<(), Error> {
        for (content, buffer, blocks) in [
            (Content::Index, &mut self.index, &mut self.run.index),
            (Content::Values, &mut self.values, &mut self.run.values),
        ] {
            if buffer.len() >= threshold(content) {
                blocks.push(Box::pin(self.packs.append(content, buffer)).await?);
                buffer.clear();
            }
        }
        Ok(())
    }
}
