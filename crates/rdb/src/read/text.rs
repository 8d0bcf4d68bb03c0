//! One string of the input, which is decoded as it is read: plain, an integer, or compressed.
//!
//! The compression is Marc Lehmann's LZF. Its libraries decode only whole buffers, and a string can
//! have 512 MiB, so this decoder keeps just the window that references can reach.

use std::io::Read;

use bytes::Bytes;

use super::input::{Input, Prefix};
use crate::Error;

/// The farthest that a reference reaches back.
const WINDOW_BYTES: usize = 8 << 10;
/// The longest reference takes 3 bytes, and stands for 264.
const MAX_EXPANSION: u64 = 88;
/// Memory is allocated in these steps, as the input proves to have the bytes.
const STEP_BYTES: usize = 64 << 10;

const BAD_COMPRESSION: Error = Error::Corrupt("a compressed string cannot be decoded");

pub(super) struct Text<'a, R> {
    input: &'a mut Input<R>,
    /// The number of decoded bytes that have not been read.
    remaining: u64,
    /// `None` for a plain string.
    decoder: Option<Decoder>,
}

#[derive(Default)]
struct Decoder {
    /// The latest decoded bytes, or the digits of an integer.
    window: Vec<u8>,
    /// The first byte of the window that has not been read.
    position: usize,
    /// The number of compressed bytes that are still in the input.
    compressed_bytes: u64,
}

impl<'a, R: Read> Text<'a, R> {
    pub(super) fn open(input: &'a mut Input<R>) -> Result<Self, Error> {
        let integer: i32 = match input.prefix()? {
            Prefix::Length(remaining) => return Ok(Self { input, remaining, decoder: None }),
            Prefix::Special(0) => i8::from_le_bytes(input.array()?).into(),
            Prefix::Special(1) => i16::from_le_bytes(input.array()?).into(),
            Prefix::Special(2) => i32::from_le_bytes(input.array()?),
            Prefix::Special(3) => return Self::open_compressed(input),
            Prefix::Special(_) => return Err(Error::Corrupt("a string has an unknown encoding")),
        };
        let window = integer.to_string().into_bytes();
        let remaining = window.len() as u64;
        Ok(Self { input, remaining, decoder: Some(Decoder { window, ..Decoder::default() }) })
    }

    fn open_compressed(input: &'a mut Input<R>) -> Result<Self, Error> {
        let compressed_bytes = input.length()?;
        let remaining = input.length()?;
        if remaining > compressed_bytes.saturating_mul(MAX_EXPANSION) {
            return Err(BAD_COMPRESSION);
        }
        input.expanded_bytes = input.expanded_bytes.saturating_add(remaining);
        let decoder = Decoder { compressed_bytes, ..Decoder::default() };
        Ok(Self { input, remaining, decoder: Some(decoder) })
    }

    pub(super) fn remaining(&self) -> u64 {
        self.remaining
    }

    fn fill(&mut self, out: &mut [u8]) -> Result<(), Error> {
        self.check_length(out.len() as u64)?;
        self.remaining -= out.len() as u64;
        match &mut self.decoder {
            Some(decoder) => decoder.fill(self.input, out),
            None => self.input.fill(out),
        }
    }

    /// Checks that so many bytes remain.
    pub(super) fn check_length(&self, length: u64) -> Result<(), Error> {
        if length > self.remaining {
            return Err(Error::Corrupt("an element exceeds the string that holds it"));
        }
        Ok(())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Error> {
        Ok(self.array::<1>()?[0])
    }

    /// The next `count` bytes.
    pub(super) fn bytes(&mut self, count: usize) -> Result<Bytes, Error> {
        let mut bytes = Vec::with_capacity(count.min(STEP_BYTES));
        while bytes.len() < count {
            let start = bytes.len();
            bytes.resize(count.min(start + STEP_BYTES), 0);
            self.fill(&mut bytes[start..])?;
        }
        Ok(bytes.into())
    }

    /// Reads past the next `count` bytes.
    pub(super) fn discard(&mut self, mut count: u64) -> Result<(), Error> {
        let mut scratch = [0; 512];
        while count > 0 {
            let step = count.min(scratch.len() as u64);
            self.fill(&mut scratch[..step as usize])?;
            count -= step;
        }
        Ok(())
    }

    /// Returns up to `most` bytes, and skips the rest.
    pub(super) fn start(mut self, most: usize) -> Result<Bytes, Error> {
        let bytes = self.bytes(self.remaining.min(most as u64) as usize)?;
        if self.remaining == 0 {
            self.finish()?;
        } else {
            self.skip_rest()?;
        }
        Ok(bytes)
    }

    /// Moves the input to the end of the string, without decoding it.
    pub(super) fn skip_rest(self) -> Result<(), Error> {
        self.input.skip(self.decoder.map_or(self.remaining, |decoder| decoder.compressed_bytes))
    }

    /// Checks that the whole string was read, and that it had its stated length.
    pub(super) fn finish(self) -> Result<(), Error> {
        if self.remaining > 0 {
            return Err(Error::Corrupt("a string goes on after its last element"));
        }
        if let Some(decoder) = self.decoder
            && (decoder.compressed_bytes > 0 || decoder.position < decoder.window.len())
        {
            return Err(BAD_COMPRESSION);
        }
        Ok(())
    }
}

impl Decoder {
    fn fill(&mut self, input: &mut Input<impl Read>, mut out: &mut [u8]) -> Result<(), Error> {
        while !out.is_empty() {
            if self.position == self.window.len() {
                if self.window.len() > 4 * WINDOW_BYTES {
                    self.window.drain(..self.position - WINDOW_BYTES);
                    self.position = WINDOW_BYTES;
                }
                self.decode_token(input)?;
            }
            let count = out.len().min(self.window.len() - self.position);
            let (filled, rest) = out.split_at_mut(count);
            filled.copy_from_slice(&self.window[self.position..][..count]);
            self.position += count;
            out = rest;
        }
        Ok(())
    }

    /// Appends a run of literal bytes, or a copy of earlier ones, to the window.
    fn decode_token(&mut self, input: &mut Input<impl Read>) -> Result<(), Error> {
        let end = self.window.len();
        let control = self.byte(input)?;
        if control < 0x20 {
            self.consume(control + 1)?;
            self.window.resize(end + control + 1, 0);
            return input.fill(&mut self.window[end..]);
        }
        let mut length = (control >> 5) + 2;
        if control >= 0xe0 {
            length += self.byte(input)?;
        }
        let distance = ((control & 0x1f) << 8) + self.byte(input)? + 1;
        let start = end.checked_sub(distance).ok_or(BAD_COMPRESSION)?;
        // A copy may overlap its own output, which repeats the bytes from `start` on.
        while length > 0 {
            let count = length.min(self.window.len() - start);
            self.window.extend_from_within(start..start + count);
            length -= count;
        }
        Ok(())
    }

    fn byte(&mut self, input: &mut Input<impl Read>) -> Result<usize, Error> {
        self.consume(1)?;
        input.byte().map(usize::from)
    }

    fn consume(&mut self, count: usize) -> Result<(), Error> {
        let left = self.compressed_bytes.checked_sub(count as u64);
        self.compressed_bytes = left.ok_or(BAD_COMPRESSION)?;
        Ok(())
    }
}
