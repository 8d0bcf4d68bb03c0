//! `HSCAN`, `SSCAN` and `ZSCAN`. The value is read whole anyway, so one call returns everything.

use bytes::Bytes;

use super::arguments::is;
use super::stored::Stored;
use crate::number::{format_float, format_integer, parse_integer};
use crate::{Error, Kind, Reply, Slot, glob};

pub(super) const DIFFERENCE: &str =
    "Returns all matches and the cursor 0, as Redis does for a small collection.";

pub(super) fn scan(slot: &mut Slot, args: &[Bytes], kind: Kind) -> Result<Reply, Error> {
    check_cursor(&args[2])?;
    let stored = Stored::read(slot, kind)?;
    // Redis does not look at the options if the key is missing.
    let pattern = if stored.is_empty() { None } else { parse_pattern(&args[3..])? };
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
            Kind::SortedSet => found.push(format_score(item.score)),
            _ => {}
        }
    }
    Ok(Reply::Array(vec![Reply::bulk("0"), Reply::Array(found)]))
}

/// Accepts what C's `strtoul` consumes entirely.
pub(crate) fn check_cursor(cursor: &[u8]) -> Result<(), Error> {
    let digits = match cursor {
        [] => return Ok(()),
        [b'-', digits @ ..] if !digits.starts_with(b"+") => digits,
        digits => digits,
    };
    let number = str::from_utf8(digits).ok().and_then(|text| text.parse::<u64>().ok());
    number.map(drop).ok_or(Error::fixed("ERR invalid cursor"))
}

/// Checks the options, and returns the pattern unless it matches everything.
fn parse_pattern(options: &[Bytes]) -> Result<Option<&Bytes>, Error> {
    let mut pattern = None;
    for option in options.chunks(2) {
        match option {
            [name, count] if is(name, "count") && parse_integer(count)? > 0 => {}
            [name, text] if is(name, "match") => pattern = Some(text),
            _ => return Err(Error::SYNTAX),
        }
    }
    Ok(pattern.filter(|pattern| *pattern != "*"))
}

/// A score as `ZSCAN` shows it: always a string, and without an exponent for integers up to 2^62.
fn format_score(score: f64) -> Reply {
    match score.fract() == 0.0 && score.abs() <= (1u64 << 62) as f64 {
        true => Reply::Bulk(format_integer(score as i64)),
        false => Reply::bulk(format_float(score)),
    }
}
