//! Encoding of ids, addresses and integers. The message layout is in `codec/message.rs`.
//!
//! Integers are LEB128 varints (seven bits per byte, least significant first). Byte strings are
//! length-prefixed.

mod message;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use crate::error::DecodeError;

pub(crate) use message::{digest_len, fit};

/// Maximum size of an encoded id, in bytes.
pub const MAX_ID_BYTES: usize = 64;
/// Maximum size of an encoded address, in bytes. Two addresses, two ids and the largest entry fit
/// in the smallest allowed message.
pub const MAX_ADDRESS_BYTES: usize = 128;

/// The wire encoding of an id or an address.
///
/// All members of a cluster must use the same encoding, and equal values must encode to equal
/// bytes, because watchers are assigned by a hash of the encoded id.
///
/// ```
/// use kvorum_gossip::{Codec, DecodeError, Reader};
///
/// #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
/// struct NodeId(u32);
///
/// impl Codec for NodeId {
///     fn encode(&self, out: &mut Vec<u8>) {
///         self.0.encode(out);
///     }
///     fn encoded_len(&self) -> usize {
///         self.0.encoded_len()
///     }
///     fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
///         u32::decode(reader).map(NodeId)
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the id or the address of a member",
    note = "use `String`, `SocketAddr`, `u16`, `u32`, `u64`, `usize` or a byte array"
)]
pub trait Codec: Sized {
    /// Appends the encoded value to `out`.
    fn encode(&self, out: &mut Vec<u8>);
    /// Returns the number of bytes that [`encode`](Codec::encode) appends.
    fn encoded_len(&self) -> usize;
    /// Decodes a value.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a valid output of [`encode`](Codec::encode).
    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;
}

/// A cursor over the bytes being decoded.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the number of unread bytes.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Reads `len` bytes.
    ///
    /// # Errors
    ///
    /// Fails if fewer than `len` bytes remain.
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads one byte.
    ///
    /// # Errors
    ///
    /// Fails at the end of the input.
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        self.take(1).map(|byte| byte[0])
    }

    /// Reads a varint.
    ///
    /// # Errors
    ///
    /// Fails if the varint is truncated or exceeds 64 bits.
    pub fn number(&mut self) -> Result<u64, DecodeError> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits {
                return Err(DecodeError::NumberTooLarge);
            }
            number |= bits << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(DecodeError::NumberTooLarge)
    }

    /// Reads a length-prefixed byte string of at most `limit` bytes.
    ///
    /// # Errors
    ///
    /// Fails if the byte string is truncated or longer than `limit`.
    pub fn bytes(&mut self, limit: usize) -> Result<&'a [u8], DecodeError> {
        match usize::try_from(self.number()?) {
            Ok(len) if len <= limit => self.take(len),
            _ => Err(DecodeError::TooLong { limit }),
        }
    }

    /// Reads a length-prefixed string of at most `limit` bytes.
    ///
    /// # Errors
    ///
    /// Fails if the string is truncated, longer than `limit`, or not UTF-8.
    pub fn str(&mut self, limit: usize) -> Result<&'a str, DecodeError> {
        core::str::from_utf8(self.bytes(limit)?).map_err(|_| DecodeError::NotUtf8)
    }

    /// Reads a value whose encoding is at most `limit` bytes.
    fn value<T: Codec>(&mut self, limit: usize) -> Result<T, DecodeError> {
        let before = self.remaining();
        let value = T::decode(self)?;
        if before - self.remaining() > limit {
            return Err(DecodeError::TooLong { limit });
        }
        Ok(value)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let bytes = self.take(N)?;
        let mut array = [0; N];
        array.copy_from_slice(bytes);
        Ok(array)
    }

    /// Checks that all input was consumed.
    fn finish(self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(DecodeError::TrailingBytes(left)),
        }
    }
}

/// Appends a varint.
pub(crate) fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Returns the encoded size of a varint.
pub(crate) fn number_len(number: u64) -> usize {
    let bits = (u64::BITS - number.leading_zeros()).max(1);
    bits.div_ceil(7) as usize
}

pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

pub(crate) fn bytes_len(bytes: &[u8]) -> usize {
    number_len(bytes.len() as u64) + bytes.len()
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        /// A varint.
        impl Codec for $number {
            fn encode(&self, out: &mut Vec<u8>) {
                put_number(*self as u64, out);
            }

            fn encoded_len(&self) -> usize {
                number_len(*self as u64)
            }

            fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Self::try_from(reader.number()?).map_err(|_| DecodeError::NumberTooLarge)
            }
        }
    )*};
}

numbers!(u16, u32, u64, usize);

impl<const N: usize> Codec for [u8; N] {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn encoded_len(&self) -> usize {
        N
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.array()
    }
}

macro_rules! strings {
    ($($string:ty),*) => {$(
        impl Codec for $string {
            fn encode(&self, out: &mut Vec<u8>) {
                put_bytes(self.as_bytes(), out);
            }

            fn encoded_len(&self) -> usize {
                bytes_len(self.as_bytes())
            }

            fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                reader.str(MAX_ADDRESS_BYTES).map(Self::from)
            }
        }
    )*};
}

strings!(String, Arc<str>);

/// One byte for the address family, then the address and the port. The IPv6 scope id and flow info
/// are omitted, since they are meaningless to other hosts.
impl Codec for SocketAddr {
    fn encode(&self, out: &mut Vec<u8>) {
        match self.ip() {
            IpAddr::V4(ip) => {
                out.push(4);
                out.extend_from_slice(&ip.octets());
            }
            IpAddr::V6(ip) => {
                out.push(6);
                out.extend_from_slice(&ip.octets());
            }
        }
        out.extend_from_slice(&self.port().to_be_bytes());
    }

    fn encoded_len(&self) -> usize {
        if self.is_ipv4() { 7 } else { 19 }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let ip = match reader.byte()? {
            4 => IpAddr::from(reader.array::<4>()?),
            6 => IpAddr::from(reader.array::<16>()?),
            tag => return Err(DecodeError::UnknownTag(tag)),
        };
        Ok(Self::new(ip, u16::from_be_bytes(reader.array()?)))
    }
}

#[cfg(test)]
mod tests;
