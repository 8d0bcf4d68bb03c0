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
    /// The journal spares the keys that were used within this time before `reported_ms`, or later,
    /// even if it then evicts less. Other journals have older ones, and get the rest of the excess
    /// with their next quotas.
    #[prost(uint64, tag = "5")]
    pub(crate) min_age_ms: u64,
    /// When the journal reported the fill on which this quota is based, by its own clock.
    #[prost(uint64, tag = "6")]
    pub(crate) reported_ms: u64,
}

impl Quota {
    /// Returns a quota for each fill, or `None` if that journal need not do anything.
    ///
    /// The excess goes to the journals with the least recently used keys, so a key stays about
    /// equally long in each. A share is rounded down to whole rows, and the remainder is carried
    /// over to the next journal. `seed` chooses the journal at which this starts.
    #[must_use]
    pub fn divide(max_bytes: u64, fills: &[Fill], seed: u64) -> Vec<Option<Self>> {
        let total: u64 = fills.iter().map(|fill| fill.bytes).sum();
        let evictable: u64 = fills.iter().map(|fill| fill.evictable_bytes).sum();
        let excess = total.saturating_sub(max_bytes).min(evictable);
        let is_exhausted = total.saturating_sub(evictable) >= max_bytes;
        let is_urgent = Self::is_urgent(total, max_bytes);
        let spreads = Spread::of_all(fills);
        let cutoff_ms = highest_age_with(excess, &spreads);
        let old_bytes = bytes_older_than(cutoff_ms, &spreads);
        let mut quotas = vec![None; fills.len()];
        let mut carried = 0;
        for step in 0..fills.len() {
            let index = (seed as usize % fills.len() + step) % fills.len();
            let fill = &fills[index];
            let share = u128::from(excess) * u128::from(spreads[index].older_than(cutoff_ms));
            let due = carried + share.div_ceil(old_bytes.max(1).into()) as u64;
            let most = if share == 0 { 0 } else { fill.evictable_bytes };
            let owed = (due - due % fill.mean_bytes()).min(most);
            carried = due - owed;
            if owed > 0 || is_exhausted {
                let evicted_bytes = fill.evicted_bytes + owed;
                // The cutoff is only an estimate, but each journal that has reported its ages and
                // gets a share has keys of half that age. So every round of quotas makes progress.
                // A journal that was merely slow to respond must spare its hot keys too.
                quotas[index] = Some(Self {
                    max_bytes,
                    evicted_bytes,
                    is_urgent,
                    is_exhausted,
                    min_age_ms: cutoff_ms / 2,
                    reported_ms: fill.reported_ms,
                });
            }
        }
        quotas
    }

    /// The age below which keys are spared at this time. It grows, because the keys of the other
    /// journals get older too while a quota is late or a journal stalls.
    pub(crate) fn min_age_at(&self, unix_ms: u64) -> u64 {
        if self.min_age_ms == 0 {
            return 0;
        }
        self.min_age_ms.saturating_add(unix_ms.saturating_sub(self.reported_ms))
    }

    /// Whether a size is above 105% of its limit, which means that eviction has fallen behind.
    pub(crate) fn is_urgent(bytes: u64, max_bytes: u64) -> bool {
        bytes > max_bytes.saturating_add(max_bytes / 20)
    }
}

/// A journal's evictable bytes, which are taken to be spread evenly over the ages up to the oldest.
#[derive(Clone, Copy)]
struct Spread {
    bytes: u64,
    oldest_age_ms: u64,
}

impl Spread {
    /// A journal whose ages are unknown counts as an average one.
    fn of_all(fills: &[Fill]) -> Vec<Self> {
        let mut known_bytes = 0;
        let mut weighted_ms = 0;
        for fill in fills {
            if let Some(age_ms) = fill.oldest_age_ms {
                known_bytes += u128::from(fill.evictable_bytes);
                weighted_ms += u128::from(fill.evictable_bytes) * u128::from(age_ms);
            }
        }
        let average_ms = (weighted_ms / known_bytes.max(1)) as u64;
        let spread = |fill: &Fill| Self {
            bytes: fill.evictable_bytes,
            oldest_age_ms: fill.oldest_age_ms.unwrap_or(average_ms).max(1),
        };
        fills.iter().map(spread).collect()
    }

    fn older_than(self, age_ms: u64) -> u64 {
        let older_ms = self.oldest_age_ms.saturating_sub(age_ms);
        (u128::from(self.bytes) * u128::from(older_ms) / u128::from(self.oldest_age_ms)) as u64
    }
}

fn bytes_older_than(age_ms: u64, spreads: &[Spread]) -> u64 {
    spreads.iter().map(|spread| spread.older_than(age_ms)).sum()
}

/// The highest age that at least `bytes` of the journals exceed, by bisection.
fn highest_age_with(bytes: u64, spreads: &[Spread]) -> u64 {
    let mut enough_ms = 0;
    let mut too_high_ms = spreads.iter().map(|spread| spread.oldest_age_ms).max().unwrap_or(0);
    while enough_ms + 1 < too_high_ms {
        let middle_ms = enough_ms.midpoint(too_high_ms);
        if bytes_older_than(middle_ms, spreads) >= bytes {
            enough_ms = middle_ms;
        } else {
            too_high_ms = middle_ms;
        }
    }
    enough_ms
}
