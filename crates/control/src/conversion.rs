//! Drives a conversion from what the members announce, so it needs no client and no leader.

pub(crate) mod relocation;

use std::sync::Arc;

use kvorum_cluster::{CatalogError, Cluster, ConversionPhase, Layout, LayoutMember};
use kvorum_ring::{Placement, Replication};

use super::topology::Topology;

const UNSTABLE: &str = "replicas are moving or recovering; wait for `kvctl health`";

/// The progress of a [`Conversion`](kvorum_cluster::Conversion).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConversionStatus {
    /// The keyspace's name.
    pub keyspace: Arc<str>,
    /// Its new placement.
    pub placement: Placement,
    /// Its new replication, if the conversion copies it into a pool of its own.
    pub replication: Option<Replication>,
    /// What the members are doing.
    pub phase: ConversionPhase,
    /// The keys that have been copied, including deleted ones that are not purged yet.
    pub keys: u64,
    /// Their size.
    pub bytes: u64,
    /// The names of the members that have not finished the phase.
    pub waiting_for: Vec<String>,
    /// What keeps it from going on, with the remedy.
    pub obstacle: Option<String>,
}

impl ConversionStatus {
    pub(super) fn of(topo: Topology<'_>, current: &Cluster) -> Option<Self> {
        let running = current.catalog.conversion()?;
        let layout = current.layout.as_ref()?;
        let is_relocation = current.catalog.placement(running.keyspace).name()
            == running.placement.name()
            && (running.pool != current.catalog.pool(running.keyspace)
                || current.catalog.relocation(running.keyspace).is_some());
        let owner = layout.pools().owner(running.pool).filter(|_| is_relocation);
        let mut status = Self {
            keyspace: Arc::clone(&current.catalog.by_id(running.keyspace)?.name),
            placement: running.placement,
            replication: owner.map(|owner| owner.replication.clone()),
            phase: running.phase,
            keys: 0,
            bytes: 0,
            waiting_for: Vec::new(),
            obstacle: obstacle(topo, layout),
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
        status.waiting_for.sort_by(|a, b| crate::compare_names(a, b));
        Some(status)
    }

    pub(super) fn warning(&self) -> String {
        let Self { keyspace, placement, keys, .. } = self;
        let state = match (&self.obstacle, &self.waiting_for[..]) {
            (Some(obstacle), _) => format!("but {obstacle}"),
            (None, []) => "waiting for the voters".to_owned(),
            (None, names) => format!("waiting for {}", names.join(", ")),
        };
        let goal = match &self.replication {
            Some(replication) => format!("copied for replication {replication}"),
            None => format!("converted to placement `{placement}`"),
        };
        let mut text = format!(
            "keyspace `{keyspace}` rejects writes while it is {goal}: {}, {keys} keys copied, \
             {state}",
            self.phase.name()
        );
        if self.obstacle.is_some() && self.phase != ConversionPhase::Switching {
            text += &format!(", or run `kvctl keyspace convert {keyspace} --abort`");
        }
        text
    }
}

/// The conversion's next decision, if it is due.
pub(super) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    let running = current.catalog.conversion()?;
    let status = ConversionStatus::of(topo, current)?;
    let has_failed = participants(current.layout.as_ref()?)
        .filter_map(|member| topo.members.conversion_progress(member.id, running))
        .any(|progress| progress.has_failed);
    if has_failed && running.phase == ConversionPhase::Copying {
        let catalog = current.catalog.without_attempt(running.keyspace);
        Some(current.with_catalog(catalog.with_failed_conversion(Some(running.keyspace))))
    } else if running.is_outdated(current.layout.as_ref()?) {
        current.layout.as_deref().filter(|layout| is_stable(layout))?;
        let catalog = current.catalog.with_attempt(running.keyspace, running.placement);
        Some(current.with_catalog(catalog).with_new_replica_set_versions())
    } else if status.waiting_for.is_empty() {
        let mut catalog = current.catalog.with_next_phase()?;
        for member in participants(current.layout.as_ref()?) {
            let progress = topo.members.conversion_progress(member.id, running)?;
            catalog =
                catalog.with_handover(running.keyspace, progress.version, progress.expired_ms);
        }
        Some(current.with_catalog(catalog))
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
    let why = match &current.layout {
        Some(layout) => obstacle(topo, layout),
        None => Some(UNSTABLE.to_owned()),
    };
    why.map_or(Ok(()), |why| Err(CatalogError::Placement { name: name.to_owned(), why }))
}

fn obstacle(topo: Topology<'_>, layout: &Layout) -> Option<String> {
    for LayoutMember { id, name, .. } in participants(layout) {
        if !topo.members.is_live(*id) {
            return Some(format!("{name} is down; start or remove it"));
        }
        if topo.members.meta_of(id).is_some_and(|meta| meta.disk_low || meta.store_failed) {
            return Some(format!("{name} cannot store data; check its disk"));
        }
    }
    (!is_stable(layout)).then(|| UNSTABLE.to_owned())
}

fn participants(layout: &Layout) -> impl Iterator<Item = &LayoutMember> {
    layout.members().iter().filter(|member| !layout.is_removed(member.id))
}

fn is_stable(layout: &Layout) -> bool {
    !layout.is_moving() && layout.all_partitions().all(|id| layout.row(id).silent.is_empty())
}
