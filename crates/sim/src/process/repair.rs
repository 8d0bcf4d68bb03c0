//! The simulated I/O for repair with cursors: scans of changes, verification reports, and clean
//! stops.

use kvorum_node::{NodeId, ScanPage, ScanSince, Shard, StoreError, VerifyReport};
use kvorum_ring::PartitionId;

use super::Process;
use super::perform::unreadable;
use crate::config::sabotage::IoSabotage;
use crate::disk::Disk;
use crate::environment::Environment;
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

    /// Passes a report on, and checks that a fault explains any divergence in it.
    pub(super) fn verify_reported(&mut self, report: VerifyReport, env: &mut Environment) {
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

pub(super) fn scan_since(
    mut scan: ScanSince,
    disk: &mut Disk,
    env: &mut Environment,
) -> Result<ScanPage, StoreError> {
    if env.fails_load() {
        return Err(unreadable());
    }
    scan.limit_bytes = scan.limit_bytes.min(env.repair.page_bytes);
    let mut page = disk.store.scan_since(&scan)?;
    env.coverage.scans_since += u64::from(scan.since > 0);
    env.coverage.bytes_examined += page.examined_bytes;
    if scan.since > 0 && env.io_sabotage == Some(IoSabotage::ChangesHidden) {
        page.rows.clear();
    }
    Ok(page)
}
