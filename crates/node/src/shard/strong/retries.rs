//! Decides whether an update with an id has run before. A key's record has the latest receipts, and
//! the leader keeps in memory those that a busy key has evicted in its term. An id that is in
//! neither has not run, unless a receipt from its time may be gone.

use core::hash::BuildHasher;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kvorum_register::Term;
use kvorum_vclock::Timestamp;

use super::round::Job;
use crate::data::record::{Receipt, Receipts};
use crate::shard::Common;
use crate::strong::StrongMutant;
use crate::strong::command::Anchor;
use crate::{Catalog, KeyspaceId, MAX_DRIFT, StoredKey};

/// The maximum number of entries in each of a shard's maps.
const MAX_REMEMBERED: usize = 1 << 16;
/// The number of keys whose last version a shard remembers, for anchors.
const WRITTEN_SLOTS: usize = 1 << 12;
/// Receipts are kept twice as long.
const MAX_AGE: Duration = Duration::from_secs(5 * 60);
/// Added to a retry's age, for its time in transit.
const AGE_SLACK: Duration = Duration::from_secs(1);
/// Other nodes may use a keyspace's old storage id for this long after this one.
const TRUNCATION_LAG: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The receipts that records have evicted, by id and key.
    evicted: Recent<(u64, StoredKey), (Term, Receipt)>,
    /// The first write of a term to a key whose receipts were lost with an earlier leader. No other
    /// leader's record can become the key's base after it.
    taken_over: Recent<StoredKey, Term>,
    /// The retries that this node has evaluated, by id and client's key. A truncation removes their
    /// receipts, while the first attempt may still wait in a paused node.
    retried: Recent<(u64, Bytes), ()>,
    /// When this node learned of the storage ids of truncated keyspaces.
    truncated_at: BTreeMap<KeyspaceId, Duration>,
    /// The last versions that this node's forwarded calls wrote, each in the slot of its key's
    /// hash.
    written: Vec<Option<(StoredKey, Timestamp)>>,
}

/// A map that keeps at most `MAX_REMEMBERED` entries, for at most `MAX_AGE`.
#[derive(Debug)]
struct Recent<K, V> {
    entries: BTreeMap<K, (V, Duration)>,
    order: VecDeque<(K, Duration)>,
    /// The time of the latest entry that was removed.
    forgotten_at: Option<Duration>,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), order: VecDeque::new(), forgotten_at: None }
    }
}

impl<K: Ord + Clone, V> Recent<K, V> {
    /// The value, and when it was inserted.
    fn get(&self, key: &K) -> Option<&(V, Duration)> {
        self.entries.get(key)
    }

    fn insert(&mut self, key: K, value: V, now: Duration) {
        self.entries.insert(key.clone(), (value, now));
        self.order.push_back((key, now));
        while let Some((key, at)) = {
            let is_full = self.order.len() > MAX_REMEMBERED;
            self.order.pop_front_if(|(_, at)| is_full || at.saturating_add(MAX_AGE) < now)
        } {
            if self.get(&key).is_some_and(|(_, since)| *since == at) {
                self.entries.remove(&key);
            }
            self.forgotten_at = Some(at);
        }
    }
}

#[derive(Debug)]
pub(super) enum Seen {
    Never,
    Before(Receipt),
    /// It must not run, for this reason.
    Unknown(&'static str),
}

impl Common {
    pub(super) fn seen_before(
        &self,
        job: &Job,
        key: &StoredKey,
        term: Term,
        kept: &Receipts,
    ) -> Seen {
        let attempt = job.attempt.filter(|_| !self.strong.omits(StrongMutant::NoIds));
        let (Some(attempt), retries) = (attempt, &self.strong.retries) else {
            return Seen::Never;
        };
        let evicted = || {
            let is_possible = kept.evicted > kept.lost;
            let (found, _) =
                is_possible.then(|| retries.evicted.get(&(attempt.id, key.clone())))??;
            (found.0 == term).then_some(&found.1)
        };
        if let Some(receipt) = kept.get(attempt.id).or_else(evicted) {
            return Seen::Before(receipt.clone());
        }
        let anchor = job.command.anchor();
        let is_truncated = anchor.is_none() && self.view.catalog.is_from_truncation(key.keyspace());
        let Some(age_ms) = attempt.retried_after_ms else {
            return match is_truncated && retries.retried.get(&(attempt.id, key.key())).is_some() {
                true => Seen::Unknown("a retry has overtaken this attempt, before a truncation"),
                false => Seen::Never,
            };
        };
        let waited = self.now.elapsed.saturating_sub(job.queued_at);
        let age = Duration::from_millis(age_ms).saturating_add(waited).saturating_add(AGE_SLACK);
        let is_since = |at: Duration| at.saturating_add(age) >= self.now.elapsed;
        // A version is at least the time on the clock of the leader that issued it.
        let margin_ms = crate::gc::millis(age.saturating_add(2 * MAX_DRIFT));
        let is_recent = |version: Timestamp| {
            version > anchor.map_or(Timestamp::MIN, |it| it.version)
                && version.millis().saturating_add(margin_ms) >= self.unix_ms()
        };
        let truncated_at = is_truncated
            .then(|| retries.truncated_at.get(&key.keyspace()).copied().unwrap_or_default());
        let is_of_this_term = (retries.taken_over.get(key))
            .is_some_and(|(taken, at)| *taken == term && !is_since(*at));
        if age > MAX_AGE {
            Seen::Unknown("the first attempt is too old for its result to be known")
        } else if truncated_at.is_some_and(|at| is_since(at.saturating_add(TRUNCATION_LAG))) {
            Seen::Unknown("the keyspace may have been truncated since the first attempt")
        } else if is_recent(kept.lost) && !is_of_this_term
            || is_recent(kept.evicted) && retries.evicted.forgotten_at.is_some_and(is_since)
            || !kept.has_room_for_retry()
        {
            Seen::Unknown(
                "the key has changed too often since the first attempt to find its result",
            )
        } else {
            Seen::Never
        }
    }

    /// Keeps the receipts that a record has no room for.
    pub(super) fn remember_receipts(
        &mut self,
        key: &StoredKey,
        term: Term,
        receipts: Vec<Receipt>,
    ) {
        for receipt in receipts {
            let (name, value) = ((receipt.id, key.clone()), (term, receipt.for_memory()));
            self.strong.retries.evicted.insert(name, value, self.now.elapsed);
        }
    }

    /// Notes a term's first write of a key that has lost receipts.
    pub(super) fn remember_takeover(&mut self, key: &StoredKey, term: Term) {
        self.strong.retries.taken_over.insert(key.clone(), term, self.now.elapsed);
    }

    /// The anchor for a call that has not been sent yet.
    pub(super) fn anchor(&self, key: &StoredKey) -> Anchor {
        let written = self.strong.retries.written.get(slot_of(key)).and_then(Option::as_ref);
        let version = written.filter(|(it, _)| it == key).map_or(Timestamp::MIN, |(_, it)| *it);
        Anchor { storage_id: key.keyspace(), version }
    }

    /// Notes a committed version of a key.
    pub(super) fn remember_version(&mut self, key: StoredKey, version: Timestamp) {
        let (slot, version) = (slot_of(&key), version.max(self.anchor(&key).version));
        self.strong.retries.written.resize(WRITTEN_SLOTS, None);
        self.strong.retries.written[slot] = Some((key, version));
    }

    pub(super) fn remember_retry(&mut self, key: &StoredKey, id: u64) {
        self.strong.retries.retried.insert((id, key.key()), (), self.now.elapsed);
    }

    /// Applies a new view to the state that all partitions share.
    pub(in crate::shard) fn adopt_strong_view(&mut self, before: &Catalog) {
        self.strong.suspects.retain_members(&self.view);
        let (catalog, truncated_at) = (&self.view.catalog, &mut self.strong.retries.truncated_at);
        if catalog.version() != before.version() {
            truncated_at.retain(|id, _| catalog.by_storage_id(*id).is_some());
            let is_new = |id: &KeyspaceId| before.by_storage_id(*id).is_none();
            let new = catalog.storage_ids().filter(|id| catalog.is_strong(*id)).filter(is_new);
            truncated_at.extend(new.map(|id| (id, self.now.elapsed)));
        }
    }
}

fn slot_of(key: &StoredKey) -> usize {
    foldhash::fast::FixedState::default().hash_one(key.as_bytes()) as usize % WRITTEN_SLOTS
}
