//! The commands of sets.

use bytes::Bytes;

use super::algebra::{self, Operation};
use super::arguments::{NEGATIVE_LIMIT, NO_KEYS, at_least, is, pop_count};
use super::convert::distinct;
use super::encoding::Item;
use super::splice::{add_to_trees, remove_names, store};
use super::stored::Stored;
use super::{sample, scan};
use crate::table::{Command, Keys};
use crate::{Error, Key, KeySet, Kind, Reply};

pub(crate) const SETS: &[Command] = &[
    Command::write("sadd", -3, sadd, "Adds members.").blind(),
    Command::read("scard", 2, scard, "Counts the members.").fast(),
    Command::gathered_read("sdiff", -2, Keys::ALL, sdiff, "Subtracts sets from the first."),
    Command::gathered_write("sdiffstore", -3, Keys::ALL, sdiffstore, "Stores a difference."),
    Command::gathered_read("sinter", -2, Keys::ALL, sinter, "Intersects sets."),
    Command::gathered_read("sintercard", -3, Keys::COUNTED, sintercard, "Counts common members."),
    Command::gathered_write("sinterstore", -3, Keys::ALL, sinterstore, "Stores an intersection."),
    Command::read("sismember", 3, sismember, "Tells whether a string is a member."),
    Command::read("smembers", 2, smembers, "Returns all members."),
    Command::read("smismember", -3, smismember, "Tells which strings are members."),
    Command::gathered_write("smove", 4, Keys::TWO, smove, "Moves a member between sets.")
        .one_key_only(),
    Command::write("spop", -2, spop, "Takes random members.").frees_space(),
    Command::read("srandmember", -2, srandmember, "Returns random members.")
        .differs(sample::DIFFERENCE),
    Command::write("srem", -3, srem, "Removes members.").frees_space(),
    Command::read("sscan", -3, sscan, "Returns the members that match a pattern.")
        .differs(scan::DIFFERENCE),
    Command::gathered_read("sunion", -2, Keys::ALL, sunion, "Returns the union of sets."),
    Command::gathered_write("sunionstore", -3, Keys::ALL, sunionstore, "Stores a union."),
];

fn sadd(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    add(slot, &args[2..])
}

pub(super) fn add(slot: &mut Key<'_>, members: &[Bytes]) -> Result<Reply, Error> {
    let set = Stored::read(slot, Kind::Set)?;
    let items = members.iter().map(|name| Item::plain(name));
    if let Some(root) = set.root {
        return add_to_trees(slot, *root, items.collect()).map(Reply::count);
    }
    let mut splice = set.splice();
    let added = splice.insert_in_order(distinct(items));
    splice.apply(slot)?;
    Ok(Reply::count(added))
}

fn scard(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(read(slot, &[])?.len()))
}

fn sdiff(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    combine(slots, args, Operation::Difference)
}

fn sdiffstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    combine_and_store(slots, args, Operation::Difference)
}

fn sinter(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    combine(slots, args, Operation::Intersection)
}

fn sintercard(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (keys, options) = args[2..]
        .split_at_checked(at_least(1, &args[1], NO_KEYS)?)
        .ok_or(Error::fixed("ERR Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    for option in options.chunks(2) {
        match option {
            [name, value] if is(name, "limit") => limit = at_least(0, value, NEGATIVE_LIMIT)?,
            _ => return Err(Error::SYNTAX),
        }
    }
    let inputs = algebra::open(slots, keys, Kind::Set)?;
    algebra::count_common(slots, keys, inputs, limit)
}

fn sinterstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    combine_and_store(slots, args, Operation::Intersection)
}

fn sismember(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Integer(read(slot, &args[2..])?.find(&args[2]).is_some().into()))
}

fn smembers(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let set = Stored::whole_for_reply(slot, Kind::Set, 1)?;
    Ok(Reply::Set(set.items().map(|item| set.bulk(item.name)).collect()))
}

fn smismember(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let set = read(slot, &args[2..])?;
    let names = args[2..].iter().map(AsRef::as_ref);
    let found = set.find_all(names.clone());
    Ok(Reply::Array(names.map(|name| Reply::Integer(found.contains_key(name).into())).collect()))
}

fn smove(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let source = read(&mut slots.open(&args[1]), &args[3..])?;
    if !source.is_empty() {
        read(&mut slots.open(&args[2]), &[])?;
    }
    let member = source.find(&args[3]);
    if member.is_some() && args[1] != args[2] {
        source.remove(&mut slots.open(&args[1]), member)?;
        sadd(&mut slots.open(&args[2]), &args[1..])?;
    }
    Ok(Reply::Integer(member.is_some().into()))
}

fn spop(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if args.len() > 3 {
        return Err(Error::SYNTAX);
    }
    let count = pop_count(args.get(2))?;
    let set = sample::read_distinct(slot, Kind::Set, count.unwrap_or(1))?;
    let chosen = sample::distinct(slot, &set, count.unwrap_or(1));
    set.remove(slot, chosen.iter().copied())?;
    let mut members = chosen.iter().map(|element| set.bulk(element.item.name));
    Ok(match count {
        Some(_) => Reply::Set(members.collect()),
        None => members.next().unwrap_or(Reply::Null),
    })
}

fn srandmember(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    sample::random(slot, args, Kind::Set)
}

fn srem(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    remove_names(slot, Kind::Set, &args[2..])
}

fn sscan(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    scan::scan(slot, args, Kind::Set)
}

fn sunion(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    combine(slots, args, Operation::Union)
}

fn sunionstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    combine_and_store(slots, args, Operation::Union)
}

fn read(slot: &mut Key<'_>, names: &[Bytes]) -> Result<Stored, Error> {
    Stored::named(slot, Kind::Set, names)
}

fn combine(slots: &mut KeySet<'_>, args: &[Bytes], operation: Operation) -> Result<Reply, Error> {
    let inputs = algebra::read(slots, &args[1..], Kind::Set, operation)?;
    let members = algebra::combine(&inputs, operation, |score, _| score);
    Ok(Reply::Set(members.iter().map(|it| inputs[it.input].set.bulk(it.name)).collect()))
}

fn combine_and_store(
    slots: &mut KeySet<'_>,
    args: &[Bytes],
    operation: Operation,
) -> Result<Reply, Error> {
    let inputs = algebra::read(slots, &args[2..], Kind::Set, operation)?;
    let members = algebra::combine(&inputs, operation, |score, _| score);
    let items: Vec<_> = members.iter().map(|member| Item::plain(member.name)).collect();
    store(&mut slots.open(&args[1]), Kind::Set, &items)
}
