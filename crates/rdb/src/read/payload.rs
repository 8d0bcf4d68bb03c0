//! The payload of `DUMP` and `RESTORE`: one value, the version of the format, and a checksum.

use std::ops::ControlFlow;

use super::foreign;
use super::input::Input;
use super::output::{Outcome, Output};
use super::value::Encoding;
use crate::format::{CRC, FIRST_VALKEY_VERSION, opcode};
use crate::{Element, Error, Kind};

/// A reply to `DUMP` whose checksum is right.
#[derive(Clone, Copy, Debug)]
pub struct Payload<'a> {
    /// Without the version and the checksum.
    value: &'a [u8],
    version: u16,
    encoding: Encoding,
    expanded_bytes: u64,
}

impl<'a> Payload<'a> {
    /// Checks the checksum and the outer structure, in time that is linear in the length of
    /// `bytes`. It decompresses nothing.
    ///
    /// # Errors
    /// [`Error::NotRdb`] or [`Error::Checksum`] for a wrong end, [`Error::Foreign`] for a type that
    /// cannot be read, and the other errors for a corrupt value.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        let (summed, checksum) = bytes.split_last_chunk().ok_or(Error::NotRdb)?;
        let (value, version) = summed.split_last_chunk().ok_or(Error::NotRdb)?;
        if CRC.checksum(summed) != u64::from_le_bytes(*checksum) {
            return Err(Error::Checksum);
        }
        let version = u16::from_le_bytes(*version);
        let mut input = Input::of_payload(value);
        let code = read_code(&mut input, version)?;
        if foreign::is_value(code, version) {
            return Err(Error::Foreign(foreign::skip_value(&mut input, code)?));
        }
        let encoding = Encoding::of(code, version).ok_or(Error::UnknownType { code, version })?;
        encoding.read(&mut input, &mut Output::closed())?;
        if !input.is_at_end()? {
            return Err(Error::TrailingData);
        }
        Ok(Self { value, version, encoding, expanded_bytes: input.expanded_bytes })
    }

    /// The type of the value.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.encoding.kind()
    }

    /// The size of its compressed strings after decompression, which is up to 88 times their own.
    /// The time of [`read`](Self::read) is linear in this and the length of the payload.
    #[must_use]
    pub fn expanded_bytes(&self) -> u64 {
        self.expanded_bytes
    }

    /// Passes the elements to `visit`, as [`Reader::read_value`](crate::Reader::read_value) does.
    ///
    /// # Errors
    /// The value is corrupt. Some elements may have been visited.
    pub fn read(
        &self,
        element_bytes: usize,
        mut visit: impl FnMut(Element) -> ControlFlow<()>,
    ) -> Result<Outcome, Error> {
        let mut input = Input::of_payload(self.value);
        read_code(&mut input, self.version)?;
        let mut output = Output::new(element_bytes, &mut visit);
        self.encoding.read(&mut input, &mut output)?;
        Ok(output.outcome())
    }
}

fn read_code(input: &mut Input<&[u8]>, version: u16) -> Result<u8, Error> {
    let first = input.byte()?;
    if first != opcode::KEY_METADATA || version >= FIRST_VALKEY_VERSION {
        return Ok(first);
    }
    foreign::skip_key_metadata(input)?;
    input.byte()
}
