//! The limit on a journal's size: the settings that the caller gives, and the sizes that it gets.

mod ages;
mod ledger;
mod quota;
mod sketch;

use core::time::Duration;

use prost::Message;

use crate::Transaction;
pub(crate) use ages::Ages;
pub(crate) use ledger::{Item, Ledger, Segment, Totals, Weighed, segment_key};
pub use quota::Quota;
pub(crate) use sketch::Sketch;

/// The keys that a full journal deletes to make room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Eviction {
    /// No key. A transaction that needs more room is [refused](crate::Reply::Full).
    #[default]
    None,
    /// The keys that have not been used for the longest time, approximately.
    Lru,
    /// Like [`Lru`](Self::Lru), but only among the keys with an expiry.
    VolatileLru,
}

impl Eviction {
    /// `none`, `lru` or `volatile-lru`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Lru => "lru",
            Self::VolatileLru => "volatile-lru",
        }
    }

    /// The policy with this [`name`](Self::name).
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::None, Self::Lru, Self::VolatileLru].into_iter().find(|policy| policy.name() == name)
    }

    /// The number under which the ledger stores this policy.
    pub(crate) fn to_number(self) -> i32 {
        match self {
            Self::None => 0,
            Self::Lru => 1,
            Self::VolatileLru => 2,
        }
    }

    /// Decodes a stored policy. A number from a newer version of this crate means no eviction.
    fn from_number(number: i32) -> Self {
        match number {
            1 => Self::Lru,
            2 => Self::VolatileLru,
            _ => Self::None,
        }
    }
}

/// The limit on a journal's size. A row counts as its key, its value and 64 bytes, plus the
/// [data in its pages](crate::Config::paged_bytes) and 64 bytes for each.
///
/// Once a journal has had a limit, no leader may run a version of this crate that lacks this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capacity {
    /// The limit in bytes; `None` by default. It applies once the journal has counted its rows.
    pub max_bytes: Option<u64>,
    /// What happens at the limit. After a change of the policy, the journal counts all rows again.
    pub eviction: Eviction,
    /// A number that must rise whenever `max_bytes` or `eviction` changes. The journal stores it
    /// with such a change. A leader whose settings have a lower version than the stored one evicts
    /// nothing.
    pub version: u64,
    /// Roughly how many bytes of rows one step of eviction may load; by default 2 MiB.
    pub step_bytes: usize,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { max_bytes: None, eviction: Eviction::None, version: 0, step_bytes: 2 << 20 }
    }
}

/// The current size of a journal that has a size limit.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Fill {
    /// The total size of the rows that have been counted so far.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Whether all rows have been counted. After a limit is set, that takes a pass over the rows.
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
    /// The total number of keys that the journal has evicted.
    #[prost(uint64, tag = "3")]
    pub evicted_keys: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) evicted_bytes: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) evictable_keys: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) evictable_bytes: u64,
    /// About how long ago the least recently used key was used; `None` if that is unknown. A caller
    /// should clear this in the last fill of a journal that has stopped responding, so that no more
    /// than an even share of the eviction waits for that journal.
    #[prost(uint64, optional, tag = "7")]
    pub oldest_age_ms: Option<u64>,
    /// The journal's Unix time when it reported this fill. The ledger stores none.
    #[prost(uint64, tag = "8")]
    pub(crate) reported_ms: u64,
}

impl Fill {
    /// The mean size of an evictable row, and at least 1.
    pub(crate) fn mean_bytes(&self) -> u64 {
        (self.evictable_bytes / self.evictable_keys.max(1)).max(1)
    }
}

/// The hits, misses and evictions of a journal since its caller last [asked].
///
/// [asked]: crate::Journal::take_activity
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Activity {
    /// The [lookups](Transaction::count_lookups) that have found their key.
    pub hits: u64,
    /// The lookups that have not found their key.
    pub misses: u64,
    /// The number of evicted keys.
    pub evictions: u64,
}

impl Transaction<'_> {
    /// Notes that a client has used a key, which delays the key's eviction. The transaction does
    /// not become a write by that: uses are [saved later](crate::Config::save_uses_after).
    pub fn touch(&mut self, key: &[u8]) {
        self.sketch.touch(key);
    }

    /// About how long ago a key was last [touched](Self::touch) or overwritten. It is
    /// [`Duration::MAX`] if the journal remembers no use, and `None` in a journal that does not
    /// evict.
    #[must_use]
    pub fn idle_time(&self, key: &[u8]) -> Option<Duration> {
        if self.sketch.is_saved() { Some(self.sketch.idle_time(key)) } else { None }
    }

    /// Adds to the journal's [`Activity`], even if the transaction has to run again.
    pub fn count_lookups(&mut self, hits: u64, misses: u64) {
        self.activity.hits += hits;
        self.activity.misses += misses;
    }

    /// Lets the transaction run although the journal is at its size limit. This is for work that
    /// only moves data, or notes who has received it: the consumers of a full queue must be able to
    /// empty it.
    pub fn exempt_from_limit(&mut self) {
        self.is_exempt = true;
    }
}
