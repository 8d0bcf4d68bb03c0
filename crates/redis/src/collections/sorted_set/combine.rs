//! `ZUNION`, `ZINTER`, `ZDIFF` and their variants.

use bytes::Bytes;

use crate::collections::algebra::{self, Input, Member, Operation};
use crate::collections::arguments::{NEGATIVE_LIMIT, at_least, is, keyword, magnitude};
use crate::collections::encoding::Item;
use crate::collections::splice::store;
use crate::number::{parse_float, parse_integer};
use crate::{Error, KeySet, Kind, Reply};

/// `SUM`, `MIN` and `MAX`. The last two ignore a NaN on the right.
const AGGREGATES: [fn(f64, f64) -> f64; 3] = [
    |sum, score| sum + score,
    |min, score| if score < min { score } else { min },
    |max, score| if score > max { score } else { max },
];

pub(super) fn zdiff(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Difference, Output::Members)
}

pub(super) fn zdiffstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Difference, Output::Store)
}

pub(super) fn zinter(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Intersection, Output::Members)
}

pub(super) fn zintercard(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Intersection, Output::Count)
}

pub(super) fn zinterstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Intersection, Output::Store)
}

pub(super) fn zunion(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Union, Output::Members)
}

pub(super) fn zunionstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slots, args, Operation::Union, Output::Store)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Output {
    Members,
    Count,
    Store,
}

#[derive(Debug)]
struct Options {
    aggregate: fn(f64, f64) -> f64,
    has_scores: bool,
    limit: usize,
}

fn run(
    slots: &mut KeySet<'_>,
    args: &[Bytes],
    operation: Operation,
    output: Output,
) -> Result<Reply, Error> {
    let counted = &args[if output == Output::Store { 2 } else { 1 }..];
    let count = parse_integer(&counted[0])?;
    if count < 1 {
        let command = String::from_utf8_lossy(&args[0]).to_lowercase();
        return Err(Error::new(format!(
            "ERR at least 1 input key is needed for '{command}' command"
        )));
    }
    let (keys, options) = counted[1..].split_at_checked(magnitude(count)).ok_or(Error::SYNTAX)?;
    let mut inputs = algebra::open(slots, keys, Kind::SortedSet)?;
    let options = parse_options(options, &mut inputs, operation, output)?;
    if output == Output::Count {
        return algebra::count_common(slots, keys, inputs, options.limit);
    }
    algebra::load(slots, keys, &mut inputs, operation)?;
    if operation != Operation::Difference {
        // Redis aggregates from the smallest input, and a sum of floats depends on its order.
        inputs.sort_by_key(|input| input.set.len());
    }
    let mut members = algebra::combine(&inputs, operation, options.aggregate);
    members.sort_unstable_by(|left, right| item(left).order(&item(right), Kind::SortedSet));
    if output == Output::Store {
        let items: Vec<_> = members.iter().map(item).collect();
        return store(&mut slots.open(&args[1]), Kind::SortedSet, &items);
    }
    let pairs = members.iter().map(|it| (inputs[it.input].set.bulk(it.name), it.score));
    Ok(match options.has_scores {
        true => Reply::Pairs(pairs.map(|(name, score)| (name, Reply::Double(score))).collect()),
        false => Reply::Array(pairs.map(|(name, _)| name).collect()),
    })
}

/// Parses the options, and sets the weights of the inputs.
fn parse_options(
    mut args: &[Bytes],
    inputs: &mut [Input],
    operation: Operation,
    output: Output,
) -> Result<Options, Error> {
    let aggregates = operation != Operation::Difference && output != Output::Count;
    let mut options = Options { aggregate: AGGREGATES[0], has_scores: false, limit: 0 };
    loop {
        args = match args {
            [] => return Ok(options),
            [name, rest @ ..]
                if aggregates && is(name, "weights") && rest.len() >= inputs.len() =>
            {
                for (input, weight) in inputs.iter_mut().zip(rest) {
                    input.weight = parse_float(weight)
                        .map_err(|_| Error::fixed("ERR weight value is not a float"))?;
                }
                &rest[inputs.len()..]
            }
            [name, value, rest @ ..] if aggregates && is(name, "aggregate") => {
                options.aggregate = AGGREGATES[keyword(value, ["sum", "min", "max"])?];
                rest
            }
            [name, rest @ ..] if output == Output::Members && is(name, "withscores") => {
                options.has_scores = true;
                rest
            }
            [name, value, rest @ ..] if output == Output::Count && is(name, "limit") => {
                options.limit = at_least(0, value, NEGATIVE_LIMIT)?;
                rest
            }
            _ => return Err(Error::SYNTAX),
        };
    }
}

fn item<'a>(member: &Member<'a>) -> Item<'a> {
    Item::scored(member.name, member.score)
}
