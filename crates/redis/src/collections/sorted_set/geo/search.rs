//! The commands that search a geo index. They read only the score ranges of their area's cells.

use bytes::Bytes;

use super::cell::point_of;
use super::point::distance_reply;
use super::query::{Access, Order, Output, Query, Syntax};
use crate::collections::encoding::Item;
use crate::collections::sorted_set::bounds::Bounds;
use crate::collections::splice::store;
use crate::collections::stored::Stored;
use crate::{Error, Key, KeySet, Kind, Reply};

/// How many members of a paged set are loaded at a time.
const BATCH_MEMBERS: usize = 512;
/// The cost of decoding a score, measuring its distance, and sorting by that.
const STEPS_PER_MEMBER: u64 = 20;
/// What a match needs besides its name, with the most detailed reply.
const MEMORY_PER_MATCH: usize = size_of::<Match>() + size_of::<[Reply; 7]>();

pub(super) fn georadius_ro(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, args, Syntax::Radius)
}

pub(super) fn georadius(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list_or_store(slots, &args[1], args, Syntax::Radius)
}

pub(super) fn georadiusbymember_ro(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, args, Syntax::RadiusByMember)
}

pub(super) fn georadiusbymember(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list_or_store(slots, &args[1], args, Syntax::RadiusByMember)
}

pub(super) fn geosearch(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list(slot, args, Syntax::Search)
}

pub(super) fn geosearchstore(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    list_or_store(slots, &args[2], args, Syntax::Search)
}

/// A member in the area.
struct Match {
    name: Bytes,
    score: f64,
    distance_m: f64,
}

fn list(slot: &mut Key<'_>, args: &[Bytes], syntax: Syntax) -> Result<Reply, Error> {
    let query = Query::parse(slot, args, syntax, Access::ReadOnly)?;
    Ok(reply(find(slot, &query)?, &query))
}

fn list_or_store(
    slots: &mut KeySet<'_>,
    source: &Bytes,
    args: &[Bytes],
    syntax: Syntax,
) -> Result<Reply, Error> {
    let source = &mut slots.open_source(source);
    let query = Query::parse(source, args, syntax, Access::MayStore)?;
    let matches = find(source, &query)?;
    let Some(destination) = query.output.destination else {
        return Ok(reply(matches, &query));
    };
    let mut items = Vec::with_capacity(matches.len());
    for member in &matches {
        let distance = member.distance_m / query.unit.metres;
        let score = if query.output.stores_distance { distance } else { member.score };
        items.push(Item::scored(&member.name, score));
    }
    items.sort_unstable_by(|left, right| left.order(right, Kind::SortedSet));
    store(&mut slots.open(destination), Kind::SortedSet, &items)
}

fn find(slot: &mut Key<'_>, query: &Query<'_>) -> Result<Vec<Match>, Error> {
    let mut set = Stored::read(slot, Kind::SortedSet)?;
    // A flat set is in memory already, and each batch would scan it from its start.
    let batch_len = if set.root.is_some() { BATCH_MEMBERS } else { usize::MAX };
    let mut selection = Selection { output: &query.output, matches: Vec::new(), memory_bytes: 0 };
    for cell in query.area.cells() {
        slot.budget().spend_bytes(set.bytes.len())?;
        let ranks = Bounds::of_scores(cell.scores()).ranks(slot, &set)?;
        for start in ranks.clone().step_by(batch_len) {
            let batch = start..start.saturating_add(batch_len).min(ranks.end);
            set.load_ranks(slot, batch.clone())?;
            for element in set.range(batch) {
                slot.budget().spend(STEPS_PER_MEMBER)?;
                let Item { name, score, .. } = element.item;
                let Some(distance_m) = query.area.distance_within_m(point_of(score)) else {
                    continue;
                };
                // A shared name would keep its whole batch in memory.
                selection.push(Match { name: Bytes::copy_from_slice(name), score, distance_m });
                slot.budget().fit::<u8>(selection.memory_bytes)?;
                if selection.is_complete() {
                    return Ok(selection.finish());
                }
            }
        }
    }
    Ok(selection.finish())
}

/// The best matches so far. It holds at most twice the `COUNT` of a search.
struct Selection<'a> {
    output: &'a Output<'a>,
    matches: Vec<Match>,
    memory_bytes: usize,
}

impl Selection<'_> {
    fn push(&mut self, member: Match) {
        self.memory_bytes += MEMORY_PER_MATCH + member.name.len();
        self.matches.push(member);
        if self.output.count.is_some_and(|count| self.matches.len() / 2 >= count) {
            self.keep_best();
        }
    }

    fn is_complete(&self) -> bool {
        self.output.takes_any && self.output.count == Some(self.matches.len())
    }

    fn finish(mut self) -> Vec<Match> {
        self.keep_best();
        self.matches
    }

    /// Members at equal distances stay in the order in which they were found.
    fn keep_best(&mut self) {
        if let Some(order) = self.output.order {
            self.matches.sort_by(|left, right| match order {
                Order::NearestFirst => left.distance_m.total_cmp(&right.distance_m),
                Order::FarthestFirst => right.distance_m.total_cmp(&left.distance_m),
            });
        }
        let kept = self.output.count.unwrap_or(usize::MAX).min(self.matches.len());
        for dropped in self.matches.drain(kept..) {
            self.memory_bytes -= MEMORY_PER_MATCH + dropped.name.len();
        }
    }
}

fn reply(matches: Vec<Match>, query: &Query<'_>) -> Reply {
    Reply::Array(matches.into_iter().map(|member| describe(member, query)).collect())
}

fn describe(member: Match, query: &Query<'_>) -> Reply {
    let name = Reply::Bulk(member.name);
    if !query.output.has_details() {
        return name;
    }
    let mut details = vec![name];
    if query.output.has_distance {
        details.push(distance_reply(member.distance_m / query.unit.metres));
    }
    if query.output.has_hash {
        details.push(Reply::Integer(member.score as i64));
    }
    if query.output.has_coordinates {
        details.push(point_of(member.score).reply());
    }
    Reply::Array(details)
}
