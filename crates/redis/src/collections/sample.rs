//! Random elements: `HRANDFIELD`, `SRANDMEMBER`, `ZRANDMEMBER`, and the choice of `SPOP`.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::arguments::{is, magnitude, negatable};
use super::encoding::Element;
use super::stored::Stored;
use super::trees;
use crate::{Error, Key, Kind, Reason, Reply};

/// The largest negative count. Unlike a positive one, it is not bounded by the collection.
const MAX_REPEATED_ELEMENTS: usize = 100_000;

/// The most bytes in a reply that can repeat elements.
const MAX_REPEATED_BYTES: usize = 16 << 20;

pub(super) const DIFFERENCE: &str =
    "Returns at most 16 MiB, and with a negative count 100,000 elements; more is an error.";

/// Runs `HRANDFIELD`, `SRANDMEMBER` or `ZRANDMEMBER`.
pub(super) fn random(slot: &mut Key<'_>, args: &[Bytes], kind: Kind) -> Result<Reply, Error> {
    let Some((count, is_paired)) = parse(&args[2..], kind)? else {
        let stored = read_distinct(slot, kind, 1)?;
        let chosen = distinct(slot, &stored, 1);
        return Ok(chosen.first().map_or(Reply::Null, |it| stored.bulk(it.item.name)));
    };
    let mut stored = read_distinct(slot, kind, magnitude(count.max(0)))?;
    let chosen = match count {
        0.. => distinct(slot, &stored, magnitude(count)),
        _ => {
            load_repeated(slot, &mut stored, magnitude(count))?;
            repeated(slot, &stored, magnitude(count))
        }
    };
    let items = chosen.iter().map(|element| element.item);
    check_reply_size(
        items.clone().map(|it| it.name.len() + it.value.len() * usize::from(is_paired)),
    )?;
    Ok(stored.list(items, is_paired))
}

/// Checks the total of the strings in a reply that can repeat them.
pub(super) fn check_reply_size(sizes: impl Iterator<Item = usize>) -> Result<(), Error> {
    match sizes.fold(0, usize::saturating_add) {
        ..=MAX_REPEATED_BYTES => Ok(()),
        size => Err(Error::new(format!(
            "ERR the reply would have {size} bytes, but the limit is {MAX_REPEATED_BYTES}; ask for \
             fewer elements"
        ))
        .with_reason(Reason::ReplySize)),
    }
}

/// Loads the elements for [`distinct`]. For a paged collection, that makes the choice.
pub(super) fn read_distinct(slot: &mut Key<'_>, kind: Kind, count: usize) -> Result<Stored, Error> {
    let mut stored = Stored::read(slot, kind)?;
    let len = stored.len();
    slot.budget().fit::<(Element<'_>, Reply, Reply)>(count.min(len))?;
    stored.load(|root| {
        if count >= len {
            return trees::whole(root, slot);
        }
        // The start of a Fisher-Yates shuffle, which keeps only the ranks that it has moved.
        let mut moved = BTreeMap::new();
        let ranks = Vec::from_iter((0..count).map(|index| {
            let other = index + slot.random_below(len - index);
            let displaced = moved.get(&index).copied().unwrap_or(index);
            moved.insert(other, displaced).unwrap_or(other)
        }));
        trees::by_rank(root, slot, ascending(ranks))
    })?;
    Ok(stored)
}

/// In this order, each page is loaded only once.
fn ascending(mut ranks: Vec<usize>) -> impl Iterator<Item = Range<usize>> {
    ranks.sort_unstable();
    ranks.into_iter().map(|rank| rank..rank + 1)
}

fn shuffled<'a>(slot: &mut Key<'_>, stored: &'a Stored) -> Vec<Element<'a>> {
    let mut elements: Vec<_> = stored.elements().collect();
    for last in 1..elements.len() {
        elements.swap(last, slot.random_below(last + 1));
    }
    elements
}

/// Up to `count` distinct elements. They are in random order, unless they are all of them.
pub(super) fn distinct<'a>(
    slot: &mut Key<'_>,
    stored: &'a Stored,
    count: usize,
) -> Vec<Element<'a>> {
    if count >= stored.len() {
        return stored.elements().collect();
    }
    if count >= stored.loaded_len() {
        return shuffled(slot, stored);
    }
    if count == 1 {
        return Vec::from_iter(stored.elements().nth(slot.random_below(stored.len())));
    }
    // Selection sampling (Knuth, TAOCP volume 2, algorithm S), with an inside-out shuffle.
    let mut chosen = Vec::with_capacity(count);
    for (element, remaining) in stored.elements().zip((1..=stored.len()).rev()) {
        if slot.random_below(remaining) < count - chosen.len() {
            chosen.push(element);
            let last = chosen.len() - 1;
            chosen.swap(last, slot.random_below(last + 1));
        }
    }
    chosen
}

/// Loads the elements for [`repeated`]. For a paged collection, that makes the choice.
fn load_repeated(slot: &mut Key<'_>, stored: &mut Stored, count: usize) -> Result<(), Error> {
    let len = stored.len();
    if len == 0 {
        return Ok(());
    }
    if count > MAX_REPEATED_ELEMENTS {
        return Err(Error::new(format!(
            "ERR the reply would have {count} elements, but the limit for a negative count is \
             {MAX_REPEATED_ELEMENTS}; ask for fewer elements"
        ))
        .with_reason(Reason::ReplySize));
    }
    slot.budget().spend(count as u64)?;
    slot.budget().fit::<Element<'_>>(stored.loaded_len() + 3 * count)?;
    stored.load(|root| {
        let ranks: Vec<_> = (0..count).map(|_| slot.random_below(len)).collect();
        trees::by_rank(root, slot, ascending(ranks))
    })
}

/// `count` elements that are chosen independently.
fn repeated<'a>(slot: &mut Key<'_>, stored: &'a Stored, count: usize) -> Vec<Element<'a>> {
    if stored.root.is_some() || stored.is_empty() {
        return shuffled(slot, stored);
    }
    let all: Vec<_> = stored.elements().collect();
    (0..count).filter_map(|_| all.get(slot.random_below(stored.len())).copied()).collect()
}

/// Parses the count, and whether values or scores are wanted.
fn parse(options: &[Bytes], kind: Kind) -> Result<Option<(i64, bool)>, Error> {
    let (count, rest) = match options {
        [] => return Ok(None),
        [_, _, ..] if kind == Kind::Set => return Err(Error::SYNTAX),
        [count, rest @ ..] => (negatable(count)?, rest),
    };
    let keyword = if kind == Kind::Hash { "withvalues" } else { "withscores" };
    match rest {
        [] => Ok(Some((count, false))),
        [option] if is(option, keyword) && count.abs() <= i64::MAX / 2 => Ok(Some((count, true))),
        [option] if is(option, keyword) => Err(Error::fixed("ERR value is out of range")),
        _ => Err(Error::SYNTAX),
    }
}
