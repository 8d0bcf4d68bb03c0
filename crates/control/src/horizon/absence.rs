//! Lets the horizon rise while one member is down.
//!
//! That member may hold a counted hint of any partition. But unless a keyspace is `sloppy` by its
//! settings, the same write is also on a second node: on a replica, from which a checkpoint gathers
//! it, or in a counted hint, which holds back that node's announcement. So the announcements of the
//! others suffice, as long as none of them has lost data. The result is a decision, which orders it
//! with losses and with changes of keyspaces.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{
    AbsenceRules, Catalog, Cluster, Consistency, Keyspace, Layout, SAFE_DEFAULTS_PROTOCOL, millis,
};
use kvorum_record::RowVersion;

use super::{announcements, patience, step_interval};
use crate::topology::Topology;

/// The decision that raises the horizon without a member that is down, if it is due.
pub(crate) fn next_state(
    topo: Topology<'_>,
    current: &Cluster,
    grace: Option<Duration>,
) -> Option<Cluster> {
    let rules = current.catalog.absence();
    let (grace, since, layout) = (grace?, rules.intact_since?, current.layout.as_ref()?);
    // Two members that are down may have both copies of a write.
    let mut down = topo.down_members();
    let absent = down.pop_first().filter(|_| down.is_empty())?;
    // An earlier counted hint may be the only copy of its write, or have become that by a loss.
    // A node that has yet to report a loss names no version.
    let has_cleared = |id| topo.members.gc_version(id) >= Some(since);
    if rules.excused != Some(absent) && !has_cleared(absent) {
        return None;
    }
    let others: Vec<_> =
        announcements(topo.members, layout).filter(|(id, _)| *id != absent).collect();
    // With two others, one fast clock cannot raise the horizon. The first of them proposes.
    if others.len() < 2 || others[0].0 != topo.me || !others.iter().all(|(id, _)| has_cleared(*id))
    {
        return None;
    }
    let horizon_ms = others.iter().map(|(_, time_ms)| *time_ms).min()?;
    // A restart is not worth a decision, and neither is a part of a step.
    let absent_ms = topo.members.gc_announcement(absent).unwrap_or(0);
    if horizon_ms < absent_ms.saturating_add(millis(patience(grace)))
        || horizon_ms < rules.horizon_ms.saturating_add(millis(step_interval(grace)))
    {
        return None;
    }
    // A replica of every partition prevents all checkpoints anyway.
    if layout.share(absent) == layout.partition_count() as usize {
        return None;
    }
    let rules = AbsenceRules { excused: Some(absent), horizon_ms, ..rules };
    Some(current.with_catalog(Catalog::clone(&current.catalog).with_absence(rules)))
}

/// Updates the rules in a proposal. `reports_loss` is whether this node may have lost data.
pub(crate) fn keep_current(topo: Topology<'_>, next: Cluster, reports_loss: bool) -> Cluster {
    let Some(layout) = &next.layout else { return next };
    let before = next.catalog.absence();
    let is_sloppy =
        |keyspace: &Keyspace| keyspace.settings.consistency == Some(Consistency::Sloppy);
    // An older coordinator would settle for one fallback.
    let pairs_hints =
        next.protocol >= SAFE_DEFAULTS_PROTOCOL && !next.catalog.keyspaces().iter().any(is_sloppy);
    let version = RowVersion(next.version.number);
    let has_loss = reports_loss || topo.layout().is_some_and(|old| loses(old, layout, version));
    let intact_since = if !pairs_hints || !is_watched(layout) {
        None
    } else if has_loss {
        Some(version.0)
    } else {
        before.intact_since.or(Some(version.0))
    };
    let excused = before.excused.filter(|_| intact_since == before.intact_since);
    let rules = AbsenceRules { pairs_hints, intact_since, excused, ..before };
    if rules == before {
        return next;
    }
    let catalog = Arc::new(Catalog::clone(&next.catalog).with_absence(rules));
    let next = Cluster { catalog, ..next };
    // A fallback that has the rule must not acknowledge a write of a coordinator that lacks it.
    if pairs_hints && !before.pairs_hints && topo.layout().is_some() {
        return next.with_new_replica_set_versions();
    }
    next
}

/// Whether the step to `next`, in this version, may record that a member has lost data.
fn loses(old: &Layout, next: &Layout, version: RowVersion) -> bool {
    let is_kept = |id| next.index_of(id).is_some() && !next.is_removed(id);
    let mut members = old.members().iter().map(|member| member.id);
    let mut rows = next.all_partitions().map(|partition| next.row(partition));
    members.any(|id| !old.is_removed(id) && !is_kept(id))
        || rows.any(|row| row.since == version && !row.silent.is_empty())
}

/// Whether every write can have two holders, and every member would report a loss. One that
/// shares no partition does not.
fn is_watched(layout: &Layout) -> bool {
    let replicas = layout.table().rows().flat_map(|(_, replicas)| replicas);
    replicas.collect::<BTreeSet<_>>().len() == layout.members().len()
        && layout.all_partitions().all(|partition| layout.holders(partition).len() > 1)
}
