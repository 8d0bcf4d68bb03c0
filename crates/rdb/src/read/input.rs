//! The buffered source with its checksum, and the numbers of the format.

use std::io::{ErrorKind, Read};

use crate::format::{CRC, Digest};
use crate::{Error, StreamId};

const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Input<R> {
    source: R,
    buffer: Vec<u8>,
    /// The unread part of the buffer.
    start: usize,
    end: usize,
    /// Covers the bytes before the buffer. A payload is checked beforehand, and has none.
    digest: Option<Digest>,
    /// The sum of the stated lengths of all compressed strings so far.
    pub(super) expanded_bytes: u64,
}

/// What comes before a string.
pub(super) enum Prefix {
    Length(u64),
    /// The number of a special encoding.
    Special(u8),
}

impl<'a> Input<&'a [u8]> {
    pub(super) fn of_payload(bytes: &'a [u8]) -> Self {
        Self::new(bytes, bytes.len().clamp(1, BUFFER_BYTES), None)
    }
}

impl<R: Read> Input<R> {
    pub(super) fn of_file(source: R) -> Self {
        Self::new(source, BUFFER_BYTES, Some(CRC.digest()))
    }

    fn new(source: R, buffer_bytes: usize, digest: Option<Digest>) -> Self {
        Self { source, buffer: vec![0; buffer_bytes], start: 0, end: 0, digest, expanded_bytes: 0 }
    }

    /// The checksum of all that was read. Later bytes are not summed.
    pub(super) fn take_checksum(&mut self) -> u64 {
        let mut digest = self.digest.take().unwrap_or_else(|| CRC.digest());
        digest.update(&self.buffer[..self.start]);
        digest.finalize()
    }

    /// Refills the buffer if it is empty.
    pub(super) fn is_at_end(&mut self) -> Result<bool, Error> {
        if self.start < self.end {
            return Ok(false);
        }
        if let Some(digest) = &mut self.digest {
            digest.update(&self.buffer[..self.end]);
        }
        self.start = 0;
        self.end = 0;
        loop {
            match self.source.read(&mut self.buffer) {
                Ok(count) => {
                    self.end = count;
                    return Ok(count == 0);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Consumes from one to `most` bytes.
    fn take(&mut self, most: u64) -> Result<&[u8], Error> {
        if self.is_at_end()? {
            return Err(Error::Truncated);
        }
        let start = self.start;
        self.start += most.min((self.end - start) as u64) as usize;
        Ok(&self.buffer[start..self.start])
    }

    pub(super) fn fill(&mut self, mut out: &mut [u8]) -> Result<(), Error> {
        while !out.is_empty() {
            let bytes = self.take(out.len() as u64)?;
            let (filled, rest) = out.split_at_mut(bytes.len());
            filled.copy_from_slice(bytes);
            out = rest;
        }
        Ok(())
    }

    pub(super) fn skip(&mut self, mut count: u64) -> Result<(), Error> {
        while count > 0 {
            count -= self.take(count)?.len() as u64;
        }
        Ok(())
    }

    pub(super) fn byte(&mut self) -> Result<u8, Error> {
        Ok(self.take(1)?[0])
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn prefix(&mut self) -> Result<Prefix, Error> {
        let first = self.byte()?;
        let low_bits = first & 0x3f;
        Ok(match first {
            0x00..=0x3f => Prefix::Length(low_bits.into()),
            0x40..=0x7f => Prefix::Length(u16::from_be_bytes([low_bits, self.byte()?]).into()),
            0x80 => Prefix::Length(u32::from_be_bytes(self.array()?).into()),
            0x81 => Prefix::Length(u64::from_be_bytes(self.array()?)),
            0x82..=0xbf => return Err(Error::Corrupt("a length has an unknown encoding")),
            0xc0..=0xff => Prefix::Special(low_bits),
        })
    }

    /// A length, or any other unsigned number.
    pub(super) fn length(&mut self) -> Result<u64, Error> {
        match self.prefix()? {
            Prefix::Length(length) => Ok(length),
            Prefix::Special(_) => Err(Error::Corrupt("a string stands in place of a number")),
        }
    }

    pub(super) fn skip_lengths(&mut self, count: usize) -> Result<(), Error> {
        for _ in 0..count {
            self.length()?;
        }
        Ok(())
    }

    /// A time in milliseconds. One before 1970 becomes 0.
    pub(super) fn time(&mut self) -> Result<u64, Error> {
        Ok(u64::try_from(i64::from_le_bytes(self.array()?)).unwrap_or(0))
    }

    pub(super) fn id(&mut self) -> Result<StreamId, Error> {
        Ok(StreamId { ms: self.length()?, sequence: self.length()? })
    }
}
