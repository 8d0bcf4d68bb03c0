//! Atomic write batches. A batch is encoded once: the WAL writes its buffer unchanged. This module
//! defines the encoding of operations and the size limits of keys and values. Sequence numbers are
//! assigned at commit.
//!
//! ```text
//! operation = kind: 1 byte (0 delete, 1 put)
//!             key length: varint
//!             [value length: varint]      puts only
//!             key
//!             [value]
//! ```
//!
//! Operations are concatenated without padding. Varints are LEB128: seven bits per byte, least
//! significant first, with the top bit set in every byte but the last.

use core::fmt;
use core::iter::FusedIterator;

use crate::error::{Error, Result};
use crate::key::Kind;

/// Maximum key length in bytes. Keys must not be empty.
pub const MAX_KEY: usize = 64 << 10;
/// Maximum value length in bytes.
pub const MAX_VALUE: usize = 1 << 30;
/// Maximum encoded size of a batch in bytes.
pub const MAX_BATCH: usize = 1 << 30;

/// Maximum encoded length of a 32-bit varint.
const MAX_VARINT: usize = 5;

/// A sequence of writes that are applied atomically, in order.
///
/// ```
/// use kvorum_lsm::{Batch, Operation};
///
/// let mut batch = Batch::new();
/// batch.put(b"color", b"blue")?;
/// batch.delete(b"colour")?;
/// let operations: Vec<_> = batch.iter().collect();
/// assert_eq!(
///     operations,
///     [Operation::Put { key: b"color", value: b"blue" }, Operation::Delete { key: b"colour" }]
/// );
/// # Ok::<(), kvorum_lsm::Error>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Batch {
    ops: Vec<u8>,
    len: u32,
}

/// A single write in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation<'a> {
    /// Sets the value of a key.
    Put {
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: &'a [u8],
    },
}

impl Batch {
    /// Creates an empty batch.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty batch with capacity for `bytes` of encoded operations. An operation takes
    /// its key, its value and up to 11 bytes of overhead.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        Self { ops: Vec::with_capacity(bytes), len: 0 }
    }

    /// Adds a put. If several operations have the same key, the last one wins.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the key is empty or longer than [`MAX_KEY`], the value is
    /// longer than [`MAX_VALUE`], or the batch would exceed [`MAX_BATCH`]. The batch is left
    /// unchanged.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if value.len() > MAX_VALUE {
            return Err(Error::Invalid("a value must be at most 1 GiB long"));
        }
        self.reserve(key, 1 + 2 * MAX_VARINT + key.len() + value.len())?;
        self.ops.push(Kind::Put as u8);
        push_varint(&mut self.ops, key.len() as u32);
        push_varint(&mut self.ops, value.len() as u32);
        self.ops.extend_from_slice(key);
        self.ops.extend_from_slice(value);
        self.len += 1;
        Ok(())
    }

    /// Adds a delete. The key does not have to exist.
    ///
    /// # Errors
    /// Same as [`Self::put`].
    pub fn delete(&mut self, key: &[u8]) -> Result<()> {
        self.reserve(key, 1 + MAX_VARINT + key.len())?;
        self.ops.push(Kind::Delete as u8);
        push_varint(&mut self.ops, key.len() as u32);
        self.ops.extend_from_slice(key);
        self.len += 1;
        Ok(())
    }

    /// Like [`Self::put`], with the arguments of [`Db::put`](crate::Db::put).
    ///
    /// # Errors
    /// Same as [`Self::put`].
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.put(key.as_ref(), value.as_ref())
    }

    /// Like [`Self::delete`], with the argument of [`Db::delete`](crate::Db::delete).
    ///
    /// # Errors
    /// Same as [`Self::put`].
    pub fn remove(&mut self, key: impl AsRef<[u8]>) -> Result<()> {
        self.delete(key.as_ref())
    }

    /// Returns the number of operations.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns `true` if the batch has no operations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the encoded size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.ops.len()
    }

    /// Removes all operations, keeping the allocated capacity.
    pub fn clear(&mut self) {
        self.ops.clear();
        self.len = 0;
    }

    /// Iterates over the operations in insertion order.
    pub fn iter(&self) -> Operations<'_> {
        Operations(self.view().ops())
    }

    pub(crate) fn view(&self) -> BatchView<'_> {
        BatchView { bytes: &self.ops, len: self.len }
    }

    /// Checks the size limits and reserves `bytes` of additional capacity.
    fn reserve(&mut self, key: &[u8], bytes: usize) -> Result<()> {
        if key.is_empty() || key.len() > MAX_KEY {
            return Err(Error::Invalid("a key must be 1 byte to 64 KiB long"));
        }
        if bytes > MAX_BATCH - self.ops.len() {
            return Err(Error::Invalid("a batch must be at most 1 GiB long"));
        }
        self.ops.reserve(bytes);
        Ok(())
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

impl<'a> IntoIterator for &'a Batch {
    type Item = Operation<'a>;
    type IntoIter = Operations<'a>;

    fn into_iter(self) -> Operations<'a> {
        self.iter()
    }
}

/// An iterator over the operations of a [`Batch`], in insertion order.
#[derive(Clone)]
pub struct Operations<'a>(Ops<'a>);

impl<'a> Iterator for Operations<'a> {
    type Item = Operation<'a>;

    fn next(&mut self) -> Option<Operation<'a>> {
        self.0.next().map(|(kind, key, value)| match kind {
            Kind::Put => Operation::Put { key, value },
            Kind::Stub => unreachable!("a batch has no stubs"),
            Kind::Delete => Operation::Delete { key },
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl ExactSizeIterator for Operations<'_> {}
impl FusedIterator for Operations<'_> {}

/// Encoded operations that are known to be well formed.
#[derive(Clone, Copy, Default)]
pub(crate) struct BatchView<'a> {
    bytes: &'a [u8],
    len: u32,
}

/// A decoding error and its byte offset in the encoded operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed {
    pub(crate) offset: usize,
    pub(crate) what: &'static str,
}

impl<'a> BatchView<'a> {
    /// Validates untrusted bytes: they must hold exactly `len` operations, within the size limits.
    pub(crate) fn decode(bytes: &'a [u8], len: u32) -> Result<Self, Malformed> {
        let mut rest = bytes;
        let malformed = |rest: &[u8], what| Malformed { offset: bytes.len() - rest.len(), what };
        if bytes.len() > MAX_BATCH {
            return Err(malformed(bytes, "a batch is longer than 1 GiB"));
        }
        for _ in 0..len {
            let before = rest;
            split_op(&mut rest).map_err(|what| malformed(before, what))?;
        }
        if rest.is_empty() {
            Ok(Self { bytes, len })
        } else {
            Err(malformed(rest, "a batch has trailing bytes after its last operation"))
        }
    }

    /// Returns the number of operations.
    pub(crate) fn len(self) -> usize {
        self.len as usize
    }

    /// Returns the encoded operations.
    pub(crate) fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Iterates over `(kind, key, value)`. The value of a delete is empty.
    pub(crate) fn ops(self) -> Ops<'a> {
        Ops { rest: self.bytes, len: self.len }
    }
}

/// The operations of a [`BatchView`].
#[derive(Clone)]
pub(crate) struct Ops<'a> {
    rest: &'a [u8],
    len: u32,
}

impl<'a> Iterator for Ops<'a> {
    type Item = (Kind, &'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        self.len = self.len.checked_sub(1)?;
        Some(
            split_op(&mut self.rest)
                .expect("a batch is encoded locally or validated when it is read"),
        )
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len as usize, Some(self.len as usize))
    }
}

impl ExactSizeIterator for Ops<'_> {}
impl FusedIterator for Ops<'_> {}

/// Decodes the first operation and advances `rest` past it. On error, `rest` may have been partly
/// consumed.
#[inline]
fn split_op<'a>(rest: &mut &'a [u8]) -> Result<(Kind, &'a [u8], &'a [u8]), &'static str> {
    let (&kind, tail) = rest.split_first().ok_or("a batch ends before its last operation")?;
    *rest = tail;
    let kind = Kind::from_byte(kind).filter(|kind| *kind != Kind::Stub);
    let kind = kind.ok_or("an operation has an unknown kind")?;
    let key_len = split_varint(rest)?;
    let value_len = if kind == Kind::Put { split_varint(rest)? } else { 0 };
    if !(1..=MAX_KEY).contains(&key_len) {
        return Err("a key is empty or too long");
    }
    let (key, tail) =
        rest.split_at_checked(key_len).ok_or("a key extends past the end of its batch")?;
    let (value, tail) =
        tail.split_at_checked(value_len).ok_or("a value extends past the end of its batch")?;
    *rest = tail;
    Ok((kind, key, value))
}

#[inline]
fn push_varint(into: &mut Vec<u8>, mut number: u32) {
    while number >= 0x80 {
        into.push(number as u8 | 0x80);
        number >>= 7;
    }
    into.push(number as u8);
}

#[inline]
fn split_varint(rest: &mut &[u8]) -> Result<usize, &'static str> {
    let mut number = 0;
    for (index, byte) in rest.iter().take(MAX_VARINT).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            *rest = &rest[index + 1..];
            return u32::try_from(number)
                .map(|number| number as usize)
                .map_err(|_| "a length does not fit in 32 bits");
        }
    }
    Err("a length varint is unterminated")
}

#[cfg(test)]
mod tests;
