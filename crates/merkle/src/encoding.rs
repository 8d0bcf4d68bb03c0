//! What the encodings of messages and saved trees share: integers, and the errors of decoding.

use alloc::vec::Vec;
use core::fmt;

/// The bytes are not a valid [`Message`](crate::Message) or saved [`Tree`](crate::Tree).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ends too early.
    Truncated,
    /// The input has this format version, which this release cannot read.
    Version(u8),
    /// The named field has an impossible value.
    Invalid(&'static str),
    /// The message has more queries or responses than this limit, which the caller set.
    TooMany(usize),
    /// The saved tree is damaged, or was saved with another secret or kind of digest.
    Checksum,
    /// A message of a [`Summary`](crate::Summary) has the wrong checksum.
    Mismatch,
    /// A key of [`Differences`](crate::Differences) cannot be converted to the named type.
    KeyType(&'static str),
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated => f.write_str("the input is truncated; pass all of its bytes"),
            Self::Version(version) => {
                write!(f, "unknown format version {version}; read it with a newer kvorum-merkle")
            }
            Self::Invalid(field) => {
                write!(f, "invalid {field}; the input is damaged or in another format")
            }
            Self::TooMany(max) => write!(
                f,
                "the message has more than {max} queries or responses; use one limit on both sides"
            ),
            Self::Mismatch => f.write_str(
                "the message is damaged, or belongs to another secret or request; use one secret \
                 on both sides, and compare again",
            ),
            Self::KeyType(name) => {
                write!(f, "a key is no `{name}`; decode to the key type of both maps")
            }
            Self::Checksum => f.write_str(
                "the saved tree is damaged or belongs to another secret; rebuild it from the data",
            ),
        }
    }
}

impl core::error::Error for DecodeError {}

/// Appends an unsigned LEB128 integer.
pub(crate) fn put_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// The input that is still to be decoded.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, len: u64) -> Result<&'a [u8], DecodeError> {
        let len = usize::try_from(len).map_err(|_| DecodeError::Truncated)?;
        self.0.split_off(..len).ok_or(DecodeError::Truncated)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (array, rest) = self.0.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(*array)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, DecodeError> {
        self.array().map(|[byte]| byte)
    }

    /// Reads an unsigned LEB128 integer in its shortest form.
    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            if (shift == 63 && byte > 1) || (shift > 0 && byte == 0) {
                break;
            }
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(DecodeError::Invalid("integer"))
    }
}
