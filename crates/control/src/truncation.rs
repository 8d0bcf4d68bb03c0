//! Ends the truncation of a keyspace with placement `range`, from what the members announce.
//!
//! A key's last version may be unknown in the partition that gets the key next: its range may have
//! moved before the catalog knew, or another journal may have committed its last write. So writes
//! wait until the keyspace's version floor is above the versions of all partitions.

use kvorum_cluster::{Cluster, HighestVersion};

use super::topology::Topology;

/// The decision that raises the floor, if it is due.
pub(super) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    let layout = current.layout.as_ref()?;
    let mut highest = HighestVersion::wanted(&current.catalog, layout)?;
    // A report on the oldest one is enough, or later truncations could put that off for ever.
    let pending = current.catalog.pending_truncations().min()?..=highest.truncation;
    let mut has_reported = Vec::new();
    for member in layout.members() {
        let report = topo.members.highest_version(member.id).filter(|report| {
            report.replica_sets == highest.replica_sets && pending.contains(&report.truncation)
        });
        has_reported.push(report.is_some());
        if let Some(report) = report {
            highest.truncation = highest.truncation.min(report.truncation);
            highest.version = highest.version.max(report.version);
        }
    }
    // A replica that has reported takes no more writes under the old storage id. So any majority
    // has one that knows of each committed version.
    let has_majority = |partition| {
        let holders = layout.holders(partition);
        let reporting = holders.iter().filter(|index| has_reported[usize::from(**index)]);
        2 * reporting.count() > holders.len()
    };
    if !layout.partitions().iter().all(has_majority) {
        return None;
    }
    let catalog = current.catalog.with_truncations_ended(highest.truncation, highest.version);
    Some(current.with_catalog(catalog))
}
