//! A key's collection as commands see it: scanned in place, and changed by splicing.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::arguments::End;
use super::encoding::{Element, Elements, Item, encode, header_size, write_header};
use crate::{Entry, Error, Kind, Reply, Slot};

const MALFORMED: Error =
    Error::fixed("ERR the value of this key is not a valid collection; delete or replace the key");

/// An encoded collection. That of a missing key is empty.
///
/// Values are validated before they are stored, and not again here. Malformed bytes give
/// meaningless replies, but no panic.
#[derive(Debug)]
pub(super) struct Stored {
    kind: Kind,
    bytes: Bytes,
    len: usize,
    header_size: usize,
}

impl Stored {
    pub(super) fn read(slot: &Slot, kind: Kind) -> Result<Self, Error> {
        let bytes = slot.get(kind)?.unwrap_or_default();
        let (len, elements) = Elements::open(kind, &bytes).ok_or(MALFORMED)?;
        let header_size = elements.offset();
        Ok(Self { kind, bytes, len, header_size })
    }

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
        self.elements().skip(indexes.start).take(indexes.len())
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
        Splice { stored: self, edits: Vec::new(), len: self.len }
    }

    /// Removes the elements with these names, and returns their number.
    pub(super) fn remove_all(&self, slot: &mut Slot, names: &[Bytes]) -> Result<Reply, Error> {
        let found = self.find_all(names.iter().map(AsRef::as_ref));
        self.remove(slot, found.into_values()).map(Reply::count)
    }

    /// Removes distinct elements, and returns their number.
    pub(super) fn remove<'a>(
        &self,
        slot: &mut Slot,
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

    /// Removes up to `count` elements at one end, and returns them outermost first.
    pub(super) fn take(
        &self,
        slot: &mut Slot,
        end: End,
        count: usize,
    ) -> Result<Vec<Item<'_>>, Error> {
        slot.budget().fit::<(Item<'_>, Reply)>(count.min(self.len))?;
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

    /// Writes the value unchanged, for a command that `WATCH` must notice anyway.
    pub(super) fn touch(&self, slot: &mut Slot) -> Result<(), Error> {
        slot.update(self.kind, self.bytes.clone())
    }
}

/// Changes to a collection, in any order, which are applied in one copy.
#[derive(Debug)]
pub(super) struct Splice<'a> {
    stored: &'a Stored,
    /// Disjoint ranges of bytes, and what replaces each.
    edits: Vec<(Range<usize>, Option<Item<'a>>)>,
    len: usize,
}

impl<'a> Splice<'a> {
    /// Inserts an item at an element's offset or at the end, after those inserted there before.
    pub(super) fn insert(&mut self, offset: usize, item: Item<'a>) {
        self.edits.push((offset..offset, Some(item)));
        self.len += 1;
    }

    /// Inserts distinct items at their places in a set or a sorted set, except those that it has.
    /// Returns the number inserted.
    pub(super) fn insert_in_order(&mut self, mut items: Vec<Item<'a>>) -> usize {
        let (stored, before) = (self.stored, self.len);
        items.sort_unstable_by(|left, right| left.order(right, stored.kind));
        let mut elements = stored.elements();
        let mut next = elements.next();
        for item in items {
            while next.is_some_and(|it| it.item.order(&item, stored.kind).is_lt()) {
                next = elements.next();
            }
            if next.is_none_or(|it| it.item.order(&item, stored.kind).is_gt()) {
                self.insert(next.map_or(stored.bytes.len(), |it| it.start), item);
            }
        }
        self.len - before
    }

    pub(super) fn replace(&mut self, element: &Element<'_>, item: Item<'a>) {
        self.edits.push((element.start..element.end, Some(item)));
    }

    pub(super) fn remove(&mut self, element: &Element<'_>) {
        self.cut(element.start..element.end, 1);
    }

    fn cut(&mut self, offsets: Range<usize>, count: usize) {
        self.edits.push((offsets, None));
        self.len = self.len.saturating_sub(count);
    }

    /// Stores the changed collection, and returns its length. Without edits, nothing is written.
    pub(super) fn apply(mut self, slot: &mut Slot) -> Result<usize, Error> {
        let Stored { kind, bytes, .. } = self.stored;
        if self.edits.is_empty() {
            return Ok(self.len);
        }
        if self.len == 0 {
            slot.delete();
            return Ok(0);
        }
        self.edits.sort_by_key(|(range, _)| (range.start, range.end));
        let mut size = header_size(self.len) + self.stored.span().len();
        for (range, item) in &self.edits {
            size = size + item.map_or(0, |item| item.size(*kind)) - range.len();
        }
        slot.check_size(size)?;
        let (mut out, mut copied) = (Vec::with_capacity(size), self.stored.header_size);
        write_header(self.len, &mut out);
        for (range, item) in &self.edits {
            out.extend_from_slice(&bytes[copied..range.start]);
            if let Some(item) = item {
                item.write(*kind, &mut out);
            }
            copied = range.end;
        }
        out.extend_from_slice(&bytes[copied..]);
        slot.update(*kind, out.into())?;
        Ok(self.len)
    }
}

/// Replaces a key of any type, and its expiry, by ordered items. Returns their number.
pub(super) fn store(slot: &mut Slot, kind: Kind, items: &[Item<'_>]) -> Result<Reply, Error> {
    let bytes: usize = items.iter().map(|item| item.size(kind)).sum();
    slot.check_size(header_size(items.len()) + bytes)?;
    slot.set(Entry::new(kind, encode(kind, items), slot.default_expiry()))?;
    Ok(Reply::count(items.len()))
}
