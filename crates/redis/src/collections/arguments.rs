//! Arguments that the commands of several types share.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::number::{parse_float, parse_integer};
use crate::{Error, Slots};

pub(super) const NO_KEYS: Error = Error::fixed("ERR numkeys should be greater than 0");
pub(super) const NEGATIVE_LIMIT: Error = Error::fixed("ERR LIMIT can't be negative");

/// Whether an argument is this keyword, in any case.
pub(crate) fn is(argument: &[u8], keyword: &str) -> bool {
    argument.eq_ignore_ascii_case(keyword.as_bytes())
}

/// The position of an argument among keywords.
pub(super) fn keyword<const N: usize>(argument: &[u8], words: [&str; N]) -> Result<usize, Error> {
    words.iter().position(|word| is(argument, word)).ok_or(Error::SYNTAX)
}

/// Parses an integer of at least `min`. Anything else gives `error`.
pub(super) fn at_least(min: usize, argument: &[u8], error: Error) -> Result<usize, Error> {
    let number = parse_integer(argument).ok().and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number >= min).ok_or(error)
}

/// Parses the optional count of a pop.
pub(super) fn pop_count(argument: Option<&Bytes>) -> Result<Option<usize>, Error> {
    const NEGATIVE: Error = Error::fixed("ERR value is out of range, must be positive");
    argument.map(|count| at_least(0, count, NEGATIVE)).transpose()
}

/// Parses an integer that can be negated.
pub(super) fn negatable(argument: &[u8]) -> Result<i64, Error> {
    match parse_integer(argument)? {
        i64::MIN => Err(Error::fixed(
            "ERR value is out of range, value must between -9223372036854775807 and \
             9223372036854775807",
        )),
        number => Ok(number),
    }
}

/// The absolute value of a number, as a count.
pub(super) fn magnitude(number: i64) -> usize {
    usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX)
}

/// The position for an index, which counts from the end if it is negative.
fn position(index: i64, len: usize) -> Option<usize> {
    if index < 0 { len.checked_sub(magnitude(index)) } else { Some(magnitude(index)) }
}

/// The existing positions from one index to another, inclusive.
pub(super) fn positions(first: i64, last: i64, len: usize) -> Range<usize> {
    let start = position(first, len).unwrap_or(0);
    let end = position(last, len).map_or(0, |last| last.saturating_add(1).min(len));
    start.min(end)..end
}

/// One end of a list or a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Head,
    Tail,
}

impl End {
    /// Parses the keyword for the head or that for the tail.
    pub(super) fn parse(argument: &[u8], keywords: [&str; 2]) -> Result<Self, Error> {
        Ok([Self::Head, Self::Tail][keyword(argument, keywords)?])
    }

    /// The positions of up to `count` elements at this end.
    pub(super) fn positions(self, count: usize, len: usize) -> Range<usize> {
        match self {
            Self::Head => 0..count.min(len),
            Self::Tail => len.saturating_sub(count)..len,
        }
    }
}

/// Parses `LMPOP` or `ZMPOP` into the keys, the end and the count.
pub(super) fn multi_pop<'a>(
    args: &'a [Bytes],
    ends: [&str; 2],
) -> Result<(&'a [Bytes], End, usize), Error> {
    let keys = at_least(1, &args[1], NO_KEYS)?;
    let Some([end, options @ ..]) = args[2..].get(keys..) else { return Err(Error::SYNTAX) };
    let end = End::parse(end, ends)?;
    let (count, rest) = match options {
        [option, count, rest @ ..] if is(option, "count") => {
            (at_least(1, count, Error::fixed("ERR count should be greater than 0"))?, rest)
        }
        rest => (1, rest),
    };
    if rest.is_empty() { Ok((&args[2..2 + keys], end, count)) } else { Err(Error::SYNTAX) }
}

/// The key that a pop takes from: the first that exists, or else any. `keys` is not empty.
pub(super) fn first_existing<'a>(slots: &mut Slots, keys: &'a [Bytes]) -> &'a Bytes {
    keys.iter().find(|key| slots.get(key).entry().is_some()).unwrap_or(&keys[0])
}

/// Parses the seconds that a blocking command waits; `None` for no limit.
pub(crate) fn timeout(argument: &[u8]) -> Result<Option<Duration>, Error> {
    let seconds = parse_float(argument)
        .map_err(|_| Error::fixed("ERR timeout is not a float or out of range"))?;
    match (seconds * 1000.0).ceil() as i64 {
        i64::MAX => Err(Error::fixed("ERR timeout is out of range")),
        ..0 => Err(Error::fixed("ERR timeout is negative")),
        0 => Ok(None),
        ms => Ok(Some(Duration::from_millis(ms.unsigned_abs()))),
    }
}
