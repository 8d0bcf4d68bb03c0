//! Reads and changes the fields of a [paged](crate::paged) hash, without reading large values that
//! a command does not return.
//!
//! A field's *insertion number* gives its place in `HGETALL` and `HKEYS`, and is stored before its
//! value. For a large field, the hash's second tree has a copy of that number: the *index*. It may
//! lack any field, such as one that was imported, or written by an earlier version.

use bytes::Bytes;
use kvorum_btree::LARGE_RECORD_BYTES;

use super::encoding::Item;
use super::trees::{SHORT_BYTES, name_key, name_value, read_short, short};
use crate::paged::{Changes, MALFORMED, Root};
use crate::{Context, Error, Key, Kind};

/// A tree has to read the record of a longer key anyway.
const MAX_INDEXED_KEY_BYTES: usize = 127;

/// Removes fields, and then sets distinct ones. A field that exists keeps its insertion number.
pub(super) fn update<'a>(
    root: &mut Root,
    slot: &mut Key<'_>,
    removed: impl IntoIterator<Item = Item<'a>>,
    added: impl IntoIterator<Item = Item<'a>>,
) -> Result<(), Error> {
    let has_index = !root.trees[1].is_empty();
    let mut fields = Changes::new();
    let mut index = Changes::new();
    for item in removed {
        let key = name_key(item.name);
        if has_index {
            index.insert(key.clone(), None);
        }
        fields.insert(key, None);
    }
    for item in added {
        let key = name_key(item.name);
        let number = match number_of(root, slot, &key)? {
            Some(number) => number,
            None => take_number(root),
        };
        if is_indexed(slot.context(), item) {
            index.insert(key.clone(), Some(short(number).into()));
        } else if has_index {
            index.insert(key.clone(), None);
        }
        fields.insert(key, Some(name_value(Kind::Hash, item, number)));
    }
    root.trees[0].update(slot, &fields)?;
    Ok(root.trees[1].update(slot, &index)?)
}

/// The size of a field's value, if the field exists.
pub(super) fn value_bytes(
    root: &Root,
    slot: &mut Key<'_>,
    name: &[u8],
) -> Result<Option<usize>, Error> {
    let found = root.trees[0].locate(slot, &name_key(name))?;
    Ok(found.value_bytes.map(|bytes| (bytes as usize).saturating_sub(SHORT_BYTES)))
}

/// All names, in the order of their insertion.
pub(super) fn names(root: &Root, slot: &mut Key<'_>) -> Result<Vec<Bytes>, Error> {
    let tree = &root.trees[0];
    slot.budget().fit::<(Option<u64>, Bytes, Bytes)>(tree.len() as usize)?;
    let max_bytes = slot.budget().memory_bytes();
    let mut keys = Vec::new();
    let mut fields = Vec::with_capacity(tree.len() as usize);
    tree.scan_keys(slot, 0..u64::MAX, |key, value| {
        fields.push((value.map(read_short), keys.len()..keys.len() + key.len()));
        keys.extend_from_slice(key);
        keys.len() <= max_bytes
    })?;
    slot.budget().fit::<u8>(keys.len())?;
    slot.budget().spend(tree.len())?;
    for (number, place) in &mut fields {
        if number.is_none() {
            *number = number_of(root, slot, &keys[place.clone()])?;
        }
        if place.len() < SHORT_BYTES {
            return Err(MALFORMED);
        }
    }
    fields.sort_unstable_by_key(|(number, _)| *number);
    let keys = Bytes::from(keys);
    Ok(fields.iter().map(|(_, place)| keys.slice(place.start + SHORT_BYTES..place.end)).collect())
}

/// Whether a field that is written now belongs in the index.
pub(super) fn is_indexed(context: &Context, item: Item<'_>) -> bool {
    let key_bytes = SHORT_BYTES + item.name.len();
    context.indexes_large_fields
        && key_bytes <= MAX_INDEXED_KEY_BYTES
        && key_bytes + SHORT_BYTES + item.value.len() > LARGE_RECORD_BYTES
}

/// Returns the next insertion number, and advances it.
pub(super) fn take_number(root: &mut Root) -> u64 {
    let number = read_short(&root.header);
    root.header = short(number + 1).to_vec().into();
    number
}

/// The insertion number of the field with this key, if it exists.
fn number_of(root: &Root, slot: &mut Key<'_>, key: &[u8]) -> Result<Option<u64>, Error> {
    for tree in root.trees.iter().rev().filter(|tree| !tree.is_empty()) {
        if let Some(value) = tree.search(slot, key)?.value {
            return Ok(Some(read_short(&value)));
        }
    }
    Ok(None)
}
