//! The geo commands: their table, and those that deal with single members.
//!
//! A geo index is no type of its own. It is a sorted set whose scores are geohashes.

mod area;
mod cell;
mod point;
mod query;
mod search;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use self::point::{Point, Unit, distance_reply};
use self::search::{georadius, georadius_ro, georadiusbymember, georadiusbymember_ro};
use self::search::{geosearch, geosearchstore};
use super::add::{Options, add_items};
use super::read;
use crate::collections::arguments::is;
use crate::collections::encoding::Item;
use crate::table::{Command, Keys};
use crate::{Error, Key, Reply};

pub(crate) const GEO: &[Command] = &[
    Command::write("geoadd", -5, geoadd, "Adds members or changes their positions.")
        .blind_if(is_unconditional),
    Command::read("geodist", -4, geodist, "Returns the distance between two members."),
    Command::read("geohash", -2, geohash, "Returns the positions of members as geohashes."),
    Command::read("geopos", -2, geopos, "Returns the coordinates of members."),
    Command::gathered_write(
        "georadius",
        -6,
        Keys::with_geo_options_at(6),
        georadius,
        "Returns or stores the members near a point.",
    ),
    Command::read("georadius_ro", -6, georadius_ro, "Returns the members near a point."),
    Command::gathered_write(
        "georadiusbymember",
        -5,
        Keys::with_geo_options_at(5),
        georadiusbymember,
        "Returns or stores the members near a member.",
    ),
    Command::read(
        "georadiusbymember_ro",
        -5,
        georadiusbymember_ro,
        "Returns the members near a member.",
    ),
    Command::read("geosearch", -7, geosearch, "Returns the members in a circle or a box.")
        .differs("In all searches, members at equal distances may come in another order."),
    Command::gathered_write(
        "geosearchstore",
        -8,
        Keys::TWO,
        geosearchstore,
        "Stores the members in a circle or a box.",
    ),
];

/// The key after the last `STORE` or `STOREDIST` among the options of `GEORADIUS`.
pub(crate) fn geo_destination(mut options: &[Bytes]) -> Option<&Bytes> {
    let mut destination = None;
    while let Some(name) = options.split_off_first() {
        if is(name, "store") || is(name, "storedist") {
            destination = options.split_off_first();
        }
    }
    destination
}

fn geoadd(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut rest = &args[2..];
    let options = take_add_options(&mut rest);
    if rest.is_empty() || !rest.len().is_multiple_of(3) || (options.nx && options.xx) {
        return Err(Error::SYNTAX);
    }
    let mut items = Vec::new();
    for [longitude, latitude, name] in rest.as_chunks().0 {
        items.push(Item::scored(name, cell::score_of(Point::parse(longitude, latitude)?)));
    }
    add_items(slot, options, items)
}

fn geodist(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let unit = match &args[4..] {
        [] => Unit::METRE,
        [unit] => Unit::parse(unit)?,
        _ => return Err(Error::SYNTAX),
    };
    Ok(match locate(slot, &args[2..4])?[..] {
        [Some(from), Some(to)] => distance_reply(from.distance_m(to) / unit.metres),
        _ => Reply::Null,
    })
}

fn geohash(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let points = locate(slot, &args[2..])?;
    let hashes = points.into_iter().map(|point| Reply::from(point.map(cell::standard_geohash)));
    Ok(Reply::Array(hashes.collect()))
}

fn geopos(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let points = locate(slot, &args[2..])?;
    let replies = points.into_iter().map(|point| point.map_or(Reply::NullArray, Point::reply));
    Ok(Reply::Array(replies.collect()))
}

/// The position of each named member that exists.
fn locate(slot: &mut Key<'_>, names: &[Bytes]) -> Result<Vec<Option<Point>>, Error> {
    let set = read(slot, names)?;
    let found = set.find_all(names.iter().map(AsRef::as_ref));
    let mut points = Vec::with_capacity(names.len());
    for name in names {
        points.push(found.get(&name[..]).map(|member| cell::point_of(member.item.score)));
    }
    Ok(points)
}

fn is_unconditional(args: &[Bytes]) -> bool {
    let options = take_add_options(&mut &args[2..]);
    !options.nx && !options.xx
}

fn take_add_options(args: &mut &[Bytes]) -> Options {
    let mut options = Options::default();
    while let [name, rest @ ..] = *args {
        if is(name, "nx") {
            options.nx = true;
        } else if is(name, "xx") {
            options.xx = true;
        } else if is(name, "ch") {
            options.ch = true;
        } else {
            break;
        }
        *args = rest;
    }
    options
}
