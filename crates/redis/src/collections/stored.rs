//! A key's collection as commands see it: scanned in place, and changed by splicing.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kvorum_btree::Edit;

use super::arguments::End;
use super::encoding::{Element, Elements, Item, member_order};
use super::splice::{self, Splice};
use super::trees::{self, wide};
use crate::paged::{MALFORMED, Root};
use crate::{Error, Key, Kind, Reply};

/// If a removal leaves less than this fraction, copying the rest is cheaper than freeing pages.
const REBUILD_RATIO: usize = 16;
/// The same for a sorted set, whose members are removed one by one, if a copy surely fits.
const SORTED_REBUILD_RATIO: usize = 2;

/// An encoded collection. That of a missing key is empty.
///
/// A command first *loads* the elements that it needs, by name or by rank, and then sees at least
/// those: an excerpt of a paged collection, or all of any other.
///
/// Values are validated before they are stored, and not again here. Malformed bytes give
/// meaningless replies, but no panic.
#[derive(Debug)]
pub(crate) struct Stored {
    pub(super) kind: Kind,
    pub(super) root: Option<Box<Root>>,
    /// The loaded elements.
    pub(super) bytes: Bytes,
    /// The rank of the first of them, if they were loaded by rank.
    pub(super) first: usize,
    len: usize,
    header_size: usize,
}

/// Runs `load` with the memory that `count` replies leave. A result that is too large for both is
/// then refused before its pages are read.
pub(super) fn beside_replies(
    slot: &mut Key<'_>,
    count: usize,
    load: impl FnOnce(&mut Key<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let bytes = count.saturating_mul(size_of::<Reply>());
    slot.budget().reserve(bytes)?;
    let loaded = load(slot);
    slot.budget().resize(bytes, 0)?;
    loaded
}

impl Stored {
    /// Loads no elements.
    pub(super) fn read(slot: &mut Key<'_>, kind: Kind) -> Result<Self, Error> {
        let bytes = slot.get(kind)?.unwrap_or_default();
        let root = Root::read(slot)?.map(Box::new);
        let mut stored = Self { kind, root, bytes: Bytes::new(), first: 0, len: 0, header_size: 0 };
        stored.len = match &stored.root {
            Some(root) => root.trees[0].len() as usize,
            None => stored.show(bytes)?,
        };
        Ok(stored)
    }

    pub(crate) fn whole(slot: &mut Key<'_>, kind: Kind) -> Result<Self, Error> {
        let mut stored = Self::read(slot, kind)?;
        stored.load(|root| trees::whole(root, slot))?;
        Ok(stored)
    }

    /// Loads all elements, each of which will make this many `replies`.
    pub(super) fn whole_for_reply(
        slot: &mut Key<'_>,
        kind: Kind,
        replies: usize,
    ) -> Result<Self, Error> {
        let mut stored = Self::read(slot, kind)?;
        let count = stored.len() * replies;
        beside_replies(slot, count, |slot| stored.load(|root| trees::whole(root, slot)))?;
        Ok(stored)
    }

    /// Loads the elements with these names.
    pub(super) fn named<'a>(
        slot: &mut Key<'_>,
        kind: Kind,
        names: impl IntoIterator<Item = &'a (impl AsRef<[u8]> + ?Sized + 'a)>,
    ) -> Result<Self, Error> {
        let mut stored = Self::read(slot, kind)?;
        stored.load(|root| {
            let mut names: Vec<_> = names.into_iter().map(AsRef::as_ref).collect();
            names.sort_unstable_by(|left, right| member_order(left, right));
            names.dedup();
            trees::by_name(root, slot, &names)
        })?;
        Ok(stored)
    }

    /// Loads up to `count` elements at one end.
    pub(super) fn at_end(
        slot: &mut Key<'_>,
        kind: Kind,
        end: End,
        count: usize,
    ) -> Result<Self, Error> {
        let mut stored = Self::read(slot, kind)?;
        slot.budget().fit::<(Item<'_>, Reply)>(count.min(stored.len))?;
        stored.load_ranks(slot, end.positions(count, stored.len))?;
        Ok(stored)
    }

    pub(super) fn load_ranks(
        &mut self,
        slot: &mut Key<'_>,
        ranks: Range<usize>,
    ) -> Result<(), Error> {
        self.first = if self.root.is_some() { ranks.start } else { 0 };
        self.load(|root| trees::by_rank(root, slot, [ranks]))
    }

    /// Replaces the loaded elements, if the collection is paged.
    pub(super) fn load(
        &mut self,
        excerpt: impl FnOnce(&Root) -> Result<Bytes, Error>,
    ) -> Result<(), Error> {
        if let Some(root) = &self.root {
            self.show(excerpt(root)?)?;
        }
        Ok(())
    }

    /// Sets the loaded elements, and returns their number.
    fn show(&mut self, bytes: Bytes) -> Result<usize, Error> {
        let Some((len, elements)) = Elements::open(self.kind, &bytes) else {
            return Err(MALFORMED);
        };
        self.header_size = elements.offset();
        self.bytes = bytes;
        Ok(len)
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    pub(super) fn loaded_len(&self) -> usize {
        Elements::open(self.kind, &self.bytes).map_or(0, |(len, _)| len)
    }

    /// The number of all elements, loaded or not.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The offsets of the first element and of the end.
    pub(super) fn span(&self) -> Range<usize> {
        self.header_size..self.bytes.len()
    }

    pub(super) fn elements(&self) -> Elements<'_> {
        Elements::at(self.kind, &self.bytes, self.header_size)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        self.elements().map(|element| element.item)
    }

    /// The elements with these indexes.
    pub(super) fn range(&self, indexes: Range<usize>) -> impl Iterator<Item = Element<'_>> {
        self.elements().skip(indexes.start - self.first).take(indexes.len())
    }

    /// The first element with this name.
    pub(super) fn find(&self, name: &[u8]) -> Option<Element<'_>> {
        self.elements().find(|element| element.item.name == name)
    }

    /// The element of each name, found in one scan.
    pub(super) fn find_all<'a>(
        &'a self,
        names: impl IntoIterator<Item = &'a [u8]>,
    ) -> BTreeMap<&'a [u8], Element<'a>> {
        // Sorting by length first lets most comparisons skip the bytes.
        let mut names: Vec<_> = names.into_iter().map(|name| (name.len(), name)).collect();
        names.sort_unstable();
        names.dedup();
        let is_wanted = |name: &[u8]| match names[..] {
            [(_, only)] => name == only,
            _ => names.binary_search(&(name.len(), name)).is_ok(),
        };
        let found = self.elements().filter(|element| is_wanted(element.item.name));
        found.take(names.len()).map(|element| (element.item.name, element)).collect()
    }

    /// A reply that shares the memory of `part`, which is a name or a value of this collection.
    pub(super) fn bulk(&self, part: &[u8]) -> Reply {
        Reply::Bulk(self.share(part))
    }

    pub(super) fn share(&self, part: &[u8]) -> Bytes {
        self.bytes.slice_ref(part)
    }

    /// A field and its value, or a member and its score.
    pub(super) fn pair(&self, item: Item<'_>) -> (Reply, Reply) {
        match self.kind {
            Kind::Hash => (self.bulk(item.name), self.bulk(item.value)),
            _ => (self.bulk(item.name), Reply::Double(item.score)),
        }
    }

    /// The names of items, or [pairs](Self::pair).
    pub(super) fn list<'a>(&self, items: impl Iterator<Item = Item<'a>>, is_paired: bool) -> Reply {
        match is_paired {
            true => Reply::Pairs(items.map(|item| self.pair(item)).collect()),
            false => Reply::Array(items.map(|item| self.bulk(item.name)).collect()),
        }
    }

    pub(super) fn splice(&self) -> Splice<'_> {
        Splice::new(self)
    }

    /// Removes the elements with these names, and returns their number.
    pub(super) fn remove_all(&self, slot: &mut Key<'_>, names: &[Bytes]) -> Result<Reply, Error> {
        let found = self.find_all(names.iter().map(AsRef::as_ref));
        self.remove(slot, found.into_values()).map(Reply::count)
    }

    /// Removes distinct elements, and returns their number.
    pub(super) fn remove<'a>(
        &self,
        slot: &mut Key<'_>,
        elements: impl IntoIterator<Item = Element<'a>>,
    ) -> Result<usize, Error> {
        let mut splice = self.splice();
        let mut elements = elements.into_iter().peekable();
        while let Some(Element { start, mut end, .. }) = elements.next() {
            let mut count = 1;
            while let Some(neighbour) = elements.next_if(|next| next.start == end) {
                (end, count) = (neighbour.end, count + 1);
            }
            slot.budget().fit::<(Range<usize>, Item<'_>)>(splice.edits.len())?;
            splice.cut(start..end, count);
        }
        Ok(self.len - splice.apply(slot)?)
    }

    /// Removes the elements [at one end](Self::at_end), and returns them outermost first.
    pub(super) fn take(
        &self,
        slot: &mut Key<'_>,
        end: End,
        count: usize,
    ) -> Result<Vec<Item<'_>>, Error> {
        let events =
            if self.kind == Kind::List { ["lpop", "rpop"] } else { ["zpopmin", "zpopmax"] };
        slot.event = Some(events[end as usize]);
        let mut taken = Vec::new();
        let elements = self.range(end.positions(count, self.len));
        self.remove(slot, elements.inspect(|element| taken.push(element.item)))?;
        if end == End::Tail {
            taken.reverse();
        }
        Ok(taken)
    }

    /// Removes disjoint, ascending ranges, which need not be loaded. Returns their total length.
    pub(super) fn remove_ranks(
        mut self,
        slot: &mut Key<'_>,
        ranges: impl Iterator<Item = Range<usize>> + Clone,
    ) -> Result<usize, Error> {
        let ranges = ranges.filter(|ranks| !ranks.is_empty());
        let count = ranges.clone().map(|ranks| ranks.len()).sum();
        let room = slot.budget().memory_bytes() as u64 / 4;
        let ratio = match &self.root {
            Some(root) if self.kind == Kind::SortedSet && trees::flat_bytes(root) < room => {
                SORTED_REBUILD_RATIO
            }
            _ => REBUILD_RATIO,
        };
        match self.root.as_deref_mut() {
            _ if count == 0 => {}
            None => {
                let mut elements = self.elements().enumerate();
                let removed =
                    ranges.flatten().map_while(|rank| elements.find(|(at, _)| *at == rank));
                self.remove(slot, removed.map(|(_, element)| element))?;
            }
            Some(root) if self.len - count <= count / ratio => {
                let starts = [0].into_iter().chain(ranges.clone().map(|ranks| ranks.end));
                let ends = ranges.map(|ranks| ranks.start).chain([self.len]);
                let kept =
                    trees::by_rank(root, slot, starts.zip(ends).map(|(start, end)| start..end))?;
                splice::write(slot, self.kind, kept)?;
            }
            Some(root) if self.kind == Kind::List => {
                root.trees[0].edit(slot, ranges.map(|ranks| Edit::remove(wide(&ranks))))?;
                root.save(slot)?;
            }
            Some(_) => {
                slot.budget().fit::<[Edit<'_>; 4]>(count)?;
                self.load(|root| trees::by_rank(root, slot, ranges))?;
                self.remove(slot, self.elements())?;
            }
        }
        Ok(count)
    }

    /// The first `limit` ranks of an element of a list, among `depth` elements from one end.
    pub(super) fn occurrences(
        &self,
        slot: &mut Key<'_>,
        wanted: &[u8],
        from: End,
        depth: usize,
        limit: usize,
    ) -> Result<Vec<usize>, Error> {
        let mut ranks = from.positions(depth, self.len);
        let mut found = Vec::new();
        let enough = limit.min(slot.budget().memory_bytes() / size_of::<usize>() + 1);
        if let Some(root) = &self.root {
            let searched = wide(&ranks);
            let visit = |_: &[u8], element: &[u8]| {
                let rank = if from == End::Head { ranks.next() } else { ranks.next_back() };
                found.extend(rank.filter(|_| element == wanted));
                found.len() < enough
            };
            match from {
                End::Head => root.trees[0].scan(slot, searched, visit)?,
                End::Tail => root.trees[0].scan_back(slot, searched, visit)?,
            }
        } else {
            let ranked = self.range(ranks.clone()).zip(ranks);
            let equal =
                ranked.filter_map(|(element, rank)| (element.item.name == wanted).then_some(rank));
            found = match from {
                End::Head => equal.take(enough).collect(),
                End::Tail => Vec::from_iter(equal).into_iter().rev().take(enough).collect(),
            };
        }
        slot.budget().fit::<usize>(found.len())?;
        Ok(found)
    }

    /// The rank of a loaded member of a sorted set.
    pub(super) fn rank(&self, slot: &mut Key<'_>, name: &[u8]) -> Result<Option<usize>, Error> {
        if let Some(root) = &self.root
            && let Some(member) = self.find(name)
        {
            let found = root.trees[0].search(slot, &trees::score_key(member.item))?;
            return found.value.map(|_| Some(found.rank as usize)).ok_or(MALFORMED);
        }
        Ok(self.items().take(self.len).position(|item| item.name == name))
    }
}
