//! The simulated I/O for repair with cursors: scans of changes, verification reports, backfills,
//! savepoints and clean stops.

use core::ops::Range;

use kvorum_cluster::{StoreError, VerifyReport};
use kvorum_node::{ChangePage, Rows, ScanPage, ScanSince, Shard, ShardInput};
use kvorum_record::{KeyRange, NodeId, StoredKey};
use kvorum_ring::PartitionId;

use super::Process;
use super::perform::unreadable;
use crate::config::sabotage::Sabotage;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::environment::event::Local;
use crate::verdict::repair::{Kind, RepairViolation};

impl Process {
    /// The cursors of all shards: the partition, the source, its opening and its sequence number.
    pub(crate) fn cursors(&self) -> Vec<(PartitionId, NodeId, u64, u64)> {
        self.shards.iter().flat_map(Shard::cursors).collect()
    }

    /// Sometimes closes the store of a process that is about to be killed, as a clean stop does.
    pub(crate) fn maybe_stop_cleanly(&mut self, disk: &mut Disk, env: &mut Environment) {
        if disk.store.openings.is_some()
            && !self.log_failed
            && env.repair_random.permille(env.repair.clean_stops_permille)
        {
            env.trace.record(env.now, format_args!("n{} stops cleanly", self.host));
            let states: Vec<_> = self.shards.iter_mut().map(Shard::save).collect();
            disk.close(&states);
        }
    }

    /// Takes a savepoint, and checks that the trees in it are those of the store.
    pub(super) fn save_if_due(&mut self, disk: &mut Disk, env: &mut Environment) {
        let is_due = env.repair.save_interval.is_some_and(|pause| env.now >= self.saved_at + pause);
        if !is_due
            || disk.has_queued_appends()
            || disk.store.openings.is_none()
            || env.sabotage.is_some_and(|sabotage| !sabotage.needs_savepoints())
        {
            return;
        }
        let states: Vec<_> = self.shards.iter_mut().map(Shard::try_save).collect();
        let Some(states) = states.into_iter().collect() else { return };
        disk.store.save(states);
        self.saved_at = env.now;
        let everything = KeyRange { start: Default::default(), after_start: false, end: None };
        let Ok(stored) = disk.store.scan(&everything, u32::MAX) else { return };
        let wrong = self.shards.iter().find_map(|shard| shard.wrong_tree(&stored.rows));
        if let Some((keyspace, partition)) = wrong {
            let key = StoredKey::new(keyspace, partition, &[]);
            let violation = RepairViolation {
                kind: Kind::Tree,
                at: env.now,
                node: self.host,
                peer: self.host,
                key,
            };
            violation.add_to(&mut env.watch.repair);
        }
    }

    pub(super) fn backfill(
        &mut self,
        shard: usize,
        rows: &Rows,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        let overwrites = env.sabotage == Some(Sabotage::BackfillOverwrites);
        for (key, record) in rows {
            self.check_residency(key, record, env);
            if disk.newest(key).is_none() {
                self.observe_change(shard, key, Some(record), disk, env);
            }
        }
        let left_out = disk.store.backfill(rows, overwrites);
        if let Ok(left_out) = &left_out {
            env.coverage.backfilled += (rows.len() - left_out.len()) as u64;
            env.coverage.left_out_of_backfills += left_out.len() as u64;
        }
        // Reads and crashes may come between the backfill and its result.
        let delay = env.disk_random.millis(0, 10);
        env.local(
            self.host,
            delay,
            Local::Shard { shard, input: ShardInput::Backfilled { left_out } },
        );
        self.schedule_engine_work(disk, env);
    }

    /// Whether all its partitions have been verified since this time on its clock.
    pub(crate) fn has_verified_all_since(&self, since_ms: u64) -> bool {
        self.verified_ms.iter().all(|verified_ms| *verified_ms >= since_ms)
    }

    /// Passes a report on, and checks that a fault explains any divergence in it.
    pub(super) fn verify_reported(&mut self, report: VerifyReport, env: &mut Environment) {
        self.verified_ms[usize::from(report.shard.0)] =
            report.oldest.map_or(u64::MAX, |(_, verified_ms)| verified_ms);
        // A restore may go unnoticed, and a pruned context lets a replaced sibling return.
        let may_diverge = env.stats.restored_disks > 0 || env.stats.pruned > 0;
        for divergence in self.control.handle_verify_report(report) {
            if !may_diverge {
                let violation = RepairViolation {
                    kind: Kind::Divergence,
                    at: env.now,
                    node: self.host,
                    peer: env.host_of(divergence.peer),
                    key: divergence.first,
                };
                violation.add_to(&mut env.watch.repair);
            }
        }
    }
}

pub(super) fn scan_changes(
    range: &KeyRange,
    between: Range<u64>,
    limit_bytes: u32,
    disk: &mut Disk,
    env: &mut Environment,
) -> Result<ChangePage, StoreError> {
    if env.fails_load() {
        return Err(unreadable());
    }
    if env.sabotage == Some(Sabotage::ReplaySkipped) {
        return Ok(ChangePage::default());
    }
    let limit_bytes = limit_bytes.min(env.repair.page_bytes) as usize;
    let page = disk.store.scan_changes(range, between, limit_bytes)?;
    env.coverage.replayed += page.changes.len() as u64;
    Ok(page)
}

pub(super) fn scan_since(
    mut scan: ScanSince,
    disk: &mut Disk,
    env: &mut Environment,
) -> Result<ScanPage, StoreError> {
    if env.fails_load() {
        return Err(unreadable());
    }
    scan.limit_bytes = scan.limit_bytes.min(env.repair.page_bytes);
    let is_incremental = scan.since > 0;
    let mut page = scan.read_around_gaps(|part| disk.store.scan_since(part))?;
    env.coverage.scans_since += u64::from(is_incremental);
    env.coverage.bytes_examined += page.examined_bytes;
    if is_incremental && env.sabotage == Some(Sabotage::ChangesHidden) {
        page.rows.clear();
    }
    Ok(page)
}
