//! The commands of sorted sets: their table, and those that deal with single members.

mod add;
mod bounds;
mod combine;
mod geo;
mod range;

use bytes::Bytes;

pub(super) use self::add::set_scores;
use self::add::{zadd, zincrby};
use self::combine::{zdiff, zdiffstore, zinter, zintercard, zinterstore, zunion, zunionstore};
pub(crate) use self::geo::{GEO, geo_destination};
use self::range::{zcount, zlexcount, zrange, zrangebylex, zrangebyscore, zrangestore};
use self::range::{zremrangebylex, zremrangebyrank, zremrangebyscore};
use self::range::{zrevrange, zrevrangebylex, zrevrangebyscore};
use super::arguments::{End, first_existing, is, multi_pop, pop_count, timeout};
use super::stored::Stored;
use super::{sample, scan};
use crate::table::{Command, Keys};
use crate::{Error, Key, KeySet, Kind, Reply};

const ENDS: [&str; 2] = ["min", "max"];
const STORE: Keys = Keys::DESTINATION_AND_COUNTED;

pub(crate) const SORTED_SETS: &[Command] = &[
    Command::blocking_write(
        "bzmpop",
        -5,
        Keys::AFTER_TIMEOUT,
        bzmpop,
        "Waits for members to take.",
    )
    .frees_space(),
    Command::blocking_write(
        "bzpopmax",
        -3,
        Keys::BEFORE_TIMEOUT,
        bzpopmax,
        "Waits to take the highest member.",
    )
    .frees_space(),
    Command::blocking_write(
        "bzpopmin",
        -3,
        Keys::BEFORE_TIMEOUT,
        bzpopmin,
        "Waits to take the lowest member.",
    )
    .frees_space(),
    Command::write("zadd", -4, zadd, "Adds members or changes their scores.")
        .blind_if(add::is_unconditional),
    Command::read("zcard", 2, zcard, "Counts the members.").fast(),
    Command::read("zcount", 4, zcount, "Counts the members between two scores."),
    Command::gathered_read("zdiff", -3, Keys::COUNTED, zdiff, "Subtracts sets from the first."),
    Command::gathered_write("zdiffstore", -4, STORE, zdiffstore, "Stores a difference."),
    Command::write("zincrby", 4, zincrby, "Adds to the score of a member.").blind(),
    Command::gathered_read("zinter", -3, Keys::COUNTED, zinter, "Intersects sets."),
    Command::gathered_read("zintercard", -3, Keys::COUNTED, zintercard, "Counts common members."),
    Command::gathered_write("zinterstore", -4, STORE, zinterstore, "Stores an intersection."),
    Command::read("zlexcount", 4, zlexcount, "Counts the members between two strings."),
    Command::gathered_write("zmpop", -4, Keys::COUNTED, zmpop, "Takes members from one end.")
        .one_key_only()
        .frees_space(),
    Command::read("zmscore", -3, zmscore, "Returns the scores of several members."),
    Command::write("zpopmax", -2, zpopmax, "Takes the highest members.").frees_space(),
    Command::write("zpopmin", -2, zpopmin, "Takes the lowest members.").frees_space(),
    Command::read("zrandmember", -2, zrandmember, "Returns random members.")
        .differs(sample::DIFFERENCE),
    Command::read("zrange", -4, zrange, "Returns a range by rank, score or string."),
    Command::read("zrangebylex", -4, zrangebylex, "Returns the members between two strings."),
    Command::read("zrangebyscore", -4, zrangebyscore, "Returns the members between two scores."),
    Command::gathered_write("zrangestore", -5, Keys::TWO, zrangestore, "Stores a range."),
    Command::read("zrank", -3, zrank, "Returns a member's rank from the lowest."),
    Command::write("zrem", -3, zrem, "Removes members.").frees_space(),
    Command::write("zremrangebylex", 4, zremrangebylex, "Removes a range by string.").frees_space(),
    Command::write("zremrangebyrank", 4, zremrangebyrank, "Removes a range by rank.").frees_space(),
    Command::write("zremrangebyscore", 4, zremrangebyscore, "Removes a range by score.")
        .frees_space(),
    Command::read("zrevrange", -4, zrevrange, "Returns a range by rank, highest first."),
    Command::read("zrevrangebylex", -4, zrevrangebylex, "Returns a range by string, last first."),
    Command::read("zrevrangebyscore", -4, zrevrangebyscore, "Returns a score range, top first."),
    Command::read("zrevrank", -3, zrevrank, "Returns a member's rank from the highest."),
    Command::read("zscan", -3, zscan, "Returns the members that match a pattern.")
        .differs(scan::DIFFERENCE),
    Command::read("zscore", 3, zscore, "Returns the score of a member."),
    Command::gathered_read("zunion", -3, Keys::COUNTED, zunion, "Returns the union of sets."),
    Command::gathered_write("zunionstore", -4, STORE, zunionstore, "Stores a union."),
];

fn bzmpop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    multi_pop(&args[1..], ENDS)?;
    timeout(&args[1])?;
    zmpop(slots, &args[1..])
}

fn bzpopmax(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    blocking_pop(slots, args, End::Tail)
}

fn bzpopmin(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    blocking_pop(slots, args, End::Head)
}

fn zcard(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(read(slot, &[])?.len()))
}

fn zmpop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (keys, end, count) = multi_pop(args, ENDS)?;
    let key = first_existing(slots, keys);
    let slot = &mut slots.open(key);
    let set = Stored::at_end(slot, Kind::SortedSet, end, count)?;
    if set.is_empty() {
        return Ok(Reply::NullArray);
    }
    let pairs = set.take(slot, end, count)?.into_iter().map(|item| set.pair(item));
    let pairs = pairs.map(|(member, score)| Reply::Array(vec![member, score]));
    Ok(Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Array(pairs.collect())]))
}

fn zmscore(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let set = read(slot, &args[2..])?;
    let names = args[2..].iter().map(AsRef::as_ref);
    let found = set.find_all(names.clone());
    let score = |name| found.get(name).map_or(Reply::Null, |it| Reply::Double(it.item.score));
    Ok(Reply::Array(names.map(score).collect()))
}

fn zpopmax(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    pop(slot, args, End::Tail)
}

fn zpopmin(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    pop(slot, args, End::Head)
}

fn zrandmember(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    sample::random(slot, args, Kind::SortedSet)
}

fn zrank(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    rank(slot, args, End::Head)
}

fn zrem(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    read(slot, &args[2..])?.remove_all(slot, &args[2..])
}

fn zrevrank(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    rank(slot, args, End::Tail)
}

fn zscan(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    scan::scan(slot, args, Kind::SortedSet)
}

fn zscore(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    Ok(read(slot, &args[2..])?
        .find(&args[2])
        .map_or(Reply::Null, |member| Reply::Double(member.item.score)))
}

fn read(slot: &mut Key<'_>, names: &[Bytes]) -> Result<Stored, Error> {
    Stored::named(slot, Kind::SortedSet, names)
}

fn rank(slot: &mut Key<'_>, args: &[Bytes], from: End) -> Result<Reply, Error> {
    let has_score = match &args[3..] {
        [] => false,
        [option] if is(option, "withscore") => true,
        [_] => return Err(Error::SYNTAX),
        _ => return Err(Error::arity(&String::from_utf8_lossy(&args[0]).to_lowercase())),
    };
    let set = read(slot, &args[2..3])?;
    let Some(lower) = set.rank(slot, &args[2])? else {
        return Ok(if has_score { Reply::NullArray } else { Reply::Null });
    };
    let rank = Reply::count(match from {
        End::Head => lower,
        End::Tail => set.len() - 1 - lower,
    });
    if has_score && let Some(member) = set.find(&args[2]) {
        return Ok(Reply::Array(vec![rank, Reply::Double(member.item.score)]));
    }
    Ok(rank)
}

fn pop(slot: &mut Key<'_>, args: &[Bytes], end: End) -> Result<Reply, Error> {
    if args.len() > 3 {
        return Err(Error::SYNTAX);
    }
    let count = pop_count(args.get(2))?;
    let set = Stored::at_end(slot, Kind::SortedSet, end, count.unwrap_or(1))?;
    let pairs = set.take(slot, end, count.unwrap_or(1))?.into_iter().map(|item| set.pair(item));
    Ok(match count {
        Some(_) => Reply::Pairs(pairs.collect()),
        None => Reply::Array(pairs.flat_map(<[Reply; 2]>::from).collect()),
    })
}

fn blocking_pop(slots: &mut KeySet<'_>, args: &[Bytes], end: End) -> Result<Reply, Error> {
    timeout(&args[args.len() - 1])?;
    let key = first_existing(slots, &args[1..args.len() - 1]);
    let slot = &mut slots.open(key);
    let set = Stored::at_end(slot, Kind::SortedSet, end, 1)?;
    let Some(item) = set.take(slot, end, 1)?.pop() else { return Ok(Reply::NullArray) };
    Ok(Reply::Array(vec![Reply::Bulk(key.clone()), set.bulk(item.name), Reply::Double(item.score)]))
}
