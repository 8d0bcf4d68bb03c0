//! Decides whether an update with an id has run before, so that a retry never applies it twice.
//!
//! An update leaves a *receipt*: its id, version and result. A key's record holds the latest
//! receipts. When a busy key's record *evicts* older ones, the leader keeps them in memory for a
//! while. After that they are *lost*.
//!
//! All attempts of an update carry the same [`Anchor`], a version that the sender chose before the
//! first attempt. The update can only run at a higher version. So if its id has no receipt, and no
//! receipt above the anchor is lost, the update has not run.

use core::hash::BuildHasher;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_cluster::{MAX_DRIFT, millis};
use kvorum_record::{KeyspaceId, Receipt, Receipts, StoredKey, UNPURGED_RECEIPTS_MS};
use kvorum_register::Term;
use kvorum_vclock::Timestamp;

use super::Env;
use super::round::{LeaderJob, highest_version};
use crate::shard::context::Context;
use crate::strong::StrongMutant;
use crate::strong::anchor::{Anchor, version_before};

/// How many evicted receipts a shard remembers, and for how long.
const MAX_REMEMBERED: usize = 1 << 16;
const REMEMBERED_FOR: Duration = Duration::from_secs(5 * 60);
/// The number of keys whose last written version a shard remembers, to choose their next anchors.
const WRITTEN_SLOTS: usize = 1 << 12;

pub(super) const NO_ANCHOR: &str = "the first attempt has no result here, and may still be on its \
    way; only a retry with an anchor can run in its place";
pub(super) const TOO_OLD: &str = "the key has changed too often since the first attempt to find \
    its result, or that attempt is too old";

#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The receipts that records have evicted, by id and key, each with the term of its eviction.
    evicted: BTreeMap<(u64, StoredKey), (Term, Receipt)>,
    /// The keys of `evicted` with their times of insertion, oldest first.
    order: VecDeque<((u64, StoredKey), Duration)>,
    /// The last version that an update forwarded by this node has written to each key. The hash of
    /// the key selects the slot, and a collision overwrites the older key.
    written: Vec<Option<(StoredKey, Timestamp)>>,
}

#[derive(Debug)]
pub(super) enum Seen {
    Never,
    Before(Receipt),
    /// This retry must not run, because an earlier attempt may have. The text is for the error.
    Unknown(&'static str),
    /// This first attempt must not run: a retry may have overtaken it, and that retry's receipt may
    /// be lost. If the sender has sent no retry, it can try again with this version as the anchor.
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
        // A retry without an anchor never runs. Otherwise: the retry runs, its receipt is lost, and
        // the delayed first attempt arrives and runs too.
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
    // An attempt runs only if no receipt above its anchor is lost, since one of those could be its
    // own. That also holds for a first attempt, which a retry may have overtaken. The anchor must
    // not be far ahead either, because the update would raise the partition's versions above it.
    if (lost..=current.max(latest_anchor(env.cx, key.keyspace()))).contains(&anchor.version) {
        Seen::Never
    } else if is_retry {
        Seen::Unknown(TOO_OLD)
    } else {
        Seen::StaleAnchor(current)
    }
}

/// The highest anchor that is accepted without being reached by the partition's versions: the clock
/// or the version floor, plus the tolerated drift. An update gets a version above its anchor, so a
/// higher anchor would push all later versions far ahead of the clock.
pub(super) fn latest_anchor(cx: &Context, storage_id: KeyspaceId) -> Timestamp {
    let floor = Timestamp::from_bits(cx.view().catalog.version_floor(storage_id));
    version_before(cx.unix_ms().max(floor.millis()).saturating_add(millis(MAX_DRIFT)))
}

/// Keeps in memory the receipts that a record has evicted, and forgets the oldest ones.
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
        // A journal forgets the receipts of all its keys together, and their versions may be ahead
        // of the clock. An anchor from the clock alone could be below the forgotten ones at once.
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
