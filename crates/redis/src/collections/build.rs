//! Builds the trees of a new [paged](crate::paged) collection in one pass. The records are sorted
//! first, so each page is filled once, and never read again.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_btree::{Edit, Tree};

use super::encoding::{Elements, Item};
use super::trees::{SHORT_BYTES, digest, items, name_key, name_value, score_key, short};
use super::{fields, trees, validate};
use crate::paged::{Key, MALFORMED, Open, Root};
use crate::{Budget, Context, Entry, Error, Kind, Slot};

/// About this many bytes of records are appended at a time.
const BATCH_BYTES: usize = 256 << 10;
/// What a record in a batch counts besides its contents.
const BYTES_PER_RECORD: usize = 64;

/// A key of a tree, and its value.
pub type Record = (Vec<u8>, Vec<u8>);

/// The tree that a [`Loader`] appends to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The one for [`Loader::records`].
    ByName,
    /// The one for [`Loader::score_record`].
    ByScore,
}

/// Builds a hash, a set or a sorted set that need not fit in memory. The caller does the sorting:
///
/// 1. Turn each part of the value into [`records`](Self::records), and sort all by key.
///    [Combine](Self::combine) those with the same key.
/// 2. [Append](Self::append) them by name, and collect their
///    [`score_record`s](Self::score_record).
/// 3. Sort those too, append them by score, and [`finish`](Self::finish).
#[derive(Debug)]
pub struct Loader {
    slot: Slot,
    root: Root,
}

impl Loader {
    /// Returns `None` for a type whose elements arrive in the order of its trees.
    #[must_use]
    pub fn new(kind: Kind, max_element_bytes: usize) -> Option<Self> {
        if !matches!(kind, Kind::Hash | Kind::Set | Kind::SortedSet) {
            return None;
        }
        let context = Context { max_value_bytes: max_element_bytes, ..Context::new(0, 0) };
        let mut slot = Slot::new(None, context);
        *slot.budget() = Budget::new(u64::MAX);
        let root = Root::create(&mut Open::flat(&mut slot), kind);
        slot.draft.id = Some(0);
        Some(Self { slot, root })
    }

    /// The type of the collection.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.root.kind
    }

    /// The records of the next part, which has the [flat encoding](crate::collections).
    ///
    /// # Errors
    /// The part is not valid, or an element is too large.
    pub fn records(&mut self, part: &[u8]) -> Result<Vec<Record>, Error> {
        let kind = self.kind();
        validate(kind, part).map_err(|error| Error::new(error.to_string()))?;
        let mut records = Vec::new();
        for item in items(kind, part) {
            self.slot.check_element(item.name.len() + item.value.len())?;
            let number = if kind == Kind::Hash { fields::take_number(&mut self.root) } else { 0 };
            records.push((name_key(item.name), name_value(kind, item, number)));
        }
        Ok(records)
    }

    /// The value for a key that occurs twice: the later one, at the place of the earlier.
    #[must_use]
    pub fn combine(&self, earlier: &[u8], mut later: Vec<u8>) -> Vec<u8> {
        if self.kind() == Kind::Hash {
            later[..SHORT_BYTES].copy_from_slice(&earlier[..SHORT_BYTES]);
        }
        later
    }

    /// The record that a sorted set has for the same member in its second order.
    #[must_use]
    pub fn score_record(&self, (key, value): &Record) -> Option<Record> {
        if self.kind() != Kind::SortedSet {
            return None;
        }
        Some(([value, &key[SHORT_BYTES..]].concat(), Vec::new()))
    }

    /// Appends records whose keys ascend, and are above all earlier ones of that order. Returns the
    /// pages to store. `page` returns a page that an earlier call has returned.
    ///
    /// # Errors
    /// A page is missing or corrupt.
    pub fn append(
        &mut self,
        order: Order,
        records: Vec<Record>,
        mut page: &mut dyn FnMut(u32) -> Option<Bytes>,
    ) -> Result<BTreeMap<u32, Bytes>, Error> {
        let tree = match order {
            Order::ByName => trees::tree_of_names(&self.root),
            Order::ByScore => 0,
        };
        append(&mut self.root.trees[tree], &mut Open::paged(&mut self.slot, &mut page), records)?;
        Ok(std::mem::take(&mut self.slot.draft.pages))
    }

    /// The entry, whose extent has the id 0. Returns `None` if the collection is empty.
    ///
    /// # Errors
    /// The records by score are not those by name.
    pub fn finish(mut self) -> Result<Option<Entry>, Error> {
        let [first, second] = &self.root.trees;
        if self.kind() == Kind::SortedSet && first.len() != second.len() {
            return Err(MALFORMED);
        }
        if !first.is_empty() {
            self.root.save(&mut Open::flat(&mut self.slot))?;
        }
        Ok(self.slot.into_entry())
    }
}

/// Stores a flat collection in a new extent.
pub(super) fn from_flat(slot: &mut Key<'_>, kind: Kind, flat: &[u8]) -> Result<(), Error> {
    let mut root = Root::create(slot, kind);
    if kind == Kind::List {
        root.trees[0].edit(slot, items(kind, flat).map(|item| Edit::insert(0, &[], item.name)))?;
        return root.save(slot);
    }
    let places = places_by_name(kind, flat);
    let numbered = || places.iter().map(|place| (place.number, place.item(kind, flat)));
    let names =
        numbered().map(|(number, item)| (name_key(item.name), name_value(kind, item, number)));
    let tree = trees::tree_of_names(&root);
    append(&mut root.trees[tree], slot, names)?;
    if kind == Kind::SortedSet {
        let scores = items(kind, flat).map(|item| (score_key(item), Vec::new()));
        append(&mut root.trees[0], slot, scores)?;
    } else if kind == Kind::Hash {
        root.header = short(places.len() as u64).to_vec().into();
        let context = *slot.context();
        let large = numbered().filter(|(_, item)| fields::is_indexed(&context, *item));
        let index = large.map(|(number, item)| (name_key(item.name), short(number).into()));
        append(&mut root.trees[1], slot, index)?;
    }
    root.save(slot)
}

/// Stands for an element of a flat collection while those are sorted, and is far smaller.
struct Place {
    digest: u64,
    number: u64,
    offset: usize,
}

impl Place {
    fn item<'a>(&self, kind: Kind, flat: &'a [u8]) -> Item<'a> {
        Elements::at(kind, flat, self.offset).next().expect("an element starts here").item
    }
}

/// The elements in the order of the tree of names.
fn places_by_name(kind: Kind, flat: &[u8]) -> Vec<Place> {
    let Some((count, elements)) = Elements::open(kind, flat) else { return Vec::new() };
    let mut places = Vec::with_capacity(count);
    for (number, element) in (0..).zip(elements) {
        places.push(Place { digest: digest(element.item.name), number, offset: element.start });
    }
    let name = |place: &Place| place.item(kind, flat).name;
    places.sort_unstable_by(|left, right| {
        left.digest.cmp(&right.digest).then_with(|| name(left).cmp(name(right)))
    });
    places
}

fn append(
    tree: &mut Tree,
    slot: &mut Key<'_>,
    records: impl IntoIterator<Item = Record>,
) -> Result<(), Error> {
    let mut records = records.into_iter().peekable();
    while records.peek().is_some() {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((key, value)) = records.next()
        {
            bytes += BYTES_PER_RECORD + key.len() + value.len();
            batch.push((key, value));
        }
        let end = tree.len();
        tree.edit(slot, batch.iter().map(|(key, value)| Edit::insert(end, key, value)))?;
    }
    Ok(())
}
