//! The committed part of eviction: the size of the rows, and the *queue* of the evictable keys.
//!
//! The queue is a series of *segments*, which are registers with rising numbers. A key joins it
//! when it becomes evictable. An overwrite or a delete does not touch the queue.

use bytes::Bytes;
use prost::Message;

use super::{Eviction, Fill};
use crate::Row;
use crate::format::Kind;

/// What a row or a page counts besides its data. Stored sums depend on it, so it never changes.
const OVERHEAD_BYTES: u64 = 64;
/// An uploaded root can claim any size, but no page is larger than this.
const MAX_PAGE_BYTES: u64 = 2 << 20;
/// The ticks that pass while the queue is renewed once.
const TICKS_PER_LAP: u64 = 16;

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Ledger {
    #[prost(message, required, tag = "1")]
    pub(crate) fill: Fill,
    /// The number of an [`Eviction`]. `None` after the limit was removed; nothing is counted then.
    #[prost(int32, optional, tag = "2")]
    pub(crate) policy: Option<i32>,
    /// The [version](super::Capacity::version) of the settings that have chosen the policy.
    #[prost(uint64, tag = "3")]
    pub(crate) settings_version: u64,
    /// The journal's version at that time. What was queued up to it is void.
    #[prost(fixed64, tag = "4")]
    pub(crate) since: u64,
    /// The number of the first segment, and how many of its items are consumed.
    #[prost(uint64, tag = "5")]
    pub(crate) start: u64,
    #[prost(uint32, tag = "6")]
    pub(crate) offset: u32,
    /// The number of the next segment.
    #[prost(uint64, tag = "7")]
    pub(crate) end: u64,
    #[prost(uint64, tag = "8")]
    pub(crate) items: u64,
    /// The clock of the sketch, and the items that were appended since it last advanced.
    #[prost(uint64, tag = "9")]
    pub(crate) tick: u64,
    #[prost(uint64, tag = "10")]
    pub(crate) items_in_tick: u64,
}

/// The value of a row whose version is that of the commit that has appended it.
#[derive(Message)]
pub(crate) struct Segment {
    #[prost(uint64, tag = "1")]
    pub(crate) tick: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) items: Vec<Item>,
}

#[derive(Clone, Message)]
pub(crate) struct Item {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) register: Bytes,
    /// Equals [`Row::queued`], unless the item belongs to an earlier life of the key.
    #[prost(fixed64, tag = "2")]
    pub(crate) queued: u64,
}

/// What the ledger has to know about a row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weighed {
    pub(crate) bytes: u64,
    pub(crate) queued: u64,
    has_expiry: bool,
}

impl Weighed {
    pub(crate) fn of(key: &[u8], row: &Row, paged_bytes: fn(&Row) -> u64) -> Self {
        let mut bytes = OVERHEAD_BYTES + (key.len() + row.value.len()) as u64;
        if let Some(extent) = row.pages() {
            let pages = u64::from(extent.count);
            bytes += paged_bytes(row).min(pages * MAX_PAGE_BYTES) + pages * OVERHEAD_BYTES;
        }
        Self { bytes, queued: row.queued, has_expiry: row.expires_at_ms.is_some() }
    }
}

/// The rows of a range that moves, as both journals count them.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Totals {
    #[prost(uint64, tag = "1")]
    pub(crate) keys: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) expiring_keys: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) expiring_bytes: u64,
}

impl Totals {
    pub(crate) fn add(&mut self, row: Weighed) {
        self.keys += 1;
        self.bytes += row.bytes;
        if row.has_expiry {
            self.expiring_keys += 1;
            self.expiring_bytes += row.bytes;
        }
    }

    pub(crate) fn remove(&mut self, row: Weighed) {
        self.keys = self.keys.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(row.bytes);
        if row.has_expiry {
            self.expiring_keys = self.expiring_keys.saturating_sub(1);
            self.expiring_bytes = self.expiring_bytes.saturating_sub(row.bytes);
        }
    }
}

pub(crate) fn segment_key(number: u64) -> Bytes {
    Kind::Segment.key(&number.to_be_bytes())
}

impl Ledger {
    pub(crate) fn eviction(&self) -> Eviction {
        self.policy.map_or(Eviction::None, Eviction::from_number)
    }

    pub(crate) fn is_evictable(&self, row: Weighed) -> bool {
        match self.eviction() {
            Eviction::None => false,
            Eviction::Lru => true,
            Eviction::VolatileLru => row.has_expiry,
        }
    }

    pub(crate) fn needs_census(&self) -> bool {
        self.policy.is_some() && !self.fill.is_complete
    }

    pub(crate) fn add(&mut self, row: Weighed) {
        self.fill.bytes += row.bytes;
        if self.is_evictable(row) {
            self.fill.evictable_keys += 1;
            self.fill.evictable_bytes += row.bytes;
        }
    }

    pub(crate) fn remove(&mut self, row: Weighed) {
        self.fill.bytes = self.fill.bytes.saturating_sub(row.bytes);
        if self.is_evictable(row) {
            self.fill.evictable_keys = self.fill.evictable_keys.saturating_sub(1);
            self.fill.evictable_bytes = self.fill.evictable_bytes.saturating_sub(row.bytes);
        }
    }

    pub(crate) fn remove_range(&mut self, rows: Totals) {
        let (keys, bytes) = match self.eviction() {
            Eviction::None => (0, 0),
            Eviction::Lru => (rows.keys, rows.bytes),
            Eviction::VolatileLru => (rows.expiring_keys, rows.expiring_bytes),
        };
        self.fill.bytes = self.fill.bytes.saturating_sub(rows.bytes);
        self.fill.evictable_keys = self.fill.evictable_keys.saturating_sub(keys);
        self.fill.evictable_bytes = self.fill.evictable_bytes.saturating_sub(bytes);
    }

    /// Counts a new segment, and returns its register.
    pub(crate) fn append(&mut self, items: u64) -> Bytes {
        self.items += items;
        self.items_in_tick += items;
        if self.items_in_tick * TICKS_PER_LAP >= self.fill.evictable_keys {
            self.tick += 1;
            self.items_in_tick = 0;
        }
        self.end += 1;
        segment_key(self.end - 1)
    }
}
