//! Items as rows of a journal. One without metadata is a plain string, and any other has a root.

use bytes::Bytes;
use kvorum_frontend::random;
use kvorum_journal::{Extent, Miss, Row, Transaction};
use kvorum_node::strong::ProcedureInput;
use kvorum_redis::Kind;
use kvorum_redis::paged::{Metadata, StringRoot};

use super::evaluate::Stop;
use crate::command::{MAX_RELATIVE_SECONDS, Status};

pub(super) struct Item {
    pub(super) root: StringRoot,
    pub(super) pages: Pages,
    pub(super) expires_at_ms: Option<u64>,
    pub(super) version: u64,
    /// The pages to write with the item, by number.
    changed_pages: Vec<(u32, Bytes)>,
}

#[derive(Clone, Copy)]
pub(super) enum Pages {
    None,
    Owned(Extent),
    Staged(Extent),
}

pub(super) struct Items<'a, 'b> {
    pub(super) rows: &'a mut Transaction<'b>,
    pub(super) input: ProcedureInput,
}

impl Item {
    pub(super) fn new(value: Bytes, flags: u32, expires_at_ms: Option<u64>) -> Self {
        let mut metadata = Metadata::default();
        metadata.flags = flags;
        Self {
            root: StringRoot::inline(value, metadata),
            pages: Pages::None,
            expires_at_ms,
            version: 0,
            changed_pages: Vec::new(),
        }
    }

    /// A collection is no item.
    pub(super) fn of(row: &Row) -> Option<Self> {
        if row.tag != u32::from(Kind::String.tag()) {
            return None;
        }
        let mut item = Self::new(row.value.clone(), 0, row.expires_at_ms);
        item.version = row.version;
        if let Some(extent) = row.extent {
            item.root = StringRoot::decode(row.value.clone(), extent.count)?;
            if extent.count > 0 {
                item.pages = Pages::Owned(extent);
            }
        }
        Some(item)
    }

    pub(super) fn cas(&self) -> u64 {
        self.root.metadata.cas.unwrap_or(self.version)
    }

    /// Its row, if it has pages.
    pub(super) fn paged_row(&self) -> Option<Row> {
        let (Pages::Owned(extent) | Pages::Staged(extent)) = self.pages else { return None };
        let mut row = Row::new(self.root.encode());
        row.extent = Some(extent);
        Some(row)
    }
}

impl Items<'_, '_> {
    pub(super) fn get(&mut self, key: &[u8]) -> Result<Option<Item>, Miss> {
        Ok(self.rows.get(key)?.and_then(Item::of))
    }

    pub(super) fn value(&mut self, item: &Item) -> Result<Bytes, Stop> {
        let Pages::Owned(extent) = item.pages else {
            return Ok(item.root.value().cloned().unwrap_or_default());
        };
        self.rows.load_pages(extent.id(), 0..extent.count)?;
        item.root.read(0..usize::MAX, |number| {
            self.rows.get_page(extent.id(), number)?.ok_or(Status::Lost.into())
        })
    }

    pub(super) fn fits(&self, key: &[u8], length: usize) -> bool {
        key.len() + length <= self.input.pair_bytes || length <= self.input.max_value_bytes
    }

    /// Moves a long value into pages, before a write that keeps it. The next such write then stores
    /// just the root.
    pub(super) fn detach_value(&self, item: &mut Item) {
        if let Some(value) = item.root.value()
            && value.len() > StringRoot::MAX_COPIED_BYTES
            && self.input.max_value_bytes > 0
        {
            item.changed_pages = (0..).zip(StringRoot::split(value)).collect();
            item.root = StringRoot::paged(value.len(), item.root.metadata);
            item.pages = Pages::Owned(Extent::new(new_extent_id(), item.root.page_count()));
        }
    }

    /// The item with more bytes at its end, and with no metadata but its flags. Of a value in
    /// pages, only the last page is read and written again.
    pub(super) fn append(&mut self, old: &Item, more: &Bytes) -> Result<Item, Stop> {
        let mut new = Item::new(Bytes::new(), old.root.metadata.flags, old.expires_at_ms);
        let Pages::Owned(extent) = old.pages else {
            let value = [self.value(old)?, more.clone()].concat();
            new.root = StringRoot::inline(value.into(), new.root.metadata);
            self.detach_value(&mut new);
            return Ok(new);
        };
        let length = old.root.length();
        let kept_pages = length / StringRoot::PAGE_BYTES;
        let last = old.root.read(kept_pages * StringRoot::PAGE_BYTES..length, |number| {
            self.rows.get_page(extent.id(), number)?.ok_or(Stop::from(Status::Lost))
        })?;
        let end = Bytes::from([last, more.clone()].concat());
        new.changed_pages = (kept_pages as u32..).zip(StringRoot::split(&end)).collect();
        new.root = StringRoot::paged(length + more.len(), new.root.metadata);
        new.pages = Pages::Owned(Extent::new(extent.id(), new.root.page_count()));
        Ok(new)
    }

    /// Stores an item, and gives it its version.
    pub(super) fn put(&mut self, key: &[u8], item: &mut Item) -> Result<(), Stop> {
        // A client may read between two writes of one call, so each needs a cas value of its own.
        self.rows.next_step();
        item.version = self.rows.version();
        if item.expires_at_ms.is_some_and(|at_ms| at_ms <= self.input.unix_ms) {
            self.rows.delete(key);
            return Ok(());
        }
        if let Pages::Owned(extent) = item.pages {
            for (number, page) in item.changed_pages.drain(..) {
                self.rows.put_page(extent.id(), number, page);
            }
        }
        let mut row = item.paged_row().unwrap_or_else(|| self.row_of(key, &item.root));
        row.expires_at_ms = item.expires_at_ms;
        if !matches!(item.pages, Pages::Staged(_)) {
            self.rows.put(key, row);
        } else if !self.rows.adopt(key, row)? {
            return Err(Status::Lost.into());
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, key: &[u8]) {
        self.rows.next_step();
        self.rows.delete(key);
    }

    /// The time of expiry for a client's number.
    pub(super) fn expiry_ms(&self, seconds: i64) -> Option<u64> {
        let ProcedureInput { unix_ms, default_ttl_ms, .. } = self.input;
        match seconds {
            ..0 => Some(0),
            0 => default_ttl_ms.map(|ttl_ms| unix_ms.saturating_add(ttl_ms)),
            1..=MAX_RELATIVE_SECONDS => Some(unix_ms + seconds.unsigned_abs() * 1000),
            _ => Some(seconds.unsigned_abs().saturating_mul(1000)),
        }
    }

    pub(super) fn ttl_seconds(&self, item: &Item) -> Option<u64> {
        Some(item.expires_at_ms?.saturating_sub(self.input.unix_ms).div_ceil(1000))
    }

    /// The row of an item that has its value at hand. It writes the pages, if that needs any.
    fn row_of(&mut self, key: &[u8], root: &StringRoot) -> Row {
        let value = root.value().expect("an item without pages has its value");
        let room = self.input.pair_bytes.saturating_sub(key.len());
        if root.metadata == Metadata::default() && value.len() <= room {
            return Row::new(value.clone());
        }
        let mut extent = Extent::new(new_extent_id(), 0);
        let mut row = if value.len() + StringRoot::OVERHEAD_BYTES <= room {
            Row::new(root.encode())
        } else {
            for page in StringRoot::split(value) {
                self.rows.put_page(extent.id(), extent.count, page);
                extent.count += 1;
            }
            Row::new(StringRoot::paged(value.len(), root.metadata).encode())
        };
        row.extent = Some(extent);
        row
    }
}

fn new_extent_id() -> u128 {
    u128::from(random()) << 64 | u128::from(random())
}
