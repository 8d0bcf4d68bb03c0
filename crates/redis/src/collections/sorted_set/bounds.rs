//! Ranges of a sorted set: by rank, by score, or by string.

use std::cmp::Ordering;
use std::ops::Range;

use kvorum_btree::Tree;

use crate::collections::arguments::positions;
use crate::collections::encoding::Item;
use crate::collections::stored::Stored;
use crate::collections::trees::{SCORE_BYTES, sortable};
use crate::number::parse_integer;
use crate::{Error, Key};

/// What the two ends of a range are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Bounds<'a> {
    Ranks(i64, i64),
    Values(Bound<'a>, Bound<'a>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bound<'a> {
    value: Value<'a>,
    is_exclusive: bool,
}

#[derive(Clone, Copy, Debug)]
enum Value<'a> {
    Score(f64),
    String(&'a [u8]),
    BelowAllStrings,
    AboveAllStrings,
}

impl<'a> Bounds<'a> {
    pub(super) fn parse(by: By, min: &'a [u8], max: &'a [u8]) -> Result<Self, Error> {
        let (parse, error): (fn(&'a [u8]) -> _, _) = match by {
            By::Rank => return Ok(Self::Ranks(parse_integer(min)?, parse_integer(max)?)),
            By::Score => (Bound::parse_score, "ERR min or max is not a float"),
            By::Lex => (Bound::parse_string, "ERR min or max not valid string range item"),
        };
        let (min, max) = parse(min).zip(parse(max)).ok_or(Error::fixed(error))?;
        Ok(Self::Values(min, max))
    }

    pub(super) fn of_scores(scores: Range<f64>) -> Self {
        let min = Bound { value: Value::Score(scores.start), is_exclusive: false };
        let max = Bound { value: Value::Score(scores.end), is_exclusive: true };
        Self::Values(min, max)
    }

    /// The ranks of the members in the range. For strings, this is meaningful only if all scores
    /// are equal.
    pub(super) fn ranks(self, slot: &mut Key<'_>, set: &Stored) -> Result<Range<usize>, Error> {
        let (min, max) = match self {
            Self::Ranks(first, last) => return Ok(positions(first, last, set.len())),
            Self::Values(min, max) => (min, max),
        };
        if let Some(root) = &set.root {
            let start = min.rank(slot, &root.trees[0], min.is_exclusive)?;
            let end = max.rank(slot, &root.trees[0], !max.is_exclusive)?;
            return Ok(start as usize..end.max(start) as usize);
        }
        let (mut items, mut start) = (set.items().take(set.len()).peekable(), 0);
        while items.next_if(|item| min.excludes(item, Ordering::Less)).is_some() {
            start += 1;
        }
        Ok(start..start + items.take_while(|item| !max.excludes(item, Ordering::Greater)).count())
    }
}

impl<'a> Bound<'a> {
    /// Redis reads a bound more leniently than a score: it may be empty, start with spaces, or
    /// overflow.
    fn parse_score(text: &'a [u8]) -> Option<Self> {
        let number = text.strip_prefix(b"(");
        let score = match number.unwrap_or(text) {
            [] => 0.0,
            digits => str::from_utf8(digits.trim_ascii_start()).ok()?.parse::<f64>().ok()?,
        };
        let bound = Self { value: Value::Score(score), is_exclusive: number.is_some() };
        (!score.is_nan()).then_some(bound)
    }

    fn parse_string(text: &'a [u8]) -> Option<Self> {
        let value = match text {
            b"-" => Value::BelowAllStrings,
            b"+" => Value::AboveAllStrings,
            [b'(' | b'[', string @ ..] => Value::String(string),
            _ => return None,
        };
        Some(Self { value, is_exclusive: text.starts_with(b"(") })
    }

    /// The number of members below this bound, with or without those that equal it.
    fn rank(&self, slot: &mut Key<'_>, tree: &Tree, counts_equal: bool) -> Result<u64, Error> {
        Ok(match self.value {
            Value::Score(score) => {
                tree.search(slot, &(sortable(score) + u64::from(counts_equal)).to_be_bytes())?.rank
            }
            Value::String(string) => {
                let found = tree.search_suffix(slot, SCORE_BYTES, string)?;
                found.rank + u64::from(counts_equal && found.value.is_some())
            }
            Value::BelowAllStrings => 0,
            Value::AboveAllStrings => tree.len(),
        })
    }

    /// Whether an item is beyond this bound, on the given side.
    fn excludes(&self, item: &Item<'_>, side: Ordering) -> bool {
        let order = match self.value {
            Value::Score(score) => item.score.partial_cmp(&score).unwrap_or(side),
            Value::String(string) => item.name.cmp(string),
            Value::BelowAllStrings => Ordering::Greater,
            Value::AboveAllStrings => Ordering::Less,
        };
        order == side || (order.is_eq() && self.is_exclusive)
    }
}
