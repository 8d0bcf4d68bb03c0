//! Internal keys: a user key, the sequence number of the write, and its kind. They sort by
//! ascending user key, then by descending sequence number, so the newest version of a key comes
//! first.

use core::cmp::Ordering;

/// The 56-bit sequence number of a write. Each operation in a batch has its own, counting from 1.
pub type Sequence = u64;

/// The largest sequence number.
pub(crate) const LAST_SEQUENCE: Sequence = (1 << 56) - 1;
/// Length of the trailer that follows the user key.
pub(crate) const TRAILER: usize = 8;

/// The kind of a write. The order matters: at equal sequence numbers, which stored entries never
/// have, the highest kind sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Kind {
    Delete = 0,
    Put = 1,
    /// A put whose value is in a value table. Only the tables of the tree have this kind.
    Stub = 2,
}

impl Kind {
    /// The kind for the target of a search. It sorts before all entries with its sequence number.
    pub(crate) const SEEK: Self = Self::Stub;

    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Delete),
            1 => Some(Self::Put),
            2 => Some(Self::Stub),
            _ => None,
        }
    }
}

/// Packs a sequence number and a kind into a trailer.
pub(crate) fn trailer(sequence: Sequence, kind: Kind) -> u64 {
    debug_assert!(sequence <= LAST_SEQUENCE);
    sequence << 8 | kind as u64
}

/// Appends the encoding of an internal key: the user key, then the trailer's 8 bytes,
/// little-endian.
pub(crate) fn encode(user_key: &[u8], sequence: Sequence, kind: Kind, into: &mut Vec<u8>) {
    into.extend_from_slice(user_key);
    into.extend_from_slice(&trailer(sequence, kind).to_le_bytes());
}

/// Splits an encoded internal key into user key and trailer. The key must already be validated.
pub(crate) fn split(internal: &[u8]) -> (&[u8], u64) {
    let (user_key, trailer) =
        internal.split_last_chunk::<TRAILER>().expect("an internal key has its trailer");
    (user_key, u64::from_le_bytes(*trailer))
}

/// Compares encoded internal keys.
pub(crate) fn compare(a: &[u8], b: &[u8]) -> Ordering {
    let ((a_key, a_trailer), (b_key, b_trailer)) = (split(a), split(b));
    a_key.cmp(b_key).then(b_trailer.cmp(&a_trailer))
}
