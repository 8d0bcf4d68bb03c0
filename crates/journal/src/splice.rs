//! A *splice* is a delta encoding: it logs a page as its difference from the page's previous
//! *image*, or whole content.

use bytes::Bytes;
use prost::Message;

use crate::{Corrupt, Row};

/// A splice that reuses fewer bytes than this takes no less space than the whole image.
const MIN_KEPT_BYTES: usize = 24;
/// Images are compared in blocks of this size, which take one vector instruction.
const BLOCK_BYTES: usize = 16;

/// How many bytes at the start and at the end of a page are the same as in its previous image. The
/// row of the splice's change has the new bytes in between.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Splice {
    #[prost(fixed64, tag = "1")]
    previous_version: u64,
    #[prost(uint64, tag = "2")]
    prefix_bytes: u64,
    #[prost(uint64, tag = "3")]
    suffix_bytes: u64,
}

impl Splice {
    /// Shortens `image` to the part that differs from `previous`, and returns the splice that
    /// restores it. Returns `None`, and leaves `image` whole, if that would save nothing.
    pub(crate) fn diff(previous: &Row, image: &mut Bytes) -> Option<Self> {
        let prefix = equal_bytes(previous.value.as_chunks().0.iter(), image.as_chunks().0.iter());
        let suffix = equal_bytes(
            previous.value[prefix..].as_rchunks().1.iter().rev(),
            image[prefix..].as_rchunks().1.iter().rev(),
        );
        if prefix + suffix < MIN_KEPT_BYTES {
            return None;
        }
        *image = image.slice(prefix..image.len() - suffix);
        Some(Self {
            previous_version: previous.version,
            prefix_bytes: prefix as u64,
            suffix_bytes: suffix as u64,
        })
    }

    /// Rebuilds the new image from the previous one and the changed bytes in the `middle`.
    pub(crate) fn apply(&self, previous: Option<&Row>, middle: &[u8]) -> Result<Bytes, Corrupt> {
        let fits = |row: &&Row| {
            row.version == self.previous_version && row.value.len() >= self.kept_bytes()
        };
        let Some(Row { value, .. }) = previous.filter(fits) else {
            return Err(Corrupt(
                "an entry changes a page whose image is in no earlier one".to_owned(),
            ));
        };
        let prefix = &value[..self.prefix_bytes as usize];
        let suffix = &value[value.len() - self.suffix_bytes as usize..];
        Ok([prefix, middle, suffix].concat().into())
    }

    pub(crate) fn kept_bytes(&self) -> usize {
        self.prefix_bytes.saturating_add(self.suffix_bytes).min(u32::MAX.into()) as usize
    }
}

/// The number of bytes in the equal blocks before the first block that differs.
fn equal_bytes<'a, I: Iterator<Item = &'a [u8; BLOCK_BYTES]>>(old: I, new: I) -> usize {
    BLOCK_BYTES * old.zip(new).take_while(|(old, new)| old == new).count()
}
