//! The commands of hashes.

use bytes::Bytes;

use super::convert::distinct;
use super::encoding::{Element, Item};
use super::splice::{add_to_trees, remove_names};
use super::stored::Stored;
use super::{fields, sample, scan};
use crate::number::decimal::Decimal;
use crate::number::{format_integer, parse_integer};
use crate::table::Command;
use crate::{Error, Key, Kind, Reply};

pub(crate) const HASHES: &[Command] = &[
    Command::write("hdel", -3, hdel, "Removes fields.").frees_space(),
    Command::read("hexists", 3, hexists, "Tells whether a field exists."),
    Command::read("hget", 3, hget, "Returns the value of a field."),
    Command::read("hgetall", 2, hgetall, "Returns all fields with their values."),
    Command::write("hincrby", 4, hincrby, "Adds an integer to a field.").blind(),
    Command::write("hincrbyfloat", 4, hincrbyfloat, "Adds a decimal number to a field.").blind(),
    Command::read("hkeys", 2, hkeys, "Returns all fields."),
    Command::read("hlen", 2, hlen, "Counts the fields.").fast(),
    Command::read("hmget", -3, hmget, "Returns the values of several fields.")
        .differs("A reply of more than 16 MiB is an error."),
    Command::write("hmset", -4, hmset, "Sets fields, and replies OK.").blind(),
    Command::read("hrandfield", -2, hrandfield, "Returns random fields.")
        .differs(sample::DIFFERENCE),
    Command::read("hscan", -3, hscan, "Returns the fields that match a pattern.")
        .differs(scan::DIFFERENCE),
    Command::write("hset", -4, hset, "Sets fields, and counts the new ones.").blind(),
    Command::write("hsetnx", 4, hsetnx, "Sets a field unless it exists."),
    Command::read("hstrlen", 3, hstrlen, "Returns the length of a field's value."),
    Command::read("hvals", 2, hvals, "Returns all values."),
];

fn hdel(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    remove_names(slot, Kind::Hash, &args[2..])
}

fn hexists(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Integer(value_bytes(slot, &args[2])?.is_some().into()))
}

fn hget(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let hash = read(slot, &args[2..3])?;
    Ok(hash.find(&args[2]).map_or(Reply::Null, |field| hash.bulk(field.item.value)))
}

fn hgetall(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let hash = Stored::whole_for_reply(slot, Kind::Hash, 2)?;
    Ok(Reply::Map(hash.items().map(|item| hash.pair(item)).collect()))
}

fn hincrby(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let increment = parse_integer(&args[3])?;
    let hash = read(slot, &args[2..3])?;
    let field = hash.find(&args[2]);
    let current = field.map_or(Ok(0), |field| parse_integer(field.item.value));
    let sum = current
        .map_err(|_| Error::fixed("ERR hash value is not an integer"))?
        .checked_add(increment)
        .ok_or(Error::fixed("ERR increment or decrement would overflow"))?;
    set_field(slot, &hash, field, Item::field(&args[2], &format_integer(sum)))?;
    Ok(Reply::Integer(sum))
}

fn hincrbyfloat(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    slot.budget().spend(Decimal::steps(&args[3]))?;
    let increment = Decimal::parse(&args[3]).ok_or(Error::NOT_A_FLOAT)?;
    if !increment.is_finite() {
        return Err(Error::fixed("ERR value is NaN or Infinity"));
    }
    let hash = read(slot, &args[2..3])?;
    let field = hash.find(&args[2]);
    slot.budget().spend(field.map_or(0, |field| Decimal::steps(field.item.value)))?;
    let current = field.map_or(Some(Decimal::ZERO), |field| Decimal::parse(field.item.value));
    let sum = current
        .ok_or(Error::fixed("ERR hash value is not a float"))?
        .add(&increment)
        .ok_or(Error::fixed("ERR increment would produce NaN or Infinity"))?;
    set_field(slot, &hash, field, Item::field(&args[2], &sum))?;
    Ok(Reply::Bulk(sum))
}

fn hkeys(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let hash = Stored::read(slot, Kind::Hash)?;
    slot.budget().fit::<Reply>(hash.len())?;
    Ok(match &hash.root {
        Some(root) => {
            Reply::Array(fields::names(root, slot)?.into_iter().map(Reply::Bulk).collect())
        }
        None => hash.list(hash.items(), false),
    })
}

fn hlen(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(read(slot, &[])?.len()))
}

fn hmget(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let hash = read(slot, &args[2..])?;
    let names = args[2..].iter().map(AsRef::as_ref);
    let found = hash.find_all(names.clone());
    let values = names.map(|name| found.get(name).map(|field| field.item.value));
    sample::check_reply_size(values.clone().flatten().map(<[u8]>::len))?;
    Ok(Reply::Array(values.map(|value| value.map_or(Reply::Null, |it| hash.bulk(it))).collect()))
}

fn hmset(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    set_fields(slot, &args[2..], "hmset").map(|_| Reply::OK)
}

fn hrandfield(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    sample::random(slot, args, Kind::Hash)
}

fn hscan(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    scan::scan(slot, args, Kind::Hash)
}

fn hset(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    set_fields(slot, &args[2..], "hset").map(Reply::count)
}

fn hsetnx(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let is_new = value_bytes(slot, &args[2])?.is_none();
    if is_new {
        set_fields(slot, &args[2..], "hsetnx")?;
    }
    Ok(Reply::Integer(is_new.into()))
}

fn hstrlen(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(value_bytes(slot, &args[2])?.unwrap_or(0)))
}

fn hvals(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let hash = Stored::whole_for_reply(slot, Kind::Hash, 1)?;
    Ok(Reply::Array(hash.items().map(|item| hash.bulk(item.value)).collect()))
}

fn read(slot: &mut Key<'_>, names: &[Bytes]) -> Result<Stored, Error> {
    Stored::named(slot, Kind::Hash, names)
}

/// The size of a field's value, if the field exists.
fn value_bytes(slot: &mut Key<'_>, name: &[u8]) -> Result<Option<usize>, Error> {
    let hash = Stored::read(slot, Kind::Hash)?;
    match &hash.root {
        Some(root) => fields::value_bytes(root, slot, name),
        None => Ok(hash.find(name).map(|field| field.item.value.len())),
    }
}

fn set_field(
    slot: &mut Key<'_>,
    hash: &Stored,
    old: Option<Element<'_>>,
    new: Item<'_>,
) -> Result<(), Error> {
    let mut splice = hash.splice();
    match old {
        Some(old) => splice.replace(&old, new),
        None => splice.insert(hash.span().end, new),
    }
    splice.apply(slot).map(drop)
}

/// Sets alternating fields and values, and returns the number of new fields.
fn set_fields(slot: &mut Key<'_>, pairs: &[Bytes], command: &str) -> Result<usize, Error> {
    let (pairs, []) = pairs.as_chunks() else { return Err(Error::arity(command)) };
    set_items(slot, pairs.iter().map(|[name, value]| Item::field(name, value)))
}

pub(super) fn set_items<'a>(
    slot: &mut Key<'_>,
    items: impl Iterator<Item = Item<'a>>,
) -> Result<usize, Error> {
    let items = distinct(items);
    let hash = Stored::read(slot, Kind::Hash)?;
    if let Some(root) = hash.root {
        return add_to_trees(slot, *root, items);
    }
    let found = hash.find_all(items.iter().map(|item| item.name));
    let mut splice = hash.splice();
    for item in items {
        match found.get(item.name) {
            Some(old) => splice.replace(old, item),
            None => splice.insert(hash.span().end, item),
        }
    }
    Ok(splice.apply(slot)? - hash.len())
}
