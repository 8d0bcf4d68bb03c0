//! Divides the eviction that a shared size limit requires among several journals.

use prost::Message;

use super::Fill;

/// One journal's share of the eviction for a size limit that several journals have together.
///
/// About once a second, the caller collects the journals' [`Fill`]s, [divides](Self::divide) the
/// excess, and [sets](crate::Journal::set_quota) each journal's quota. A quota may be lost or
/// repeated, and several nodes may send quotas at once.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Quota {
    /// The limit for which the quota was computed. A journal with another limit ignores the quota.
    #[prost(uint64, tag = "1")]
    pub(crate) max_bytes: u64,
    /// The journal evicts until its running total of evicted bytes reaches this. Because this is a
    /// total and not an increment, a repeated quota evicts nothing more.
    #[prost(uint64, tag = "2")]
    pub(crate) evicted_bytes: u64,
    /// Whether the journals are so far above the limit that writers are throttled until then.
    #[prost(bool, tag = "3")]
    pub(crate) is_urgent: bool,
    /// Whether the rows that cannot be evicted alone reach the limit, so that growth is refused.
    #[prost(bool, tag = "4")]
    pub(crate) is_exhausted: bool,
}

impl Quota {
    /// Returns a quota for each fill, or `None` if that journal need not do anything.
    ///
    /// All journals evict the same fraction of their evictable bytes, so a key stays about equally
    /// long in each. A share is rounded down to whole rows, and the remainder is carried over to
    /// the next journal. `seed` chooses the journal at which this starts.
    #[must_use]
    pub fn divide(max_bytes: u64, fills: &[Fill], seed: u64) -> Vec<Option<Self>> {
        let total: u64 = fills.iter().map(|fill| fill.bytes).sum();
        let evictable: u64 = fills.iter().map(|fill| fill.evictable_bytes).sum();
        let excess = total.saturating_sub(max_bytes).min(evictable);
        let is_exhausted = total.saturating_sub(evictable) >= max_bytes;
        let is_urgent = Self::is_urgent(total, max_bytes);
        let mut quotas = vec![None; fills.len()];
        let mut carried = 0;
        for step in 0..fills.len() {
            let index = (seed as usize % fills.len() + step) % fills.len();
            let fill = &fills[index];
            let share = u128::from(excess) * u128::from(fill.evictable_bytes);
            let due = carried + share.div_ceil(evictable.max(1).into()) as u64;
            let owed = (due - due % fill.mean_bytes()).min(fill.evictable_bytes);
            carried = due - owed;
            if owed > 0 || is_exhausted {
                let evicted_bytes = fill.evicted_bytes + owed;
                quotas[index] = Some(Self { max_bytes, evicted_bytes, is_urgent, is_exhausted });
            }
        }
        quotas
    }

    /// Whether a size is above 105% of its limit, which means that eviction has fallen behind.
    pub(crate) fn is_urgent(bytes: u64, max_bytes: u64) -> bool {
        bytes > max_bytes.saturating_add(max_bytes / 20)
    }
}
