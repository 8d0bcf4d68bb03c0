//! The root of a string that is too large for its entry, or that has memcached's metadata.
//!
//! It is stored as a byte of marks, the flags and the length (4 bytes each), the cas value if there
//! is one (8 bytes), and the string itself if it has no pages.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

const HAS_CAS: u8 = 1;
const IS_STALE: u8 = 2;
const HAS_WINNER: u8 = 4;
/// No keyspace allows more, so a damaged root cannot make a reader allocate more either.
const MAX_LENGTH: usize = 64 << 20;

/// What memcached keeps with a string. Redis commands do not show it, and replacing the string
/// clears it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metadata {
    /// The client's flags, which say how it has serialised the value.
    pub flags: u32,
    /// The cas value, unless that is the version of the key.
    pub cas: Option<u64>,
    /// Whether the value has been marked as outdated.
    pub is_stale: bool,
    /// Whether a client has been told to compute the value again.
    pub has_winner: bool,
}

/// The bytes of a string's [`Entry`](crate::Entry) that has an extent.
///
/// Page `n` holds the 16 KiB from `n` times that on. All pages exist, and a short one goes on with
/// zeros.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StringRoot {
    /// The metadata.
    pub metadata: Metadata,
    length: usize,
    /// Empty if there are pages.
    inline: Bytes,
}

impl StringRoot {
    /// The size of a full page.
    pub const PAGE_BYTES: usize = 16 << 10;
    /// A write that keeps most of a longer string, such as an append or a new expiry, moves the
    /// string into pages. Later ones then need not copy it.
    pub const MAX_COPIED_BYTES: usize = 64 << 10;
    /// The most by which a root exceeds the string in it, even together with its extent.
    pub const OVERHEAD_BYTES: usize = 40;

    /// A root that holds the string itself.
    #[must_use]
    pub fn inline(value: Bytes, metadata: Metadata) -> Self {
        Self { metadata, length: value.len(), inline: value }
    }

    /// The root of a string in [pages](Self::split).
    #[must_use]
    pub fn paged(length: usize, metadata: Metadata) -> Self {
        Self { metadata, length, inline: Bytes::new() }
    }

    /// The pages of a string. They share its memory.
    pub fn split(value: &Bytes) -> impl Iterator<Item = Bytes> {
        value.chunks(Self::PAGE_BYTES).map(|page| value.slice_ref(page))
    }

    /// `None` unless the bytes are a root whose extent has this many pages.
    #[must_use]
    pub fn decode(mut bytes: Bytes, pages: u32) -> Option<Self> {
        let marks = bytes.try_get_u8().ok()?;
        let flags = bytes.try_get_u32().ok()?;
        let length = bytes.try_get_u32().ok()? as usize;
        let cas = if marks & HAS_CAS == 0 { None } else { Some(bytes.try_get_u64().ok()?) };
        let metadata = Metadata {
            flags,
            cas,
            is_stale: marks & IS_STALE != 0,
            has_winner: marks & HAS_WINNER != 0,
        };
        let root = Self { metadata, length, inline: bytes };
        let is_valid = marks & !(HAS_CAS | IS_STALE | HAS_WINNER) == 0
            && length <= MAX_LENGTH
            && root.page_count() == pages
            && (root.value().is_some() || root.inline.is_empty());
        if is_valid { Some(root) } else { None }
    }

    /// The bytes to store.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Metadata { flags, cas, is_stale, has_winner } = self.metadata;
        let mut out = Vec::with_capacity(Self::OVERHEAD_BYTES + self.inline.len());
        let marks = [(HAS_CAS, cas.is_some()), (IS_STALE, is_stale), (HAS_WINNER, has_winner)];
        out.put_u8(marks.iter().filter(|(_, is_set)| *is_set).map(|(bit, _)| bit).sum());
        out.put_u32(flags);
        out.put_u32(self.length as u32);
        if let Some(cas) = cas {
            out.put_u64(cas);
        }
        out.put_slice(&self.inline);
        out.into()
    }

    /// The length of the string.
    #[must_use]
    pub fn length(&self) -> usize {
        self.length
    }

    /// The number of its pages.
    #[must_use]
    pub fn page_count(&self) -> u32 {
        if self.value().is_some() { 0 } else { self.length.div_ceil(Self::PAGE_BYTES) as u32 }
    }

    /// The string, unless it is in pages.
    #[must_use]
    pub fn value(&self) -> Option<&Bytes> {
        if self.inline.len() == self.length { Some(&self.inline) } else { None }
    }

    /// The part of the string that is within `range`. It asks for the pages in order.
    ///
    /// # Errors
    /// `page` has failed.
    pub fn read<E>(
        &self,
        range: Range<usize>,
        mut page: impl FnMut(u32) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        let end = range.end.min(self.length);
        let start = range.start.min(end);
        if let Some(value) = self.value() {
            return Ok(value.slice(start..end));
        }
        let mut out = Vec::with_capacity(end - start);
        while start + out.len() < end {
            let position = start + out.len();
            let image = page((position / Self::PAGE_BYTES) as u32)?;
            let offset = position % Self::PAGE_BYTES;
            let wanted = (Self::PAGE_BYTES - offset).min(end - position);
            let stored = image.get(offset..).unwrap_or_default();
            out.extend_from_slice(&stored[..stored.len().min(wanted)]);
            out.resize(position - start + wanted, 0);
        }
        Ok(out.into())
    }
}
