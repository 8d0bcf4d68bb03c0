//! Translates the packets of the binary protocol into the requests of the text protocol.

use bytes::{Buf, Bytes, BytesMut};

use super::{MAX_KEY_BYTES, Request, too_large};
use crate::binary::{Code, Echo, HEADER_BYTES, Header, REQUEST_MAGIC, Response};
use crate::command::{Command, Verb};
use crate::reply::{Form, Style};
use crate::stats::VERSION;

/// An increment or decrement with this expiry does not create a missing item.
const NEVER_CREATE: u32 = u32::MAX;
const SASL_MECHANISM: &str = "PLAIN";
/// memcached's text for this status, followed by the cause.
const LONG_KEY: &[u8] = b"Invalid arguments: a key has at most 250 bytes";

pub(super) enum Parsed {
    /// The input must first reach this size.
    Incomplete(usize),
    Whole(Request),
    /// The request is refused, and this much of its body has yet to be dropped.
    Refused(Request, usize),
}

/// The meaning of an opcode, apart from being quiet.
#[derive(Clone, Copy)]
enum Operation {
    Get { has_key: bool },
    GetAndTouch { has_key: bool },
    Touch,
    Store(Verb),
    Join(Verb),
    Arithmetic(Verb),
    Delete,
    Flush,
    Stat,
    Version,
    Noop,
    Quit,
    ListMechanisms,
    LogIn,
}

struct Packet {
    echo: Echo,
    is_quiet: bool,
    cas: u64,
    extras: Bytes,
    key: Bytes,
    value: Bytes,
}

/// Takes the next packet, if all of it has arrived. The input is not empty.
pub(super) fn parse(input: &mut BytesMut, max_value_bytes: usize) -> Parsed {
    if input[0] != REQUEST_MAGIC {
        return Parsed::Whole(Request::Close(Vec::new()));
    }
    let Some(header) = input.first_chunk().map(Header::decode) else {
        return Parsed::Incomplete(HEADER_BYTES);
    };
    let error = |code| Response::error(code).to_vec(header.echo);
    // A client that gets a size wrong has lost track of its packets, so its connection ends.
    let Some(value_bytes) = header.body_bytes.checked_sub(header.extras_bytes + header.key_bytes)
    else {
        return Parsed::Whole(Request::Close(error(Code::UnknownCommand)));
    };
    let Some((operation, is_quiet)) = operation_of(header.echo.opcode) else {
        input.advance(HEADER_BYTES);
        return Parsed::Refused(Request::Encoded(error(Code::UnknownCommand)), header.body_bytes);
    };
    if header.key_bytes > MAX_KEY_BYTES {
        let response = Response { value: LONG_KEY, ..Response::error(Code::InvalidArguments) };
        return Parsed::Whole(Request::Close(response.to_vec(header.echo)));
    }
    if !operation.accepts(&header, value_bytes) {
        return Parsed::Whole(Request::Close(error(Code::InvalidArguments)));
    }

    let is_too_large = value_bytes > max_value_bytes;
    let kept_bytes = if is_too_large { header.body_bytes - value_bytes } else { header.body_bytes };
    if input.len() < HEADER_BYTES + kept_bytes {
        return Parsed::Incomplete(HEADER_BYTES + kept_bytes);
    }
    input.advance(HEADER_BYTES);
    let mut body = input.split_to(kept_bytes).freeze();
    let extras = body.split_to(header.extras_bytes);
    let key = body.split_to(header.key_bytes);
    let packet = Packet { echo: header.echo, is_quiet, cas: header.cas, extras, key, value: body };
    match packet.translate(operation) {
        Request::Item(command, style) if is_too_large => {
            Parsed::Refused(too_large(*command, &style), value_bytes)
        }
        _ if is_too_large => Parsed::Refused(Request::Encoded(error(Code::TooLarge)), value_bytes),
        request => Parsed::Whole(request),
    }
}

/// Also returns whether the opcode is the quiet variant.
fn operation_of(opcode: u8) -> Option<(Operation, bool)> {
    let operation = match opcode {
        0x00 | 0x09 => Operation::Get { has_key: false },
        0x01 | 0x11 => Operation::Store(Verb::Set),
        0x02 | 0x12 => Operation::Store(Verb::Add),
        0x03 | 0x13 => Operation::Store(Verb::Replace),
        0x04 | 0x14 => Operation::Delete,
        0x05 | 0x15 => Operation::Arithmetic(Verb::Increment),
        0x06 | 0x16 => Operation::Arithmetic(Verb::Decrement),
        0x07 | 0x17 => Operation::Quit,
        0x08 | 0x18 => Operation::Flush,
        0x0a => Operation::Noop,
        0x0b => Operation::Version,
        0x0c | 0x0d => Operation::Get { has_key: true },
        0x0e | 0x19 => Operation::Join(Verb::Append),
        0x0f | 0x1a => Operation::Join(Verb::Prepend),
        0x10 => Operation::Stat,
        0x1c => Operation::Touch,
        0x1d | 0x1e => Operation::GetAndTouch { has_key: false },
        0x20 => Operation::ListMechanisms,
        // PLAIN has one step, which a client may send with either opcode.
        0x21 | 0x22 => Operation::LogIn,
        0x23 | 0x24 => Operation::GetAndTouch { has_key: true },
        _ => return None,
    };
    Some((operation, matches!(opcode, 0x09 | 0x0d | 0x11..=0x1a | 0x1e | 0x24)))
}

impl Operation {
    /// Whether the parts of a packet have the sizes that the operation needs.
    fn accepts(self, header: &Header, value_bytes: usize) -> bool {
        let extras_bytes = header.extras_bytes;
        let has_key = header.key_bytes > 0;
        let has_value = value_bytes > 0;
        match self {
            Self::Get { .. } | Self::Delete => extras_bytes == 0 && has_key && !has_value,
            Self::GetAndTouch { .. } | Self::Touch => extras_bytes == 4 && has_key && !has_value,
            Self::Store(_) => extras_bytes == 8 && has_key,
            Self::Join(_) | Self::LogIn => extras_bytes == 0 && has_key,
            Self::Arithmetic(_) => extras_bytes == 20 && has_key && !has_value,
            Self::Flush => matches!(extras_bytes, 0 | 4) && !has_key && !has_value,
            Self::Stat => extras_bytes == 0 && !has_value,
            Self::Version | Self::Noop | Self::Quit | Self::ListMechanisms => {
                header.body_bytes == 0
            }
        }
    }
}

impl Packet {
    /// The operation must have [accepted](Operation::accepts) the packet.
    fn translate(mut self, operation: Operation) -> Request {
        let mut style = Style {
            form: Form::Binary { echo: self.echo, has_key: false },
            is_quiet: self.is_quiet,
        };
        let mut command = Command::new(Verb::Get, self.key.clone());
        let expected_cas = if self.cas == 0 { None } else { Some(self.cas) };
        match operation {
            Operation::Get { has_key } | Operation::GetAndTouch { has_key } => {
                command.wants_value = true;
                command.expiry = self.extras.try_get_u32().ok().map(i64::from);
                style.form = Form::Binary { echo: self.echo, has_key };
            }
            Operation::Touch => command.expiry = Some(self.extras.get_u32().into()),
            Operation::Store(verb) => {
                // With a cas value, memcached treats all three as the command `cas`.
                command.set_verb(if expected_cas.is_some() { Verb::Set } else { verb });
                command.expected_cas = expected_cas;
                command.flags = self.extras.get_u32();
                command.expiry = Some(self.extras.get_u32().into());
                command.value = self.value;
            }
            Operation::Join(verb) => {
                command.set_verb(verb);
                command.expected_cas = expected_cas;
                command.value = self.value;
            }
            Operation::Arithmetic(verb) => {
                command.set_verb(verb);
                command.expected_cas = expected_cas;
                command.delta = self.extras.get_u64();
                command.initial = self.extras.get_u64();
                let expiry = self.extras.get_u32();
                if expiry != NEVER_CREATE {
                    command.vivify = Some(expiry.into());
                }
            }
            Operation::Delete => {
                command.set_verb(Verb::Delete);
                command.expected_cas = expected_cas;
            }
            Operation::Flush => {
                let delay = self.extras.try_get_u32().map_or(0, i64::from);
                return Request::FlushAll { delay, style };
            }
            Operation::Stat if self.key.is_empty() => return Request::Stats(None, style),
            Operation::Stat => return Request::Stats(Some(self.key), style),
            Operation::Version => return Request::Encoded(self.success(VERSION)),
            Operation::Noop => return Request::Encoded(self.success("")),
            Operation::Quit if self.is_quiet => return Request::Quit(Vec::new()),
            Operation::Quit => return Request::Quit(self.success("")),
            Operation::ListMechanisms => return Request::Encoded(self.success(SASL_MECHANISM)),
            Operation::LogIn => return Request::LogIn(self.credentials(), self.echo),
        }
        Request::Item(Box::new(command), style)
    }

    fn success(&self, text: &str) -> Vec<u8> {
        Response { value: text.as_bytes(), ..Response::default() }.to_vec(self.echo)
    }

    /// Parses a message of PLAIN (RFC 4616): the user to act as, the user, and the password, with a
    /// zero byte between them. Nobody may act as another user.
    fn credentials(&self) -> Option<Credentials> {
        if self.key != SASL_MECHANISM {
            return None;
        }
        let mut parts = str::from_utf8(&self.value).ok()?.splitn(3, '\0');
        let acts_as = parts.next()?;
        let user = parts.next()?;
        let token = parts.next()?;
        if !acts_as.is_empty() && acts_as != user {
            return None;
        }
        Some(Credentials { user: user.to_owned(), token: token.to_owned() })
    }
}

#[derive(PartialEq)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) token: String,
}

/// Leaves the token out, which is a secret.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}
