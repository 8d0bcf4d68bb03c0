//! How long ago the keys in the eviction queue were last used, in a form that fits in each commit.

use prost::Message;

/// A summary of the [times](super::Item::used_ms) of the items in the queue.
///
/// An *age* is the distance from the present in either direction. Otherwise the keys that a leader
/// has queued while its clock was far ahead would outlast all others.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Ages {
    /// The number of items that have a time.
    #[prost(uint64, tag = "1")]
    pub(crate) items: u64,
    /// The sum of their times, modulo 2^64.
    #[prost(fixed64, tag = "2")]
    sum_ms: u64,
    /// The time of the first item, or of the last one that eviction has consumed.
    #[prost(uint64, tag = "3")]
    pub(crate) head_ms: u64,
}

impl Ages {
    pub(crate) fn add(&mut self, used_ms: u64) {
        if self.items == 0 {
            *self = Self { head_ms: used_ms, ..Self::default() };
        }
        self.items += 1;
        self.sum_ms = self.sum_ms.wrapping_add(used_ms);
    }

    pub(crate) fn remove(&mut self, used_ms: u64) {
        self.items = self.items.saturating_sub(1);
        self.sum_ms = self.sum_ms.wrapping_sub(used_ms);
        self.head_ms = used_ms;
    }

    /// The mean age. At least one item is this old, so eviction can always insist on it.
    pub(crate) fn mean_ms(&self, unix_ms: u64) -> u64 {
        let total = self.items.wrapping_mul(unix_ms).wrapping_sub(self.sum_ms).cast_signed();
        total.unsigned_abs().checked_div(self.items).unwrap_or(0)
    }

    /// Whether the queue is known to have an item of this age.
    pub(crate) fn reach(&self, age_ms: u64, unix_ms: u64) -> bool {
        self.items == 0 || self.mean_ms(unix_ms).max(unix_ms.abs_diff(self.head_ms)) >= age_ms
    }

    /// An estimate of the highest age, which is exact if the ages are spread evenly. The queue
    /// [reaches](Self::reach) half of it.
    pub(crate) fn span_ms(&self, unix_ms: u64) -> u64 {
        self.mean_ms(unix_ms).saturating_mul(2).max(unix_ms.abs_diff(self.head_ms))
    }
}
