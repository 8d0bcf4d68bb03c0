//! The commands of lists.

use bytes::Bytes;

use super::arguments::{End, at_least, is, magnitude, multi_pop, negatable};
use super::arguments::{first_existing, pop_count, position, positions, timeout};
use super::encoding::Item;
use super::stored::Stored;
use crate::number::parse_integer;
use crate::table::{Command, Keys};
use crate::{Error, Kind, Reply, Slot, Slots};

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

fn blmove(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    let from = End::parse(&args[3], ENDS)?;
    let to = End::parse(&args[4], ENDS)?;
    timeout(&args[5])?;
    transfer(slots, args, from, to)
}

fn blmpop(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    multi_pop(&args[1..], ENDS)?;
    timeout(&args[1])?;
    lmpop(slots, &args[1..])
}

fn blpop(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    blocking_pop(slots, args, End::Head)
}

fn brpop(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    blocking_pop(slots, args, End::Tail)
}

fn brpoplpush(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    timeout(&args[3])?;
    rpoplpush(slots, args)
}

fn lindex(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    let list = read(slot)?;
    if list.is_empty() {
        return Ok(Reply::Null);
    }
    let item = position(parse_integer(&args[2])?, list.len()).and_then(|at| list.items().nth(at));
    Ok(item.map_or(Reply::Null, |item| list.bulk(item.name)))
}

fn linsert(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    let side = End::parse(&args[2], ["before", "after"])?;
    let list = read(slot)?;
    let Some(pivot) = list.find(&args[3]) else {
        return Ok(Reply::Integer(if list.is_empty() { 0 } else { -1 }));
    };
    let mut splice = list.splice();
    splice.insert(if side == End::Head { pivot.start } else { pivot.end }, Item::plain(&args[4]));
    splice.apply(slot).map(Reply::count)
}

fn llen(slot: &mut Slot, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(read(slot)?.len()))
}

fn lmove(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    transfer(slots, args, End::parse(&args[3], ENDS)?, End::parse(&args[4], ENDS)?)
}

fn lmpop(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    let (keys, end, count) = multi_pop(args, ENDS)?;
    let key = first_existing(slots, keys);
    let reply = |taken| Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Array(taken)]);
    Ok(take(slots.get(key), end, count)?.map_or(Reply::NullArray, reply))
}

fn lpop(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    pop(slot, args, End::Head, "lpop")
}

fn lpos(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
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
    let searched = end.positions(zero_is_all(max_len), list.len());
    let indexed = list.range(searched.clone()).zip(searched);
    let mut found = Vec::new();
    for (_, index) in indexed.filter(|(element, _)| element.item.name == args[2]) {
        slot.budget().fit::<(usize, Reply)>(found.len())?;
        found.push(index);
    }
    if end == End::Tail {
        found.reverse();
    }
    let mut found = found.into_iter().skip(magnitude(rank) - 1).map(Reply::count);
    Ok(match count {
        Some(count) => Reply::Array(found.take(zero_is_all(count)).collect()),
        None => found.next().unwrap_or(Reply::Null),
    })
}

fn lpush(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    push(slot, &args[2..], End::Head)
}

fn lpushx(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    if slot.entry().is_some() { lpush(slot, args) } else { Ok(Reply::Integer(0)) }
}

fn lrange(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    let (first, last) = (parse_integer(&args[2])?, parse_integer(&args[3])?);
    let list = read(slot)?;
    let range = positions(first, last, list.len());
    slot.budget().fit::<Reply>(range.len())?;
    Ok(list.list(list.range(range).map(|element| element.item), false))
}

fn lrem(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    let count = parse_integer(&args[2])?;
    let list = read(slot)?;
    let equal = list.elements().filter(|element| element.item.name == args[3]);
    let kept = if count < 0 { equal.clone().count().saturating_sub(magnitude(count)) } else { 0 };
    let limit = if count > 0 { magnitude(count) } else { usize::MAX };
    list.remove(slot, equal.skip(kept).take(limit)).map(Reply::count)
}

fn lset(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    let list = read(slot)?;
    if list.is_empty() {
        return Err(Error::NO_SUCH_KEY);
    }
    let old = position(parse_integer(&args[2])?, list.len()).and_then(|at| list.elements().nth(at));
    let mut splice = list.splice();
    splice.replace(&old.ok_or(Error::fixed("ERR index out of range"))?, Item::plain(&args[3]));
    splice.apply(slot).map(|_| Reply::OK)
}

fn ltrim(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    let (first, last) = (parse_integer(&args[2])?, parse_integer(&args[3])?);
    let list = read(slot)?;
    let kept = positions(first, last, list.len());
    if kept.len() == list.len() {
        list.touch(slot)?;
    } else {
        list.remove(slot, list.range(0..kept.start).chain(list.range(kept.end..list.len())))?;
    }
    Ok(Reply::OK)
}

fn rpop(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    pop(slot, args, End::Tail, "rpop")
}

fn rpoplpush(slots: &mut Slots, args: &[Bytes]) -> Result<Reply, Error> {
    transfer(slots, args, End::Tail, End::Head)
}

fn rpush(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    push(slot, &args[2..], End::Tail)
}

fn rpushx(slot: &mut Slot, args: &[Bytes]) -> Result<Reply, Error> {
    if slot.entry().is_some() { rpush(slot, args) } else { Ok(Reply::Integer(0)) }
}

fn read(slot: &Slot) -> Result<Stored, Error> {
    Stored::read(slot, Kind::List)
}

fn push(slot: &mut Slot, elements: &[Bytes], end: End) -> Result<Reply, Error> {
    let list = read(slot)?;
    let (mut splice, items) = (list.splice(), elements.iter().map(|it| Item::plain(it)));
    match end {
        End::Head => items.rev().for_each(|item| splice.insert(list.span().start, item)),
        End::Tail => items.for_each(|item| splice.insert(list.span().end, item)),
    }
    splice.apply(slot).map(Reply::count)
}

fn pop(slot: &mut Slot, args: &[Bytes], end: End, command: &str) -> Result<Reply, Error> {
    if args.len() > 3 {
        return Err(Error::arity(command));
    }
    Ok(match pop_count(args.get(2))? {
        Some(count) => take(slot, end, count)?.map_or(Reply::NullArray, Reply::Array),
        None => take(slot, end, 1)?.and_then(|mut taken| taken.pop()).unwrap_or(Reply::Null),
    })
}

fn blocking_pop(slots: &mut Slots, args: &[Bytes], end: End) -> Result<Reply, Error> {
    timeout(&args[args.len() - 1])?;
    let key = first_existing(slots, &args[1..args.len() - 1]);
    let slot = slots.get(key);
    let list = read(slot)?;
    let Some(item) = list.take(slot, end, 1)?.pop() else { return Ok(Reply::NullArray) };
    Ok(Reply::Array(vec![Reply::Bulk(key.clone()), list.bulk(item.name)]))
}

/// Removes up to `count` elements, and returns them outermost first; `None` without a list.
fn take(slot: &mut Slot, end: End, count: usize) -> Result<Option<Vec<Reply>>, Error> {
    let list = read(slot)?;
    let taken = list.take(slot, end, count)?;
    Ok((!list.is_empty()).then(|| taken.iter().map(|item| list.bulk(item.name)).collect()))
}

/// Moves an element from an end of the first key to an end of the second.
fn transfer(slots: &mut Slots, args: &[Bytes], from: End, to: End) -> Result<Reply, Error> {
    let source = slots.get(&args[1]);
    if args[1] == args[2] {
        return rotate(source, from, to);
    }
    let list = read(source)?;
    let Some(item) = list.take(source, from, 1)?.pop() else { return Ok(Reply::Null) };
    push(slots.get(&args[2]), &[list.share(item.name)], to)?;
    Ok(list.bulk(item.name))
}

/// Moves an element from one end of a list to an end of the same list.
fn rotate(slot: &mut Slot, from: End, to: End) -> Result<Reply, Error> {
    let list = read(slot)?;
    let Some(moved) = list.range(from.positions(1, list.len())).next() else {
        return Ok(Reply::Null);
    };
    let mut splice = list.splice();
    splice.insert(if to == End::Head { list.span().start } else { list.span().end }, moved.item);
    splice.remove(&moved);
    splice.apply(slot)?;
    Ok(list.bulk(moved.item.name))
}
