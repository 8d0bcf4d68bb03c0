//! `HSCAN`, `SSCAN` and `ZSCAN`. A cursor is the digest of the next name, so it needs no state.

use bytes::Bytes;

use super::arguments::{is, magnitude};
use super::stored::Stored;
use super::trees;
use crate::number::{format_double, parse_integer};
use crate::{Error, Key, Kind, Reply, glob};

pub(super) const DIFFERENCE: &str =
    "Up to 1 MiB, returns all matches and the cursor 0, as Redis does for a small collection.";

const DEFAULT_COUNT: usize = 10;

pub(super) fn scan(slot: &mut Key<'_>, args: &[Bytes], kind: Kind) -> Result<Reply, Error> {
    let start = parse_cursor(&args[2])?;
    let mut stored = Stored::read(slot, kind)?;
    let mut pattern = None;
    let mut count = DEFAULT_COUNT;
    // Redis does not look at the options if the key is missing.
    for option in args[3..].chunks(2).filter(|_| !stored.is_empty()) {
        match option {
            [name, text] if is(name, "count") && parse_integer(text)? > 0 => {
                count = magnitude(parse_integer(text)?);
            }
            [name, text] if is(name, "match") => pattern = Some(text).filter(|text| *text != "*"),
            _ => return Err(Error::SYNTAX),
        }
    }
    let mut cursor = 0;
    stored.load(|root| {
        if trees::flat_bytes(root) <= trees::WHOLE_BYTES {
            return trees::whole(root, slot);
        }
        cursor = start;
        trees::by_cursor(root, slot, &mut cursor, count)
    })?;
    let mut found = Vec::new();
    for item in stored.items() {
        if let Some(pattern) = pattern
            && !glob::matches_within(pattern, item.name, slot.budget())?
        {
            continue;
        }
        slot.budget().fit::<Reply>(found.len())?;
        found.push(stored.bulk(item.name));
        match kind {
            Kind::Hash => found.push(stored.bulk(item.value)),
            Kind::SortedSet => found.push(Reply::bulk(format_double(item.score))),
            _ => {}
        }
    }
    Ok(Reply::Array(vec![Reply::bulk(cursor.to_string()), Reply::Array(found)]))
}

/// Accepts what C's `strtoul` consumes entirely.
pub(crate) fn parse_cursor(cursor: &[u8]) -> Result<u64, Error> {
    let digits = match cursor {
        [] => return Ok(0),
        [b'-', digits @ ..] if !digits.starts_with(b"+") => digits,
        digits => digits,
    };
    let number = str::from_utf8(digits).ok().and_then(|text| text.parse::<u64>().ok());
    number.ok_or(Error::fixed("ERR invalid cursor"))
}
