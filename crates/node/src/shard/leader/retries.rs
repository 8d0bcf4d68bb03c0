//! Decides whether an update with an id has run before. A key's record has the latest receipts, and
//! the leader keeps in memory those that a busy key has evicted in its term. An id that is in
//! neither has not run, unless a receipt above its [`Anchor`] is gone.

use core::hash::BuildHasher;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_register::Term;
use kvorum_vclock::Timestamp;

use super::Env;
use super::round::{LeaderJob, highest_version};
use crate::data::record::{Receipt, Receipts, UNPURGED_RECEIPTS_MS};
use crate::gc::millis;
use crate::shard::context::Context;
use crate::strong::StrongMutant;
use crate::strong::anchor::{Anchor, version_before};
use crate::{KeyspaceId, MAX_DRIFT, StoredKey};

/// How many evicted receipts a shard remembers, and for how long.
const MAX_REMEMBERED: usize = 1 << 16;
const REMEMBERED_FOR: Duration = Duration::from_secs(5 * 60);
/// The number of keys whose last version a shard remembers, for anchors.
const WRITTEN_SLOTS: usize = 1 << 12;

pub(super) const NO_ANCHOR: &str = "the first attempt has no result here, and may still be on its \
    way; only a retry with an anchor can run in its place";
pub(super) const TOO_OLD: &str = "the key has changed too often since the first attempt to find \
    its result, or that attempt is too old";

#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The receipts that records have evicted, by id and key.
    evicted: BTreeMap<(u64, StoredKey), (Term, Receipt)>,
    /// The keys of `evicted` with their times, oldest first.
    order: VecDeque<((u64, StoredKey), Duration)>,
    /// The last versions that this node's forwarded updates wrote, each in the slot of its key's
    /// hash.
    written: Vec<Option<(StoredKey, Timestamp)>>,
}

#[derive(Debug)]
pub(super) enum Seen {
    Never,
    Before(Receipt),
    /// This retry must not run, for this reason.
    Unknown(&'static str),
    /// This first attempt must not run, because a retry may have overtaken it. A sender that has
    /// made none can send it again, anchored at this version.
    StaleAnchor(Timestamp),
}

pub(super) fn seen_before(
    env: &Env<'_>,
    job: &LeaderJob,
    key: &StoredKey,
    term: Term,
    kept: &Receipts,
    next_version: Timestamp,
) -> Seen {
    let Some(attempt) = job.attempt.filter(|_| !env.cx.omits(StrongMutant::NoIds)) else {
        return Seen::Never;
    };
    if let Some(receipt) = kept.get(attempt.id) {
        return Seen::Before(receipt.clone());
    }
    if kept.evicted > kept.lost
        && let Some((evicted_in, receipt)) =
            env.state.retries.evicted.get(&(attempt.id, key.clone()))
        && *evicted_in == term
    {
        return Seen::Before(receipt.clone());
    }
    let is_retry = attempt.retried_after_ms.is_some();
    let Some(anchor) = job.command.anchor() else {
        // A retry without an anchor never runs. Its first attempt could arrive after the receipt of
        // the retry is gone, and would run too.
        return if is_retry { Seen::Unknown(NO_ANCHOR) } else { Seen::Never };
    };
    let state = env.state.partitions.get(key.partition()).expect("a leader has its marks");
    if env.cx.omits(StrongMutant::RetryByAge)
        && let Some(age_ms) = attempt.retried_after_ms
        && age_ms + 1000 < millis(env.cx.now().elapsed - state.election.stable_since)
    {
        return Seen::Never;
    }
    let lost = kept.lost.max(kept.evicted.min(state.forgotten_receipt));
    let purged_ms =
        env.store.closed_ms(env.cx, key.partition()).saturating_sub(UNPURGED_RECEIPTS_MS);
    let lost = lost.max(Timestamp::from_parts(purged_ms, u16::MAX));
    let current = lost.max(next_version);
    // An attempt runs only if no receipt above its anchor is lost, and the anchor is not so far
    // ahead that it would raise the versions. That includes a first attempt, which a retry may have
    // overtaken.
    if (lost..=current.max(latest_anchor(env.cx, key.keyspace()))).contains(&anchor.version) {
        Seen::Never
    } else if is_retry {
        Seen::Unknown(TOO_OLD)
    } else {
        Seen::StaleAnchor(current)
    }
}

/// An anchor raises the versions of its partition, so it must not be far ahead.
pub(super) fn latest_anchor(cx: &Context, storage_id: KeyspaceId) -> Timestamp {
    let floor = Timestamp::from_bits(cx.view().catalog.version_floor(storage_id));
    version_before(cx.unix_ms().max(floor.millis()).saturating_add(millis(MAX_DRIFT)))
}

/// Keeps the receipts that a record has no room for.
pub(super) fn remember_receipts(
    env: &mut Env<'_>,
    key: &StoredKey,
    term: Term,
    receipts: Vec<Receipt>,
) {
    let now = env.cx.now().elapsed;
    let Retries { evicted, order, .. } = &mut env.state.retries;
    for receipt in receipts {
        let name = (receipt.id, key.clone());
        if evicted.insert(name.clone(), (term, receipt.for_memory())).is_none() {
            order.push_back((name, now));
        }
    }
    assert!(evicted.len() == order.len(), "each remembered receipt is queued once for removal");
    while let Some((name, _)) = order.pop_front_if(|(_, since)| {
        evicted.len() > MAX_REMEMBERED || since.saturating_add(REMEMBERED_FOR) < now
    }) {
        if let Some(((_, key), (_, receipt))) = evicted.remove_entry(&name)
            && let Some(state) = env.state.partitions.get_mut(key.partition())
        {
            state.forgotten_receipt = state.forgotten_receipt.max(receipt.version);
        }
    }
}

/// The anchor for an update that has not been sent yet.
pub(super) fn anchor(env: &Env<'_>, key: &StoredKey) -> Anchor {
    let storage_id = key.keyspace();
    let mut version = env.state.retries.last_version(key).max(version_before(env.cx.unix_ms()));
    if env.cx.view().catalog.has_journals(storage_id) {
        // A journal's receipts cover all of its keys, whose versions may be ahead of the clock.
        version = version.max(highest_version(env, (storage_id, key.partition())));
    }
    Anchor { storage_id, version }
}

impl Retries {
    /// Notes a committed version of a key.
    pub(super) fn remember_version(&mut self, key: StoredKey, version: Timestamp) {
        let slot = slot_of(&key);
        let version = version.max(self.last_version(&key));
        self.written.resize(WRITTEN_SLOTS, None);
        self.written[slot] = Some((key, version));
    }

    fn last_version(&self, key: &StoredKey) -> Timestamp {
        match self.written.get(slot_of(key)) {
            Some(Some((written, version))) if written == key => *version,
            _ => Timestamp::MIN,
        }
    }
}

fn slot_of(key: &StoredKey) -> usize {
    foldhash::fast::FixedState::default().hash_one(key.as_bytes()) as usize % WRITTEN_SLOTS
}
