//! Unions, intersections and differences, of sets and of sorted sets.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::encoding::member_order;
use super::stored::Stored;
use super::trees;
use super::trees::MEMBERS_PER_LOOKUP;
use crate::{Error, KeySet, Kind, Reason, Reply};

/// The most members that a command may read again because it names a key more than once. Without a
/// limit, a short command could multiply a large set by its number of arguments.
const MAX_REPEATED_MEMBERS: usize = 1_000_000;

/// The cost of sorting one member, in steps of the budget.
const STEPS_PER_MEMBER: u64 = 8;
const MEMORY_PER_MEMBER: usize = size_of::<(Member<'_>, Reply, Reply)>();

/// The members that a count compares at a time.
const MAX_PART_MEMBERS: usize = 4096;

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
pub(super) fn read(
    slots: &mut KeySet<'_>,
    keys: &[Bytes],
    kind: Kind,
    operation: Operation,
) -> Result<Vec<Input>, Error> {
    let mut inputs = open(slots, keys, kind)?;
    load(slots, keys, &mut inputs, operation)?;
    Ok(inputs)
}

/// The same without loading any members.
pub(super) fn open(
    slots: &mut KeySet<'_>,
    keys: &[Bytes],
    kind: Kind,
) -> Result<Vec<Input>, Error> {
    let mut seen = BTreeSet::new();
    let mut repeated = 0;
    let mut inputs = Vec::new();
    for key in keys {
        let slot = &mut slots.open_source(key);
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
        inputs.push(Input { set, weight: 1.0, has_scores: !is_set });
    }
    Ok(inputs)
}

/// Loads the members that can matter. If one input bounds the result, its members are looked up in
/// those that are far larger.
pub(super) fn load(
    slots: &mut KeySet<'_>,
    keys: &[Bytes],
    inputs: &mut [Input],
    operation: Operation,
) -> Result<(), Error> {
    let bound = match operation {
        Operation::Union => None,
        Operation::Intersection => (0..inputs.len()).min_by_key(|index| inputs[*index].set.len()),
        Operation::Difference => Some(0),
    };
    // Loading takes seconds, so what cannot fit is refused beforehand.
    let bound_len = bound.map_or(usize::MAX, |bound| inputs[bound].set.len());
    let is_looked_up = |set: &Stored| bound_len < set.len() / MEMBERS_PER_LOOKUP;
    let mut least_bytes: usize = 0;
    for (key, Input { set, .. }) in keys.iter().zip(&*inputs) {
        if let Some(root) = &set.root
            && !is_looked_up(set)
        {
            least_bytes += set.len() * MEMORY_PER_MEMBER + trees::flat_bytes(root) as usize;
            slots.open(key).budget().fit::<u8>(least_bytes)?;
        }
    }
    let mut bytes = 0;
    for index in bound.into_iter().chain((0..inputs.len()).filter(|index| Some(*index) != bound)) {
        let slot = &mut slots.open(&keys[index]);
        let set = &inputs[index].set;
        let set = match bound.map(|bound| &inputs[bound].set) {
            Some(bound) if is_looked_up(set) => {
                Stored::named(slot, set.kind, bound.items().map(|item| item.name))?
            }
            _ => Stored::whole(slot, set.kind)?,
        };
        slot.budget().spend(set.loaded_len() as u64 * STEPS_PER_MEMBER)?;
        bytes += set.loaded_len() * MEMORY_PER_MEMBER;
        bytes += if set.root.is_some() { set.bytes.len() } else { 0 };
        slot.budget().fit::<u8>(bytes)?;
        inputs[index].set = set;
    }
    Ok(())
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
    let mut all = Vec::with_capacity(inputs.iter().map(|input| input.set.loaded_len()).sum());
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

/// The size of the intersection of [opened](open) inputs, but at most `limit` unless that is 0.
pub(super) fn count_common(
    slots: &mut KeySet<'_>,
    keys: &[Bytes],
    mut inputs: Vec<Input>,
    limit: usize,
) -> Result<Reply, Error> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let smallest = (0..inputs.len()).min_by_key(|index| inputs[*index].set.len()).unwrap_or(0);
    let Some(root) = inputs[smallest].set.root.clone() else {
        load(slots, keys, &mut inputs, Operation::Intersection)?;
        let count = combine(&inputs, Operation::Intersection, |score, _| score).len();
        return Ok(Reply::count(count.min(limit)));
    };
    // All trees of names have the same order, so the parts of a scan meet each page about once.
    let mut count = 0;
    let mut cursor = 0;
    let mut part_len = limit.min(MAX_PART_MEMBERS);
    loop {
        let part =
            trees::by_cursor(&root, &mut slots.open(&keys[smallest]), &mut cursor, part_len)?;
        let mut common: Vec<_> = trees::items(root.kind, &part).map(|item| item.name).collect();
        for (key, input) in keys.iter().zip(&inputs).filter(|(key, _)| **key != keys[smallest]) {
            let slot = &mut slots.open(key);
            let mut other = Stored::read(slot, input.set.kind)?;
            other.load(|other| trees::among(other, slot, &common))?;
            slot.budget().spend(other.loaded_len() as u64)?;
            let found = other.find_all(common.iter().copied());
            common.retain(|name| found.contains_key(name));
        }
        count += common.len();
        if count >= limit || cursor == 0 {
            return Ok(Reply::count(count.min(limit)));
        }
        part_len = MAX_PART_MEMBERS.min(2 * part_len);
    }
}

/// Zero times infinity, and the sum of both infinities, count as zero.
fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
