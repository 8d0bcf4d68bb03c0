//! Tracks a partition's garbage in memory, so that purging it takes no search.
//!
//! The index lists the keys that are due first, up to a size limit. Of the others it keeps only the
//! earliest purge time in each keyspace. A scan finds them at that time, and refills the list. A
//! partition is therefore scanned at most once for each list of purged keys.

mod saved;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_record::{KeyspaceId, Record, StoredKey};

/// Memory for one listed key, beyond its bytes.
const ENTRY_BYTES: usize = 96;

/// The garbage in one record, which may not have expired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Garbage {
    /// See [`Record::purge_time_ms`]. For a strong value, its expiry.
    due_ms: u64,
    is_tombstone: bool,
    /// Its leader turns such a value into a tombstone, which takes a quorum, and no floor.
    is_strong_value: bool,
}

/// The times up to which a partition's garbage is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due {
    pub(crate) floor_ms: u64,
    /// For strong values.
    pub(crate) expired_ms: u64,
}

impl Garbage {
    pub(crate) fn of(record: &Record, grace: Duration) -> Option<Self> {
        if record.single_value_expiry() == Some(None) {
            return None;
        }
        if record.is_strong() && !record.has_tombstone() {
            let due_ms = record.versions().next()?.expires_at_ms?;
            return Some(Self { due_ms, is_tombstone: false, is_strong_value: true });
        }
        let due_ms = record.purge_time_ms(grace)?;
        Some(Self { due_ms, is_tombstone: record.has_tombstone(), is_strong_value: false })
    }

    pub(crate) fn is_due(self, due: Due) -> bool {
        self.due_ms <= if self.is_strong_value { due.expired_ms } else { due.floor_ms }
    }

    pub(crate) fn postponed_to(self, due: Due) -> Self {
        Self { due_ms: if self.is_strong_value { due.expired_ms } else { due.floor_ms }, ..self }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    /// The garbage that waits for the floor.
    purges: List,
    strong_values: List,
    keyspaces: BTreeMap<KeyspaceId, Tally>,
    /// Whether the partition may hold garbage in any keyspace that the index does not know of.
    is_unknown: bool,
    /// Whether verification is passing all garbage to it, in place of a scan.
    is_refilling: bool,
    /// No entry up to this sequence number has garbage, so scans skip those.
    pub(crate) clean_up_to: u64,
}

#[derive(Clone, Debug, Default)]
struct List {
    keys: BTreeSet<(u64, StoredKey)>,
    bytes: usize,
    /// In each keyspace, when the first key that is not listed is due.
    unlisted_ms: BTreeMap<KeyspaceId, u64>,
}

/// The garbage of one keyspace. The counts are approximate, because scans race with writes.
#[derive(Clone, Debug, Default)]
struct Tally {
    tombstones: u64,
    expiring: u64,
}

impl Tally {
    fn count(&mut self, garbage: Garbage) -> &mut u64 {
        if garbage.is_tombstone { &mut self.tombstones } else { &mut self.expiring }
    }
}

impl List {
    fn insert(&mut self, key: &StoredKey, due_ms: u64, limit_bytes: usize) {
        if self.unlisted_ms.get(&key.keyspace()).is_some_and(|at| *at <= due_ms) {
            return;
        }
        if self.keys.insert((due_ms, key.detached())) {
            self.bytes += weight(key);
        }
        while self.bytes > limit_bytes
            && let Some((due_ms, key)) = self.keys.pop_last()
        {
            self.bytes -= weight(&key);
            let unlisted_ms = self.unlisted_ms.entry(key.keyspace()).or_insert(due_ms);
            *unlisted_ms = due_ms.min(*unlisted_ms);
        }
    }

    fn earliest_ms(&self) -> Option<u64> {
        let listed = self.keys.first().map(|(due_ms, _)| due_ms);
        self.unlisted_ms.values().chain(listed).min().copied()
    }

    fn pop(&mut self, until_ms: u64) -> Option<StoredKey> {
        self.keys.first().filter(|(due_ms, _)| *due_ms <= until_ms)?;
        let (_, key) = self.keys.pop_first()?;
        self.bytes -= weight(&key);
        Some(key)
    }

    fn keyspace_to_scan(&self, until_ms: u64) -> Option<KeyspaceId> {
        self.unlisted_ms.iter().find(|(_, at)| **at <= until_ms).map(|(keyspace, _)| *keyspace)
    }
}

impl Index {
    /// The index of a partition that has to be scanned.
    pub(crate) fn unknown() -> Self {
        Self { is_unknown: true, ..Self::default() }
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.is_unknown || self.is_refilling
    }

    /// Lets verification replace the scan, if one is needed.
    pub(crate) fn start_refill(&mut self) {
        if self.is_unknown {
            *self = Self { is_refilling: true, ..Self::default() };
        }
    }

    pub(crate) fn end_refill(&mut self, is_complete: bool) {
        if core::mem::take(&mut self.is_refilling) && !is_complete {
            *self = Self::unknown();
        }
    }

    /// Takes garbage that verification has read. So an error in the index only delays a purge.
    pub(crate) fn refill(&mut self, key: &StoredKey, garbage: Garbage, limit_bytes: usize) {
        if self.is_refilling {
            self.count(key.keyspace(), garbage);
        }
        self.clean_up_to = 0;
        self.list(key, garbage, limit_bytes);
    }

    /// Puts back a key whose purge has not finished.
    pub(crate) fn put_back(&mut self, key: &StoredKey) {
        self.purges.insert(key, 0, usize::MAX);
    }

    pub(crate) fn add(&mut self, key: &StoredKey, garbage: Garbage, limit_bytes: usize) {
        self.count(key.keyspace(), garbage);
        self.list(key, garbage, limit_bytes);
    }

    /// Schedules the purge of a key that is already counted.
    pub(crate) fn list(&mut self, key: &StoredKey, garbage: Garbage, limit_bytes: usize) {
        self.keyspaces.entry(key.keyspace()).or_default();
        if !self.is_unknown {
            self.list_of(garbage).insert(key, garbage.due_ms, limit_bytes);
        }
    }

    /// Stops counting garbage. If it stays listed, its purge finds nothing to do.
    pub(crate) fn uncount(&mut self, keyspace: KeyspaceId, garbage: Garbage) {
        if let Some(tally) = self.keyspaces.get_mut(&keyspace) {
            let count = tally.count(garbage);
            *count = count.saturating_sub(1);
        }
    }

    pub(crate) fn remove(&mut self, key: &StoredKey, garbage: Garbage) {
        self.uncount(key.keyspace(), garbage);
        let list = self.list_of(garbage);
        if list.keys.remove(&(garbage.due_ms, key.clone())) {
            list.bytes -= weight(key);
        }
    }

    fn list_of(&mut self, garbage: Garbage) -> &mut List {
        if garbage.is_strong_value { &mut self.strong_values } else { &mut self.purges }
    }

    /// Counts garbage without listing it, as when a scan is about to purge it.
    pub(crate) fn count(&mut self, keyspace: KeyspaceId, garbage: Garbage) {
        *self.keyspaces.entry(keyspace).or_default().count(garbage) += 1;
    }

    pub(crate) fn request_scan(&mut self, keyspace: KeyspaceId) {
        self.purges.unlisted_ms.insert(keyspace, 0);
    }

    /// The lowest floor that makes garbage due; 0 if a scan has to find it.
    pub(crate) fn needed_floor_ms(&self) -> Option<u64> {
        if self.is_unknown() { Some(0) } else { self.purges.earliest_ms() }
    }

    /// The same, or the earliest expiry of a strong value.
    pub(crate) fn earliest_ms(&self) -> Option<u64> {
        self.needed_floor_ms().into_iter().chain(self.strong_values.earliest_ms()).min()
    }

    pub(crate) fn has_due(&self, due: Due) -> bool {
        self.needed_floor_ms().is_some_and(|at| at <= due.floor_ms)
            || self.strong_values.earliest_ms().is_some_and(|at| at <= due.expired_ms)
    }

    /// Removes the next listed key that is due.
    pub(crate) fn pop_due(&mut self, due: Due) -> Option<StoredKey> {
        self.purges.pop(due.floor_ms).or_else(|| self.strong_values.pop(due.expired_ms))
    }

    /// Starts the scan of a keyspace with unlisted garbage that is due, if there is one. The caller
    /// must then pass all of its garbage to the index. `candidates` are the keyspaces that may hold
    /// data.
    pub(crate) fn start_scan(
        &mut self,
        due: Due,
        candidates: impl Iterator<Item = KeyspaceId>,
    ) -> Option<KeyspaceId> {
        if core::mem::take(&mut self.is_unknown) {
            candidates.for_each(|keyspace| self.request_scan(keyspace));
        }
        let keyspace = (self.purges.keyspace_to_scan(due.floor_ms))
            .or_else(|| self.strong_values.keyspace_to_scan(due.expired_ms))?;
        self.keyspaces.remove(&keyspace);
        self.purges.unlisted_ms.remove(&keyspace);
        self.strong_values.unlisted_ms.remove(&keyspace);
        Some(keyspace)
    }

    /// Forgets the keyspaces that were dropped or truncated.
    pub(crate) fn retain(&mut self, exists: impl Fn(KeyspaceId) -> bool) {
        let before = self.keyspaces.len();
        self.keyspaces.retain(|keyspace, _| exists(*keyspace));
        for list in [&mut self.purges, &mut self.strong_values] {
            list.unlisted_ms.retain(|keyspace, _| exists(*keyspace));
            if self.keyspaces.len() < before {
                list.keys.retain(|(_, key)| exists(key.keyspace()));
                list.bytes = list.keys.iter().map(|(_, key)| weight(key)).sum();
            }
        }
    }

    /// The number of entries with a tombstone, and of other entries with an expiry time.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let tallies = self.keyspaces.values();
        tallies.fold((0, 0), |sum, tally| (sum.0 + tally.tombstones, sum.1 + tally.expiring))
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
        Garbage { due_ms, is_tombstone: true, is_strong_value: false }
    }

    fn floor(floor_ms: u64) -> Due {
        Due { floor_ms, expired_ms: 0 }
    }

    #[test]
    fn the_earliest_keys_are_listed_and_a_scan_is_due_for_the_others() {
        let mut index = Index::default();
        for due_ms in [30, 10, 40, 20] {
            index.add(&key(due_ms), garbage(due_ms), 2 * weight(&key(0)));
        }
        assert_eq!((index.earliest_ms(), index.counts()), (Some(10), (4, 0)));
        assert_eq!(index.pop_due(floor(9)), None);
        let due = [(); 3].map(|()| index.pop_due(floor(40)));
        assert_eq!(due, [Some(key(10)), Some(key(20)), None]);
        assert_eq!(index.start_scan(floor(29), empty()), None);
        assert_eq!(index.start_scan(floor(30), empty()), Some(KEYSPACE));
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
        assert_eq!(index.start_scan(floor(0), once(KEYSPACE)), Some(KEYSPACE));
        assert_eq!(index.start_scan(floor(u64::MAX), once(KEYSPACE)), None);
    }
}
