//! The result of a program, and its binary form, which does not depend on the client's protocol.

use bytes::Bytes;

use super::codec::{DecodeError, FORMAT, Reader, put_number, put_string};
use crate::{Command, Error, Reason, Reply};

/// How deeply the arrays of a reply in an encoded [`Outcome`] may nest.
pub const MAX_REPLY_DEPTH: usize = 128;

const REPLIES: u8 = 0;
const VERSION_DIFFERS: u8 = 1;
const TOO_SLOW: u8 = 2;

const OK: u8 = 0;
const STATUS: u8 = 1;
const ERROR: u8 = 2;
const INTEGER: u8 = 3;
const BULK: u8 = 4;
const NULL: u8 = 5;
const NULL_ARRAY: u8 = 6;
const DOUBLE: u8 = 7;
const BOOL: u8 = 8;
const TEXT: u8 = 9;
const ARRAY: u8 = 10;
const SET: u8 = 11;
const MAP: u8 = 12;
const PAIRS: u8 = 13;
const PUSH: u8 = 14;
const ERROR_WITH_REASON: u8 = 15;
const NESTED_MAP: u8 = 16;
/// Only geo commands reply with this, and a node that cannot read it does not send those.
const COORDINATE: u8 = 17;

/// The result of a [`Program`](crate::Program).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Outcome {
    /// The program ran, and each step has a reply.
    Replies(Vec<Reply>),
    /// It did not run, because the key has another version.
    VersionDiffers,
    /// It exceeded its budget, and changed nothing.
    TooSlow,
}

impl Outcome {
    /// The binary form, which is never empty.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_within(usize::MAX).expect("no encoding fills the address space")
    }

    /// The binary form, unless it exceeds `max_bytes`. Gives up before it copies more than that.
    #[must_use]
    pub fn encode_within(&self, max_bytes: usize) -> Option<Bytes> {
        self.encode_for(false, max_bytes)
    }

    /// The same, with the reasons of errors if the reader knows them.
    #[doc(hidden)]
    #[must_use]
    pub fn encode_for(&self, knows_reasons: bool, max_bytes: usize) -> Option<Bytes> {
        let replies = if let Self::Replies(replies) = self { &replies[..] } else { &[] };
        let expected: usize = replies
            .iter()
            .map(|reply| if let Reply::Bulk(bytes) = reply { bytes.len() + 4 } else { 1 })
            .sum();
        let mut writer = Writer {
            out: Vec::with_capacity(16 + expected.min(max_bytes)),
            max_bytes,
            knows_reasons,
        };
        writer.out.push(FORMAT);
        match self {
            Self::Replies(replies) => writer.list(REPLIES, replies)?,
            Self::VersionDiffers => writer.out.push(VERSION_DIFFERS),
            Self::TooSlow => writer.out.push(TOO_SLOW),
        }
        (writer.out.len() <= max_bytes).then(|| writer.out.into())
    }

    /// Reads the binary form. The replies' strings share the memory of `bytes`.
    ///
    /// # Errors
    /// The bytes are malformed, or come from a later release.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::open(bytes)?;
        let outcome = match reader.byte()? {
            REPLIES => Self::Replies(reader.list(|reader| read_reply(reader, 0))?),
            VERSION_DIFFERS => Self::VersionDiffers,
            TOO_SLOW => Self::TooSlow,
            _ => return Err(DecodeError::Malformed),
        };
        reader.finish(outcome)
    }
}

/// Its methods return `None` when the output has become too large.
struct Writer {
    out: Vec<u8>,
    max_bytes: usize,
    knows_reasons: bool,
}

impl Writer {
    fn reply(&mut self, reply: &Reply) -> Option<()> {
        match reply {
            Reply::Status(text) if text == "OK" => self.out.push(OK),
            Reply::Status(text) => self.string(STATUS, text.as_bytes())?,
            Reply::Error(error) => self.error(error)?,
            // Zigzag, so that small negative numbers are short too.
            Reply::Integer(it) => self.number(INTEGER, ((it << 1) ^ (it >> 63)).cast_unsigned()),
            Reply::Bulk(bytes) => self.string(BULK, bytes)?,
            Reply::Null => self.out.push(NULL),
            Reply::NullArray => self.out.push(NULL_ARRAY),
            // Round numbers end in zeros, which the swap moves to where they are omitted.
            Reply::Coordinate(degrees) => self.number(COORDINATE, degrees.to_bits()),
            Reply::Double(number) => self.number(DOUBLE, number.to_bits().swap_bytes()),
            Reply::Bool(is_true) => self.out.extend([BOOL, u8::from(*is_true)]),
            Reply::Text(bytes) => self.string(TEXT, bytes)?,
            Reply::Array(items) => self.list(ARRAY, items)?,
            Reply::Set(items) => self.list(SET, items)?,
            Reply::Push(items) => self.list(PUSH, items)?,
            Reply::Map(pairs) => self.pairs(MAP, pairs)?,
            Reply::Pairs(pairs) => self.pairs(PAIRS, pairs)?,
            Reply::NestedMap(pairs) => self.pairs(NESTED_MAP, pairs)?,
        }
        (self.out.len() <= self.max_bytes).then_some(())
    }

    fn error(&mut self, error: &Error) -> Option<()> {
        let text = error.as_str().as_bytes();
        let Some(reason) = error.reason().filter(|_| self.knows_reasons) else {
            return self.string(ERROR, text);
        };
        self.string(ERROR_WITH_REASON, text)?;
        self.string(reason as u8, error.unsupported_command().map_or("", Command::name).as_bytes())
    }

    fn number(&mut self, tag: u8, number: u64) {
        self.out.push(tag);
        put_number(&mut self.out, number);
    }

    fn string(&mut self, tag: u8, bytes: &[u8]) -> Option<()> {
        self.out.push(tag);
        (self.out.len() + bytes.len() <= self.max_bytes).then(|| put_string(&mut self.out, bytes))
    }

    fn list(&mut self, tag: u8, items: &[Reply]) -> Option<()> {
        self.number(tag, items.len() as u64);
        items.iter().try_for_each(|item| self.reply(item))
    }

    fn pairs(&mut self, tag: u8, pairs: &[(Reply, Reply)]) -> Option<()> {
        self.number(tag, pairs.len() as u64);
        pairs.iter().flat_map(|(first, second)| [first, second]).try_for_each(|it| self.reply(it))
    }
}

/// Reads a reply that is inside `depth` arrays.
fn read_reply(reader: &mut Reader, depth: usize) -> Result<Reply, DecodeError> {
    if depth > MAX_REPLY_DEPTH {
        return Err(DecodeError::Malformed);
    }
    let item = |reader: &mut Reader| read_reply(reader, depth + 1);
    let pair = |reader: &mut Reader| Ok((item(reader)?, item(reader)?));
    let text = |bytes: Bytes| String::from_utf8(bytes.into()).map_err(|_| DecodeError::Malformed);
    Ok(match reader.byte()? {
        OK => Reply::OK,
        STATUS => Reply::Status(text(reader.string()?)?.into()),
        ERROR => Reply::Error(Error::new(text(reader.string()?)?)),
        ERROR_WITH_REASON => Error::new(text(reader.string()?)?)
            .with_reason(Reason::from_tag(reader.byte()?).ok_or(DecodeError::Malformed)?)
            .with_command(Command::find(&reader.string()?))
            .into(),
        INTEGER => {
            let zigzag = reader.number()?;
            Reply::Integer((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
        }
        BULK => Reply::Bulk(reader.string()?),
        NULL => Reply::Null,
        NULL_ARRAY => Reply::NullArray,
        COORDINATE => Reply::Coordinate(f64::from_bits(reader.number()?)),
        DOUBLE => Reply::Double(f64::from_bits(reader.number()?.swap_bytes())),
        BOOL => Reply::Bool(reader.flag()?),
        TEXT => Reply::Text(reader.string()?),
        ARRAY => Reply::Array(reader.list(item)?),
        SET => Reply::Set(reader.list(item)?),
        PUSH => Reply::Push(reader.list(item)?),
        MAP => Reply::Map(reader.list(pair)?),
        NESTED_MAP => Reply::NestedMap(reader.list(pair)?),
        PAIRS => Reply::Pairs(reader.list(pair)?),
        _ => return Err(DecodeError::Malformed),
    })
}
