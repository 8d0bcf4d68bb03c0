//! Divides a connection's input into requests. In the text protocol, each is a line, with a value
//! after some of them. In the binary protocol, each is a packet.

mod binary;
mod meta;
#[cfg(test)]
mod tests;
mod text;

use std::str::FromStr;

use bytes::{Buf, Bytes, BytesMut};

use crate::binary::{Code, Echo, HEADER_BYTES, REQUEST_MAGIC, Response};
use crate::command::{Command, Verb};
use crate::reply::{Form, Style};
pub(crate) use binary::Credentials;
use binary::Parsed;

const MAX_KEY_BYTES: usize = 250;

const UNKNOWN: &str = "ERROR";
const BAD_FORMAT: &str = "CLIENT_ERROR bad command line format";
/// It begins with memcached's own reply, which clients may look for.
const LONG_KEY: &str = "CLIENT_ERROR bad command line format: a key has at most 250 bytes";
pub(crate) const TOO_LARGE: &str = "SERVER_ERROR object too large for cache";

#[derive(Debug, PartialEq)]
pub(crate) enum Request {
    Item(Box<Command>, Style),
    /// It needs only this reply.
    Reply(&'static str),
    /// It needs only this response of the binary protocol.
    Encoded(Vec<u8>),
    /// It needs nothing.
    Nothing,
    FlushAll {
        /// In seconds, like an expiry.
        delay: i64,
        style: Style,
    },
    Stats(Option<Bytes>, Style),
    Version,
    /// A SASL login. It has no credentials if it is malformed, or uses another mechanism.
    LogIn(Option<Credentials>, Echo),
    /// The client has violated the protocol, and the connection ends after these bytes.
    Close(Vec<u8>),
    /// The client asks for the same.
    Quit(Vec<u8>),
}

/// What a line says.
enum Line {
    Whole(Request),
    /// A value of this length follows. It is dropped unless the request has a command.
    WithValue(Request, usize),
    Keys(Keys),
}

/// The rest of a `get`. Its commands are made one at a time, since they take far more memory.
struct Keys {
    template: Command,
    has_cas: bool,
    names: Words,
}

#[derive(Default)]
pub struct Parser {
    /// The connection's first byte decides this, as in memcached.
    is_binary: Option<bool>,
    /// The size of the packet that has begun, or of its header.
    packet_bytes: Option<usize>,
    /// The line whose keys or value come next.
    open: Option<Line>,
    /// How much of the input is known to have no line break.
    searched: usize,
    /// How much of a refused value is yet to come.
    skipped: usize,
}

/// The words of a line.
#[derive(Clone)]
struct Words(Bytes);

impl Parser {
    /// Takes the next request, if all of it has arrived.
    pub(crate) fn next(&mut self, input: &mut BytesMut, max_value_bytes: usize) -> Option<Request> {
        let dropped = self.skipped.min(input.len());
        input.advance(dropped);
        self.skipped -= dropped;
        if self.is_binary.is_none() {
            self.is_binary = Some(*input.first()? == REQUEST_MAGIC);
        }
        if self.is_binary == Some(true) {
            return self.next_packet(input, max_value_bytes);
        }
        // A `get` can have any number of keys, so a line may be as long as a value.
        let line = match self.open.take() {
            Some(line) => line,
            None => self.next_line(input, max_value_bytes)?,
        };
        Some(match line {
            Line::Whole(request) => request,
            Line::Keys(mut keys) => {
                let command = Command { key: keys.names.next()?, ..keys.template.clone() };
                let is_last = keys.names.is_empty();
                let form = Form::Value { has_cas: keys.has_cas, is_last };
                if !is_last {
                    self.open = Some(Line::Keys(keys));
                }
                Request::Item(Box::new(command), Style { form, is_quiet: false })
            }
            Line::WithValue(Request::Item(command, style), length) if length > max_value_bytes => {
                self.skipped = length + 2;
                too_large(*command, &style)
            }
            Line::WithValue(Request::Item(..), length) if input.len() < length + 2 => {
                self.open = Some(line);
                return None;
            }
            Line::WithValue(Request::Item(mut command, style), length) => {
                command.value = input.split_to(length).freeze();
                if input.split_to(2) != "\r\n" {
                    return Some(reply("CLIENT_ERROR bad data chunk", style.hides_errors()));
                }
                Request::Item(command, style)
            }
            // The value of a refused command is the user's data, and must not run as commands.
            Line::WithValue(refusal, length) => {
                self.skipped = length + 2;
                refusal
            }
        })
    }

    /// The size that the input must reach for the next request, if that is known.
    pub(crate) fn awaited_bytes(&self) -> Option<usize> {
        match self.open {
            Some(Line::WithValue(_, length)) => Some(length + 2),
            _ => self.packet_bytes,
        }
    }

    /// For fuzzing: checks that the requests do not depend on how the input is divided.
    ///
    /// # Panics
    /// They do.
    pub fn check_pieces(input: &[u8], piece_bytes: usize) {
        assert_eq!(parse_all(input, usize::MAX), parse_all(input, piece_bytes.max(1)));
    }

    fn next_packet(&mut self, input: &mut BytesMut, max_value_bytes: usize) -> Option<Request> {
        self.packet_bytes = None;
        if input.is_empty() {
            return None;
        }
        match binary::parse(input, max_value_bytes) {
            Parsed::Incomplete(bytes) => {
                self.packet_bytes = Some(bytes);
                None
            }
            Parsed::Whole(request) => Some(request),
            Parsed::Refused(request, bytes) => {
                self.skipped = bytes;
                Some(request)
            }
        }
    }

    fn next_line(&mut self, input: &mut BytesMut, max_bytes: usize) -> Option<Line> {
        let found = input[self.searched..].iter().position(|byte| *byte == b'\n');
        self.searched = found.map_or(input.len(), |offset| self.searched + offset);
        if self.searched > max_bytes {
            let error = b"CLIENT_ERROR the line is too long\r\n";
            return Some(Line::Whole(Request::Close(error.to_vec())));
        }
        found?;
        let mut line = input.split_to(std::mem::take(&mut self.searched)).freeze();
        input.advance(1);
        if line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }
        let mut words = Words(line);
        let name = words.next().unwrap_or_default();
        let parsed = match name[..] {
            [b'm', letter] => meta::parse(letter, words),
            _ => text::parse(&name, words),
        };
        Some(parsed.unwrap_or_else(|error| Line::Whole(Request::Reply(error))))
    }
}

impl Words {
    fn is_empty(&self) -> bool {
        self.0.iter().all(|byte| *byte == b' ')
    }
}

impl Iterator for Words {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.0.advance(self.0.iter().position(|byte| *byte != b' ')?);
        let end = self.0.iter().position(|byte| *byte == b' ').unwrap_or(self.0.len());
        Some(self.0.split_to(end))
    }
}

pub(crate) fn parse_number<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

fn parse_length(word: &[u8]) -> Option<usize> {
    parse_number::<i32>(word)?.try_into().ok()
}

/// A time in seconds, which must fit a journal's milliseconds.
fn parse_time(word: &[u8]) -> Option<i64> {
    parse_number::<i64>(word).filter(|seconds| seconds.checked_mul(1000).is_some())
}

fn check_key(key: Bytes) -> Result<Bytes, &'static str> {
    match key.len() {
        0 => Err(BAD_FORMAT),
        1..=MAX_KEY_BYTES => Ok(key),
        _ => Err(LONG_KEY),
    }
}

fn reply(line: &'static str, is_quiet: bool) -> Request {
    if is_quiet { Request::Nothing } else { Request::Reply(line) }
}

/// Clients rely on a failed `set` leaving no outdated value in a cache.
fn too_large(command: Command, style: &Style) -> Request {
    let is_quiet = style.hides_errors();
    if command.verb() != Verb::Set || command.expected_cas.is_some() {
        return match style.echo() {
            Some(echo) => Request::Encoded(Response::error(Code::TooLarge).to_vec(echo)),
            None => reply(TOO_LARGE, is_quiet),
        };
    }
    let delete = Command::new(Verb::Delete, command.key);
    Request::Item(Box::new(delete), Style { form: Form::TooLarge(style.echo()), is_quiet })
}

fn parse_all(bytes: &[u8], piece_bytes: usize) -> Vec<Request> {
    const MAX_VALUE_BYTES: usize = 400;
    const MAX_REQUEST_BYTES: usize = HEADER_BYTES + 20 + MAX_KEY_BYTES + MAX_VALUE_BYTES;
    let mut parser = Parser::default();
    let mut input = BytesMut::new();
    let mut requests = Vec::new();
    for piece in bytes.chunks(piece_bytes) {
        input.extend_from_slice(piece);
        while let Some(request) = parser.next(&mut input, MAX_VALUE_BYTES) {
            if let Request::Close(_) | Request::Quit(_) = requests.push_mut(request) {
                return requests;
            }
        }
        assert!(input.len() <= MAX_REQUEST_BYTES, "an incomplete request is bounded");
    }
    requests
}
