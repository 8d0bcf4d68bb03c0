//! Strings and counters.

pub(crate) mod bitmaps;
mod lcs;
mod set;
pub(crate) mod stored;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use self::stored::Patch;
use crate::number::decimal::Decimal;
use crate::number::{format_integer, parse_integer};
use crate::table::{Combine, Command, Keys};
use crate::{Error, Key, Reply};

/// Redis refuses longer strings whatever its memory, with an error of its own.
pub(crate) const REDIS_MAX_BYTES: u64 = 512 << 20;

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("get", 2, get, "Returns a string.").fast(),
    Command::write("set", -3, set::set, "Stores a string, optionally with a condition or a TTL.")
        .blind_if(set::is_blind)
        .fast(),
    Command::write("setex", 4, set::setex, "Stores a string with a TTL in seconds.").blind().fast(),
    Command::write("psetex", 4, set::psetex, "Stores a string with a TTL in milliseconds.")
        .blind()
        .fast(),
    Command::write("setnx", 3, set::setnx, "Stores a string unless the key exists.").fast(),
    Command::write("getset", 3, set::getset, "Stores a string, and returns the old one.").fast(),
    Command::write("getdel", 2, getdel, "Returns a string, and deletes it.").frees_space().fast(),
    Command::write("getex", -2, set::getex, "Returns a string, and changes its expiry.").fast(),
    Command::read("mget", -2, mget, "Returns the strings of several keys.")
        .split(Keys::ALL, Combine::Elements)
        .fast()
        .differs("With placement `key`, each key is read separately: it is not a snapshot."),
    Command::write("mset", -3, set::mset, "Stores several strings.")
        .split(Keys::WITH_VALUES, Combine::Ok)
        .blind()
        .fast()
        .differs("With placement `key`, atomic for each key: an error may leave some written."),
    Command::gathered_write(
        "msetnx",
        -3,
        Keys::WITH_VALUES,
        set::msetnx,
        "Stores strings unless one of the keys exists.",
    )
    .one_key_only(),
    Command::write("append", 3, append, "Appends to a string.").blind(),
    Command::read("strlen", 2, strlen, "Returns the length of a string.").fast(),
    Command::read("getrange", 4, getrange, "Returns a part of a string.").fast(),
    Command::read("substr", 4, getrange, "Returns a part of a string, like GETRANGE.").fast(),
    Command::write("setrange", 4, setrange, "Overwrites a part of a string.").blind(),
    Command::write("incr", 2, incr, "Adds 1 to an integer.").blind(),
    Command::write("decr", 2, decr, "Subtracts 1 from an integer.").blind(),
    Command::write("incrby", 3, incrby, "Adds to an integer.").blind(),
    Command::write("decrby", 3, decrby, "Subtracts from an integer.").blind(),
    Command::write("incrbyfloat", 3, incrbyfloat, "Adds to a floating-point number.").blind(),
    Command::gathered_read(
        "lcs",
        -3,
        Keys::TWO,
        lcs::lcs,
        "Finds the longest common subsequence of two strings.",
    )
    .differs(
        "The product of the lengths is at most 16,777,216. With placement `key`, the keys are \
         read separately.",
    ),
];

fn get(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(stored::whole(slot)?.into())
}

fn getdel(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let value = stored::whole(slot)?;
    slot.delete();
    Ok(value.into())
}

fn mget(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let value = Reply::from(stored::if_string(slot)?);
    Ok(Reply::Array(vec![value; args.len() - 1]))
}

fn append(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let offset = stored::length(slot)?.unwrap_or(0);
    let length = offset + args[2].len();
    stored::patch(slot, length, &[Patch { offset, bytes: args[2].clone() }])?;
    Ok(Reply::count(length))
}

fn strlen(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(stored::length(slot)?.unwrap_or(0)))
}

fn getrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (start, end) = (parse_integer(&args[2])?, parse_integer(&args[3])?);
    let length = stored::length(slot)?.unwrap_or(0);
    let is_reversed = end < start && start < 0;
    match clamp_range(start, end, length as u64).filter(|_| !is_reversed) {
        Some((first, last)) => {
            stored::part(slot, first as usize..last as usize + 1).map(Reply::Bulk)
        }
        None => Ok(Reply::Bulk(Bytes::new())),
    }
}

/// The first and last position of a range whose negative bounds count from the end. As in Redis, a
/// bound before the start becomes 0, even if it is the upper one.
pub(crate) fn clamp_range(start: i64, end: i64, length: u64) -> Option<(u64, u64)> {
    let position = |bound| u64::try_from(bound).unwrap_or(length.saturating_add_signed(bound));
    let (first, last) = (position(start), position(end).min(length.checked_sub(1)?));
    (first <= last).then_some((first, last))
}

fn setrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let offset = u64::try_from(parse_integer(&args[2])?)
        .map_err(|_| Error::fixed("ERR offset is out of range"))?;
    let old_length = stored::length(slot)?.unwrap_or(0);
    let part = &args[3];
    if part.is_empty() {
        return Ok(Reply::count(old_length));
    }
    let end = offset + part.len() as u64;
    if end > REDIS_MAX_BYTES {
        return Err(Error::fixed("ERR string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    stored::patch(slot, end as usize, &[Patch { offset: offset as usize, bytes: part.clone() }])?;
    Ok(Reply::count(old_length.max(end as usize)))
}

fn incr(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    add(slot, 1)
}

fn decr(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    add(slot, -1)
}

fn incrby(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    add(slot, parse_integer(&args[2])?)
}

fn decrby(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let negated = parse_integer(&args[2])?.checked_neg();
    add(slot, negated.ok_or(Error::fixed("ERR decrement would overflow"))?)
}

fn add(slot: &mut Key<'_>, increment: i64) -> Result<Reply, Error> {
    let old = stored::whole(slot)?.map_or(Ok(0), |value| parse_integer(&value))?;
    let sum = old.checked_add(increment);
    let sum = sum.ok_or(Error::fixed("ERR increment or decrement would overflow"))?;
    stored::update(slot, format_integer(sum))?;
    Ok(Reply::Integer(sum))
}

fn incrbyfloat(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let old = stored::whole(slot)?;
    slot.budget().spend(old.iter().chain([&args[2]]).map(|text| Decimal::steps(text)).sum())?;
    let old = old.map_or(Some(Decimal::ZERO), |value| Decimal::parse(&value));
    let (old, increment) = old.zip(Decimal::parse(&args[2])).ok_or(Error::NOT_A_FLOAT)?;
    let sum = old.add(&increment);
    let sum = sum.ok_or(Error::fixed("ERR increment would produce NaN or Infinity"))?;
    stored::update(slot, sum.clone())?;
    Ok(Reply::Bulk(sum))
}
