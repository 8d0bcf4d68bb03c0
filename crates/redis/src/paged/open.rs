//! What a handler works on: slots, together with the way to their pages.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use kvorum_btree::{Error, Pages, Space};

use crate::database::MEMORY_PER_EFFECT;
use crate::{Slot, Slots};

/// The cost of reading or writing a page, besides its bytes.
const STEPS_PER_PAGE: u64 = 20;

/// The pages of all values, as they were before the running command.
pub(crate) trait Extents {
    /// `None` fails the command. The implementation keeps the reason, if there is one.
    fn page(&mut self, id: u128, number: u32) -> Option<Bytes>;

    fn new_id(&mut self) -> u128;
}

/// The pages that the running command has written for one key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    /// The extent, unless it is new and has not been saved.
    pub(crate) id: Option<u128>,
    pub(crate) pages: BTreeMap<u32, Bytes>,
    /// How much of the value the command has read, and its reply may keep in memory.
    pub(crate) read_bytes: usize,
    pub(super) space: Space,
}

/// Adds pages to `T`. A [`Slot`] is public, and so cannot borrow them itself.
pub(crate) struct Open<'a, T> {
    inner: &'a mut T,
    pub(super) extents: Option<&'a mut dyn Extents>,
}

pub(crate) type Key<'a> = Open<'a, Slot>;
pub(crate) type KeySet<'a> = Open<'a, Slots>;

impl<'a, T> Open<'a, T> {
    /// For a store in which each collection is one value.
    pub(crate) fn flat(inner: &'a mut T) -> Self {
        Self { inner, extents: None }
    }

    pub(crate) fn paged(inner: &'a mut T, extents: &'a mut dyn Extents) -> Self {
        Self { inner, extents: Some(extents) }
    }

    pub(crate) fn has_pages(&self) -> bool {
        self.extents.is_some()
    }

    /// A part of `T`, with the same pages.
    pub(crate) fn map<U>(&mut self, part: impl FnOnce(&mut T) -> &mut U) -> Open<'_, U> {
        match &mut self.extents {
            Some(extents) => Open::paged(part(self.inner), *extents),
            None => Open::flat(part(self.inner)),
        }
    }
}

impl KeySet<'_> {
    pub(crate) fn open(&mut self, key: &[u8]) -> Key<'_> {
        self.map(|slots| slots.get(key))
    }

    /// Opens a [source](Slots::source).
    pub(crate) fn open_source(&mut self, key: &Bytes) -> Key<'_> {
        self.map(|slots| slots.source(key))
    }
}

impl Key<'_> {
    /// The id of the draft's extent, which is new unless a root has been read.
    pub(crate) fn extent_id(&mut self) -> Option<u128> {
        if self.draft.id.is_none() {
            self.draft.id = Some(self.extents.as_mut()?.new_id());
        }
        self.draft.id
    }

    fn pay(&mut self, image: &[u8]) -> Result<(), Error> {
        self.budget().settle_bytes(image.len());
        self.budget().spend(STEPS_PER_PAGE).map_err(|_| Error::Unavailable)
    }
}

impl Pages for Key<'_> {
    fn read(&mut self, number: u32) -> Result<Bytes, Error> {
        let draft = &self.inner.draft;
        let stored = || self.extents.as_mut()?.page(draft.id?, number);
        let image = draft.pages.get(&number).cloned().or_else(stored).ok_or(Error::Corrupt)?;
        self.pay(&image)?;
        self.draft.read_bytes += image.len();
        Ok(image)
    }

    fn write(&mut self, number: u32, image: Bytes) -> Result<(), Error> {
        self.pay(&image)?;
        let memory = |image: &Bytes| MEMORY_PER_EFFECT + image.len();
        let new = memory(&image);
        let old = self.draft.pages.insert(number, image).as_ref().map_or(0, memory);
        self.budget().resize(old, new).map_err(|_| Error::Unavailable)
    }

    fn space(&mut self) -> &mut Space {
        &mut self.draft.space
    }
}

impl<T> Deref for Open<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.inner
    }
}

impl<T> DerefMut for Open<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.inner
    }
}
