//! Checks a change feed against the writes that clients made: it must deliver every applied
//! transaction once, whole and in order, so that a copy built from it equals the store.

use std::collections::BTreeMap;

/// The feed of one group of keys, which start absent. Report writes and deliveries in real-time
/// order. Only the copy and the unresolved transactions stay in memory.
///
/// A transaction puts its own id, and may delete other keys. One that neither commits nor aborts is
/// indeterminate, and may be delivered. After an anomaly, later results mean nothing.
///
/// ```
/// use kvorum_history::feed::{Anomaly, Feed};
///
/// let mut feed = Feed::default();
/// let id = feed.begin(&[1, 2], &[]);
/// feed.commit(id, 70)?;
/// assert!(matches!(feed.deliver(70, &[(1, Some(id))]), Err(Anomaly::Torn(..))));
/// # Ok::<(), Anomaly>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Feed {
    next_id: u64,
    undelivered: BTreeMap<u64, Write>,
    /// The versions of delivered transactions that await their outcome, by id.
    unacknowledged: BTreeMap<u64, u64>,
    /// The ids of acknowledged transactions that await delivery, by version.
    due: BTreeMap<u64, u64>,
    highest_acknowledged: u64,
    version: u64,
    copy: BTreeMap<u64, u64>,
}

/// A key and its new value; `None` for a delete.
pub type Change = (u64, Option<u64>);

/// How a feed differs from the writes. Messages write transaction 7 as `T7`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Anomaly {
    /// A version is not above one that was delivered before it, or acknowledged before it began.
    #[error("out of order: version {0} follows version {1}")]
    Reordered(u64, u64),
    /// A transaction was not delivered at the version that it was acknowledged with.
    #[error("gap: T{0} was acknowledged with version {1}, but not delivered there")]
    Gap(u64, u64),
    /// A version belongs to no transaction that could be delivered.
    #[error("version {0} delivers a transaction that is aborted, repeated or unknown")]
    Unexpected(u64),
    /// A transaction, its delivered changes, and the right ones.
    #[error("torn transaction: T{0} was delivered as {1:?} instead of {2:?}")]
    Torn(u64, Vec<Change>, Vec<Change>),
    /// A key, its value in the copy, and its value in the store.
    #[error("key {0} is {1:?} in the watcher's copy, but {2:?} in the store")]
    Diverged(u64, Option<u64>, Option<u64>),
}

#[derive(Clone, Debug)]
struct Write {
    changes: BTreeMap<u64, Option<u64>>,
    /// The highest version that was acknowledged before it began.
    follows: u64,
}

impl Feed {
    /// Records the start of a transaction, and returns its id, counted from 0.
    ///
    /// # Panics
    /// If `puts` is empty.
    pub fn begin(&mut self, puts: &[u64], deletes: &[u64]) -> u64 {
        assert!(!puts.is_empty(), "a put identifies the transaction");
        let id = self.next_id;
        self.next_id += 1;
        let deletes = deletes.iter().map(|key| (*key, None));
        let changes = deletes.chain(puts.iter().map(|key| (*key, Some(id)))).collect();
        self.undelivered.insert(id, Write { changes, follows: self.highest_acknowledged });
        id
    }

    /// Records that a transaction was acknowledged with `version`, which is above 0.
    ///
    /// # Errors
    /// The feed has passed that version without it, or another transaction has the version.
    pub fn commit(&mut self, id: u64, version: u64) -> Result<(), Anomaly> {
        self.highest_acknowledged = self.highest_acknowledged.max(version);
        let is_in_place = match self.unacknowledged.remove(&id) {
            Some(delivered) => delivered == version,
            None => version > self.version && self.due.insert(version, id).is_none(),
        };
        if is_in_place { Ok(()) } else { Err(Anomaly::Gap(id, version)) }
    }

    /// Records that a transaction definitely had no effect.
    ///
    /// # Errors
    /// It has been delivered.
    pub fn abort(&mut self, id: u64) -> Result<(), Anomaly> {
        self.undelivered.remove(&id);
        self.unacknowledged.remove(&id).map_or(Ok(()), |version| Err(Anomaly::Unexpected(version)))
    }

    /// Records the events that arrived together with one version. They must be in key order, and
    /// omit deletes of absent keys.
    ///
    /// # Errors
    /// They are not those of the next transaction.
    pub fn deliver(&mut self, version: u64, changes: &[Change]) -> Result<(), Anomaly> {
        if version <= self.version {
            return Err(Anomaly::Reordered(version, self.version));
        }
        self.version = version;
        let id =
            changes.iter().find_map(|(_, value)| *value).ok_or(Anomaly::Unexpected(version))?;
        let write = self.undelivered.remove(&id).ok_or(Anomaly::Unexpected(version))?;
        if version <= write.follows {
            return Err(Anomaly::Reordered(version, write.follows));
        }
        match self.due.first_key_value() {
            Some(next) if next == (&version, &id) => self.due.remove(&version),
            Some((&due, &skipped)) if due <= version => return Err(Anomaly::Gap(skipped, due)),
            _ => self.unacknowledged.insert(id, version),
        };
        let mut expected = Vec::new();
        for (key, value) in write.changes {
            let old = match value {
                Some(value) => self.copy.insert(key, value),
                None => self.copy.remove(&key),
            };
            if old != value {
                expected.push((key, value));
            }
        }
        if changes == expected {
            Ok(())
        } else {
            Err(Anomaly::Torn(id, changes.to_vec(), expected))
        }
    }

    /// The last version delivered; 0 before the first.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Compares the copy with the store's keys and values as of [`Feed::version`].
    ///
    /// # Errors
    /// A key differs.
    pub fn compare(&self, store: &BTreeMap<u64, u64>) -> Result<(), Anomaly> {
        for key in self.copy.keys().chain(store.keys()) {
            let copied = self.copy.get(key).copied();
            let stored = store.get(key).copied();
            if copied != stored {
                return Err(Anomaly::Diverged(*key, copied, stored));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
