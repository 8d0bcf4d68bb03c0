//! How long requests take and what they wait for, as one node has measured it. `merge` adds the
//! members up, and `causes` decides why requests are slow.

mod causes;
mod merge;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_stats::Distribution;

pub(crate) use merge::merge_latencies;

/// A sample keeps this many pairs of keyspace and operation apart: the slowest.
const MAX_SERIES: usize = 24;
/// It keeps this many of the slowest peers, and of the keyspaces that were held up longest.
const MAX_NAMED: usize = 8;
/// The keyspace of all further requests, as in the metrics.
const OTHER: &str = "other";

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LatencyReport {
    pub(crate) node: String,
    /// The last ten seconds, with all requests.
    pub(crate) recent: Option<LatencySample>,
    /// One per step, the newest first, each [narrowed](LatencySample::narrowed).
    pub(crate) history: Vec<Option<LatencySample>>,
}

/// The requests that an operator asks about. `None` stands for all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) keyspace: Option<String>,
    pub(crate) operation: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Series {
    pub(crate) keyspace: String,
    pub(crate) operation: String,
}

/// What a node has measured during `duration_ms`, which is not 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LatencySample {
    pub(crate) duration_ms: u64,
    pub(crate) requests: BTreeMap<Series, Distribution>,
    /// The times until a request or a peer's message was taken up.
    pub(crate) queue: Distribution,
    /// The times until a write was durable.
    pub(crate) sync: Distribution,
    /// The times until a peer responded as a replica, by its name.
    pub(crate) peers: BTreeMap<String, Distribution>,
    pub(crate) longest_turn: Duration,
    /// By the name of the keyspace.
    pub(crate) holdups: BTreeMap<String, Holdup>,
    /// The slots of each kind of background work that has run.
    pub(crate) background: BTreeMap<String, u64>,
}

/// The slow commands of one keyspace.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Holdup {
    /// The name and the duration of the longest.
    pub(crate) command: String,
    pub(crate) longest: Duration,
    pub(crate) total: Duration,
}

impl Selection {
    fn includes(&self, series: &Series) -> bool {
        self.keyspace.as_ref().is_none_or(|keyspace| *keyspace == series.keyspace)
            && self.operation.as_ref().is_none_or(|operation| *operation == series.operation)
    }
}

impl Holdup {
    pub(crate) fn extend(&mut self, other: &Self) {
        self.total = self.total.saturating_add(other.total);
        if other.longest > self.longest {
            self.longest = other.longest;
            self.command.clone_from(&other.command);
        }
    }
}

impl LatencySample {
    /// Adds another period of the same node.
    pub(crate) fn extend(&mut self, other: &Self) {
        self.duration_ms += other.duration_ms;
        for (series, latency) in &other.requests {
            self.requests.entry(series.clone()).or_default().merge(latency);
        }
        self.queue.merge(&other.queue);
        self.sync.merge(&other.sync);
        for (peer, times) in &other.peers {
            self.peers.entry(peer.clone()).or_default().merge(times);
        }
        self.longest_turn = self.longest_turn.max(other.longest_turn);
        for (keyspace, holdup) in &other.holdups {
            self.holdups.entry(keyspace.clone()).or_default().extend(holdup);
        }
        for (work, slots) in &other.background {
            *self.background.entry(work.clone()).or_default() += slots;
        }
    }

    /// Limits the size, and keeps the slowest of everything. No request is lost from the totals.
    pub(crate) fn bounded(mut self) -> Self {
        let quickest = keep_highest(&mut self.requests, MAX_SERIES, |times| times.quantile(1.0));
        for (Series { operation, .. }, latency) in quickest {
            let other = Series { keyspace: OTHER.to_owned(), operation };
            self.requests.entry(other).or_default().merge(&latency);
        }
        keep_highest(&mut self.peers, MAX_NAMED, |times| times.quantile(0.99));
        keep_highest(&mut self.holdups, MAX_NAMED, |holdup| holdup.total);
        self
    }

    /// Only what a point of the history needs: the selected requests as one series, the slowest
    /// peer, and the longest holdup.
    pub(crate) fn narrowed(mut self, selection: &Selection) -> Self {
        let mut selected = Distribution::default();
        for (_, latency) in self.requests.iter().filter(|(series, _)| selection.includes(series)) {
            selected.merge(latency);
        }
        self.requests = [(Series::default(), selected)].into();
        keep_highest(&mut self.peers, 1, |times| times.quantile(0.99));
        keep_highest(&mut self.holdups, 1, |holdup| holdup.longest);
        self
    }

    fn per_second(&self, count: u64) -> f64 {
        count as f64 * 1000.0 / self.duration_ms as f64
    }
}

/// Removes all but `limit` entries, and returns the others.
fn keep_highest<K: Ord, V, Rank: Ord>(
    map: &mut BTreeMap<K, V>,
    limit: usize,
    rank: impl Fn(&V) -> Rank,
) -> Vec<(K, V)> {
    if map.len() <= limit {
        return Vec::new();
    }
    let mut entries: Vec<_> = std::mem::take(map).into_iter().collect();
    entries.sort_by_cached_key(|(_, value)| Reverse(rank(value)));
    let removed = entries.split_off(limit);
    map.extend(entries);
    removed
}

fn count(times: &Distribution) -> u64 {
    times.buckets().map(|(_, count)| count).fold(0, u64::saturating_add)
}
