//! The binary form of programs, and the primitives that outcomes share.
//!
//! Both start with the format's version. Numbers are LEB128, a string is its length and its bytes,
//! and a list is its length and its elements. Commands travel by name, because their indexes differ
//! between releases.

use bytes::{Buf, BufMut, Bytes};

use super::{Program, Script, Step};
use crate::{Command, Entry, Kind};

pub(super) const FORMAT: u8 = 1;
const MAX_NUMBER_BYTES: usize = 10;
/// The size of a length below 32 GiB.
const MAX_LENGTH_BYTES: usize = 5;
/// Lists grow beyond this only as their elements arrive, so that a false length costs nothing.
const MAX_PREALLOCATED: usize = 64;

const COMMAND: u8 = 0;
const SCRIPT: u8 = 1;
const STORE: u8 = 2;
const DELETE: u8 = 3;

/// Bytes that are not a [`Program`] or an [`Outcome`](crate::Outcome).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// They were written by a later release.
    #[error("the encoding has version {0}, which this node cannot read; upgrade it")]
    Version(u8),
    /// A command is unknown here, or has the wrong number of arguments.
    #[error("the program has a command that this node does not know; upgrade it")]
    Command,
    /// They are truncated, or damaged.
    #[error("the encoding is malformed")]
    Malformed,
}

impl Step {
    /// An upper bound on the size of this step within an encoded program.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let string = |bytes: &Bytes| MAX_LENGTH_BYTES + bytes.len();
        let list = |items: &[Bytes]| MAX_LENGTH_BYTES + items.iter().map(string).sum::<usize>();
        1 + match self {
            Self::Command(_, args) => list(args),
            Self::Script(it) => 1 + string(&it.source) + list(&it.keys) + list(&it.args),
            Self::Store(entry) => 2 + MAX_NUMBER_BYTES + string(&entry.bytes),
            Self::Delete => 0,
        }
    }
}

impl Program {
    /// An upper bound on the size of an encoded program without its steps.
    pub const HEADER_BYTES: usize = 2 + MAX_NUMBER_BYTES + MAX_LENGTH_BYTES;

    /// The binary form, for another node.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let size = Self::HEADER_BYTES + self.steps.iter().map(Step::encoded_len).sum::<usize>();
        let mut out = Vec::with_capacity(size);
        out.push(FORMAT);
        put_optional(&mut out, self.version);
        put_number(&mut out, self.steps.len() as u64);
        for step in &self.steps {
            match step {
                Step::Command(_, args) => {
                    out.push(COMMAND);
                    put_strings(&mut out, args);
                }
                Step::Script(script) => {
                    out.extend([SCRIPT, script.is_read_only.into()]);
                    put_string(&mut out, &script.source);
                    put_strings(&mut out, &script.keys);
                    put_strings(&mut out, &script.args);
                }
                Step::Store(entry) => {
                    out.extend([STORE, entry.kind.tag()]);
                    put_string(&mut out, &entry.bytes);
                    put_optional(&mut out, entry.expires_at_ms);
                }
                Step::Delete => out.push(DELETE),
            }
        }
        out.into()
    }

    /// Reads the binary form. The program's strings share the memory of `bytes`.
    ///
    /// # Errors
    /// The bytes are malformed, or come from a later release.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::open(bytes)?;
        let program = Self { version: reader.optional()?, steps: reader.list(read_step)? };
        reader.finish(program)
    }
}

fn read_step(reader: &mut Reader) -> Result<Step, DecodeError> {
    Ok(match reader.byte()? {
        COMMAND => {
            let args = reader.list(Reader::string)?;
            Step::Command(Command::resolve(&args).map_err(|_| DecodeError::Command)?, args)
        }
        SCRIPT => Step::Script(Script {
            is_read_only: reader.flag()?,
            source: reader.string()?,
            keys: reader.list(Reader::string)?,
            args: reader.list(Reader::string)?,
        }),
        STORE => {
            let kind = Kind::from_tag(reader.byte()?).ok_or(DecodeError::Malformed)?;
            Step::Store(Entry::new(kind, reader.string()?, reader.optional()?))
        }
        DELETE => Step::Delete,
        _ => return Err(DecodeError::Malformed),
    })
}

pub(crate) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.put_slice(bytes);
}

fn put_strings(out: &mut Vec<u8>, strings: &[Bytes]) {
    put_number(out, strings.len() as u64);
    for string in strings {
        put_string(out, string);
    }
}

pub(crate) fn put_optional(out: &mut Vec<u8>, number: Option<u64>) {
    out.push(number.is_some().into());
    if let Some(number) = number {
        put_number(out, number);
    }
}

/// The bytes that are still to be decoded.
pub(crate) struct Reader(pub(crate) Bytes);

impl Reader {
    pub(super) fn open(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Self(bytes.clone());
        match reader.byte()? {
            FORMAT => Ok(reader),
            other => Err(DecodeError::Version(other)),
        }
    }

    pub(crate) fn finish<T>(self, decoded: T) -> Result<T, DecodeError> {
        if self.0.is_empty() { Ok(decoded) } else { Err(DecodeError::Malformed) }
    }

    pub(crate) fn byte(&mut self) -> Result<u8, DecodeError> {
        self.0.try_get_u8().map_err(|_| DecodeError::Malformed)
    }

    pub(super) fn flag(&mut self) -> Result<bool, DecodeError> {
        Some(self.byte()?).filter(|&byte| byte <= 1).map(|it| it == 1).ok_or(DecodeError::Malformed)
    }

    pub(crate) fn number(&mut self) -> Result<u64, DecodeError> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u64::try_from(number).map_err(|_| DecodeError::Malformed);
            }
        }
        Err(DecodeError::Malformed)
    }

    pub(crate) fn string(&mut self) -> Result<Bytes, DecodeError> {
        let length = self.length()?;
        Ok(self.0.split_to(length))
    }

    pub(crate) fn list<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let length = self.length()?;
        let mut items = Vec::with_capacity(length.min(MAX_PREALLOCATED));
        for _ in 0..length {
            items.push(read(self)?);
        }
        Ok(items)
    }

    pub(crate) fn optional(&mut self) -> Result<Option<u64>, DecodeError> {
        self.flag()?.then(|| self.number()).transpose()
    }

    /// A number of things that take at least one byte each.
    fn length(&mut self) -> Result<usize, DecodeError> {
        let length = usize::try_from(self.number()?).ok();
        length.filter(|&length| length <= self.0.len()).ok_or(DecodeError::Malformed)
    }
}
