//! Writes a collection: by splicing its encoding, or by editing its trees.

use std::ops::Range;

use bytes::Bytes;
use kvorum_btree::Edit;

use super::encoding::{Element, Elements, Item, encode, header_size, write_header};
use super::stored::Stored;
use super::{build, trees};
use crate::paged::Root;
use crate::{Entry, Error, Key, Kind, Reply};

/// The size above which a collection becomes paged.
const MAX_FLAT_BYTES: usize = 2 << 10;

/// Changes to a collection, in any order, which are applied in one copy.
#[derive(Debug)]
pub(super) struct Splice<'a> {
    stored: &'a Stored,
    /// Disjoint ranges of bytes, and what replaces each.
    pub(super) edits: Vec<(Range<usize>, Option<Item<'a>>)>,
    len: usize,
}

impl<'a> Splice<'a> {
    pub(super) fn new(stored: &'a Stored) -> Self {
        Self { stored, edits: Vec::new(), len: stored.len() }
    }

    /// Inserts an item at an element's offset or at the end, after those inserted there before.
    pub(super) fn insert(&mut self, offset: usize, item: Item<'a>) {
        self.edits.push((offset..offset, Some(item)));
        self.len += 1;
    }

    /// Inserts distinct items at their places in a set or a sorted set, except those that it has.
    /// Returns the number inserted.
    pub(super) fn insert_in_order(&mut self, mut items: Vec<Item<'a>>) -> usize {
        let stored = self.stored;
        let before = self.len;
        items.sort_unstable_by(|left, right| left.order(right, stored.kind));
        let mut elements = stored.elements();
        let mut next = elements.next();
        for item in items {
            while next.is_some_and(|element| element.item.order(&item, stored.kind).is_lt()) {
                next = elements.next();
            }
            if next.is_none_or(|element| element.item.order(&item, stored.kind).is_gt()) {
                self.insert(next.map_or(stored.bytes.len(), |element| element.start), item);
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

    pub(super) fn cut(&mut self, offsets: Range<usize>, count: usize) {
        self.edits.push((offsets, None));
        self.len = self.len.saturating_sub(count);
    }

    /// Stores the changed collection, and returns its length. Without edits, nothing is written.
    pub(super) fn apply(mut self, slot: &mut Key<'_>) -> Result<usize, Error> {
        let Stored { kind, bytes, .. } = self.stored;
        if self.edits.is_empty() {
            return Ok(self.len);
        }
        if self.len == 0 {
            slot.delete();
            return Ok(0);
        }
        self.edits.sort_by_key(|(range, _)| (range.start, range.end));
        let added = self.edits.iter().filter_map(|(_, item)| *item);
        if let Some(root) = &self.stored.root {
            check_size(slot, 0, added)?;
            self.edit_trees(Root::clone(root), slot)?;
            return Ok(self.len);
        }
        let mut size = header_size(self.len) + self.stored.span().len();
        for (range, item) in &self.edits {
            size = size + item.map_or(0, |item| item.size(*kind)) - range.len();
        }
        check_size(slot, size, added)?;
        let mut out = Vec::with_capacity(size);
        let mut copied = self.stored.span().start;
        write_header(self.len, &mut out);
        for (range, item) in &self.edits {
            out.extend_from_slice(&bytes[copied..range.start]);
            if let Some(item) = item {
                item.write(*kind, &mut out);
            }
            copied = range.end;
        }
        out.extend_from_slice(&bytes[copied..]);
        write(slot, *kind, out.into())?;
        Ok(self.len)
    }

    fn edit_trees(&self, mut root: Root, slot: &mut Key<'_>) -> Result<(), Error> {
        let Stored { kind, bytes, .. } = self.stored;
        let within = |offsets: &Range<usize>| Elements::at(*kind, &bytes[offsets.clone()], 0);
        if *kind == Kind::List {
            let mut rank = self.stored.first as u64;
            let mut offset = self.stored.span().start;
            let edits = self.edits.iter().map(|(offsets, item)| {
                let start = rank + within(&(offset..offsets.start)).count() as u64;
                rank = start + within(offsets).count() as u64;
                offset = offsets.end;
                match item {
                    Some(item) => Edit::replace(start..rank, &[], item.name),
                    None => Edit::remove(start..rank),
                }
            });
            root.trees[0].edit(slot, edits)?;
        } else {
            let removed = self.edits.iter().flat_map(|(offsets, _)| within(offsets));
            let added = self.edits.iter().filter_map(|(_, item)| *item);
            trees::update(&mut root, slot, removed.map(|element| element.item), added)?;
        }
        root.save(slot)
    }
}

/// Adds the members of a paged set, or sets distinct fields of a paged hash, without loading any
/// first. Returns the number of new ones.
pub(super) fn add_to_trees(
    slot: &mut Key<'_>,
    mut root: Root,
    items: Vec<Item<'_>>,
) -> Result<usize, Error> {
    check_size(slot, 0, items.iter().copied())?;
    let before = root.trees[0].len();
    trees::update(&mut root, slot, [], items)?;
    let added = (root.trees[0].len() - before) as usize;
    // Setting a field counts as a write even if that has the same value.
    if added > 0 || root.kind == Kind::Hash {
        root.save(slot)?;
    }
    Ok(added)
}

/// Removes the elements of a hash or set that have these names, and returns their number.
pub(super) fn remove_names(
    slot: &mut Key<'_>,
    kind: Kind,
    names: &[Bytes],
) -> Result<Reply, Error> {
    let stored = Stored::read(slot, kind)?;
    let before = stored.len();
    let Some(mut root) = stored.root else { return stored.remove_all(slot, names) };
    trees::update(&mut root, slot, names.iter().map(|name| Item::plain(name)), [])?;
    let left = root.trees[0].len() as usize;
    if left == 0 {
        slot.delete();
    } else if left < before {
        root.save(slot)?;
    }
    Ok(Reply::count(before - left))
}

/// Replaces a key of any type, and its expiry, by ordered items. Returns their number.
pub(super) fn store(slot: &mut Key<'_>, kind: Kind, items: &[Item<'_>]) -> Result<Reply, Error> {
    let bytes: usize = items.iter().map(|item| item.size(kind)).sum();
    check_size(slot, header_size(items.len()) + bytes, items.iter().copied())?;
    let flat = encode(kind, items);
    if slot.has_pages() {
        slot.delete();
        write(slot, kind, flat)?;
    } else {
        let entry = Entry::new(kind, flat, slot.default_expiry());
        slot.set(entry)?;
    }
    Ok(Reply::count(items.len()))
}

/// Stores an encoded collection, in pages if it is large, and keeps the expiry.
pub(super) fn write(slot: &mut Key<'_>, kind: Kind, flat: Bytes) -> Result<(), Error> {
    if slot.has_pages() && flat.len() > MAX_FLAT_BYTES.min(slot.context().max_value_bytes) {
        build::from_flat(slot, kind, &flat)
    } else {
        slot.update(kind, flat)
    }
}

/// The limit on size applies to each new element if there are pages, and otherwise to the whole.
fn check_size<'a>(
    slot: &mut Key<'_>,
    flat_bytes: usize,
    mut added: impl Iterator<Item = Item<'a>>,
) -> Result<(), Error> {
    if !slot.has_pages() {
        return slot.check_size(flat_bytes);
    }
    added.try_for_each(|item| slot.check_element(item.name.len() + item.value.len()))?;
    Ok(slot.budget().fit::<u8>(flat_bytes)?)
}
