//! The *ledger*: the state of eviction that is committed to the log, and so survives a failover. It
//! has the total size of the rows, and the bounds of the *queue* of evictable keys.
//!
//! The queue is a series of *segments*, which are registers with rising numbers. A key is appended
//! as an *item* when it becomes evictable. The item stays if the key is deleted or stops being
//! evictable, so some items are stale, and eviction skips them.

use bytes::Bytes;
use prost::Message;

use super::{Ages, Eviction, Fill};
use crate::Row;
use crate::format::Kind;

/// The bytes that each row or page counts in addition to its data. The stored totals include this
/// number, so it must never change.
const OVERHEAD_BYTES: u64 = 64;
/// The most that one page counts. A root that a client has uploaded can claim any size.
const MAX_PAGE_BYTES: u64 = 2 << 20;
/// Eviction measures time in *ticks*. Up to about this many pass while as many items are appended
/// to the queue as there are evictable keys.
const TICKS_PER_LAP: u64 = 16;

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Ledger {
    #[prost(message, required, tag = "1")]
    pub(crate) fill: Fill,
    /// The stored number of the [`Eviction`] policy. `None` after the limit was removed; the size
    /// is then no longer counted.
    #[prost(int32, optional, tag = "2")]
    pub(crate) policy: Option<i32>,
    /// The [version](super::Capacity::version) of the settings that have chosen the policy.
    #[prost(uint64, tag = "3")]
    pub(crate) settings_version: u64,
    /// The journal's version when the latest census (recount) began. Segments that were appended up
    /// to this version are stale.
    #[prost(fixed64, tag = "4")]
    pub(crate) since: u64,
    /// The number of the queue's first segment.
    #[prost(uint64, tag = "5")]
    pub(crate) start: u64,
    /// How many items of that segment eviction has consumed.
    #[prost(uint32, tag = "6")]
    pub(crate) offset: u32,
    /// The number that the next appended segment will have.
    #[prost(uint64, tag = "7")]
    pub(crate) end: u64,
    #[prost(uint64, tag = "8")]
    pub(crate) items: u64,
    /// The current tick, which the sketch records for each use of a key.
    #[prost(uint64, tag = "9")]
    pub(crate) tick: u64,
    /// The number of items that were appended since `tick` last advanced.
    #[prost(uint64, tag = "10")]
    pub(crate) items_in_tick: u64,
    /// Covers the items that were appended after `since`.
    #[prost(message, optional, tag = "11")]
    pub(crate) ages: Option<Ages>,
    /// All stored parts of the sketch have numbers below this.
    #[prost(uint32, tag = "12")]
    pub(crate) stored_parts: u32,
}

/// A part of the eviction queue. It is stored as the value of a row, whose version is that of the
/// commit that appended the segment.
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
    /// A copy of [`Row::queued`] from when the item was made. If the row now has another value
    /// there, the key was deleted or queued again since, and this item is stale.
    #[prost(fixed64, tag = "2")]
    pub(crate) queued: u64,
    /// The Unix time of the key's last use before the item was appended. `None` unless the leader
    /// [recorded ages](crate::Conditions::peers_are_current).
    #[prost(uint64, optional, tag = "3")]
    pub(crate) used_ms: Option<u64>,
}

/// The size of a row, and the other facts about it that the ledger needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weighed {
    pub(crate) bytes: u64,
    pub(crate) queued: u64,
    has_expiry: bool,
}

impl Weighed {
    pub(crate) fn of(key: &[u8], row: &Row, paged_bytes: fn(&Row) -> u64) -> Self {
        let mut bytes = OVERHEAD_BYTES + (key.len() + row.value_bytes()) as u64;
        if let Some(extent) = row.pages() {
            let pages = u64::from(extent.count);
            bytes += paged_bytes(row).min(pages * MAX_PAGE_BYTES) + pages * OVERHEAD_BYTES;
        }
        Self { bytes, queued: row.queued, has_expiry: row.expires_at_ms.is_some() }
    }
}

/// The number and size of the rows in a range that moves to another journal. At the handover, the
/// source subtracts these totals from its own, and the target adds them.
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

    /// The ages of the queued keys, unless most of them have none.
    pub(crate) fn known_ages(&self) -> Option<Ages> {
        self.ages.filter(|ages| 2 * ages.items > self.fill.evictable_keys)
    }

    /// The number of items in a lap of the queue, in a journal with this many keys. A census has
    /// not found all evictable keys yet, and its ticks would otherwise pass so fast that the sketch
    /// forgets the uses from before it.
    pub(crate) fn lap_items(&self, keys: u64) -> u64 {
        if self.needs_census() { keys } else { self.fill.evictable_keys }
    }

    /// Accounts for a new segment with these items, in a journal with this many keys. Returns the
    /// register to store the segment in.
    pub(crate) fn append(&mut self, items: &[Item], keys: u64) -> Bytes {
        for used_ms in items.iter().filter_map(|item| item.used_ms) {
            self.ages.get_or_insert_default().add(used_ms);
        }
        self.items += items.len() as u64;
        self.items_in_tick += items.len() as u64;
        if self.items_in_tick * TICKS_PER_LAP >= self.lap_items(keys) {
            self.tick += 1;
            self.items_in_tick = 0;
        }
        self.end += 1;
        segment_key(self.end - 1)
    }
}
