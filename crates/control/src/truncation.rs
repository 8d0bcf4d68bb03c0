//! Ends the truncation of a keyspace with placement `range`, from what the members announce.
//!
//! A key's last version may be unknown in the partition that gets the key next: its range may have
//! moved before the catalog knew, or another journal may have committed its last write. So writes
//! wait until the keyspace's version floor is above the versions of all partitions that it may have
//! used. Those are known, because each is claimed in the catalog before a range moves there.

use std::sync::Arc;

use kvorum_cluster::{Catalog, Cluster, HighestVersion, Layout, SAFE_DEFAULTS_PROTOCOL};
use kvorum_record::KeyspaceId;

use super::topology::Topology;

/// The decision that raises the floors that are due, if there are any.
pub(super) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    let layout = current.layout.as_ref()?;
    let wanted = HighestVersion::wanted(&current.catalog, layout)?;
    let mut floors = Vec::new();
    for (keyspace, truncation) in current.catalog.pending_truncations() {
        let wanted = HighestVersion { truncation, ..wanted };
        let floor = floor(topo, &current.catalog, layout, keyspace, wanted);
        floors.extend(floor.map(|floor| (keyspace, floor)));
    }
    if floors.is_empty() {
        return None;
    }
    Some(current.with_catalog(current.catalog.with_truncations_ended(&floors)))
}

/// Starts the record of claimed partitions for the keyspaces that get ranges in a proposal.
pub(super) fn begin_claims(topo: Topology<'_>, mut next: Cluster) -> Cluster {
    // An older node would move ranges without a claim.
    let Some(current) = topo.current().filter(|state| state.protocol >= SAFE_DEFAULTS_PROTOCOL)
    else {
        return next;
    };
    let proposed = Arc::clone(&next.catalog);
    for keyspace in proposed.keyspaces().iter().map(|keyspace| keyspace.id) {
        let claims = match (current.catalog.ranges(keyspace), proposed.ranges(keyspace)) {
            (None, Some(_)) => Some(proposed.chosen_partitions(keyspace).into_iter().collect()),
            (Some(_), None) => None,
            _ => continue,
        };
        next.catalog = Arc::new(Catalog::clone(&next.catalog).with_claims(keyspace, claims));
    }
    next
}

/// A version above all that the keyspace had before its truncation, once enough members have
/// reported theirs.
fn floor(
    topo: Topology<'_>,
    catalog: &Catalog,
    layout: &Layout,
    keyspace: KeyspaceId,
    wanted: HighestVersion,
) -> Option<u64> {
    let mut floor = 0;
    let mut has_reported = Vec::new();
    for member in layout.members() {
        // A report on a later truncation covers this one too.
        let report = topo.members.highest_version(member.id).filter(|report| {
            report.replica_sets == wanted.replica_sets
                && (wanted.truncation..=catalog.version()).contains(&report.truncation)
        });
        has_reported.push(report.is_some());
        floor = floor.max(report.map_or(0, |report| report.version));
    }
    // A replica that has reported takes no more writes under the old storage id. So any majority
    // has one that knows of each committed version.
    let has_majority = |partition| {
        let holders = layout.holders(partition);
        let reporting = holders.iter().filter(|index| has_reported[usize::from(**index)]);
        2 * reporting.count() > holders.len()
    };
    let mut used = layout.all_partitions().filter(|id| catalog.may_have_used(keyspace, *id));
    if used.all(has_majority) { Some(floor) } else { None }
}
