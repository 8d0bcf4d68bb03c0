//! Tracks a partition's garbage in memory, so that purging it takes no search.
//!
//! The index lists the keys that are due first, up to a size limit. Of the others it keeps only the
//! earliest purge time in each keyspace. A scan finds them at that time, and refills the list. A
//! partition is therefore scanned at most once for each list of purged keys.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{KeyspaceId, Record, StoredKey};

/// Memory for one listed key, beyond its bytes.
const ENTRY_BYTES: usize = 96;

/// The garbage in one record, which may not have expired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::shard) struct Garbage {
    /// See [`Record::purge_time_ms`].
    pub(super) due_ms: u64,
    is_tombstone: bool,
}

impl Garbage {
    pub(in crate::shard) fn of(record: &Record, grace: Duration) -> Option<Self> {
        let due_ms = record.purge_time_ms(grace)?;
        Some(Self { due_ms, is_tombstone: record.has_tombstone() })
    }
}

#[derive(Debug, Default)]
pub(super) struct Index {
    listed: BTreeSet<(u64, StoredKey)>,
    listed_bytes: usize,
    keyspaces: BTreeMap<KeyspaceId, Tally>,
    /// Whether the partition may hold garbage in any keyspace that the index does not know of.
    is_unknown: bool,
}

/// The garbage of one keyspace. The counts are approximate, because scans race with writes.
#[derive(Debug, Default)]
struct Tally {
    tombstones: u64,
    expiring: u64,
    /// The earliest purge time of a key that is not listed.
    unlisted_ms: Option<u64>,
}

impl Tally {
    fn count(&mut self, garbage: Garbage) -> &mut u64 {
        if garbage.is_tombstone { &mut self.tombstones } else { &mut self.expiring }
    }
}

impl Index {
    /// The index of a partition that has to be scanned.
    pub(super) fn unknown() -> Self {
        Self { is_unknown: true, ..Self::default() }
    }

    pub(super) fn add(&mut self, key: &StoredKey, garbage: Garbage, limit_bytes: usize) {
        self.count(key.keyspace(), garbage);
        self.list(key, garbage.due_ms, limit_bytes);
    }

    /// Schedules the purge of a key that is already counted.
    pub(super) fn list(&mut self, key: &StoredKey, due_ms: u64, limit_bytes: usize) {
        let tally = self.keyspaces.entry(key.keyspace()).or_default();
        if self.is_unknown || tally.unlisted_ms.is_some_and(|at| at <= due_ms) {
            return;
        }
        if self.listed.insert((due_ms, key.detached())) {
            self.listed_bytes += weight(key);
        }
        while self.listed_bytes > limit_bytes
            && let Some((due_ms, key)) = self.listed.pop_last()
        {
            self.listed_bytes -= weight(&key);
            self.scan_at(key.keyspace(), due_ms);
        }
    }

    pub(super) fn remove(&mut self, key: &StoredKey, garbage: Garbage) {
        if let Some(tally) = self.keyspaces.get_mut(&key.keyspace()) {
            let count = tally.count(garbage);
            *count = count.saturating_sub(1);
        }
        if self.listed.remove(&(garbage.due_ms, key.clone())) {
            self.listed_bytes -= weight(key);
        }
    }

    /// Counts garbage without listing it, as when a scan is about to purge it.
    pub(super) fn count(&mut self, keyspace: KeyspaceId, garbage: Garbage) {
        *self.keyspaces.entry(keyspace).or_default().count(garbage) += 1;
    }

    /// Schedules a scan of a keyspace for when the floor reaches `due_ms`.
    pub(super) fn scan_at(&mut self, keyspace: KeyspaceId, due_ms: u64) {
        let unlisted = &mut self.keyspaces.entry(keyspace).or_default().unlisted_ms;
        *unlisted = Some(unlisted.map_or(due_ms, |at| at.min(due_ms)));
    }

    /// The earliest purge time; 0 if a scan has to find it.
    pub(super) fn earliest_ms(&self) -> Option<u64> {
        let unlisted = self.keyspaces.values().filter_map(|tally| tally.unlisted_ms);
        let listed = self.listed.first().map(|(due_ms, _)| *due_ms);
        unlisted.chain(listed).chain(self.is_unknown.then_some(0)).min()
    }

    /// Removes the next listed key that is due.
    pub(super) fn pop_due(&mut self, floor_ms: u64) -> Option<StoredKey> {
        self.listed.first().filter(|(due_ms, _)| *due_ms <= floor_ms)?;
        let (_, key) = self.listed.pop_first()?;
        self.listed_bytes -= weight(&key);
        Some(key)
    }

    /// Starts the scan of a keyspace with unlisted garbage that is due, if there is one. The caller
    /// must then pass all of its garbage to the index. `candidates` are the keyspaces that may hold
    /// data.
    pub(super) fn start_scan(
        &mut self,
        floor_ms: u64,
        candidates: impl Iterator<Item = KeyspaceId>,
    ) -> Option<KeyspaceId> {
        if core::mem::take(&mut self.is_unknown) {
            candidates.for_each(|keyspace| self.scan_at(keyspace, 0));
        }
        let is_due = |tally: &Tally| tally.unlisted_ms.is_some_and(|at| at <= floor_ms);
        let (keyspace, _) = self.keyspaces.iter().find(|(_, tally)| is_due(tally))?;
        let keyspace = *keyspace;
        self.keyspaces.remove(&keyspace);
        Some(keyspace)
    }

    /// Forgets the keyspaces that were dropped or truncated.
    pub(super) fn retain(&mut self, exists: impl Fn(KeyspaceId) -> bool) {
        let before = self.keyspaces.len();
        self.keyspaces.retain(|keyspace, _| exists(*keyspace));
        if self.keyspaces.len() < before {
            self.listed.retain(|(_, key)| exists(key.keyspace()));
            self.listed_bytes = self.listed.iter().map(|(_, key)| weight(key)).sum();
        }
    }

    /// The number of entries with a tombstone, and of other entries with an expiry time.
    pub(super) fn counts(&self) -> (u64, u64) {
        let tallies = self.keyspaces.values();
        tallies.fold((0, 0), |sum, it| (sum.0 + it.tombstones, sum.1 + it.expiring))
    }
}

fn weight(key: &StoredKey) -> usize {
    key.as_bytes().len() + ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use core::iter::{empty, once};

    use kvorum_ring::PartitionId;

    use super::*;

    const KEYSPACE: KeyspaceId = KeyspaceId(1);

    fn key(number: u64) -> StoredKey {
        StoredKey::new(KEYSPACE, PartitionId(0), &number.to_be_bytes())
    }

    fn garbage(due_ms: u64) -> Garbage {
        Garbage { due_ms, is_tombstone: true }
    }

    #[test]
    fn the_earliest_keys_are_listed_and_a_scan_is_due_for_the_others() {
        let mut index = Index::default();
        for due_ms in [30, 10, 40, 20] {
            index.add(&key(due_ms), garbage(due_ms), 2 * weight(&key(0)));
        }
        assert_eq!((index.earliest_ms(), index.counts()), (Some(10), (4, 0)));
        assert_eq!(index.pop_due(9), None);
        let due = [(); 3].map(|()| index.pop_due(40));
        assert_eq!(due, [Some(key(10)), Some(key(20)), None]);
        assert_eq!(index.start_scan(29, empty()), None);
        assert_eq!(index.start_scan(30, empty()), Some(KEYSPACE));
        assert_eq!(index.earliest_ms(), None);
    }

    #[test]
    fn overwritten_and_truncated_garbage_is_forgotten() {
        let mut index = Index::default();
        index.add(&key(1), garbage(1), usize::MAX);
        index.add(&key(2), garbage(2), usize::MAX);
        index.remove(&key(1), garbage(1));
        assert_eq!((index.earliest_ms(), index.counts()), (Some(2), (1, 0)));
        index.retain(|_| false);
        assert_eq!((index.earliest_ms(), index.counts()), (None, (0, 0)));
    }

    #[test]
    fn an_unknown_partition_is_scanned_once() {
        let mut index = Index::unknown();
        assert_eq!(index.start_scan(0, once(KEYSPACE)), Some(KEYSPACE));
        assert_eq!(index.start_scan(u64::MAX, once(KEYSPACE)), None);
    }
}
