//! The entry that the tree has in place of a value that is in a value table.
//!
//! ```text
//! stub = length of the value: 4 bytes, little-endian; the value's header, which may be empty
//! ```
//!
//! A stub has no pointer. Its key and sequence number identify the value, and no rewrite changes
//! either.

/// A decoded stub.
#[derive(Clone, Copy)]
pub(crate) struct Stub<'a> {
    pub(crate) value_len: u32,
    /// The start of the value, on which the compaction filter decides.
    pub(crate) header: &'a [u8],
}

impl<'a> Stub<'a> {
    /// Decodes a stub. A short one counts as empty: the length only serves estimates, and without
    /// a header the value is kept.
    pub(crate) fn decode(bytes: &'a [u8]) -> Self {
        match bytes.split_first_chunk() {
            Some((len, header)) => Self { value_len: u32::from_le_bytes(*len), header },
            None => Self { value_len: 0, header: &[] },
        }
    }

    pub(crate) fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.value_len.to_le_bytes());
        into.extend_from_slice(self.header);
    }
}
