//! Checks garbage collection on the disks: complete replicas agree below their floors at all times,
//! and all garbage is purged after the faults.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_record::{KeyRange, Record, StoredKey};
use kvorum_ring::{PartitionId, Partitions};

use super::{Host, World};
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::{Event, HostIndex};
use crate::gc::marks::{marks_key, stored_ballot_floor};
use crate::gc::violation::{GcViolation, GcViolationKind};
use crate::gc::watch::{Role, has_seen};
use crate::process::Process;
use crate::strong::StrongConfig;

/// The interval between comparisons of the replicas.
const AUDIT_INTERVAL: Duration = Duration::from_secs(4);
/// The time allowed for purging: the longest TTL, the largest clock error, the grace period, and
/// the backoff of a failed pull.
pub(super) const PURGE_TIMEOUT: Duration = Duration::from_secs(180);
/// How long records keep the ids of retryable writes.
const RETRY_IDS_KEPT: Duration = Duration::from_secs(600);

type Rows = BTreeMap<StoredKey, Record>;

/// Records with garbage that is due, each with its host.
pub(super) struct DueGarbage {
    /// Those that may stay, because they have recent retry ids.
    exempt: Vec<(HostIndex, StoredKey, Record)>,
    pub(super) left: Vec<(HostIndex, StoredKey, Record)>,
}

impl World {
    /// Compares the replicas below their floors, and schedules the next comparison.
    pub(super) fn audit_floors(&mut self) {
        for partition in self.partitions() {
            self.audit_floor(partition);
        }
        self.env.after(AUDIT_INTERVAL, Event::Audit);
    }

    /// Checks that each complete replica has or supersedes the others' values up to the highest
    /// floor among them.
    fn audit_floor(&mut self, partition: PartitionId) {
        let hosts = self.complete_replicas(partition);
        if self.env.strong.is_some() {
            return self.audit_ballot_floor(partition, hosts);
        }
        let floors = hosts.iter().map(|host| self.hosts[*host].disk.marks(partition).floor);
        let floor_ms = floors.max().unwrap_or(0);
        // A pruned context no longer shows all versions that it supersedes.
        if floor_ms == 0 || self.env.stats.pruned > 0 {
            return;
        }
        let replicas: Vec<_> =
            hosts.into_iter().map(|host| (host, self.rows(host, partition))).collect();
        // A value that expires may be purged under a floor that only another node knows.
        let now_ms = exact_unix_ms(self.env.now + self.config.clocks.max_offset());
        for (key, record) in replicas.iter().flat_map(|(_, rows)| rows) {
            for version in record.live_versions(now_ms).map(|it| it.dot) {
                let is_missing =
                    |rows: &Rows| !rows.get(key).is_some_and(|held| has_seen(held, version));
                let missing = replicas.iter().find(|(_, rows)| is_missing(rows));
                if let Some((node, _)) = missing.filter(|_| version.time.millis() <= floor_ms) {
                    let (kind, at) = (GcViolationKind::DiffersBelowFloor, self.env.now);
                    let violation =
                        GcViolation { kind, at, node: *node, key: key.clone(), version };
                    self.env.watch.purges.report(violation);
                }
            }
        }
    }

    /// The same for a strong keyspace, whose floor is a ballot.
    fn audit_ballot_floor(&mut self, partition: PartitionId, hosts: Vec<HostIndex>) {
        self.follow_truncations();
        let key = marks_key(partition);
        let marks = hosts.iter().map(|host| self.hosts[*host].disk.store.load(&key).ok().flatten());
        let floor = marks.filter_map(stored_ballot_floor).max();
        let replicas: Vec<_> =
            hosts.into_iter().map(|host| (host, self.rows(host, partition))).collect();
        let records = replicas.iter().flat_map(|(_, rows)| rows);
        for (key, record) in records.filter(|(_, it)| it.is_live(0) && it.ballot() <= floor) {
            let is_missing = |rows: &Rows| rows.get(key).and_then(Record::ballot) < record.ballot();
            if let Some((node, _)) = replicas.iter().find(|(_, rows)| is_missing(rows)) {
                let (kind, at, version) =
                    (GcViolationKind::DiffersBelowFloor, self.env.now, record.dot());
                let violation = GcViolation { kind, at, node: *node, key: key.clone(), version };
                self.env.watch.purges.report(violation);
            }
        }
    }

    /// The running hosts that are complete replicas, both in their own view and in the newest
    /// layout.
    pub(super) fn complete_replicas(&self, partition: PartitionId) -> Vec<HostIndex> {
        let newest = self.env.agreement.newest().and_then(|state| state.layout.as_ref());
        let since = newest.map(|layout| layout.row(partition).since);
        let is_complete = |Host { disk, process, .. }: &Host| {
            process.as_ref().map(Process::view).is_some_and(|view| {
                view.layout.as_ref().map(|layout| layout.row(partition).since) == since
                    && Role::of(view, disk, partition) == Role::Complete
            })
        };
        (0..self.hosts.len()).filter(|host| is_complete(&self.hosts[*host])).collect()
    }

    /// Waits until no replica stores a tombstone or a value with a TTL. Records with recent retry
    /// ids are exempt; some seeds wait for those too. So are TTLs that outlast the run, and
    /// versions that a version floor or a wrong clock has put in the future.
    pub(super) fn await_purge(&mut self) {
        let one_in = if self.strong.is_some() { 16 } else { 4 };
        if self.config.retries.is_some() && self.config.seed.is_multiple_of(one_in) {
            self.run_to(self.env.now + RETRY_IDS_KEPT);
        }
        let since = self.env.now;
        loop {
            let DueGarbage { exempt, left } = self.due_garbage(since);
            if left.is_empty() || self.env.now >= since + PURGE_TIMEOUT {
                self.env.coverage.garbage_kept_for_retries += exempt.len() as u64;
                for (node, key, record) in left {
                    let (kind, at) = (GcViolationKind::NotPurged, self.env.now);
                    let violation = GcViolation { kind, at, node, key, version: record.dot() };
                    self.env.watch.purges.report(violation);
                }
                break;
            }
            self.run_to(self.env.now + AUDIT_INTERVAL / 2);
        }
        for partition in self.partitions() {
            self.audit_floor(partition);
        }
    }

    /// The garbage that must go within the time allowed, if that begins at `since`.
    pub(super) fn due_garbage(&mut self, since: Duration) -> DueGarbage {
        let may_be_ahead = self.env.strong.is_some_and(StrongConfig::raises_floors)
            || self.env.gray.has_wrong_clock();
        let since_ms = exact_unix_ms(since);
        let until_ms = exact_unix_ms(since + PURGE_TIMEOUT);
        let is_due = |record: &Record| {
            let expires = record.versions().all(|version| version.expires_at_ms <= Some(until_ms));
            expires && (!may_be_ahead || record.time().millis() <= until_ms)
        };
        let (exempt, left) = self
            .garbage()
            .into_iter()
            .filter(|(.., record)| is_due(record))
            .partition(|(.., record)| record.retry_ids_until_ms() > Some(since_ms));
        DueGarbage { exempt, left }
    }

    /// The records on replicas that contain a tombstone or a value with a TTL.
    fn garbage(&mut self) -> Vec<(HostIndex, StoredKey, Record)> {
        let mut garbage = Vec::new();
        for partition in self.partitions() {
            for host in 0..self.hosts.len() {
                let Host { disk, process: Some(process), .. } = &self.hosts[host] else { continue };
                if Role::of(process.view(), disk, partition) == Role::None {
                    continue;
                }
                let rows = self.rows(host, partition).into_iter().filter(|(_, record)| {
                    record.versions().any(|it| it.value.is_none() || it.expires_at_ms.is_some())
                });
                garbage.extend(rows.map(|(key, record)| (host, key, record)));
            }
        }
        garbage
    }

    /// The partitions of all pools.
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partition_count()).map(|partition| PartitionId(partition as u16))
    }

    pub(super) fn partition_count(&self) -> u32 {
        let layout = self.env.agreement.newest().and_then(|state| state.layout.as_ref());
        layout.map_or(self.config.partitions, |layout| layout.partition_count())
    }

    pub(super) fn hash_space(&self) -> Partitions {
        Partitions::new(self.config.partitions).expect("the configuration was checked")
    }

    /// The clients' records in a partition on a running host. Read errors are reported elsewhere.
    pub(super) fn rows(&mut self, host: HostIndex, partition: PartitionId) -> Rows {
        let range = KeyRange::of_partition(self.storage_id, partition, &[], None);
        let page = self.hosts[host].disk.store.scan(&range, u32::MAX).unwrap_or_default();
        page.rows.into_iter().collect()
    }
}
