//! Checks every change to a stored record in a run with garbage collection, and remembers what was
//! purged, for the checkers that would otherwise expect to find it.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::View;
use kvorum_record::{ActorId, Record, StoredKey, Version, merge};
use kvorum_ring::PartitionId;
use kvorum_vclock::Dot;

use super::GRACE;
use super::violation::{GcViolation, GcViolationKind};
use crate::coverage::Coverage;
use crate::disk::Disk;
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::HostIndex;

/// The most violations of one kind that a run reports.
const MAX_VIOLATIONS: usize = 20;

/// A node's relation to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A replica that must have all of the partition's data.
    Complete,
    /// A recovering or pending replica, or one that has not detected its data loss yet.
    Incomplete,
    /// Not a replica.
    None,
}

impl Role {
    pub(crate) fn of(view: &View, disk: &Disk, partition: PartitionId) -> Self {
        let mut replicas = view.layout.iter().flat_map(|_| view.replicas(partition));
        match replicas.find(|replica| replica.id == view.me) {
            Some(me) if me.is_complete() && disk.data_loss().is_none() => Self::Complete,
            Some(_) => Self::Incomplete,
            None => Self::None,
        }
    }
}

/// An append or an erasure.
pub(crate) struct Change<'a> {
    pub(crate) host: HostIndex,
    pub(crate) role: Role,
    pub(crate) key: &'a StoredKey,
    pub(crate) before: Option<Record>,
    pub(crate) after: Option<&'a Record>,
}

#[derive(Default)]
pub(crate) struct PurgeWatch {
    /// The largest error of any wall clock.
    max_offset: Duration,
    /// For each key, the merge of all records from which a complete replica purged a version.
    purged: BTreeMap<StoredKey, Record>,
    pub(crate) violations: Vec<GcViolation>,
}

impl PurgeWatch {
    pub(crate) fn new(max_offset: Duration) -> Self {
        Self { max_offset, ..Self::default() }
    }

    /// A record that covers everything that was purged from a key.
    pub(crate) fn purged(&self, key: &StoredKey) -> Option<&Record> {
        self.purged.get(key)
    }

    /// `is_pruned` selects the superseded versions that a context no longer shows.
    pub(crate) fn observe(
        &mut self,
        now: Duration,
        change: Change<'_>,
        is_pruned: impl Fn(Dot<ActorId>) -> bool,
        coverage: &mut Coverage,
    ) {
        let Change { host, role, key, before, after } = change;
        let mut removed = removed(before.as_ref(), after);
        removed.retain(|version| !is_pruned(version.dot));
        let is_strong = before.iter().chain(after).any(Record::is_strong);
        match role {
            Role::None => return,
            Role::Incomplete => {
                let values = removed.iter().filter(|it| it.garbage_since_ms().is_none());
                coverage.values_mirrored_away += values.count() as u64;
                return;
            }
            Role::Complete => {}
        }
        let mut found = Vec::new();
        if is_strong {
            // Ballots order these records. An uncommitted one may have a higher version.
            let purged = self.purged.get(key).and_then(Record::ballot);
            let back = after.filter(|it| it.is_live(0) && it.ballot() < purged);
            found.extend(back.map(|it| (GcViolationKind::Resurrected, it.dot())));
        } else if let Some(purged) = self.purged.get(key) {
            let is_new = |dot| !before.as_ref().is_some_and(|before| has_version(before, dot));
            let values =
                after.into_iter().flat_map(Record::versions).filter(|it| it.value.is_some());
            let back = values.filter(|it| is_new(it.dot) && supersedes(purged, it.dot));
            found.extend(back.map(|it| (GcViolationKind::Resurrected, it.dot)));
        }
        if let Some(before) = before.filter(|_| !removed.is_empty()) {
            coverage.versions_purged += removed.len() as u64;
            let latest_ms = exact_unix_ms(now + self.max_offset);
            let old_enough = latest_ms - GRACE.as_millis() as u64;
            let early =
                removed.iter().filter(|it| it.garbage_since_ms().is_none_or(|at| at > old_enough));
            found.extend(early.map(|it| (GcViolationKind::PurgedEarly, it.dot)));
            let kept_until = after.and_then(Record::retry_ids_until_ms);
            match before.retry_ids_until_ms().filter(|until| Some(*until) > kept_until) {
                Some(until) if until > latest_ms => {
                    found.push((GcViolationKind::RetryIdPurged, before.dot()));
                }
                Some(_) => coverage.retry_ids_purged += 1,
                None => {}
            }
            let all = merge(self.purged.remove(key), Some(before));
            self.purged.extend(all.map(|all| (key.detached(), all)));
        }
        for (kind, version) in found {
            self.report(GcViolation { kind, at: now, node: host, key: key.detached(), version });
        }
    }

    pub(crate) fn report(&mut self, violation: GcViolation) {
        if self.violations.iter().filter(|it| it.kind == violation.kind).count() < MAX_VIOLATIONS {
            self.violations.push(violation);
        }
    }
}

/// The versions that a change removes without superseding them.
fn removed(before: Option<&Record>, after: Option<&Record>) -> Vec<Version> {
    if after.is_some_and(|it| it.is_strong() && it.ballot() >= before.and_then(Record::ballot)) {
        return Vec::new();
    }
    let is_kept = |it: &Version| after.is_some_and(|after| has_seen(after, it.dot));
    before.into_iter().flat_map(Record::versions).filter(|it| !is_kept(it)).collect()
}

/// Whether the record contains the version or supersedes it.
pub(crate) fn has_seen(record: &Record, dot: Dot<ActorId>) -> bool {
    if record.is_causal() {
        record.context().get(&dot.actor.0) >= dot.time
    } else {
        record.dot() >= dot
    }
}

fn has_version(record: &Record, dot: Dot<ActorId>) -> bool {
    record.versions().any(|it| it.dot == dot)
}

fn supersedes(record: &Record, dot: Dot<ActorId>) -> bool {
    has_seen(record, dot) && !has_version(record, dot)
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::DEFAULT_KEYSPACE;
    use kvorum_vclock::Timestamp;

    use super::*;

    fn record(second: u64, value: Option<&[u8]>) -> Record {
        let time = Timestamp::from_parts(exact_unix_ms(Duration::from_secs(second)), 0);
        Record::lww(Dot { time, actor: ActorId(1) }, value, None)
    }

    /// The violations of a sequence of changes to one key, 30 s into a run.
    fn violations(role: Role, records: &[Option<Record>]) -> Vec<GcViolationKind> {
        let key = StoredKey::new(DEFAULT_KEYSPACE, PartitionId(0), b"k");
        let mut watch = PurgeWatch::default();
        for pair in records.windows(2) {
            let (before, after) = (pair[0].clone(), pair[1].as_ref());
            let change = Change { host: 0, role, key: &key, before, after };
            watch.observe(Duration::from_secs(30), change, |_| false, &mut Coverage::default());
        }
        watch.violations.iter().map(|it| it.kind).collect()
    }

    #[test]
    fn a_complete_replica_may_purge_only_old_garbage() {
        let purge = |role, record| violations(role, &[Some(record), None]);
        assert_eq!(purge(Role::Complete, record(20, None)), []);
        assert_eq!(purge(Role::Complete, record(21, None)), [GcViolationKind::PurgedEarly]);
        assert_eq!(purge(Role::Complete, record(1, Some(b"v"))), [GcViolationKind::PurgedEarly]);
        assert_eq!(purge(Role::Incomplete, record(1, Some(b"v"))), []);
    }

    #[test]
    fn only_newer_values_may_follow_a_purged_tombstone() {
        let write = |second| {
            let records = [Some(record(5, None)), None, Some(record(second, Some(b"v")))];
            violations(Role::Complete, &records)
        };
        assert_eq!(write(4), [GcViolationKind::Resurrected]);
        assert_eq!(write(25), []);
    }
}
