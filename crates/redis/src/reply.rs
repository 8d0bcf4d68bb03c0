//! Replies and errors, independent of the protocol version.

mod reason;

use std::borrow::Cow;

use bytes::Bytes;

pub use reason::Reason;

use crate::Command;

/// The reply to a command. [`resp::encode`](crate::resp::encode) writes it in either version of the
/// protocol.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// A short status, such as `OK`.
    Status(Cow<'static, str>),
    /// An error.
    Error(Error),
    /// An integer.
    Integer(i64),
    /// A binary string.
    Bulk(Bytes),
    /// A missing string.
    Null,
    /// A missing array. RESP3 does not distinguish it from [`Reply::Null`].
    NullArray,
    /// A floating-point number; a string in RESP2.
    Double(f64),
    /// A truth value; 1 or 0 in RESP2.
    Bool(bool),
    /// Text for people to read; a string in RESP2.
    Text(Bytes),
    /// An array.
    Array(Vec<Reply>),
    /// A set; an array in RESP2.
    Set(Vec<Reply>),
    /// A map; a flat array in RESP2.
    Map(Vec<(Reply, Reply)>),
    /// An array of pairs, such as members and scores; a flat array in RESP2.
    Pairs(Vec<(Reply, Reply)>),
    /// A message outside the order of requests; an array in RESP2.
    Push(Vec<Reply>),
    /// A map that is an array of pairs in RESP2, such as the streams of `XREAD`.
    NestedMap(Vec<(Reply, Reply)>),
    /// A longitude or a latitude: a [`Reply::Double`] that is written with up to 17 decimals.
    Coordinate(f64),
}

impl Reply {
    /// The status `OK`.
    pub const OK: Self = Self::Status(Cow::Borrowed("OK"));

    /// A binary string.
    pub fn bulk(bytes: impl Into<Bytes>) -> Self {
        Self::Bulk(bytes.into())
    }

    /// A count or a length.
    #[must_use]
    pub fn count(count: usize) -> Self {
        Self::Integer(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Copies the strings, so that they do not keep the value that they are part of in memory.
    #[doc(hidden)]
    pub fn unshare(&mut self) {
        match self {
            Self::Bulk(bytes) => *bytes = Bytes::copy_from_slice(bytes),
            Self::Array(items) | Self::Set(items) => items.iter_mut().for_each(Self::unshare),
            Self::Map(pairs) | Self::Pairs(pairs) | Self::NestedMap(pairs) => {
                pairs
                    .iter_mut()
                    .flat_map(|(first, second)| [first, second])
                    .for_each(Self::unshare);
            }
            _ => {}
        }
    }
}

impl From<Error> for Reply {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl From<Result<Self, Error>> for Reply {
    fn from(result: Result<Self, Error>) -> Self {
        result.unwrap_or_else(Self::Error)
    }
}

impl From<Option<Bytes>> for Reply {
    fn from(bytes: Option<Bytes>) -> Self {
        bytes.map_or(Self::Null, Self::Bulk)
    }
}

/// An error reply. Its first word is a code that clients act on, such as `ERR` or `WRONGTYPE`.
/// Equality ignores the [reason](Self::reason).
#[derive(Clone, Debug, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    text: Cow<'static, str>,
    is_indeterminate: bool,
    reason: Option<Reason>,
    /// The index of the unsupported command. A reference would make the error larger.
    command: Option<u16>,
}

impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.is_indeterminate == other.is_indeterminate
    }
}

impl Error {
    /// The key holds another type.
    pub const WRONG_TYPE: Self =
        Self::fixed("WRONGTYPE Operation against a key holding the wrong kind of value");
    /// The options are unknown, or contradict each other.
    pub const SYNTAX: Self = Self::fixed("ERR syntax error");
    /// An argument or a value is not a 64-bit integer.
    pub const NOT_AN_INTEGER: Self = Self::fixed("ERR value is not an integer or out of range");
    /// An argument or a value is not a floating-point number.
    pub const NOT_A_FLOAT: Self = Self::fixed("ERR value is not a valid float");
    /// The key does not exist.
    pub const NO_SUCH_KEY: Self = Self::fixed("ERR no such key");

    /// An error with this text, which starts with its code.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: Cow::Owned(text.into()), is_indeterminate: false, reason: None, command: None }
    }

    /// The same, for a constant.
    #[must_use]
    pub const fn fixed(text: &'static str) -> Self {
        Self { text: Cow::Borrowed(text), is_indeterminate: false, reason: None, command: None }
    }

    /// The error for a command with too few or too many arguments.
    #[must_use]
    pub fn arity(command: &str) -> Self {
        Self::new(format!("ERR wrong number of arguments for '{command}' command"))
    }

    /// The error for a command that may have been applied.
    #[doc(hidden)]
    #[must_use]
    pub fn indeterminate(why: &str) -> Self {
        Self { is_indeterminate: true, ..Self::new(format!("ERR indeterminate: {why}")) }
    }

    /// Whether this comes from [`Error::indeterminate`].
    #[doc(hidden)]
    #[must_use]
    pub fn is_indeterminate(&self) -> bool {
        self.is_indeterminate
    }

    /// The limit or incompatibility that has caused it; `None` for a client's mistake, a script's
    /// own error, or a failure of the cluster.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        self.reason
    }

    /// Sets the reason.
    #[must_use]
    pub fn with_reason(self, reason: impl Into<Option<Reason>>) -> Self {
        Self { reason: reason.into(), ..self }
    }

    /// The same error in other words.
    #[doc(hidden)]
    #[must_use]
    pub fn reworded(&self, text: impl Into<String>) -> Self {
        Self { text: Cow::Owned(text.into()), ..*self }
    }

    /// The command whose [`Command::refusal`] this is.
    #[doc(hidden)]
    #[must_use]
    pub fn unsupported_command(&self) -> Option<&'static Command> {
        Command::all().get(usize::from(self.command?))
    }

    pub(crate) fn with_command(self, command: Option<&Command>) -> Self {
        Self { command: command.map(|command| command.index() as u16), ..self }
    }

    /// The whole text, with the code.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The first word.
    #[must_use]
    pub fn code(&self) -> &str {
        self.text.split(' ').next().unwrap_or_default()
    }
}
