//! What is watched inside nodes while they run, and no client could see: that queues stay within
//! their bounds, and that no actor is more than one tenure. It judges with the checkers of
//! `kvorum-history`.

mod given_up;

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_history::boundedness::Meter;
use kvorum_history::tenure::Tenures;
use kvorum_history::{Moment, Operation};
use kvorum_node::{
    ActorId, CONTEXT_ENTRIES, Limits, MAX_DRIFT, MAX_SIBLINGS, Mode, Record, Shard, StoredKey,
};
use kvorum_vclock::{Dot, Timestamp};

use crate::config::{Levels, SimConfig};
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::HostIndex;
use crate::workload::operation_of;

use given_up::GivenUp;

/// A shard of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The number of the host.
    pub host: HostIndex,
    /// The number of its shard.
    pub shard: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}.{}", self.host, self.shard)
    }
}

type Minted = BTreeMap<usize, BTreeSet<Dot<ActorId>>>;

pub(crate) struct Watch {
    /// What was admitted while there was room is appended when its stored record has been read: so
    /// much, if all that clients have under way is.
    slack: u64,
    pub(crate) given_up: GivenUp,
    pub(crate) meter: Meter<Place>,
    pub(crate) tenures: Tenures<ActorId, StoredKey, Timestamp>,
    /// The most entries that the context of an appended record had.
    pub(crate) most_context_entries: u64,
    /// How many records had contexts larger than they may be.
    pub(crate) oversized_contexts: u64,
    /// How many an operation may have under way besides itself: the reading of a stored record, and
    /// where nodes come and go, a question to its own node, which is about to get a place.
    besides: u64,
    /// What was appended anywhere. A node that gives a partition away and gets it again stores once
    /// more what it has minted.
    stored: BTreeSet<(StoredKey, Dot<ActorId>)>,
    /// What records have forgotten anywhere: of each actor, up to which time its versions of the
    /// key had been replaced.
    pruned: BTreeMap<(Bytes, ActorId), Timestamp>,
    /// Of each write, by the number in its value, the versions that were seen.
    minted: Minted,
    /// What was asked for before may be lost, though it was acknowledged.
    pub(crate) may_be_lost_before: Moment,
    /// Until when somebody waits for it.
    waited_for: BTreeMap<usize, Duration>,
    /// The writes that were given a version later than that, and how much later.
    pub(crate) late: BTreeMap<usize, Duration>,
    /// The writes whose version lies so far ahead of the true time that other nodes refuse it.
    pub(crate) ahead: BTreeMap<usize, Duration>,
}

impl Watch {
    pub(crate) fn new(config: &SimConfig) -> Self {
        // A record that keeps siblings is written with all of them.
        let pairs = if config.mode == Mode::Causal { MAX_SIBLINGS } else { 1 };
        // Names of writes are remembered with the record: 32 of 24 bytes each, and how many.
        let names = if config.retries.is_some() { 2 + 32 * 24 } else { 0 };
        // Those who miss it are kept hints, of as much again.
        let slack = 3 * config.clients * (config.most_pair_bytes() * pairs + names);
        let read = Levels::count(config.levels.read, &config.replicas(config.replication));
        Self {
            given_up: GivenUp::new(read as usize),
            slack: slack as u64,
            may_be_lost_before: Moment(0),
            meter: Meter::default(),
            tenures: Tenures::default(),
            most_context_entries: 0,
            oversized_contexts: 0,
            besides: if config.grows() { 2 } else { 1 },
            stored: BTreeSet::new(),
            pruned: BTreeMap::new(),
            minted: Minted::new(),
            waited_for: BTreeMap::new(),
            late: BTreeMap::new(),
            ahead: BTreeMap::new(),
        }
    }

    /// Looks at a shard after a turn.
    pub(crate) fn bounds(&mut self, now: Duration, place: Place, shard: &Shard, limits: &Limits) {
        let operations = (1 + self.besides) * limits.operations as u64;
        let undurable = limits.undurable_bytes as u64 + self.slack;
        let mut observe = |what, value: usize, limit| {
            self.meter.observe(moment(now), &place, what, value as u64, limit);
        };
        observe("operations", shard.operations(), operations);
        observe("undurable bytes", shard.undurable_bytes(), undurable);
    }

    /// A process appends a record; `before` finds the newest of that key that it had appended or
    /// that is stored. If the dot is its own and new, it was minted, and should have absorbed the
    /// actor's earlier one: whether it did is taken from `before`, for a record of one version does
    /// not say what it knew.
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
                before.as_ref().is_some_and(|before| before.dot() >= earlier)
            };
            self.tenures.minted(&actor, key, record.time(), absorbed);
        }
    }

    /// The record of a key forgets some of what was replaced.
    pub(crate) fn pruned(&mut self, key: &StoredKey, discards: &[Dot<ActorId>]) {
        for Dot { time, actor } in discards {
            let upto = self.pruned.entry((key.key(), *actor)).or_insert(Timestamp::MIN);
            *upto = (*upto).max(*time);
        }
    }

    /// Whether some record of the write's key has forgotten that it was replaced: then it may be
    /// seen again.
    pub(crate) fn has_forgotten(&self, write: &Operation<Arc<str>>) -> bool {
        let key = Bytes::copy_from_slice(write.key.as_bytes());
        let versions = self.minted.get(&write.id.0).into_iter().flatten();
        versions.into_iter().any(|version| is_pruned(&self.pruned, &key, *version))
    }

    /// A client asks for a write, perhaps once more, and waits until then.
    pub(crate) fn waits(&mut self, write: usize, until: Duration) {
        let waited_for = self.waited_for.entry(write).or_default();
        *waited_for = (*waited_for).max(until);
    }

    /// A record is stored or sent: whichever process minted its versions, which it does at that
    /// moment, if it is given, and if they are new.
    pub(crate) fn versions_of(&mut self, minted_now: Option<Duration>, record: &Record) {
        for version in record.versions() {
            let Some(write) = version.value.and_then(|value| operation_of(&value)) else {
                continue;
            };
            let is_new = self.minted.entry(write).or_default().insert(version.dot);
            let Some(now) = minted_now.filter(|_| is_new) else { continue };
            if let Some(until) = self.waited_for.get(&write)
                && now > *until
            {
                self.late.insert(write, now - *until);
            }
            let ahead =
                Duration::from_millis(version.dot.time.millis().saturating_sub(exact_unix_ms(now)));
            if ahead > MAX_DRIFT {
                self.ahead.insert(write, ahead);
            }
        }
    }

    /// The writes of which more than one version was minted.
    pub(crate) fn minted_again(&self) -> impl Iterator<Item = (usize, &BTreeSet<Dot<ActorId>>)> {
        self.minted.iter().filter(|(_, dots)| dots.len() > 1).map(|(write, dots)| (*write, dots))
    }

    /// Watches a causal record that is appended: it says itself what it has absorbed, and must not
    /// remember too much. `before` is given if the process has minted a version in it.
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
            // What the record has forgotten it had absorbed before.
            let absorbed = |earlier: &Timestamp| {
                let earlier_one = Dot { time: *earlier, actor };
                *earlier <= reached || is_pruned(&self.pruned, &key.key(), earlier_one)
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

/// Whether a record of the key has forgotten that this version was replaced.
fn is_pruned(
    pruned: &BTreeMap<(Bytes, ActorId), Timestamp>,
    key: &Bytes,
    version: Dot<ActorId>,
) -> bool {
    let upto = pruned.get(&(key.clone(), version.actor));
    upto.is_some_and(|upto| version.time <= *upto)
}

/// A moment of virtual time, as histories have it: in nanoseconds.
pub(crate) fn moment(now: Duration) -> Moment {
    Moment(now.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use kvorum_ring::PartitionId;

    use super::*;

    #[test]
    fn only_what_a_record_of_the_key_has_forgotten_may_be_seen_again() {
        let mut watch = Watch::new(&SimConfig::from_seed(1));
        let dot = |millis, actor| Dot { time: Timestamp::from_parts(millis, 0), actor };
        let writes = [dot(1, ActorId(1)), dot(3, ActorId(1)), dot(1, ActorId(2))];
        for (write, dot) in writes.into_iter().enumerate() {
            let value = format!("{write}:0:");
            watch.versions_of(None, &Record::lww(dot, Some(value.as_bytes()), None));
        }
        let key = |name: &str| {
            StoredKey::new(kvorum_node::KeyspaceId(2), PartitionId(0), name.as_bytes())
        };
        watch.pruned(&key("cart"), &[dot(2, ActorId(1))]);
        let mut history = kvorum_history::History::default();
        let action = kvorum_history::Action::Put { expiry: None };
        for _ in 0..3 {
            history.begin(1, Arc::from("cart"), action, None, Moment(0));
        }
        let forgotten: Vec<bool> =
            history.operations().iter().map(|write| watch.has_forgotten(write)).collect();
        assert_eq!(forgotten, [true, false, false], "a later one, and another actor's");
        let elsewhere = Operation { key: Arc::from("other"), ..history.operations()[0].clone() };
        assert!(!watch.has_forgotten(&elsewhere), "another key");
    }
}
