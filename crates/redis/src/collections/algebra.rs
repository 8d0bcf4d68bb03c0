//! Unions, intersections and differences, of sets and of sorted sets.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::encoding::member_order;
use super::stored::Stored;
use crate::{Error, Kind, Reason, Reply, Slots};

/// The most members that a command may read again because it names a key more than once. Without a
/// limit, a short command could multiply a large set by its number of arguments.
const MAX_REPEATED_MEMBERS: usize = 1_000_000;

/// The cost of sorting one member, in steps of the budget.
const STEPS_PER_MEMBER: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Union,
    Intersection,
    /// The members of the first input that no other has.
    Difference,
}

/// A set or a sorted set, and the factor for its scores.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) set: Stored,
    pub(super) weight: f64,
    has_scores: bool,
}

/// A member of a result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member<'a> {
    pub(super) name: &'a [u8],
    pub(super) score: f64,
    /// The index of the input that `name` points into.
    pub(super) input: usize,
}

/// Reads keys of this type. A set is accepted in place of a sorted set, with scores of 1.
pub(super) fn read(slots: &mut Slots, keys: &[Bytes], kind: Kind) -> Result<Vec<Input>, Error> {
    let (mut seen, mut repeated, mut inputs) = (BTreeSet::new(), 0, Vec::new());
    let mut members = 0;
    for key in keys {
        let slot = slots.source(key);
        let is_set = slot.entry().is_some_and(|entry| entry.kind == Kind::Set);
        let set = Stored::read(slot, if is_set { Kind::Set } else { kind })?;
        repeated += if seen.insert(key) { 0 } else { set.len() };
        if repeated > MAX_REPEATED_MEMBERS {
            return Err(Error::new(format!(
                "ERR the keys that are named more than once repeat more than \
                 {MAX_REPEATED_MEMBERS} members; name each key once"
            ))
            .with_reason(Reason::WorkLimit));
        }
        slot.budget().spend(set.len() as u64 * STEPS_PER_MEMBER)?;
        members += set.len();
        slot.budget().fit::<(Member<'_>, Reply, Reply)>(members)?;
        inputs.push(Input { set, weight: 1.0, has_scores: !is_set });
    }
    Ok(inputs)
}

/// The resulting members, in the order of a set. `aggregate` folds the weighted scores of a member
/// in the order of the inputs.
pub(super) fn combine(
    inputs: &[Input],
    operation: Operation,
    aggregate: fn(f64, f64) -> f64,
) -> Vec<Member<'_>> {
    if operation == Operation::Intersection && inputs.iter().any(|input| input.set.is_empty()) {
        return Vec::new();
    }
    let mut all = Vec::with_capacity(inputs.iter().map(|input| input.set.len()).sum());
    for (index, input) in inputs.iter().enumerate() {
        all.extend(input.set.items().map(|item| {
            let score = input.weight * if input.has_scores { item.score } else { 1.0 };
            // Redis leaves NaN to `aggregate` in the later inputs of an intersection.
            let is_left = operation == Operation::Intersection && index > 0;
            let score = if is_left { score } else { nan_to_zero(score) };
            Member { name: item.name, score, input: index }
        }));
    }
    // The stable sort keeps the order of the inputs, and merges sets as runs that are sorted.
    all.sort_by(|left, right| member_order(left.name, right.name));
    let groups = all.chunk_by(|left, right| left.name == right.name);
    let groups = groups.filter(|group| match operation {
        Operation::Union => true,
        Operation::Intersection => group.len() == inputs.len(),
        Operation::Difference => matches!(group, [Member { input: 0, .. }]),
    });
    let fold = |group: &[Member<'_>]| {
        group[1..].iter().fold(group[0].score, |score, it| nan_to_zero(aggregate(score, it.score)))
    };
    groups.map(|group| Member { score: fold(group), ..group[0] }).collect()
}

/// The size of the intersection, but at most `limit` unless that is 0.
pub(super) fn count_common(inputs: &[Input], limit: usize) -> Reply {
    let count = combine(inputs, Operation::Intersection, |score, _| score).len();
    Reply::count(if limit == 0 { count } else { count.min(limit) })
}

/// Zero times infinity, and the sum of both infinities, count as zero.
fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
