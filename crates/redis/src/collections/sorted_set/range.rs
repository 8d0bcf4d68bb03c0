//! The commands that count, return, store or remove a range of a sorted set.

use std::ops::Range;

use bytes::Bytes;

use super::bounds::{Bounds, By};
use super::read;
use crate::collections::arguments::{End, is};
use crate::collections::splice::store;
use crate::collections::stored::{Stored, beside_replies};
use crate::number::parse_integer;
use crate::{Error, Key, KeySet, Kind, Reply};

pub(super) fn zcount(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    count(slot, args, By::Score)
}

pub(super) fn zlexcount(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    count(slot, args, By::Lex)
}

pub(super) fn zrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, &Query::parse(&args[2..], Syntax::Range)?)
}

pub(super) fn zrangebylex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, &Query::parse(&args[2..], Syntax::Fixed(By::Lex, End::Head))?)
}

pub(super) fn zrangebyscore(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, &Query::parse(&args[2..], Syntax::Fixed(By::Score, End::Head))?)
}

pub(super) fn zrangestore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let query = Query::parse(&args[3..], Syntax::Store)?;
    let source = &mut slots.open_source(&args[2]);
    let mut set = read(source, &[])?;
    let ranks = query.load(source, &mut set)?;
    let items: Vec<_> = set.range(ranks).map(|element| element.item).collect();
    store(&mut slots.open(&args[1]), Kind::SortedSet, &items)
}

pub(super) fn zremrangebylex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    remove(slot, args, By::Lex)
}

pub(super) fn zremrangebyrank(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    remove(slot, args, By::Rank)
}

pub(super) fn zremrangebyscore(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    remove(slot, args, By::Score)
}

pub(super) fn zrevrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, &Query::parse(&args[2..], Syntax::Fixed(By::Rank, End::Tail))?)
}

pub(super) fn zrevrangebylex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, &Query::parse(&args[2..], Syntax::Fixed(By::Lex, End::Tail))?)
}

pub(super) fn zrevrangebyscore(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, &Query::parse(&args[2..], Syntax::Fixed(By::Score, End::Tail))?)
}

/// Which options a command has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syntax {
    /// All of them.
    Range,
    /// All but `WITHSCORES`.
    Store,
    /// The command's name stands for `BYSCORE`, `BYLEX` and `REV`.
    Fixed(By, End),
}

#[derive(Debug)]
struct Query<'a> {
    bounds: Bounds<'a>,
    /// Where the reply starts, and where ranks and the offset count from.
    from: End,
    offset: i64,
    /// Negative for no limit.
    limit: i64,
    has_scores: bool,
}

impl<'a> Query<'a> {
    /// Parses the two bounds and the options after them.
    fn parse(args: &'a [Bytes], syntax: Syntax) -> Result<Self, Error> {
        let (mut by, mut from) = match syntax {
            Syntax::Fixed(by, from) => (Some(by), Some(from)),
            Syntax::Range | Syntax::Store => (None, None),
        };
        let (mut offset, mut limit, mut has_scores) = (0, -1, false);
        let mut options = &args[2..];
        while let Some(name) = options.split_off_first() {
            match options {
                _ if syntax != Syntax::Store && is(name, "withscores") => has_scores = true,
                [first, second, rest @ ..] if is(name, "limit") => {
                    (offset, limit, options) =
                        (parse_integer(first)?, parse_integer(second)?, rest);
                }
                _ if from.is_none() && is(name, "rev") => from = Some(End::Tail),
                _ if by.is_none() && is(name, "byscore") => by = Some(By::Score),
                _ if by.is_none() && is(name, "bylex") => by = Some(By::Lex),
                _ => return Err(Error::SYNTAX),
            }
        }
        let (by, from) = (by.unwrap_or(By::Rank), from.unwrap_or(End::Head));
        if by == By::Rank && limit != -1 {
            return Err(Error::fixed(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or \
                 BYLEX",
            ));
        }
        if by == By::Lex && has_scores {
            return Err(Error::fixed(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let bounds = match by != By::Rank && from == End::Tail {
            true => Bounds::parse(by, &args[1], &args[0])?,
            false => Bounds::parse(by, &args[0], &args[1])?,
        };
        Ok(Self { bounds, from, offset, limit, has_scores })
    }

    /// Loads the selected members, and returns their ranks, counted from the lowest.
    fn load(&self, slot: &mut Key<'_>, set: &mut Stored) -> Result<Range<usize>, Error> {
        let Range { start, end } = self.bounds.ranks(slot, set)?;
        // A negative offset skips everything, and a negative limit takes everything.
        let offset = usize::try_from(self.offset).unwrap_or(usize::MAX).min(end - start);
        let count = usize::try_from(self.limit).unwrap_or(usize::MAX).min(end - start - offset);
        let ranks = match (self.bounds, self.from) {
            (Bounds::Ranks(..), End::Head) => start..end,
            (Bounds::Ranks(..), End::Tail) => set.len() - end..set.len() - start,
            (Bounds::Values(..), End::Head) => start + offset..start + offset + count,
            (Bounds::Values(..), End::Tail) => end - offset - count..end - offset,
        };
        slot.budget().fit::<[Reply; 3]>(ranks.len())?;
        beside_replies(slot, ranks.len(), |slot| set.load_ranks(slot, ranks.clone()))?;
        Ok(ranks)
    }
}

fn count(slot: &mut Key<'_>, args: &[Bytes], by: By) -> Result<Reply, Error> {
    let bounds = Bounds::parse(by, &args[2], &args[3])?;
    let set = read(slot, &[])?;
    Ok(Reply::count(bounds.ranks(slot, &set)?.len()))
}

fn list(slot: &mut Key<'_>, query: &Query<'_>) -> Result<Reply, Error> {
    let mut set = read(slot, &[])?;
    let ranks = query.load(slot, &mut set)?;
    let items = set.range(ranks).map(|element| element.item);
    Ok(match query.from {
        End::Head => set.list(items, query.has_scores),
        End::Tail => set.list(Vec::from_iter(items).into_iter().rev(), query.has_scores),
    })
}

fn remove(slot: &mut Key<'_>, args: &[Bytes], by: By) -> Result<Reply, Error> {
    let bounds = Bounds::parse(by, &args[2], &args[3])?;
    let set = read(slot, &[])?;
    let ranks = bounds.ranks(slot, &set)?;
    set.remove_ranks(slot, std::iter::once(ranks)).map(Reply::count)
}
