//! Decides whether an update with an id has run before. A key's record has the latest receipts, and
//! the leader keeps in memory those that a busy key has evicted in its term. An id that is in
//! neither has not run, unless a receipt from its time may be gone.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_register::Term;
use kvorum_vclock::Timestamp;

use super::round::Job;
use crate::data::record::{Receipt, Receipts};
use crate::shard::Common;
use crate::strong::StrongMutant;
use crate::{Catalog, KeyspaceId, MAX_DRIFT, StoredKey};

/// The maximum number of evicted receipts in a shard's memory.
const MAX_REMEMBERED: usize = 1 << 16;
/// Receipts are kept twice as long.
const MAX_AGE: Duration = Duration::from_secs(5 * 60);
/// Added to a retry's age, for its time in transit.
const AGE_SLACK: Duration = Duration::from_secs(1);
/// Other nodes may use a keyspace's old storage id for this long after this one.
const TRUNCATION_LAG: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Retries {
    evicted: BTreeMap<(u64, StoredKey), (Term, Receipt)>,
    /// The keys of `evicted`, oldest first, each with the time of its eviction.
    order: VecDeque<((u64, StoredKey), Duration)>,
    /// The time of the latest eviction that is no longer in `evicted`.
    forgotten_at: Option<Duration>,
    /// When this node learned of the storage ids of truncated keyspaces.
    truncated_at: BTreeMap<KeyspaceId, Duration>,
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
            let found = is_possible.then(|| retries.evicted.get(&(attempt.id, key.clone())))??;
            (found.0 == term).then_some(&found.1)
        };
        if let Some(receipt) = kept.get(attempt.id).or_else(evicted) {
            return Seen::Before(receipt.clone());
        }
        let Some(age_ms) = attempt.retried_after_ms else { return Seen::Never };
        let waited = self.now.elapsed.saturating_sub(job.queued_at);
        let age = Duration::from_millis(age_ms).saturating_add(waited).saturating_add(AGE_SLACK);
        let is_since = |at: Duration| at.saturating_add(age) >= self.now.elapsed;
        // A version is at least the time on the clock of the leader that issued it.
        let margin_ms = crate::gc::millis(age.saturating_add(2 * MAX_DRIFT));
        let is_recent = |version: Timestamp| {
            version > Timestamp::MIN && version.millis().saturating_add(margin_ms) >= self.unix_ms()
        };
        let truncated_at = (self.view.catalog.is_from_truncation(key.keyspace()))
            .then(|| retries.truncated_at.get(&key.keyspace()).copied().unwrap_or_default());
        if age > MAX_AGE {
            Seen::Unknown("the first attempt is too old for its result to be known")
        } else if truncated_at.is_some_and(|at| is_since(at.saturating_add(TRUNCATION_LAG))) {
            Seen::Unknown("the keyspace may have been truncated since the first attempt")
        } else if is_recent(kept.lost)
            || is_recent(kept.evicted) && retries.forgotten_at.is_some_and(is_since)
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
        let (now, retries) = (self.now.elapsed, &mut self.strong.retries);
        for receipt in receipts {
            let name = (receipt.id, key.clone());
            let output = bytes::Bytes::copy_from_slice(&receipt.output);
            retries.evicted.insert(name.clone(), (term, Receipt { output, ..receipt }));
            retries.order.push_back((name, now));
        }
        while let Some((name, at)) = {
            let is_full = retries.order.len() > MAX_REMEMBERED;
            retries.order.pop_front_if(|(_, at)| is_full || at.saturating_add(MAX_AGE) < now)
        } {
            retries.evicted.remove(&name);
            retries.forgotten_at = Some(at);
        }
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
