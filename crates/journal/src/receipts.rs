//! An index in memory of the latest [`Receipt`]s, the records of requests that have run. Every
//! attempt is looked up here before it runs, so that a retry is not applied twice.

use std::collections::{BTreeMap, VecDeque};

use crate::format::Receipt;

/// The estimated memory of one receipt in the index.
const RECEIPT_BYTES: u64 = 96;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    positions: BTreeMap<u128, u64>,
    /// The id and version of each receipt, oldest first.
    order: VecDeque<(u128, u64)>,
    /// The index has every receipt from the entries after this position.
    pub(crate) forgotten_position: u64,
    /// The index has every receipt with a version above this.
    pub(crate) forgotten_version: u64,
}

impl Receipts {
    pub(crate) fn insert(&mut self, receipt: &Receipt, position: u64) {
        self.positions.insert(receipt.id(), position);
        self.order.push_back((receipt.id(), receipt.version));
    }

    pub(crate) fn position(&self, id: u128) -> Option<u64> {
        self.positions.get(&id).copied()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.order.len() as u64 * RECEIPT_BYTES
    }

    /// Forgets the oldest receipts: those with versions up to `trimmed`, and more while the index
    /// exceeds `limit_bytes`. Uncommitted ones, above `committed`, are always kept.
    pub(crate) fn shrink(&mut self, limit_bytes: u64, trimmed: u64, committed: u64) {
        while let Some(&(id, version)) = self.order.front()
            && version <= committed
            && (version <= trimmed || self.bytes() > limit_bytes)
        {
            self.order.pop_front();
            self.forgotten_position =
                self.forgotten_position.max(self.positions.remove(&id).unwrap_or(0));
            self.forgotten_version = version;
        }
        if self.order.len() < self.order.capacity() / 4 {
            self.order.shrink_to_fit();
        }
    }
}
