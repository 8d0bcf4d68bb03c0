//! `ZADD` and `ZINCRBY`.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::collections::arguments::keyword;
use crate::collections::encoding::Item;
use crate::collections::stored::Stored;
use crate::number::parse_float;
use crate::{Error, Key, Kind, Reply};

/// The options of `ZADD`, named after its keywords.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options {
    pub(super) nx: bool,
    pub(super) xx: bool,
    gt: bool,
    lt: bool,
    pub(super) ch: bool,
    incr: bool,
}

impl Options {
    /// The options, and the arguments after them.
    fn parse(args: &[Bytes]) -> (Self, &[Bytes]) {
        let (mut flags, mut rest) = ([false; 6], &args[2..]);
        while let [first, tail @ ..] = rest
            && let Ok(index) = keyword(first, ["nx", "xx", "gt", "lt", "ch", "incr"])
        {
            (flags[index], rest) = (true, tail);
        }
        let [nx, xx, gt, lt, ch, incr] = flags;
        (Self { nx, xx, gt, lt, ch, incr }, rest)
    }

    fn check(self, pairs: usize) -> Result<(), Error> {
        Err(Error::fixed(if self.nx && self.xx {
            "ERR XX and NX options at the same time are not compatible"
        } else if (self.nx && (self.gt || self.lt)) || (self.gt && self.lt) {
            "ERR GT, LT, and/or NX options at the same time are not compatible"
        } else if self.incr && pairs > 1 {
            "ERR INCR option supports a single increment-element pair"
        } else {
            return Ok(());
        }))
    }

    /// A member's new score, or `None` if a condition fails.
    fn score(self, current: Option<f64>, given: f64) -> Result<Option<f64>, Error> {
        let Some(current) = current else { return Ok((!self.xx).then_some(given)) };
        let score = if self.incr { current + given } else { given };
        if score.is_nan() && !self.nx {
            return Err(Error::fixed("ERR resulting score is not a number (NaN)"));
        }
        let is_refused = self.nx || (self.gt && score <= current) || (self.lt && score >= current);
        Ok((!is_refused).then_some(score))
    }
}

/// Whether a `ZADD` has no condition.
pub(super) fn is_unconditional(args: &[Bytes]) -> bool {
    let (options, _) = Options::parse(args);
    !(options.nx || options.xx || options.gt || options.lt)
}

pub(super) fn zadd(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (options, pairs) = Options::parse(args);
    add(slot, options, pairs)
}

pub(super) fn zincrby(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (options, pairs) = Options::parse(args);
    add(slot, Options { incr: true, ..options }, pairs)
}

fn add(slot: &mut Key<'_>, options: Options, pairs: &[Bytes]) -> Result<Reply, Error> {
    let (pairs @ [_, ..], []) = pairs.as_chunks() else { return Err(Error::SYNTAX) };
    options.check(pairs.len())?;
    let items = pairs.iter().map(|[score, name]| Ok(Item::scored(name, parse_float(score)?)));
    add_items(slot, options, items.collect::<Result<_, Error>>()?)
}

pub(in crate::collections) fn set_scores(
    slot: &mut Key<'_>,
    items: Vec<Item<'_>>,
) -> Result<Reply, Error> {
    if items.iter().any(|item| item.score.is_nan()) {
        return Err(Error::NOT_A_FLOAT);
    }
    add_items(slot, Options::default(), items)
}

pub(super) fn add_items(
    slot: &mut Key<'_>,
    options: Options,
    items: Vec<Item<'_>>,
) -> Result<Reply, Error> {
    let set = Stored::named(slot, Kind::SortedSet, items.iter().map(|item| item.name))?;
    let found = set.find_all(items.iter().map(|item| item.name));

    // A member may be named twice, and then sees its earlier change.
    let mut changed = BTreeMap::new();
    let (mut added, mut updated, mut last_score) = (0, 0, None);
    for Item { name, score, .. } in items {
        let current = changed.get(name).copied().or(found.get(name).map(|old| old.item.score));
        last_score = options.score(current, score)?;
        if let Some(score) = last_score.filter(|score| current != Some(*score)) {
            changed.insert(name, score);
            *(if current.is_some() { &mut updated } else { &mut added }) += 1;
        }
    }

    let (mut splice, mut moved) = (set.splice(), Vec::with_capacity(changed.len()));
    for (name, score) in changed {
        match found.get(name) {
            Some(old) if old.item.score == score => splice.replace(old, old.item),
            Some(old) => {
                splice.remove(old);
                moved.push(Item::scored(name, score));
            }
            None => moved.push(Item::scored(name, score)),
        }
    }
    splice.insert_in_order(moved);
    splice.apply(slot)?;
    slot.event = options.incr.then_some("zincr");
    Ok(match options.incr {
        true => last_score.map_or(Reply::Null, Reply::Double),
        false => Reply::Integer(if options.ch { added + updated } else { added }),
    })
}
