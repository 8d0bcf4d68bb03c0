//! The elements of a [paged](crate::paged) collection as records of its trees. This is a stored
//! format. Reads return an *excerpt*: some of the elements, in the flat encoding.

use std::ops::Range;

use bytes::Bytes;

use super::encoding::{Elements, Item, encode, stored_score, write_header};
use super::fields;
use crate::paged::{Changes, Key, MALFORMED, Root};
use crate::{Context, Error, Kind};

/// The size up to which a scan returns a whole collection.
pub(crate) const WHOLE_BYTES: u64 = 1 << 20;
/// How many members can be read in order for the cost of finding one.
pub(super) const MEMBERS_PER_LOOKUP: usize = 8;
/// Reading past this much costs about as much as another descent from the root.
const MAX_GAP_BYTES: u64 = 2048;

/// The size of a digest, which is also the cursor of a scan, and of an insertion number.
pub(super) const SHORT_BYTES: usize = 6;
pub(super) const SCORE_BYTES: usize = 8;

pub(crate) fn flat_bytes(root: &Root) -> u64 {
    let [first, second] = &root.trees;
    let extra = (SHORT_BYTES as u64 - 1) * first.len();
    match root.kind {
        Kind::Hash => first.bytes().saturating_sub(2 * extra),
        Kind::Set => first.bytes().saturating_sub(extra),
        Kind::Stream => first.bytes() + 2 * first.len() + second.bytes(),
        _ => first.bytes() + first.len(),
    }
}

/// The elements of a tree from a rank on, while their records are admitted.
pub(crate) fn excerpt(
    root: &Root,
    slot: &mut Key<'_>,
    tree: usize,
    start: u64,
    admit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<Bytes, Error> {
    let mut excerpt = Excerpt::new(root, tree, slot);
    let visit = |key: &[u8], value: &[u8]| admit(key, value) && excerpt.push(key, value);
    root.trees[tree].scan(slot, start..u64::MAX, visit)?;
    excerpt.finish(slot)
}

/// The elements with these ranks, in the order of the ranges.
pub(super) fn by_rank(
    root: &Root,
    slot: &mut Key<'_>,
    ranges: impl IntoIterator<Item = Range<usize>>,
) -> Result<Bytes, Error> {
    let mut excerpt = Excerpt::new(root, 0, slot);
    let tree = &root.trees[0];
    let max_gap = (MAX_GAP_BYTES.saturating_mul(tree.len()) / tree.bytes().max(1)) as usize;
    let mut ranges = ranges.into_iter().filter(|ranks| !ranks.is_empty()).peekable();
    while let Some(first) = ranges.next() {
        // Ranges that follow each other closely share a scan.
        let mut span = first.clone();
        let mut later = Vec::new();
        while let Some(next) = ranges
            .next_if(|next| next.start.checked_sub(span.end).is_some_and(|gap| gap <= max_gap))
        {
            span.end = next.end;
            later.push(next);
        }
        for ranks in [&first].into_iter().chain(&later) {
            root.fit(slot, 0, wide(ranks))?;
        }
        let mut wanted = first.chain(later.into_iter().flatten()).peekable();
        tree.scan(slot, wide(&span), |key, value| {
            let is_wanted = span.next().is_some_and(|rank| wanted.next_if_eq(&rank).is_some());
            !is_wanted || excerpt.push(key, value)
        })?;
        slot.budget().fit::<u8>(excerpt.body.len())?;
    }
    excerpt.finish(slot)
}

/// The elements that have these names, in their order.
pub(super) fn by_name(root: &Root, slot: &mut Key<'_>, names: &[&[u8]]) -> Result<Bytes, Error> {
    let tree = tree_of_names(root);
    let mut excerpt = Excerpt::new(root, tree, slot);
    for key in names.iter().map(|name| name_key(name)) {
        let found = root.trees[tree].search(slot, &key)?;
        if found.value.is_some_and(|value| !excerpt.push(&key, &value)) {
            break;
        }
    }
    excerpt.finish(slot)
}

/// At least the elements with these names, which are in the order of a scan.
pub(super) fn among(root: &Root, slot: &mut Key<'_>, names: &[&[u8]]) -> Result<Bytes, Error> {
    let [first, .., last] = names else { return by_name(root, slot, names) };
    let tree = tree_of_names(root);
    let last = name_key(last);
    let start = root.trees[tree].locate(slot, &name_key(first))?.rank;
    let end = root.trees[tree].locate(slot, &last)?.rank;
    if end.saturating_sub(start) > (names.len() * MEMBERS_PER_LOOKUP) as u64 {
        return by_name(root, slot, names);
    }
    excerpt(root, slot, tree, start, &mut |key, _| *key <= *last)
}

/// About `count` elements from a cursor on. Advances the cursor, to 0 at the end.
pub(super) fn by_cursor(
    root: &Root,
    slot: &mut Key<'_>,
    cursor: &mut u64,
    mut count: usize,
) -> Result<Bytes, Error> {
    let tree = tree_of_names(root);
    let start = root.trees[tree].locate(slot, &short(std::mem::take(cursor)))?.rank;
    let mut last = 0;
    let mut bytes = 0;
    excerpt(root, slot, tree, start, &mut |key, value| {
        // A cursor cannot point between equal digests.
        if (count == 0 || bytes >= WHOLE_BYTES) && read_short(key) > last {
            *cursor = read_short(key);
        }
        last = read_short(key);
        count = count.saturating_sub(1);
        bytes += (key.len() + value.len()) as u64;
        *cursor == 0
    })
}

/// All elements, in the order of their type.
pub(super) fn whole(root: &Root, slot: &mut Key<'_>) -> Result<Bytes, Error> {
    slot.budget().fit::<(u64, Item<'_>)>(root.trees[0].len() as usize)?;
    slot.budget().fit::<u8>(flat_bytes(root) as usize)?;
    let mut numbers = Vec::new();
    let bytes = excerpt(root, slot, 0, 0, &mut |_, value| {
        numbers.push(read_short(value));
        true
    })?;
    if !matches!(root.kind, Kind::Hash | Kind::Set) {
        return Ok(bytes);
    }
    let mut items: Vec<_> = numbers.into_iter().zip(items(root.kind, &bytes)).collect();
    items.sort_unstable_by(|(left, first), (right, second)| {
        left.cmp(right).then_with(|| first.order(second, Kind::Set))
    });
    Ok(encode(root.kind, &Vec::from_iter(items.into_iter().map(|(_, item)| item))))
}

/// Removes elements that have names, and then adds others.
pub(super) fn update<'a>(
    root: &mut Root,
    slot: &mut Key<'_>,
    removed: impl IntoIterator<Item = Item<'a>>,
    added: impl IntoIterator<Item = Item<'a>>,
) -> Result<(), Error> {
    if root.kind == Kind::Hash {
        return fields::update(root, slot, removed, added);
    }
    let has_scores = root.kind == Kind::SortedSet;
    let mut names = Changes::new();
    let mut scores = Changes::new();
    for item in removed {
        names.insert(name_key(item.name), None);
        scores.extend(has_scores.then(|| (score_key(item), None)));
    }
    for item in added {
        names.insert(name_key(item.name), Some(name_value(root.kind, item, 0)));
        scores.extend(has_scores.then(|| (score_key(item), Some(Vec::new()))));
    }
    root.trees[tree_of_names(root)].update(slot, &names)?;
    Ok(root.trees[0].update(slot, &scores)?)
}

/// Checks that the elements are valid, and that each is found by its name.
#[cfg(test)]
pub(crate) fn verify(root: &Root, slot: &mut Key<'_>) -> Result<(), Error> {
    let flat = whole(root, slot)?;
    let names: Vec<_> = items(root.kind, &flat).map(|item| item.name).collect();
    let is_valid = super::validate(root.kind, &flat).is_ok()
        && root.trees[tree_of_names(root)].len() == names.len() as u64
        && (root.kind == Kind::List || by_name(root, slot, &names)? == flat)
        && (root.kind != Kind::Hash || fields::names(root, slot)? == names);
    if is_valid { Ok(()) } else { Err(MALFORMED) }
}

pub(super) fn wide(ranks: &Range<usize>) -> Range<u64> {
    ranks.start as u64..ranks.end as u64
}

pub(super) fn score_key(item: Item<'_>) -> Vec<u8> {
    [&sortable(item.score).to_be_bytes(), item.name].concat()
}

/// A number that is ordered as the score is.
pub(super) fn sortable(score: f64) -> u64 {
    let bits = stored_score(score).to_bits();
    if score < 0.0 { !bits } else { bits | 1 << 63 }
}

fn read_score(bytes: &[u8]) -> Option<f64> {
    let number = u64::from_be_bytes(*bytes.first_chunk()?);
    let score = f64::from_bits(if number >> 63 == 0 { !number } else { number ^ 1 << 63 });
    (!score.is_nan()).then_some(score)
}

pub(super) fn tree_of_names(root: &Root) -> usize {
    (root.kind == Kind::SortedSet).into()
}

/// The key of an element in the tree of names: the name after its digest.
pub(super) fn name_key(name: &[u8]) -> Vec<u8> {
    [&short(digest(name)), name].concat()
}

/// The value of an element in the tree of names. Only a hash has the insertion `number`.
pub(super) fn name_value(kind: Kind, item: Item<'_>, number: u64) -> Vec<u8> {
    match kind {
        Kind::Hash => [&short(number), item.value].concat(),
        Kind::SortedSet => sortable(item.score).to_be_bytes().into(),
        _ => Vec::new(),
    }
}

/// The low bytes of FNV-1a mixed by SplitMix64. It needs no secret, because names with the same
/// digest are still found by comparison.
pub(super) fn digest(name: &[u8]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let mixed = Context::new(0, name.iter().fold(0xcbf2_9ce4_8422_2325, mix)).random();
    mixed % (1 << (8 * SHORT_BYTES))
}

pub(super) fn short(number: u64) -> [u8; SHORT_BYTES] {
    let [_, _, low @ ..] = number.to_be_bytes();
    low
}

pub(super) fn read_short(bytes: &[u8]) -> u64 {
    bytes.iter().take(SHORT_BYTES).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

pub(super) fn items(kind: Kind, flat: &[u8]) -> impl Iterator<Item = Item<'_>> + Clone {
    let elements = Elements::open(kind, flat).into_iter().flat_map(|(_, elements)| elements);
    elements.map(|element| element.item)
}

pub(crate) fn names(kind: Kind, flat: &Bytes) -> Vec<Bytes> {
    items(kind, flat).map(|item| flat.slice_ref(item.name)).collect()
}

/// Collects the records of one tree.
struct Excerpt {
    kind: Kind,
    tree: usize,
    body: Vec<u8>,
    len: usize,
    max_bytes: usize,
    is_malformed: bool,
}

impl Excerpt {
    fn new(root: &Root, tree: usize, slot: &mut Key<'_>) -> Self {
        let max_bytes = slot.budget().memory_bytes();
        Self { kind: root.kind, tree, body: Vec::new(), len: 0, max_bytes, is_malformed: false }
    }

    /// Returns whether to go on. If not, [`finish`](Self::finish) fails.
    fn push(&mut self, key: &[u8], value: &[u8]) -> bool {
        match self.item(key, value) {
            Some(item) => item.write(self.kind, &mut self.body),
            None => self.is_malformed = true,
        }
        self.len += 1;
        !self.is_malformed && self.body.len() <= self.max_bytes
    }

    fn item<'a>(&self, key: &'a [u8], value: &'a [u8]) -> Option<Item<'a>> {
        let name = key.get(SHORT_BYTES..);
        Some(match (self.kind, self.tree) {
            (Kind::Hash, _) => Item::field(name?, value.get(SHORT_BYTES..)?),
            (Kind::Set, _) => Item::plain(name?),
            (Kind::SortedSet, 0) => Item::scored(key.get(SCORE_BYTES..)?, read_score(key)?),
            (Kind::SortedSet, _) => Item::scored(name?, read_score(value)?),
            _ => Item::plain(value),
        })
    }

    fn finish(mut self, slot: &mut Key<'_>) -> Result<Bytes, Error> {
        slot.budget().fit::<u8>(self.body.len())?;
        slot.budget().spend(self.len as u64)?;
        let mut header = Vec::new();
        write_header(self.len, &mut header);
        self.body.reserve_exact(header.len());
        self.body.splice(..0, header);
        if self.is_malformed { Err(MALFORMED) } else { Ok(self.body.into()) }
    }
}
