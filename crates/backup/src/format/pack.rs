//! Packs as stored: a sequence of blocks, each a length followed by sealed, compressed bytes.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::COMPRESSION_LEVEL;
use super::seal::Seal;
use crate::id::PackId;

const LENGTH_BYTES: usize = 4;
/// Limit on the content of a block: a full block, and then the largest key with all its siblings.
const MAX_CONTENT_BYTES: u32 = 32 << 20;

/// A reference to a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(PackId, u32, u32, u32)", into = "(PackId, u32, u32, u32)")]
pub(crate) struct Block {
    pub(crate) pack: PackId,
    offset: u32,
    stored_bytes: u32,
    pub(crate) content_bytes: u32,
}

/// The content of a block, compressed.
#[derive(Debug)]
pub(crate) struct Compressed {
    bytes: Vec<u8>,
    content_bytes: u32,
}

/// A pack that is being filled.
#[derive(Debug)]
pub(crate) struct Pack {
    pub(crate) id: PackId,
    pub(crate) bytes: Vec<u8>,
}

impl Compressed {
    pub(crate) fn new(content: &[u8]) -> io::Result<Compressed> {
        let length = u32::try_from(content.len()).ok().filter(|it| *it <= MAX_CONTENT_BYTES);
        let content_bytes =
            length.ok_or_else(|| io::Error::other("a key's values are too large"))?;
        Ok(Compressed { bytes: zstd::bulk::compress(content, COMPRESSION_LEVEL)?, content_bytes })
    }
}

impl Pack {
    pub(crate) fn append(&mut self, seal: &Seal, content: Compressed) -> io::Result<Block> {
        let offset = self.bytes.len();
        let sealed = seal.close(&place(self.id, offset), content.bytes)?;
        self.bytes.extend((sealed.len() as u32).to_be_bytes());
        self.bytes.extend(sealed);
        let stored_bytes = (self.bytes.len() - offset) as u32;
        Ok((self.id, offset as u32, stored_bytes, content.content_bytes).into())
    }
}

impl Block {
    /// The block's position in its pack.
    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.offset)..u64::from(self.offset) + u64::from(self.stored_bytes)
    }

    /// Returns the content of the block, given the bytes of its range; `None` if it is corrupt.
    pub(crate) fn decode(&self, seal: &Seal, stored: &[u8]) -> Option<Bytes> {
        let (compressed, _) = open(seal, self.pack, self.offset as usize, stored)?;
        let length = self.content_bytes.min(MAX_CONTENT_BYTES) as usize;
        let content = zstd::bulk::decompress(&compressed, length).ok()?;
        (content.len() == self.content_bytes as usize).then(|| content.into())
    }
}

/// Whether every block of a pack is intact.
pub(crate) fn is_intact(seal: &Seal, id: PackId, pack: &[u8]) -> bool {
    let mut offset = 0;
    while offset < pack.len() {
        let Some((_, stored_bytes)) = open(seal, id, offset, &pack[offset..]) else { return false };
        offset += stored_bytes;
    }
    true
}

/// Opens the block at the start of `stored`. Returns it still compressed, and its stored size.
fn open(seal: &Seal, pack: PackId, offset: usize, stored: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (length, rest) = stored.split_first_chunk::<LENGTH_BYTES>()?;
    let sealed = rest.get(..u32::from_be_bytes(*length) as usize)?;
    Some((seal.open(&place(pack, offset), sealed)?, LENGTH_BYTES + sealed.len()))
}

fn place(pack: PackId, offset: usize) -> String {
    format!("{}@{offset}", pack.object())
}

impl From<(PackId, u32, u32, u32)> for Block {
    fn from((pack, offset, stored_bytes, content_bytes): (PackId, u32, u32, u32)) -> Block {
        Block { pack, offset, stored_bytes, content_bytes }
    }
}

impl From<Block> for (PackId, u32, u32, u32) {
    fn from(block: Block) -> Self {
        (block.pack, block.offset, block.stored_bytes, block.content_bytes)
    }
}
