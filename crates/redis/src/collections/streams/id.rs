//! The ids of stream entries, and their forms in arguments.

use std::fmt;

use crate::{Error, Reply};

const INVALID: Error = Error::fixed("ERR Invalid stream ID specified as stream command argument");
const MAX_TEXT_BYTES: usize = 127;

/// The id of a stream entry, which displays as `1700000000000-0`. The default is `0-0`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(pub(super) u128);

impl StreamId {
    pub(super) const MIN: Self = Self(0);
    pub(super) const MAX: Self = Self(u128::MAX);

    /// The id with this time, and this number within the millisecond.
    #[must_use]
    pub fn new(ms: u64, sequence: u64) -> Self {
        Self(u128::from(ms) << 64 | u128::from(sequence))
    }

    /// Parses `ms-sequence`, or `ms` for the first id of that millisecond.
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(text: &[u8]) -> Result<Self, Error> {
        let number = |digits: &str| digits.trim_ascii_start().parse().map_err(|_| INVALID);
        let text = str::from_utf8(text).ok().filter(|text| text.len() <= MAX_TEXT_BYTES);
        let mut parts = text.ok_or(INVALID)?.splitn(2, '-').map(number);
        Ok(Self::new(parts.next().ok_or(INVALID)??, parts.next().unwrap_or(Ok(0))?))
    }

    /// Parses an id, `-` or `+`.
    pub(super) fn parse_bound(text: &[u8]) -> Result<Self, Error> {
        match text {
            b"-" => Ok(Self::MIN),
            b"+" => Ok(Self::MAX),
            _ => Self::parse(text),
        }
    }

    /// Parses the start of an interval, which `(` excludes, into the first id inside.
    pub(super) fn parse_start(text: &[u8]) -> Result<Self, Error> {
        let Some(text) = text.strip_prefix(b"(") else { return Self::parse_bound(text) };
        Self::parse(text)?.next().ok_or(Error::fixed("ERR invalid start ID for the interval"))
    }

    /// Parses the end of an interval into the last id inside.
    pub(super) fn parse_end(text: &[u8]) -> Result<Self, Error> {
        let sequence = u128::from(if text.contains(&b'-') { 0 } else { u64::MAX });
        let last = match text.strip_prefix(b"(") {
            Some(text) => (Self::parse(text)?.0 | sequence).checked_sub(1),
            None => Some(Self::parse_bound(text)?.0 | sequence),
        };
        last.map(Self).ok_or(Error::fixed("ERR invalid end ID for the interval"))
    }

    pub(super) fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub(super) fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    pub(super) fn reply(self) -> Reply {
        Reply::bulk(self.to_string())
    }
}

#[doc(hidden)]
impl From<kvorum_rdb::StreamId> for StreamId {
    fn from(id: kvorum_rdb::StreamId) -> Self {
        Self::new(id.ms, id.sequence)
    }
}

#[doc(hidden)]
impl From<StreamId> for kvorum_rdb::StreamId {
    fn from(id: StreamId) -> Self {
        Self { ms: id.ms(), sequence: id.0 as u64 }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms(), self.0 as u64)
    }
}
