//! Keeps several journals within one limit.

use prost::Message;

use super::Fill;

/// What a journal must do for a limit that it shares with others. Someone collects their fills
/// about once a second, [divides](Self::divide) the excess, and [tells](crate::Journal::set_quota)
/// each. A quota may be lost or repeated, and several parties may send them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Quota {
    /// The limit that it is for. It is void under any other.
    #[prost(uint64, tag = "1")]
    pub(crate) max_bytes: u64,
    /// The journal evicts until its total of evicted bytes reaches this.
    #[prost(uint64, tag = "2")]
    pub(crate) evicted_bytes: u64,
    /// Whether writers are slowed down meanwhile.
    #[prost(bool, tag = "3")]
    pub(crate) is_urgent: bool,
    /// Whether the rows that cannot be evicted have reached the limit.
    #[prost(bool, tag = "4")]
    pub(crate) is_exhausted: bool,
}

impl Quota {
    /// A quota for each fill, or `None` if that journal need not do anything.
    ///
    /// All give up the same fraction of their evictable bytes, so a key stays about equally long in
    /// each. A journal owes nothing rather than a part of a row; `seed` chooses which do.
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

    /// Above 105% of a limit, eviction has fallen behind.
    pub(crate) fn is_urgent(bytes: u64, max_bytes: u64) -> bool {
        bytes > max_bytes.saturating_add(max_bytes / 20)
    }
}
