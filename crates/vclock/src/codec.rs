//! Encoding primitives shared by all types: canonical LEB128 varints, bounded counts, sorted
//! entries, and timestamps as deltas from the newest. Each type defines its own layout in `encode`
//! and `decode`.

use alloc::vec::Vec;
use core::ops::Range;

use crate::{Error, Limits, Timestamp};

/// Encoded size of an actor and of the newest timestamp. Both use all 64 bits, so a varint would be
/// longer.
pub(crate) const FIXED: usize = 8;

/// Appends a fixed-width, big-endian integer.
pub(crate) fn put_fixed(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_be_bytes());
}

/// Appends `value` as an unsigned LEB128 varint: seven bits per byte, least significant first, with
/// the top bit set on all but the last byte. At most ten bytes.
pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        // The mask makes the truncation exact.
        out.push((value & 0x7F) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Returns the number of bytes that [`put_varint`] appends.
pub(crate) const fn varint_len(value: u64) -> usize {
    let bits = u64::BITS - (value | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// Encodes timestamps as deltas below the newest one, which keeps recent timestamps small.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Times {
    newest: u64,
    /// Whether a delta of 0 has been read, as the canonical encoding requires.
    met: bool,
}

impl Times {
    pub(crate) const fn up_to(newest: Timestamp) -> Self {
        Self { newest: newest.to_bits(), met: false }
    }

    pub(crate) const fn difference(&self, time: Timestamp) -> u64 {
        self.newest - time.to_bits()
    }

    /// Reads the next timestamp, which is never [`Timestamp::MIN`].
    #[inline]
    pub(crate) fn read(&mut self, reader: &mut Reader<'_>) -> Result<Timestamp, Error> {
        let difference = reader.varint()?;
        let bits = self.newest.checked_sub(difference).filter(|bits| *bits > 0);
        self.met |= difference == 0;
        bits.map(Timestamp::from_bits).ok_or_else(|| reader.malformed("a timestamp out of range"))
    }

    /// Call after the last timestamp. The newest must have been among them, or the encoding would
    /// not be unique.
    pub(crate) fn finish(&self, reader: &Reader<'_>) -> Result<(), Error> {
        if self.met { Ok(()) } else { Err(reader.malformed("no entry at the newest time")) }
    }
}

/// A cursor over untrusted bytes.
#[derive(Debug, Clone)]
pub(crate) struct Reader<'a> {
    input: &'a [u8],
    offset: usize,
    entries_left: usize,
    limits: Limits,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(input: &'a [u8], limits: Limits) -> Result<Self, Error> {
        if input.len() > limits.bytes {
            return Err(Error::LimitExceeded { what: "bytes", limit: limits.bytes });
        }
        Ok(Self { input, offset: 0, entries_left: limits.entries, limits })
    }

    /// Runs `read` over the input, and checks that it consumes all of it.
    pub(crate) fn whole<T>(
        input: &'a [u8],
        limits: Limits,
        read: impl FnOnce(&mut Reader<'a>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut reader = Reader::new(input, limits)?;
        let value = read(&mut reader)?;
        reader.finish()?;
        Ok(value)
    }

    /// Checks that all input was consumed.
    pub(crate) fn finish(&self) -> Result<(), Error> {
        if self.remaining() > 0 { Err(self.malformed("bytes after the end")) } else { Ok(()) }
    }

    /// Returns an error at the current offset.
    pub(crate) fn malformed(&self, what: &'static str) -> Error {
        Error::Malformed { offset: self.offset, what }
    }

    /// Reads a fixed-width integer.
    #[inline]
    pub(crate) fn fixed(&mut self) -> Result<u64, Error> {
        let bytes = self.input[self.offset..].first_chunk::<FIXED>();
        let bytes = bytes.ok_or_else(|| self.malformed("the input ends inside a number"))?;
        self.offset += FIXED;
        Ok(u64::from_be_bytes(*bytes))
    }

    /// Reads a varint, and rejects any encoding but the shortest.
    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, Error> {
        match self.input.get(self.offset) {
            Some(byte) if *byte < 0x80 => {
                self.offset += 1;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, Error> {
        let mut value = 0_u64;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self
                .input
                .get(self.offset)
                .ok_or_else(|| self.malformed("the input ends inside a number"))?;
            let bits = u64::from(byte & 0x7F);
            if (bits << shift) >> shift != bits {
                return Err(self.malformed("a number above 64 bits"));
            }
            if byte == 0 && shift > 0 {
                return Err(self.malformed("a non-canonical varint"));
            }
            value |= bits << shift;
            self.offset += 1;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(self.malformed("a number above 64 bits"))
    }

    /// Reads a count of items of at least `min_bytes` each. Rejects a count that the remaining
    /// input cannot hold, before any allocation.
    pub(crate) fn count(&mut self, min_bytes: usize) -> Result<usize, Error> {
        let count = self.varint()?;
        self.fitting(count, min_bytes)
    }

    /// Applies the same check to a count that was packed into another field.
    #[inline]
    pub(crate) fn fitting(&self, count: u64, min_bytes: usize) -> Result<usize, Error> {
        usize::try_from(count)
            .ok()
            .filter(|count| *count <= self.remaining() / min_bytes)
            .ok_or_else(|| self.malformed("a count larger than the input"))
    }

    /// Charges `entries` against the limit.
    #[inline]
    pub(crate) fn spend(&mut self, entries: usize) -> Result<(), Error> {
        let left = self.entries_left.checked_sub(entries);
        self.entries_left =
            left.ok_or(Error::LimitExceeded { what: "entries", limit: self.limits.entries })?;
        Ok(())
    }

    /// Reads a length-prefixed byte string, and returns its range in the input.
    #[inline]
    pub(crate) fn bytes(&mut self) -> Result<Range<usize>, Error> {
        let len = self.count(1)?;
        let start = self.offset;
        self.offset += len;
        Ok(start..self.offset)
    }

    /// Reads an actor, which must be greater than `previous`.
    #[inline]
    pub(crate) fn actor(&mut self, previous: Option<u64>) -> Result<u64, Error> {
        let next = self.fixed()?;
        if previous.is_some_and(|previous| next <= previous) {
            return Err(self.malformed("actors out of order"));
        }
        Ok(next)
    }

    /// Reads a count and that many (actor, counter) entries, with ascending actors and non-zero
    /// counters.
    pub(crate) fn counters(&mut self) -> Result<Vec<(u64, u64)>, Error> {
        let count = self.count(FIXED + 1)?;
        self.spend(count)?;
        let mut entries: Vec<(u64, u64)> = Vec::with_capacity(count);
        for _ in 0..count {
            let actor = self.actor(entries.last().map(|(actor, _)| *actor))?;
            let value = self.varint()?;
            if value == 0 {
                return Err(self.malformed("an empty entry"));
            }
            entries.push((actor, value));
        }
        Ok(entries)
    }

    /// Reads a count and, unless it is 0, the newest timestamp and that many (actor, timestamp)
    /// entries with ascending actors.
    pub(crate) fn reached_times(&mut self) -> Result<Vec<(u64, Timestamp)>, Error> {
        let count = self.count(FIXED + 1)?;
        self.spend(count)?;
        let mut entries: Vec<(u64, Timestamp)> = Vec::with_capacity(count);
        if count > 0 {
            let mut times = Times::up_to(Timestamp::from_bits(self.fixed()?));
            for _ in 0..count {
                let actor = self.actor(entries.last().map(|(actor, _)| *actor))?;
                entries.push((actor, times.read(self)?));
            }
            times.finish(self)?;
        }
        Ok(entries)
    }

    fn remaining(&self) -> usize {
        self.input.len() - self.offset
    }
}

#[cfg(test)]
mod tests;
