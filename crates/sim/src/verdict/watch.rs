//! Monitors invariants inside nodes that clients cannot observe: queues stay within their limits,
//! and each actor is a single incarnation. It uses the checkers of `kvorum-history`.

mod removed_nodes;

use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{MAX_DRIFT, Mode};
use kvorum_history::boundedness::Meter;
use kvorum_history::tenure::Tenures;
use kvorum_history::{Moment, Operation};
use kvorum_node::{Limits, Shard};
use kvorum_record::{ActorId, CONTEXT_ENTRIES, MAX_SIBLINGS, Record, StoredKey};
use kvorum_vclock::{Dot, Timestamp};

use crate::config::Levels;
use crate::config::SimConfig;
use crate::coverage::Coverage;
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::HostIndex;
use crate::gc::watch::{Change, PurgeWatch, has_seen};
use crate::verdict::repair::RepairViolation;
use crate::workload::operation_of;

use removed_nodes::RemovedNodes;

/// A shard of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The index of the host.
    pub host: HostIndex,
    /// The index of the shard.
    pub shard: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}.{}", self.host, self.shard)
    }
}

type Minted = BTreeMap<usize, BTreeSet<Dot<ActorId>>>;

pub(crate) struct Watch {
    /// Allowance above the limit on undurable bytes. An admitted write is appended only after its
    /// stored record is read, so all writes in flight may exceed the limit together.
    slack: u64,
    pub(crate) removed_nodes: RemovedNodes,
    pub(crate) purges: PurgeWatch,
    pub(crate) repair: Vec<RepairViolation>,
    pub(crate) placement: Vec<String>,
    pub(crate) meter: Meter<Place>,
    pub(crate) tenures: Tenures<ActorId, StoredKey, Timestamp>,
    /// The most entries in the context of any appended record.
    pub(crate) most_context_entries: u64,
    /// The number of records whose contexts exceeded the limit.
    pub(crate) oversized_contexts: u64,
    /// Auxiliary operations allowed per operation: the read of a stored record and, in growth runs,
    /// a request to its own node as a pending replica.
    auxiliary_operations: u64,
    /// Allowance for watches and the I/O of journals, which the limit on operations exempts.
    journal_operations: u64,
    /// Every version appended on any node. A node that hands off a partition and gets it back
    /// stores its own versions again.
    stored: BTreeSet<(StoredKey, Dot<ActorId>)>,
    /// For each key and actor, the latest context entry that any record has pruned.
    pruned: BTreeMap<(Bytes, ActorId), Timestamp>,
    /// The versions observed for each write, by operation id.
    minted: Minted,
    /// Writes invoked before this time may be lost even if they were acknowledged.
    pub(crate) may_be_lost_before: Moment,
    /// The latest client deadline of each write.
    waited_for: BTreeMap<usize, Duration>,
    /// The writes that got a version after their deadline, and by how much.
    pub(crate) late: BTreeMap<usize, Duration>,
    /// The writes whose version is so far ahead of the true time that other nodes reject it.
    pub(crate) ahead: BTreeMap<usize, Duration>,
    /// How far a clock may be ahead while too few peers are up to tell its node.
    pub(crate) unverifiable_lead: Duration,
}

impl Watch {
    pub(crate) fn new(config: &SimConfig) -> Self {
        let strong = &config.strong;
        // A causal record is written with all of its siblings.
        let pairs = if config.mode == Mode::Causal { MAX_SIBLINGS } else { 1 };
        // A record stores up to 32 write ids of 24 bytes each, plus their count.
        let has_calls = strong.is_some_and(|strong| strong.habits(config.seed).has_calls);
        let names = if config.retries.is_some() || has_calls { 2 + 32 * 24 } else { 0 };
        // Hints for the replicas that miss a write are the same size again.
        let slack = 3 * config.clients * (config.max_entry_bytes() * pairs + names);
        // One round of repair saves the cursors of each partition once for each peer.
        let replicas = usize::from(config.max_replicas());
        let round = config.partitions as usize * replicas * (64 + 33 * replicas);
        let cursors = if config.has_cursors() { round } else { 0 };
        // Each journal has an entry and a step of a flush in flight, whatever the limits.
        let journals = if config.has_journals() { config.partitions as usize } else { 0 };
        let step = config.journal_config().map_or(0, |journal| journal.entry_bytes);
        let slack = slack + journals * 4 * (step + config.max_entry_bytes());
        let read = Levels::count(config.levels.read, &config.replicas(config.replication));
        Self {
            removed_nodes: RemovedNodes::new(read as usize),
            purges: PurgeWatch::new(config.clocks.max_offset()),
            repair: Vec::new(),
            placement: Vec::new(),
            slack: (slack + cursors) as u64,
            may_be_lost_before: Moment(0),
            meter: Meter::default(),
            tenures: Tenures::default(),
            most_context_entries: 0,
            oversized_contexts: 0,
            auxiliary_operations: if config.grows() { 2 } else { 1 },
            journal_operations: 8 * journals as u64,
            stored: BTreeSet::new(),
            pruned: BTreeMap::new(),
            minted: Minted::new(),
            waited_for: BTreeMap::new(),
            late: BTreeMap::new(),
            ahead: BTreeMap::new(),
            unverifiable_lead: Duration::ZERO,
        }
    }

    /// Checks a shard's limits after a turn.
    pub(crate) fn bounds(&mut self, now: Duration, place: Place, shard: &Shard, limits: &Limits) {
        // Requests from other coordinators are served up to twice the limit.
        let operations = (1 + self.auxiliary_operations) * 2 * limits.operations as u64;
        let undurable = limits.undurable_bytes as u64 + self.slack;
        let mut observe = |what, value: usize, limit| {
            self.meter.observe(moment(now), &place, what, value as u64, limit);
        };
        observe("operations", shard.operations(), operations + self.journal_operations);
        observe("undurable bytes", shard.undurable_bytes(), undurable);
    }

    /// Observes an append. `before` returns the key's previous record, durable or not. A new dot of
    /// the process's own actor was just issued, and must have absorbed the actor's previous dot.
    /// This is checked on `before`, because a last-writer-wins record has no context.
    pub(crate) fn append(
        &mut self,
        actor: ActorId,
        key: &StoredKey,
        record: &Record,
        before: impl FnOnce() -> Option<Record>,
    ) {
        let dots = record.versions().map(|version| version.dot);
        let new: Vec<_> = dots.filter(|dot| self.stored.insert((key.detached(), *dot))).collect();
        let is_minted = new.iter().any(|dot| dot.actor == actor);
        if record.is_causal() {
            return self.append_causal(actor, key, record, is_minted.then(before));
        }
        if !is_minted {
            return;
        }
        if record.dot().actor != actor {
            return;
        }
        let before = before();
        if before.as_ref().is_none_or(|before| before.dot() != record.dot()) {
            let absorbed = |earlier: &Timestamp| {
                let earlier = kvorum_vclock::Dot { time: *earlier, actor };
                let mut records = before.iter().chain(self.purges.purged(key));
                records.any(|record| record.dot() >= earlier)
            };
            self.tenures.minted(&actor, key, record.time(), absorbed);
        }
    }

    /// Shows a change of a stored record to the checker of purges.
    pub(crate) fn change(&mut self, now: Duration, change: Change<'_>, coverage: &mut Coverage) {
        let key = change.key;
        self.purges.observe(now, change, |dot| is_pruned(&self.pruned, &key.key(), dot), coverage);
    }

    /// Records that entries were pruned from a key's context.
    pub(crate) fn pruned(&mut self, key: &StoredKey, discards: &[Dot<ActorId>]) {
        for Dot { time, actor } in discards {
            let upto = self.pruned.entry((key.key(), *actor)).or_insert(Timestamp::MIN);
            *upto = (*upto).max(*time);
        }
    }

    /// Whether some record pruned the context entry that superseded this write, which allows the
    /// write to reappear.
    pub(crate) fn was_pruned(&self, write: &Operation<Arc<str>>) -> bool {
        let key = Bytes::copy_from_slice(write.key.as_bytes());
        let versions = self.minted.get(&write.id.0).into_iter().flatten();
        versions.into_iter().any(|version| is_pruned(&self.pruned, &key, *version))
    }

    /// Records the deadline of an attempt of a write.
    pub(crate) fn waits(&mut self, write: usize, until: Duration) {
        let waited_for = self.waited_for.entry(write).or_default();
        *waited_for = (*waited_for).max(until);
    }

    /// Observes the versions of a record that is stored or sent. If `issued` is given,
    /// previously unseen versions were issued in that period.
    pub(crate) fn versions_of(
        &mut self,
        issued: Option<&RangeInclusive<Duration>>,
        record: &Record,
    ) {
        if record.is_strong() {
            return;
        }
        for version in record.versions() {
            let Some(write) = version.value.and_then(|value| operation_of(&value)) else {
                continue;
            };
            let is_new = self.minted.entry(write).or_default().insert(version.dot);
            let Some(issued) = issued.filter(|_| is_new) else { continue };
            if let Some(until) = self.waited_for.get(&write)
                && issued.start() > until
            {
                self.late.insert(write, *issued.start() - *until);
            }
            let now = *issued.end();
            let ahead =
                Duration::from_millis(version.dot.time.millis().saturating_sub(exact_unix_ms(now)));
            if ahead > MAX_DRIFT + self.unverifiable_lead {
                self.ahead.insert(write, ahead);
            }
        }
    }

    /// The writes that were assigned more than one version.
    pub(crate) fn minted_again(&self) -> impl Iterator<Item = (usize, &BTreeSet<Dot<ActorId>>)> {
        self.minted.iter().filter(|(_, dots)| dots.len() > 1).map(|(write, dots)| (*write, dots))
    }

    /// Observes the append of a causal record, checking the prefix rule and the context size.
    /// `before` is given if the process issued a version in the record.
    fn append_causal(
        &mut self,
        actor: ActorId,
        key: &StoredKey,
        record: &Record,
        before: Option<Option<Record>>,
    ) {
        let reached = before
            .map(|before| before.map_or(Timestamp::MIN, |before| before.context().get(&actor.0)));
        let mine = record
            .versions()
            .filter(|version| version.dot.actor == actor)
            .map(|version| version.dot.time);
        if let Some(reached) = reached
            && let Some(minted) = mine.max().filter(|time| *time > reached)
        {
            // A pruned or purged dot was absorbed before that.
            let absorbed = |earlier: &Timestamp| {
                let earlier_one = Dot { time: *earlier, actor };
                *earlier <= reached
                    || is_pruned(&self.pruned, &key.key(), earlier_one)
                    || self.purges.purged(key).is_some_and(|it| has_seen(it, earlier_one))
            };
            self.tenures.minted(&actor, key, minted, absorbed);
        }
        let limit = CONTEXT_ENTRIES + record.versions().count();
        let entries = record.context().len();
        self.most_context_entries = self.most_context_entries.max(entries as u64);
        if entries > limit {
            self.oversized_contexts += 1;
        }
    }
}

/// Whether a record of the key pruned the context entry that covers this version.
fn is_pruned(
    pruned: &BTreeMap<(Bytes, ActorId), Timestamp>,
    key: &Bytes,
    version: Dot<ActorId>,
) -> bool {
    let upto = pruned.get(&(key.clone(), version.actor));
    upto.is_some_and(|upto| version.time <= *upto)
}

/// Converts virtual time to a history timestamp, in nanoseconds.
pub(crate) fn moment(now: Duration) -> Moment {
    Moment(now.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use kvorum_ring::PartitionId;

    use super::*;

    #[test]
    fn only_pruned_versions_may_reappear() {
        let mut watch = Watch::new(&crate::SimConfig::from_seed(1));
        let dot = |millis, actor| Dot { time: Timestamp::from_parts(millis, 0), actor };
        let writes = [dot(1, ActorId(1)), dot(3, ActorId(1)), dot(1, ActorId(2))];
        for (write, dot) in writes.into_iter().enumerate() {
            let value = format!("{write}:0:");
            watch.versions_of(None, &Record::lww(dot, Some(value.as_bytes()), None));
        }
        let key = |name: &str| {
            StoredKey::new(kvorum_record::KeyspaceId(2), PartitionId(0), name.as_bytes())
        };
        watch.pruned(&key("cart"), &[dot(2, ActorId(1))]);
        let mut history = kvorum_history::History::default();
        let action = kvorum_history::Action::Put { expiry: None };
        for _ in 0..3 {
            history.begin(1, Arc::from("cart"), action, None, Moment(0));
        }
        let forgotten: Vec<bool> =
            history.operations().iter().map(|write| watch.was_pruned(write)).collect();
        assert_eq!(
            forgotten,
            [true, false, false],
            "a later write and another actor's write are not pruned"
        );
        let elsewhere = Operation { key: Arc::from("other"), ..history.operations()[0].clone() };
        assert!(!watch.was_pruned(&elsewhere), "another key");
    }
}
