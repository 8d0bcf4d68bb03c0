//! Checks that a replica has merged all that a peer stored up to its repair cursor.
//!
//! The check reads the stores below the injected read faults, and draws no random numbers.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_node::{Rows, ScanSince};
use kvorum_record::{KeyRange, Record, StoredKey};
use kvorum_ring::PartitionId;

use super::World;
use crate::environment::event::{Event, HostIndex};
use crate::gc::marks::{marks_key, stored_ballot_floor, stored_marks};
use crate::gc::watch::has_seen;
use crate::verdict::repair::{Kind, RepairViolation};

/// The interval between checks during the faults, and after them, when few records change.
const INTERVAL: Duration = Duration::from_secs(1);
const CALM_INTERVAL: Duration = Duration::from_secs(7);

/// The clients' durable records in one partition of a complete replica.
struct Replica {
    host: HostIndex,
    range: KeyRange,
    rows: Rows,
}

impl World {
    /// Checks all cursors between complete replicas, and schedules the next check.
    pub(super) fn check_cursors(&mut self) {
        let cursors = self.capped_cursors();
        for partition in self.partitions() {
            let hosts = self.complete_replicas(partition).into_iter();
            let replicas: Vec<_> =
                hosts.filter_map(|host| self.read_replica(host, partition)).collect();
            for puller in &replicas {
                // The ranges differ while only one of the two knows of a truncation.
                for source in replicas.iter().filter(|source| source.range == puller.range) {
                    if let Some(sequence) = cursors.get(&(partition, puller.host, source.host)) {
                        self.check_cursor(puller, source, *sequence);
                    }
                }
            }
        }
        let interval = if self.env.faults_ended { CALM_INTERVAL } else { INTERVAL };
        self.env.after(interval, Event::CheckCursors);
    }

    /// The sequence number that a source would accept for each cursor, by partition, puller and
    /// source.
    fn capped_cursors(&self) -> BTreeMap<(PartitionId, HostIndex, HostIndex), u64> {
        let mut cursors = BTreeMap::new();
        for (puller, host) in self.hosts.iter().enumerate() {
            let Some(process) = &host.process else { continue };
            for (partition, node, opening, sequence) in process.cursors() {
                let source = self.env.host_of(node);
                if let Some(openings) = &self.hosts[source].disk.store.openings {
                    cursors.insert((partition, puller, source), openings.cap(opening, sequence));
                }
            }
        }
        cursors.retain(|_, sequence| *sequence > 0);
        cursors
    }

    fn read_replica(&mut self, host: HostIndex, partition: PartitionId) -> Option<Replica> {
        let keyspace = self
            .strong
            .as_ref()
            .map_or(self.config.workload_keyspace(), |run| run.clients.keyspace);
        let process = self.hosts[host].process.as_ref().filter(|process| !process.has_failed())?;
        let storage_id = process.view().catalog.storage_id(keyspace)?;
        let range = KeyRange::of_partition(storage_id, partition, &[], None);
        Some(Replica { host, rows: self.rows_since(host, &range, 0)?, range })
    }

    /// Read errors are reported elsewhere.
    fn rows_since(&mut self, host: HostIndex, range: &KeyRange, since: u64) -> Option<Rows> {
        let scan = ScanSince::new(range.clone(), since, u32::MAX);
        Some(self.hosts[host].disk.store.scan_since(&scan).ok()?.rows)
    }

    fn check_cursor(&mut self, puller: &Replica, source: &Replica, sequence: u64) {
        self.env.coverage.cursors_checked += 1;
        if puller.rows == source.rows {
            return;
        }
        let Some(later) = self.rows_since(source.host, &source.range, sequence) else { return };
        for (key, record) in &source.rows {
            if find(&later, key).is_none()
                && find(&puller.rows, key) != Some(record)
                && !self.has_merged(puller.host, key, record)
            {
                let violation = RepairViolation {
                    kind: Kind::Cursor,
                    at: self.env.now,
                    node: puller.host,
                    peer: source.host,
                    key: key.clone(),
                };
                violation.add_to(&mut self.env.watch.repair);
            }
        }
    }

    /// Whether a host has or supersedes each version of a record, unless that is purged or below
    /// its floor. Like Merkle trees, this ignores contexts, retry ids and the removal of expired
    /// values. A cursor follows its records in the log, so undurable appends count.
    fn has_merged(&mut self, host: HostIndex, key: &StoredKey, record: &Record) -> bool {
        // A pruned context no longer shows all versions that it supersedes.
        if self.env.stats.pruned > 0 {
            return true;
        }
        let disk = &mut self.hosts[host].disk;
        let marks = disk.newest(&marks_key(key.partition()));
        let newest = disk.newest(key);
        let known = || newest.iter().chain(self.env.watch.purges.purged(key));
        if record.is_strong() {
            return record.ballot() <= stored_ballot_floor(marks)
                || known().any(|held| held.ballot() >= record.ballot());
        }
        let floor_ms = stored_marks(marks).floor;
        record.versions().all(|version| {
            version.dot.time.millis() <= floor_ms || known().any(|held| has_seen(held, version.dot))
        })
    }
}

fn find<'a>(rows: &'a Rows, key: &StoredKey) -> Option<&'a Record> {
    rows.binary_search_by(|(other, _)| other.cmp(key)).ok().map(|at| &rows[at].1)
}
