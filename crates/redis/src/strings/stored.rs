//! Reads and changes a string, whether it is plain or has a [root](StringRoot). A command on a
//! part of a paged string touches only the pages of that part.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::ops::Range;

use bytes::Bytes;
use kvorum_btree::Pages;

use crate::paged::{Draft, MALFORMED, Metadata, StringRoot};
use crate::{Entry, Error, Extent, Key, KeySet, Kind, Slot};

const PAGE_BYTES: usize = StringRoot::PAGE_BYTES;

/// Bytes that replace those from an offset on.
pub(crate) struct Patch {
    pub(crate) offset: usize,
    pub(crate) bytes: Bytes,
}

/// The length of the string; `None` if the key is absent.
pub(crate) fn length(slot: &mut Slot) -> Result<Option<usize>, Error> {
    Ok(root(slot)?.map(|root| root.length()))
}

pub(crate) fn whole(slot: &mut Key<'_>) -> Result<Option<Bytes>, Error> {
    match slot.entry() {
        Some(Entry { extent: Some(_), .. }) => part(slot, 0..usize::MAX).map(Some),
        _ => slot.get(Kind::String),
    }
}

/// The same, but a key of another type counts as absent.
pub(crate) fn if_string(slot: &mut Key<'_>) -> Result<Option<Bytes>, Error> {
    if slot.entry().is_some_and(|entry| entry.kind == Kind::String) {
        whole(slot)
    } else {
        Ok(None)
    }
}

/// The bytes of the string that are within `range`.
pub(crate) fn part(slot: &mut Key<'_>, range: Range<usize>) -> Result<Bytes, Error> {
    let Some(root) = root(slot)? else { return Ok(Bytes::new()) };
    if root.value().is_none() {
        slot.budget().fit::<u8>(range.len().min(root.length()))?;
    }
    Ok(root.read(range, |number| slot.read(number))?)
}

/// Changes the string, and keeps its expiry and its flags.
pub(crate) fn update(slot: &mut Key<'_>, value: Bytes) -> Result<(), Error> {
    let metadata = match slot.entry() {
        Some(Entry { extent: Some(_), .. }) => root(slot)?.as_ref().map(changed_metadata),
        _ => None,
    };
    match metadata.filter(|metadata| *metadata != Metadata::default()) {
        Some(metadata) => store_with_root(slot, &value, metadata),
        None => slot.update(Kind::String, value),
    }
}

/// Extends the string with zeros to `min_length`, which must cover the patches, and applies them.
pub(crate) fn patch(slot: &mut Key<'_>, min_length: usize, patches: &[Patch]) -> Result<(), Error> {
    let old = root(slot)?.unwrap_or(StringRoot::inline(Bytes::new(), Metadata::default()));
    let length = min_length.max(old.length());
    if length > old.length() {
        slot.check_string(length)?;
    }
    if let Some(value) = old.value() {
        if !should_have_pages(slot, length) {
            slot.budget().spend_bytes(length - value.len())?;
            let mut copy = vec![0; length];
            copy[..value.len()].copy_from_slice(value);
            for Patch { offset, bytes } in patches {
                copy[*offset..][..bytes.len()].copy_from_slice(bytes);
            }
            return update(slot, copy.into());
        }
        write_pages(slot, value)?;
    }
    let new = StringRoot::paged(length, changed_metadata(&old));
    for number in old.length().div_ceil(PAGE_BYTES) as u32..new.page_count() {
        slot.write(number, Bytes::new())?;
    }
    patch_pages(slot, patches)?;
    save(slot, &new)
}

/// Gives `destination`, which has the entry of `source`, a root and pages of its own.
pub(crate) fn copy(slots: &mut KeySet<'_>, source: &[u8], destination: &[u8]) -> Result<(), Error> {
    let Some(mut root) = root(slots.get(source))? else { return Ok(()) };
    slots.get(destination).draft = Draft::default();
    for number in 0..root.page_count() {
        let page = slots.open(source).read(number)?;
        slots.open(destination).write(number, page)?;
    }
    root.metadata.cas = None;
    save(&mut slots.open(destination), &root)
}

/// Clears the cas value of a string that has got another key. A client may hold the same number
/// for that key's earlier value.
pub(crate) fn clear_cas(slot: &mut Key<'_>) -> Result<(), Error> {
    match root(slot) {
        Ok(Some(mut root)) if root.metadata.cas.is_some() => {
            root.metadata.cas = None;
            save(slot, &root)
        }
        _ => Ok(()),
    }
}

/// Moves a value that is too large for its entry into pages, if it is a string that may have them.
pub(crate) fn move_to_pages(slot: &mut Key<'_>) -> Result<(), Error> {
    match slot.entry() {
        Some(Entry { kind: Kind::String, extent: None, bytes, .. })
            if bytes.len() <= slot.context().max_string_bytes =>
        {
            store_with_root(slot, &bytes.clone(), Metadata::default())
        }
        _ => Ok(()),
    }
}

/// Moves a long string into pages, if the command has written its entry only to change its expiry
/// or its key. The next such command then writes just the root.
pub(crate) fn detach_value(slot: &mut Key<'_>) -> Result<(), Error> {
    let is_string = slot.entry().is_some_and(|entry| entry.kind == Kind::String);
    if is_string
        && slot.is_changed()
        && should_have_pages(slot, slot.size())
        && let Some(root) = root(slot)?
        && let Some(value) = root.value()
    {
        write_pages(slot, value)?;
        save(slot, &StringRoot::paged(value.len(), root.metadata))?;
    }
    Ok(())
}

fn should_have_pages(slot: &Key<'_>, length: usize) -> bool {
    length > StringRoot::MAX_COPIED_BYTES && slot.context().max_string_bytes > 0 && slot.has_pages()
}

/// The string's root, or an equivalent of a plain string. Its pages can then be read.
fn root(slot: &mut Slot) -> Result<Option<StringRoot>, Error> {
    let Some(bytes) = slot.get(Kind::String)? else { return Ok(None) };
    let Some(extent) = slot.entry().and_then(|entry| entry.extent) else {
        return Ok(Some(StringRoot::inline(bytes, Metadata::default())));
    };
    slot.draft.id = Some(extent.id);
    StringRoot::decode(bytes, extent.count).map(Some).ok_or(MALFORMED)
}

/// A changed string needs a new cas value, but clients still decode it by the same flags.
fn changed_metadata(old: &StringRoot) -> Metadata {
    Metadata { flags: old.metadata.flags, ..Metadata::default() }
}

fn store_with_root(slot: &mut Key<'_>, value: &Bytes, metadata: Metadata) -> Result<(), Error> {
    slot.check_string(value.len())?;
    if value.len() + StringRoot::OVERHEAD_BYTES <= slot.context().max_value_bytes {
        slot.draft = Draft::default();
        return save(slot, &StringRoot::inline(value.clone(), metadata));
    }
    write_pages(slot, value)?;
    save(slot, &StringRoot::paged(value.len(), metadata))
}

/// A replaced string takes a new extent, because the number of an extent's pages must never fall.
fn write_pages(slot: &mut Key<'_>, value: &Bytes) -> Result<(), Error> {
    slot.draft = Draft::default();
    for (number, page) in (0..).zip(StringRoot::split(value)) {
        slot.write(number, page)?;
    }
    Ok(())
}

fn patch_pages(slot: &mut Key<'_>, patches: &[Patch]) -> Result<(), Error> {
    let mut images = BTreeMap::new();
    for patch in patches {
        let mut offset = patch.offset;
        let mut bytes = patch.bytes.clone();
        while !bytes.is_empty() {
            let number = (offset / PAGE_BYTES) as u32;
            let start = offset % PAGE_BYTES;
            let part = bytes.split_to(bytes.len().min(PAGE_BYTES - start));
            offset += part.len();
            if part.len() == PAGE_BYTES {
                // A whole page needs neither its old bytes nor a copy of the new ones.
                images.remove(&number);
                slot.write(number, part)?;
                continue;
            }
            slot.budget().fit::<[u8; PAGE_BYTES]>(images.len())?;
            let image = match images.entry(number) {
                Occupied(known) => known.into_mut(),
                Vacant(unknown) => unknown.insert(slot.read(number)?.to_vec()),
            };
            image.resize(image.len().max(start + part.len()), 0);
            image[start..][..part.len()].copy_from_slice(&part);
        }
    }
    for (number, image) in images {
        slot.write(number, image.into())?;
    }
    Ok(())
}

fn save(slot: &mut Key<'_>, root: &StringRoot) -> Result<(), Error> {
    let mut entry = Entry::new(Kind::String, root.encode(), slot.kept_expiry());
    entry.extent = Some(Extent::new(slot.extent_id().ok_or(MALFORMED)?, root.page_count()));
    slot.set(entry)
}
