//! *Relocates* the pages of a value that a transaction writes to a key of another journal than the
//! one that stores them, as a rename does.
//!
//! The pages of a small value become writes of the transaction. Those of a large one are copied
//! beforehand (`journal/across/copying.rs`), and the transaction only *adopts* the copy, so its
//! size does not depend on that of the value. The old journal frees its pages by itself, once no
//! row there owns them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::foreign::Access;
use super::{Miss, Need, Transaction};
use crate::capacity::Weighed;
use crate::extent::{COPIED, number_of_page, page_key, unowned_key};
use crate::format::parts::CopyPart;
use crate::format::peer::Wanted;
use crate::{Extent, Mutant, Row};

/// A large odd constant that mixes a transaction's version into the new id of a copied extent.
const ID_MULTIPLIER: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;

/// A stored value that has to be copied, and where to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Original {
    pub(crate) source: u32,
    pub(crate) key: Bytes,
    pub(crate) extent: Extent,
    /// The version of the root. Every write of a page also writes the root, so a copy is exact if
    /// the root has the same version before and after it.
    version: u64,
    pub(crate) target: u32,
    pub(crate) new_key: Bytes,
}

/// A written root whose pages are in another journal than its key.
struct Relocation {
    key: Bytes,
    root: Row,
    extent: Extent,
    source: u32,
    target: u32,
    is_large: bool,
}

impl Transaction<'_> {
    /// Whether the writes so far take a large value to another journal. The request then waits
    /// until that is copied, so it needs a long timeout.
    #[must_use]
    pub fn moves_large_value(&self) -> bool {
        let Some(access) = self.earlier.access else { return false };
        self.relocations(access).iter().any(|relocation| relocation.is_large)
    }

    fn relocations(&self, access: Access<'_>) -> Vec<Relocation> {
        let mut relocations = Vec::new();
        if access.own.is_none() || access.omits(Mutant::MoveOnlyRoot) {
            return relocations;
        }
        let mut room_bytes = self.config.entry_bytes as u64;
        // A value that has shrunk owns more pages than its size tells.
        let min_page_bytes = (self.config.entry_bytes / self.config.load_keys) as u64;
        for (key, root) in self.writes.rows() {
            let Some(extent) = root.extent else { continue };
            let source = access.journal_of_pages(extent);
            let target = access.site.ranges.owner(&key);
            if source == target {
                continue;
            }
            let bytes = Weighed::of(&key, root, self.config.paged_bytes).bytes;
            let bytes = bytes.max(u64::from(extent.count) * min_page_bytes);
            let is_large = bytes > room_bytes && access.site.peers_are_current;
            if !is_large {
                room_bytes = room_bytes.saturating_sub(bytes);
            }
            relocations.push(Relocation {
                key,
                root: root.clone(),
                extent,
                source,
                target,
                is_large,
            });
        }
        relocations
    }

    /// Gives each written root pages in the journal of its key. All written keys must be locked.
    pub(super) fn relocate_pages(&mut self, access: Access<'_>) -> Result<(), Miss> {
        let relocations = self.relocations(access);
        let mut local_roots = BTreeMap::new();
        if relocations.iter().any(|found| found.is_large && found.source == access.site.number) {
            local_roots = self.replaced_roots(access)?;
        }
        let mut uncopied = Vec::new();
        let mut misses = Vec::new();
        for relocation in relocations {
            let id = relocation.extent.id();
            let stored = access.foreign.extents.get(&id).map(|stored| &stored.key);
            let mut original = None;
            if let Some(key) = stored.or(local_roots.get(&id)).filter(|_| relocation.is_large) {
                original = self.original(access, key, &relocation)?;
            }
            let Some(original) = original else {
                misses.extend(self.write_pages_again(relocation).err());
                continue;
            };
            match self.finished_copy(access, &original) {
                Ok(Some(copy_id)) => self.adopt_copy(relocation, copy_id),
                Ok(None) => uncopied.push(original),
                Err(miss) => misses.push(miss),
            }
        }
        if !uncopied.is_empty() {
            return Err(Miss(Need::Copies(uncopied)));
        }
        misses.into_iter().reduce(Miss::and).map_or(Ok(()), Err)
    }

    /// The keys of this journal whose roots the transaction replaces, by the ids of their extents.
    fn replaced_roots(&mut self, access: Access<'_>) -> Result<BTreeMap<u128, Bytes>, Miss> {
        let mut roots = BTreeMap::new();
        let mut misses = Vec::new();
        for key in self.writes.keys() {
            if access.site.ranges.owner(&key) != access.site.number {
                continue;
            }
            match self.old_row(&Row::register(&key)) {
                Ok(old) => roots.extend(old.and_then(|old| Some((old.pages?.id(), key)))),
                Err(miss) => misses.push(miss),
            }
        }
        misses.into_iter().reduce(Miss::and).map_or(Ok(roots), Err)
    }

    /// The stored value of `key`, from which a relocation takes its pages; `None` if it has none.
    fn original(
        &mut self,
        access: Access<'_>,
        key: &Bytes,
        relocation: &Relocation,
    ) -> Result<Option<Original>, Miss> {
        let Some(root) = self.earlier.get(Row::register(key))? else { return Ok(None) };
        Ok(root.pages().map(|extent| Original {
            source: relocation.source,
            key: key.clone(),
            extent,
            version: if access.omits(Mutant::AdoptStaleCopy) { 0 } else { root.version },
            target: relocation.target,
            new_key: relocation.key.clone(),
        }))
    }

    /// The id of a complete copy of a value, if its target has one.
    fn finished_copy(
        &mut self,
        access: Access<'_>,
        original: &Original,
    ) -> Result<Option<u128>, Miss> {
        let Some(&id) = access.site.copies.get(original) else { return Ok(None) };
        if access.omits(Mutant::AdoptExpiredCopy) {
            return Ok(Some(id));
        }
        // The copy may have expired, so read its hidden row. This run has already locked the new
        // key, and a target frees no copy whose key is locked. So a copy that exists now still
        // exists when the resolution arrives, however late that is.
        let register = unowned_key(id);
        let hidden = if original.target == access.site.number {
            self.earlier.get(register)?
        } else if let Some(row) = access.foreign.fetched(&register) {
            row.as_ref()
        } else {
            let wanted = Wanted { pages: vec![register], ..Wanted::default() };
            return Err(Miss::wanting(original.target, wanted));
        };
        let complete = Some(Extent::new(id, original.extent.count));
        let is_intact = hidden.is_some_and(|row| row.tag == COPIED && row.extent == complete);
        Ok(if is_intact { Some(id) } else { None })
    }

    /// Makes a root the owner of a copy. The pages that this transaction has changed go on top.
    fn adopt_copy(&mut self, relocation: Relocation, copy_id: u128) {
        for (register, page) in self.writes.remove_pages(relocation.extent.id()) {
            let number = number_of_page(&register).expect("the register of a page has a number");
            self.writes.insert(page_key(copy_id, number), page);
        }
        self.writes.insert(unowned_key(copy_id), None);
        self.put_root(relocation, copy_id);
    }

    /// Makes all pages of a value writes of this transaction.
    fn write_pages_again(&mut self, relocation: Relocation) -> Result<(), Miss> {
        let extent = relocation.extent;
        let unwritten: Vec<_> = (0..extent.count)
            .filter(|number| self.writes.get(&page_key(extent.id(), *number)).is_none())
            .collect();
        self.load_pages(extent.id(), unwritten.into_iter())?;
        let id = self.id_for_copy(extent);
        for number in 0..extent.count {
            if let Some(page) = self.get_page(extent.id(), number)? {
                self.put_page(id, number, page);
            }
        }
        self.put_root(relocation, id);
        Ok(())
    }

    fn put_root(&mut self, Relocation { key, mut root, extent, .. }: Relocation, id: u128) {
        root.extent = Some(Extent::new(id, extent.count));
        self.writes.insert(Row::register(&key), Some(Box::new(root)));
    }

    /// A copy gets a new id. With the old one, the value could be renamed back while a sweep is
    /// still freeing its old pages, and that sweep would delete the new ones.
    fn id_for_copy(&self, original: Extent) -> u128 {
        original.id().wrapping_add(u128::from(self.version).wrapping_mul(ID_MULTIPLIER))
    }

    /// On the target: stores a part of a copy, which is freed at `until_ms` unless more follows.
    /// Returns the copy's id and its number of pages, or `None` if the copy no longer exists.
    pub(crate) fn store_copy(
        &mut self,
        part: &CopyPart,
        until_ms: u64,
    ) -> Result<Option<Extent>, Miss> {
        let access = self.earlier.access.expect("only a journal with ranges takes requests");
        let mut copy = Extent::new(self.id_for_copy(part.extent), 0);
        if part.begins_copy {
            // The id is new, so no register has to be loaded. It could not be either: the next
            // evaluation would have another version, and so another id.
            self.earlier.cached.insert(unowned_key(copy.id()), None);
        } else {
            // Only the first request creates a hidden row, and under a new id each time. A late
            // part could otherwise take the pages from the root that has adopted them.
            let hidden = self.earlier.get(unowned_key(part.extent.id()))?;
            copy = match hidden {
                Some(Row { tag: COPIED, extent: Some(copy), .. }) => *copy,
                None if access.omits(Mutant::LatePartRevivesCopy) => part.extent,
                _ => return Ok(None),
            };
            // Skip a repeated part, and one that has overtaken an earlier one. The count then
            // tells that all pages below it are stored.
            let leaves_gap = part.extent.count > copy.count && !access.omits(Mutant::CopyWithGap);
            if leaves_gap || part.end <= copy.count {
                return Ok(Some(copy));
            }
            for found in &part.pages {
                if let Some(number) = number_of_page(&found.key).filter(|number| *number < part.end)
                {
                    self.put_page(copy.id(), number, found.row.value.clone());
                }
            }
            copy.count = part.end;
        }
        let hidden = Row {
            value: part.key.clone(),
            tag: COPIED,
            expires_at_ms: Some(until_ms),
            ..copy.into_garbage()
        };
        self.writes.insert(unowned_key(copy.id()), Some(Box::new(hidden)));
        // The size limit is checked for the transaction that adopts the copy.
        self.is_exempt = true;
        Ok(Some(copy))
    }
}
