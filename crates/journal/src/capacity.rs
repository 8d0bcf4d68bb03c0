//! A limit on the size of a journal: what its caller sets, and what it reports.

mod ledger;
mod quota;
mod sketch;

use core::time::Duration;

use prost::Message;

use crate::Transaction;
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
    /// Those that have not been used for the longest time, approximately.
    Lru,
    /// The same, among the keys with an expiry.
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

    /// The number that the ledger stores.
    pub(crate) fn to_number(self) -> i32 {
        match self {
            Self::None => 0,
            Self::Lru => 1,
            Self::VolatileLru => 2,
        }
    }

    /// The policy with a stored number. One that this version does not know evicts nothing.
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
    /// `None` by default. A limit applies once the journal has counted its rows.
    pub max_bytes: Option<u64>,
    /// What happens at the limit. A change has the rows counted again.
    pub eviction: Eviction,
    /// A number that rises whenever those two change. A leader whose settings are older than the
    /// journal's policy evicts nothing.
    pub version: u64,
    /// About the most that one step of eviction loads: 2 MiB.
    pub step_bytes: usize,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { max_bytes: None, eviction: Eviction::None, version: 0, step_bytes: 2 << 20 }
    }
}

/// How much a journal with a limit holds.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Fill {
    /// The size of the rows that are counted.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Whether those are all rows.
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
    /// The number of keys that it has evicted.
    #[prost(uint64, tag = "3")]
    pub evicted_keys: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) evicted_bytes: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) evictable_keys: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) evictable_bytes: u64,
}

impl Fill {
    /// The mean size of an evictable row, and at least 1.
    pub(crate) fn mean_bytes(&self) -> u64 {
        (self.evictable_bytes / self.evictable_keys.max(1)).max(1)
    }
}

/// What a journal with a limit has done since its caller last [asked].
///
/// [asked]: crate::Journal::take_activity
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Activity {
    /// The [lookups](Transaction::count_lookups) that have found their key.
    pub hits: u64,
    /// Those that have not.
    pub misses: u64,
    /// The evicted keys.
    pub evictions: u64,
}

impl Transaction<'_> {
    /// Notes that a client has used a key, which delays its eviction. That is no write, and is
    /// forgotten when the leader changes.
    pub fn touch(&mut self, key: &[u8]) {
        self.sketch.touch(key);
    }

    /// About how long ago a key was last [touched](Self::touch). It is [`Duration::MAX`] if this
    /// leader remembers no use, and `None` in a journal that does not evict.
    #[must_use]
    pub fn idle_time(&self, key: &[u8]) -> Option<Duration> {
        if self.sketch.cells() == 0 { None } else { Some(self.sketch.idle_time(key)) }
    }

    /// Adds to the journal's [`Activity`], even if the transaction has to run again.
    pub fn count_lookups(&mut self, hits: u64, misses: u64) {
        self.activity.hits += hits;
        self.activity.misses += misses;
    }

    /// Lets the transaction run in a full journal. This is for work that only moves data, or
    /// notes who has received it: the consumers of a full queue must be able to empty it.
    pub fn exempt_from_limit(&mut self) {
        self.is_exempt = true;
    }
}
