//! The stored rows, and the pages that a database has written on top of them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{MEMORY_PER_EFFECT, Rows};
use crate::Interruption;
use crate::paged::Extents;

/// Holds the leaves of a command with some 1,000 elements, which it finds first and then changes.
const MAX_CACHED_BYTES: usize = 2 << 20;

pub(super) struct Store<'a> {
    pub(super) rows: &'a mut dyn Rows,
    /// Why a page could not be read.
    pub(super) interruption: Option<Interruption>,
    /// The memory of the written pages.
    pub(super) memory_bytes: usize,
    written: BTreeMap<(u128, u32), Bytes>,
    /// A command passes the same pages several times, and the rows may be on another thread.
    cached: BTreeMap<(u128, u32), Bytes>,
    cached_bytes: usize,
}

impl<'a> Store<'a> {
    pub(super) fn new(rows: &'a mut dyn Rows) -> Self {
        Self {
            rows,
            interruption: None,
            memory_bytes: 0,
            written: BTreeMap::new(),
            cached: BTreeMap::new(),
            cached_bytes: 0,
        }
    }

    pub(super) fn write(&mut self, id: u128, pages: BTreeMap<u32, Bytes>) {
        for (number, image) in pages {
            self.memory_bytes += memory(&image);
            self.memory_bytes -=
                self.written.insert((id, number), image).as_ref().map_or(0, memory);
        }
    }

    /// Forgets the writes to an extent that has lost its owner.
    pub(super) fn discard(&mut self, id: u128) {
        for (_, image) in self.written.extract_if((id, 0)..=(id, u32::MAX), |_, _| true) {
            self.memory_bytes -= memory(&image);
        }
    }

    pub(super) fn into_pages(self) -> Vec<(u128, u32, Bytes)> {
        self.written.into_iter().map(|((id, number), image)| (id, number, image)).collect()
    }
}

impl Extents for Store<'_> {
    fn page(&mut self, id: u128, number: u32) -> Option<Bytes> {
        let key = (id, number);
        if let Some(image) = self.written.get(&key).or_else(|| self.cached.get(&key)) {
            return Some(image.clone());
        }
        let image = self.rows.page(id, number).unwrap_or_else(|interruption| {
            self.interruption = Some(interruption);
            None
        })?;
        if self.cached_bytes > MAX_CACHED_BYTES {
            self.cached.clear();
            self.cached_bytes = 0;
        }
        self.cached_bytes += memory(&image);
        self.cached.insert(key, image.clone());
        Some(image)
    }

    fn new_id(&mut self) -> u128 {
        self.rows.new_id()
    }
}

fn memory(image: &Bytes) -> usize {
    MEMORY_PER_EFFECT + image.len()
}
