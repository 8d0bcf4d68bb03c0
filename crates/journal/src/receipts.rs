//! An index of the latest receipts, against which every attempt is checked.

use std::collections::{BTreeMap, VecDeque};

use crate::format::Receipt;

/// The memory of one receipt in both collections.
const RECEIPT_BYTES: u64 = 96;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    positions: BTreeMap<u128, u64>,
    /// Ids and versions, oldest first.
    order: VecDeque<(u128, u64)>,
    /// The index has all receipts after this position, and all above this version.
    pub(crate) forgotten_position: u64,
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

    /// Forgets what exceeds the limit and versions up to `trimmed`, but none above `committed`.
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
