//! The entry that the tree has in place of a value that is in a value table.
//!
//! ```text
//! stub = length of the value: 4 bytes, little-endian; the value's header, which may be empty
//! ```
//!
//! If the highest bit of the length is set, the value's summary follows instead of its header.
//!
//! A stub has no pointer. Its key and sequence number identify the value, and no rewrite changes
//! either.

/// No value is long enough to need this bit of its length.
const HAS_SUMMARY: u32 = 1 << 31;

/// A decoded stub.
#[derive(Clone, Copy)]
pub(crate) struct Stub<'a> {
    pub(crate) value_len: u32,
    /// The start of the value, on which the compaction filter decides.
    pub(crate) header: &'a [u8],
    /// Only a stub with an empty header can have a summary.
    pub(crate) summary: Option<&'a [u8]>,
}

impl<'a> Stub<'a> {
    /// Decodes a stub. A short one counts as empty: the length only serves estimates, and without
    /// a header the value is kept.
    pub(crate) fn decode(bytes: &'a [u8]) -> Self {
        let Some((len, rest)) = bytes.split_first_chunk() else {
            return Self { value_len: 0, header: &[], summary: None };
        };
        let len = u32::from_le_bytes(*len);
        if len & HAS_SUMMARY == 0 {
            Self { value_len: len, header: rest, summary: None }
        } else {
            Self { value_len: len & !HAS_SUMMARY, header: &[], summary: Some(rest) }
        }
    }

    pub(crate) fn encode(self, into: &mut Vec<u8>) {
        let (len, rest) = match self.summary {
            Some(summary) => {
                assert!(self.header.is_empty(), "a summary takes the place of the header");
                (self.value_len | HAS_SUMMARY, summary)
            }
            None => (self.value_len, self.header),
        };
        into.extend_from_slice(&len.to_le_bytes());
        into.extend_from_slice(rest);
    }
}
