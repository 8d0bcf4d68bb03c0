//! The commands of lists.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{End, at_least, is, magnitude, multi_pop, negatable};
use super::arguments::{first_existing, pop_count, positions, timeout};
use super::encoding::Item;
use super::stored::{Stored, beside_replies};
use crate::number::parse_integer;
use crate::table::{Command, Keys};
use crate::{Error, Key, KeySet, Kind, Reply};

pub(crate) const LISTS: &[Command] = &[
    Command::blocking_write("blmove", 6, Keys::TWO, blmove, "Waits for an element to move."),
    Command::blocking_write(
        "blmpop",
        -5,
        Keys::AFTER_TIMEOUT,
        blmpop,
        "Waits for elements to take.",
    )
    .frees_space(),
    Command::blocking_write("blpop", -3, Keys::BEFORE_TIMEOUT, blpop, "Waits for a head to take.")
        .frees_space(),
    Command::blocking_write("brpop", -3, Keys::BEFORE_TIMEOUT, brpop, "Waits for a tail to take.")
        .frees_space(),
    Command::blocking_write("brpoplpush", 4, Keys::TWO, brpoplpush, "Waits for a tail to move."),
    Command::read("lindex", 3, lindex, "Returns the element at an index."),
    Command::write("linsert", 5, linsert, "Inserts an element next to another."),
    Command::read("llen", 2, llen, "Counts the elements.").fast(),
    Command::gathered_write("lmove", 5, Keys::TWO, lmove, "Moves an element between lists.")
        .one_key_only(),
    Command::gathered_write("lmpop", -4, Keys::COUNTED, lmpop, "Takes elements from one end.")
        .one_key_only()
        .frees_space(),
    Command::write("lpop", -2, lpop, "Takes elements from the head.").frees_space(),
    Command::read("lpos", -3, lpos, "Returns the indexes at which an element occurs."),
    Command::write("lpush", -3, lpush, "Adds elements at the head.").blind(),
    Command::write("lpushx", -3, lpushx, "Adds elements at the head of an existing list."),
    Command::read("lrange", 4, lrange, "Returns the elements between two indexes."),
    Command::write("lrem", 4, lrem, "Removes occurrences of an element.").frees_space(),
    Command::write("lset", 4, lset, "Replaces the element at an index."),
    Command::write("ltrim", 4, ltrim, "Keeps the elements between two indexes.").frees_space(),
    Command::write("rpop", -2, rpop, "Takes elements from the tail.").frees_space(),
    Command::gathered_write("rpoplpush", 3, Keys::TWO, rpoplpush, "Moves a tail to a head.")
        .one_key_only(),
    Command::write("rpush", -3, rpush, "Adds elements at the tail.").blind(),
    Command::write("rpushx", -3, rpushx, "Adds elements at the tail of an existing list."),
];

const ENDS: [&str; 2] = ["left", "right"];

fn blmove(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let from = End::parse(&args[3], ENDS)?;
    let to = End::parse(&args[4], ENDS)?;
    timeout(&args[5])?;
    transfer(slots, args, from, to)
}

fn blmpop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    multi_pop(&args[1..], ENDS)?;
    timeout(&args[1])?;
    lmpop(slots, &args[1..])
}

fn blpop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    blocking_pop(slots, args, End::Head)
}

fn brpop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    blocking_pop(slots, args, End::Tail)
}

fn brpoplpush(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    timeout(&args[3])?;
    rpoplpush(slots, args)
}

fn lindex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut list = read(slot)?;
    if list.is_empty() {
        return Ok(Reply::Null);
    }
    let ranks = index(&args[2], &list)?;
    list.load_ranks(slot, ranks.clone())?;
    Ok(list.range(ranks).next().map_or(Reply::Null, |element| list.bulk(element.item.name)))
}

fn linsert(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let side = End::parse(&args[2], ["before", "after"])?;
    let mut list = read(slot)?;
    if list.root.is_some()
        && let [rank] = list.occurrences(slot, &args[3], End::Head, usize::MAX, 1)?[..]
    {
        list.load_ranks(slot, rank..rank + 1)?;
    }
    let Some(pivot) = list.find(&args[3]) else {
        return Ok(Reply::Integer(if list.is_empty() { 0 } else { -1 }));
    };
    let mut splice = list.splice();
    splice.insert(if side == End::Head { pivot.start } else { pivot.end }, Item::plain(&args[4]));
    splice.apply(slot).map(Reply::count)
}

fn llen(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(read(slot)?.len()))
}

fn lmove(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    transfer(slots, args, End::parse(&args[3], ENDS)?, End::parse(&args[4], ENDS)?)
}

fn lmpop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (keys, end, count) = multi_pop(args, ENDS)?;
    let key = first_existing(slots, keys);
    let reply = |taken| Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Array(taken)]);
    Ok(take(&mut slots.open(key), end, count)?.map_or(Reply::NullArray, reply))
}

fn lpop(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    pop(slot, args, End::Head, "lpop")
}

fn lpos(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    const ZERO_RANK: Error = Error::fixed(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
         negative to start from the end of the list",
    );
    let (mut rank, mut count, mut max_len) = (1, None, 0);
    for option in args[3..].chunks(2) {
        match option {
            [name, value] if is(name, "rank") => {
                rank = Some(negatable(value)?).filter(|rank| *rank != 0).ok_or(ZERO_RANK)?;
            }
            [name, value] if is(name, "count") => {
                count = Some(at_least(0, value, Error::fixed("ERR COUNT can't be negative"))?);
            }
            [name, value] if is(name, "maxlen") => {
                max_len = at_least(0, value, Error::fixed("ERR MAXLEN can't be negative"))?;
            }
            _ => return Err(Error::SYNTAX),
        }
    }
    let list = read(slot)?;
    let zero_is_all = |limit| if limit == 0 { usize::MAX } else { limit };
    let end = if rank > 0 { End::Head } else { End::Tail };
    let limit = count.map_or(1, zero_is_all).saturating_add(magnitude(rank) - 1);
    let found = list.occurrences(slot, &args[2], end, zero_is_all(max_len), limit)?;
    slot.budget().fit::<(usize, Reply)>(found.len())?;
    let mut found = found.into_iter().skip(magnitude(rank) - 1).map(Reply::count);
    Ok(match count {
        Some(_) => Reply::Array(found.collect()),
        None => found.next().unwrap_or(Reply::Null),
    })
}

fn lpush(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    push(slot, &args[2..], End::Head)
}

fn lpushx(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if slot.entry().is_some() { lpush(slot, args) } else { Ok(Reply::Integer(0)) }
}

fn lrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (first, last) = (parse_integer(&args[2])?, parse_integer(&args[3])?);
    let mut list = read(slot)?;
    let range = positions(first, last, list.len());
    beside_replies(slot, range.len(), |slot| list.load_ranks(slot, range.clone()))?;
    Ok(list.list(list.range(range).map(|element| element.item), false))
}

fn lrem(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let count = parse_integer(&args[2])?;
    let list = read(slot)?;
    let from = if count < 0 { End::Tail } else { End::Head };
    let limit = if count == 0 { usize::MAX } else { magnitude(count) };
    let mut found = list.occurrences(slot, &args[3], from, usize::MAX, limit)?;
    found.sort_unstable();
    list.remove_ranks(slot, found.iter().map(|&rank| rank..rank + 1)).map(Reply::count)
}

fn lset(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut list = read(slot)?;
    if list.is_empty() {
        return Err(Error::NO_SUCH_KEY);
    }
    let ranks = index(&args[2], &list)?;
    list.load_ranks(slot, ranks.clone())?;
    let old = list.range(ranks).next();
    let mut splice = list.splice();
    splice.replace(&old.ok_or(Error::fixed("ERR index out of range"))?, Item::plain(&args[3]));
    splice.apply(slot).map(|_| Reply::OK)
}

fn ltrim(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (first, last) = (parse_integer(&args[2])?, parse_integer(&args[3])?);
    let list = read(slot)?;
    let kept = positions(first, last, list.len());
    let removed = [0..kept.start, kept.end..list.len()];
    if list.remove_ranks(slot, removed.into_iter())? == 0
        && let Some(entry) = slot.entry().cloned()
    {
        // `WATCH` must notice it anyway.
        slot.set(entry)?;
    }
    Ok(Reply::OK)
}

fn rpop(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    pop(slot, args, End::Tail, "rpop")
}

fn rpoplpush(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    transfer(slots, args, End::Tail, End::Head)
}

fn rpush(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    push(slot, &args[2..], End::Tail)
}

fn rpushx(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if slot.entry().is_some() { rpush(slot, args) } else { Ok(Reply::Integer(0)) }
}

fn read(slot: &mut Key<'_>) -> Result<Stored, Error> {
    Stored::read(slot, Kind::List)
}

/// The rank for an index, or an empty range.
fn index(argument: &[u8], list: &Stored) -> Result<Range<usize>, Error> {
    let index = parse_integer(argument)?;
    Ok(positions(index, index, list.len()))
}

pub(super) fn push(slot: &mut Key<'_>, elements: &[Bytes], end: End) -> Result<Reply, Error> {
    let list = Stored::at_end(slot, Kind::List, end, 0)?;
    let (mut splice, items) = (list.splice(), elements.iter().map(|it| Item::plain(it)));
    match end {
        End::Head => items.rev().for_each(|item| splice.insert(list.span().start, item)),
        End::Tail => items.for_each(|item| splice.insert(list.span().end, item)),
    }
    splice.apply(slot).map(Reply::count)
}

fn pop(slot: &mut Key<'_>, args: &[Bytes], end: End, command: &str) -> Result<Reply, Error> {
    if args.len() > 3 {
        return Err(Error::arity(command));
    }
    Ok(match pop_count(args.get(2))? {
        Some(count) => take(slot, end, count)?.map_or(Reply::NullArray, Reply::Array),
        None => take(slot, end, 1)?.and_then(|mut taken| taken.pop()).unwrap_or(Reply::Null),
    })
}

fn blocking_pop(slots: &mut KeySet<'_>, args: &[Bytes], end: End) -> Result<Reply, Error> {
    timeout(&args[args.len() - 1])?;
    let key = first_existing(slots, &args[1..args.len() - 1]);
    let slot = &mut slots.open(key);
    let list = Stored::at_end(slot, Kind::List, end, 1)?;
    let Some(item) = list.take(slot, end, 1)?.pop() else { return Ok(Reply::NullArray) };
    Ok(Reply::Array(vec![Reply::Bulk(key.clone()), list.bulk(item.name)]))
}

/// Removes up to `count` elements, and returns them outermost first; `None` without a list.
fn take(slot: &mut Key<'_>, end: End, count: usize) -> Result<Option<Vec<Reply>>, Error> {
    let list = Stored::at_end(slot, Kind::List, end, count)?;
    let taken = list.take(slot, end, count)?;
    Ok((!list.is_empty()).then(|| taken.iter().map(|item| list.bulk(item.name)).collect()))
}

/// Moves an element from an end of the first key to an end of the second.
fn transfer(slots: &mut KeySet<'_>, args: &[Bytes], from: End, to: End) -> Result<Reply, Error> {
    let source = &mut slots.open(&args[1]);
    let list = Stored::at_end(source, Kind::List, from, 1)?;
    if args[1] == args[2] && list.loaded_len() == list.len() {
        return rotate(source, &list, from, to);
    }
    let Some(item) = list.take(source, from, 1)?.pop() else { return Ok(Reply::Null) };
    push(&mut slots.open(&args[2]), &[list.share(item.name)], to)?;
    Ok(list.bulk(item.name))
}

/// Moves an element within a list that is loaded whole, so that the key never disappears.
fn rotate(slot: &mut Key<'_>, list: &Stored, from: End, to: End) -> Result<Reply, Error> {
    let Some(moved) = list.range(from.positions(1, list.len())).next() else {
        return Ok(Reply::Null);
    };
    let mut splice = list.splice();
    splice.insert(if to == End::Head { list.span().start } else { list.span().end }, moved.item);
    splice.remove(&moved);
    splice.apply(slot)?;
    Ok(list.bulk(moved.item.name))
}
