//! Drives a conversion from what the members announce, so it needs no client and no leader.

use std::sync::Arc;

use kvorum_ring::Placement;

use super::topology::Topology;
use crate::{CatalogError, Cluster, ConversionPhase, Layout, LayoutMember};

/// The progress of a [`Conversion`](crate::Conversion).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConversionStatus {
    /// The keyspace's name.
    pub keyspace: Arc<str>,
    /// Its new placement.
    pub placement: Placement,
    /// What the members are doing.
    pub phase: ConversionPhase,
    /// The keys that have been copied, including deleted ones that are not purged yet.
    pub keys: u64,
    /// Their size.
    pub bytes: u64,
    /// The names of the members that have not finished the phase.
    pub waiting_for: Vec<String>,
    /// Whether it has to start again, once no replica is moving or recovering.
    pub awaits_layout: bool,
}

impl ConversionStatus {
    pub(super) fn of(topo: Topology<'_>, current: &Cluster) -> Option<Self> {
        let running = current.catalog.conversion()?;
        let layout = current.layout.as_ref()?;
        let mut status = Self {
            keyspace: Arc::clone(&current.catalog.by_id(running.keyspace)?.name),
            placement: running.placement,
            phase: running.phase,
            keys: 0,
            bytes: 0,
            waiting_for: Vec::new(),
            awaits_layout: running.is_outdated(layout),
        };
        for member in participants(layout) {
            let progress = topo.members.conversion_progress(member.id, running).unwrap_or_default();
            status.keys += progress.keys;
            status.bytes += progress.bytes;
            if !progress.is_done {
                status.waiting_for.push(member.name.to_string());
            }
        }
        if running.phase == ConversionPhase::Draining {
            let owing = topo.members.iter().filter(|(member, meta)| {
                meta.owes_hints
                    && member.state().is_live()
                    && layout.index_of(*member.id()).is_none()
            });
            status.waiting_for.extend(owing.map(|(_, meta)| meta.name.to_string()));
        }
        status.waiting_for.sort_unstable();
        Some(status)
    }

    pub(super) fn warning(&self) -> String {
        let Self { keyspace, placement, keys, .. } = self;
        let awaited = match &self.waiting_for[..] {
            _ if self.awaits_layout => "moves and recoveries to end".to_owned(),
            [] => "the voters".to_owned(),
            names => names.join(", "),
        };
        format!(
            "keyspace `{keyspace}` rejects writes while it is converted to placement \
             `{placement}`: {}, {keys} keys copied, waiting for {awaited}",
            self.phase.name()
        )
    }
}

/// The conversion's next decision, if it is due.
pub(super) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    let running = current.catalog.conversion()?;
    let status = ConversionStatus::of(topo, current)?;
    if status.awaits_layout {
        current.layout.as_deref().filter(|layout| is_stable(layout))?;
        let catalog = current.catalog.with_attempt(running.keyspace, running.placement);
        Some(current.with_catalog(catalog).with_new_replica_set_versions())
    } else if status.waiting_for.is_empty() {
        Some(current.with_catalog(current.catalog.with_next_phase()?))
    } else {
        None
    }
}

/// Refuses to freeze a keyspace for a conversion that could not proceed.
pub(super) fn check_start(
    topo: Topology<'_>,
    current: &Cluster,
    name: &str,
) -> Result<(), CatalogError> {
    let refuse = |why| Err(CatalogError::Placement { name: name.to_owned(), why });
    let Some(layout) = current.layout.as_deref().filter(|layout| is_stable(layout)) else {
        return refuse("replicas are moving or recovering; wait for `kvctl health`".to_owned());
    };
    for LayoutMember { id, name, .. } in participants(layout) {
        if !topo.members.is_live(*id) {
            return refuse(format!("{name} is down; start or remove it"));
        }
        if topo.members.meta_of(id).is_some_and(|meta| meta.disk_low || meta.store_failed) {
            return refuse(format!("{name} cannot store data; see `kvctl status`"));
        }
    }
    Ok(())
}

fn participants(layout: &Layout) -> impl Iterator<Item = &LayoutMember> {
    layout.members().iter().filter(|member| !layout.is_removed(member.id))
}

fn is_stable(layout: &Layout) -> bool {
    !layout.is_moving() && layout.partitions().iter().all(|id| layout.row(id).silent.is_empty())
}
