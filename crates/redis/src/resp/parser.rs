//! Reads requests: arrays of strings, or inline commands as people type them.

use bytes::{Buf, Bytes, BytesMut};

use crate::number::parse_integer;
use crate::{Error, Reason};

/// The longest line with a length: a marker, a 64-bit integer and a carriage return.
const MAX_HEADER: usize = 1 + 20 + 1;

/// The limits of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The number of arguments, including the command's name.
    pub arguments: usize,
    /// The total size of the arguments.
    pub request_bytes: usize,
    /// The length of an inline command.
    pub inline_bytes: usize,
    /// A request beyond the first two limits is read and discarded, so that the connection stays
    /// usable. One argument above this size, or this many arguments, end the connection instead.
    pub discard_bytes: usize,
}

impl Limits {
    /// The default limits.
    pub const DEFAULT: Self = Self {
        arguments: 1 << 18,
        request_bytes: 16 << 20,
        inline_bytes: 64 << 10,
        discard_bytes: 512 << 20,
    };
    /// The limits for a client that has yet to authenticate.
    pub const UNAUTHENTICATED: Self = Self {
        arguments: 16,
        request_bytes: 16 << 10,
        inline_bytes: 16 << 10,
        discard_bytes: 16 << 20,
    };
}

/// A complete request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// A command's name and its arguments; never empty. They share the memory of the input buffer,
    /// so copy what is kept for long.
    Command(Vec<Bytes>),
    /// A request that exceeded the limits and was discarded, and the reply to it.
    TooLarge(Error),
}

/// Input that is not a request. Send it as a reply, and close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParseError {
    /// The number of arguments is malformed, or far too large.
    #[error("invalid multibulk length")]
    ArrayLength,
    /// The length of an argument is malformed, or far too large.
    #[error("invalid bulk length")]
    StringLength,
    /// An argument starts with this byte, and so is not a string.
    #[error("expected '$', got '{}'", .0.escape_ascii())]
    NotAString(u8),
    /// An argument does not end where its length says.
    #[error("expected a line break after a bulk string")]
    Terminator,
    /// An inline command is too long.
    #[error("too big inline request")]
    InlineLength,
    /// A quoted argument of an inline command is not closed, or not followed by a space.
    #[error("unbalanced quotes in request")]
    Quotes,
    /// The input is HTTP. Its body must not run as commands, because any web page can send one.
    #[error("this is the Redis port, which does not speak HTTP")]
    Http,
}

impl From<ParseError> for Error {
    fn from(error: ParseError) -> Self {
        Self::new(format!("ERR Protocol error: {error}"))
    }
}

/// An incremental parser. It does not recurse, and allocates only for input that has arrived.
#[derive(Debug, Default)]
pub struct Parser {
    arguments: Vec<Bytes>,
    /// The number of arguments that have yet to end.
    missing: usize,
    /// The remaining length of the argument whose header has been read.
    length: Option<usize>,
    bytes: usize,
    is_discarding: bool,
    /// How much of an inline command has been searched for its end.
    searched: usize,
}

impl Parser {
    /// Takes the next request from the front of `input`, or returns `None` if more is needed.
    ///
    /// # Errors
    /// The input is malformed. The parser cannot be used afterwards.
    pub fn next(
        &mut self,
        input: &mut BytesMut,
        limits: &Limits,
    ) -> Result<Option<Request>, ParseError> {
        while self.missing == 0 {
            match input.first() {
                None => return Ok(None),
                Some(b'*') => {
                    let Some(count) = header(input, ParseError::ArrayLength)? else {
                        return Ok(None);
                    };
                    self.missing = usize::try_from(count).unwrap_or(0);
                    if self.missing > limits.discard_bytes {
                        return Err(ParseError::ArrayLength);
                    }
                    (self.bytes, self.is_discarding) = (0, self.missing > limits.arguments);
                    self.arguments.reserve_exact(self.missing.min(16));
                }
                Some(_) => match self.inline(input, limits)? {
                    None => return Ok(None),
                    Some(words) if words.is_empty() => {}
                    Some(words) if words.len() > limits.arguments => {
                        return Ok(Some(too_large(limits)));
                    }
                    Some(words) => return Ok(Some(Request::Command(words))),
                },
            }
        }
        while self.missing > 0 {
            if !self.argument(input, limits)? {
                return Ok(None);
            }
            self.missing -= 1;
        }
        let arguments = std::mem::take(&mut self.arguments);
        Ok(Some(if self.is_discarding { too_large(limits) } else { Request::Command(arguments) }))
    }

    /// The memory that the incomplete request holds, besides the input buffer.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        let arguments = self.arguments.len();
        let read = self.bytes.saturating_sub(self.length.unwrap_or(0));
        if arguments == 0 { 0 } else { read + arguments * size_of::<Bytes>() }
    }

    /// Reads one argument, and returns whether it is complete.
    fn argument(&mut self, input: &mut BytesMut, limits: &Limits) -> Result<bool, ParseError> {
        let mut length = match (self.length, input.first()) {
            (Some(length), _) => length,
            (None, None) => return Ok(false),
            (None, Some(b'$')) => {
                let Some(length) = header(input, ParseError::StringLength)? else {
                    return Ok(false);
                };
                let length = usize::try_from(length).ok().filter(|it| *it <= limits.discard_bytes);
                let length = length.ok_or(ParseError::StringLength)?;
                self.bytes = self.bytes.saturating_add(length);
                self.is_discarding |= self.bytes > limits.request_bytes;
                length
            }
            (None, Some(&other)) => return Err(ParseError::NotAString(other)),
        };
        if self.is_discarding {
            self.arguments = Vec::new();
            let skipped = length.min(input.len());
            input.advance(skipped);
            length -= skipped;
        }
        self.length = Some(length);
        match input.get(length..length.saturating_add(2)) {
            None => return Ok(false),
            Some(b"\r\n") => {}
            Some(_) => return Err(ParseError::Terminator),
        }
        if !self.is_discarding {
            self.arguments.push(input.split_to(length).freeze());
        }
        input.advance(2);
        self.length = None;
        Ok(true)
    }

    fn inline(
        &mut self,
        input: &mut BytesMut,
        limits: &Limits,
    ) -> Result<Option<Vec<Bytes>>, ParseError> {
        let unsearched = input.get(self.searched..).unwrap_or_default();
        let end = memchr::memchr(b'\n', unsearched).map(|at| self.searched + at);
        if end.unwrap_or(input.len()) > limits.inline_bytes {
            return Err(ParseError::InlineLength);
        }
        self.searched = if end.is_some() { 0 } else { input.len() };
        let Some(end) = end else { return Ok(None) };
        let words = super::inline::split(&input.split_to(end + 1)).ok_or(ParseError::Quotes)?;
        let is_http = |word: &Bytes| {
            word.eq_ignore_ascii_case(b"post") || word.eq_ignore_ascii_case(b"host:")
        };
        if words.first().is_some_and(is_http) { Err(ParseError::Http) } else { Ok(Some(words)) }
    }
}

/// Takes a line with a marker and a number.
fn header(input: &mut BytesMut, malformed: ParseError) -> Result<Option<i64>, ParseError> {
    // Most lengths have one or two digits.
    if let [_, ones @ b'0'..=b'9', b'\r', b'\n', ..] = input[..] {
        input.advance(4);
        return Ok(Some((ones - b'0').into()));
    }
    if let [_, tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', ..] = input[..] {
        input.advance(5);
        return Ok(Some((10 * (tens - b'0') + (ones - b'0')).into()));
    }
    let Some(end) = input.iter().take(MAX_HEADER + 1).position(|byte| *byte == b'\n') else {
        return if input.len() > MAX_HEADER { Err(malformed) } else { Ok(None) };
    };
    let digits = input[1..end].strip_suffix(b"\r").ok_or(malformed)?;
    let number = parse_integer(digits).map_err(|_| malformed)?;
    input.advance(end + 1);
    Ok(Some(number))
}

fn too_large(Limits { arguments, request_bytes, .. }: &Limits) -> Request {
    let error = Error::new(format!(
        "ERR the request is too large: the limits are {request_bytes} bytes and {arguments} \
         arguments; split it into smaller commands"
    ));
    Request::TooLarge(error.with_reason(Reason::RequestSize))
}
