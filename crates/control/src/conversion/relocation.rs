//! Follows the changes of keyspaces' replicas, and ends each once all members have announced that
//! they have deleted the old copies. It needs no client and no leader.

use std::sync::Arc;

use kvorum_cluster::{Cluster, ExclusionReason, Layout, PoolId, Relocation};
use kvorum_record::KeyspaceId;
use kvorum_ring::Replication;

use crate::ConversionStatus;
use crate::topology::Topology;

/// The progress of a change of one keyspace's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelocationStatus {
    /// The keyspace's name.
    pub keyspace: Arc<str>,
    /// The replication that it is getting.
    pub replication: Replication,
    /// What the members are doing.
    pub phase: RelocationPhase,
    /// What keeps it from going on, with the remedy.
    pub obstacle: Option<String>,
}

/// A step of a change of replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RelocationPhase {
    /// A conversion copies the keyspace into its pool, and writes are rejected.
    Copying(ConversionStatus),
    /// Replicas or ranges move.
    Moving {
        /// The number of those that have yet to move.
        moves_left: usize,
    },
    /// The old copies and hints are deleted.
    Deleting {
        /// The names of the members that have not confirmed that.
        waiting_for: Vec<String>,
    },
}

impl RelocationPhase {
    /// `copying`, `moving` or `deleting`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Copying(_) => "copying",
            Self::Moving { .. } => "moving",
            Self::Deleting { .. } => "deleting",
        }
    }
}

impl RelocationStatus {
    pub(crate) fn of(topo: Topology<'_>, current: &Cluster, keyspace: KeyspaceId) -> Option<Self> {
        let layout = current.layout.as_ref()?;
        let catalog = &current.catalog;
        let relocation = catalog.relocation(keyspace);
        let conversion = catalog.conversion_of(keyspace);
        let pool = conversion.map_or(catalog.pool(keyspace), |running| running.pool);
        if relocation.is_none() && pool == catalog.pool(keyspace) {
            return None;
        }
        let owner = layout.pools().owner(pool)?;
        let status = |phase, obstacle| Self {
            keyspace: Arc::clone(&owner.keyspace),
            replication: owner.replication.clone(),
            phase,
            obstacle,
        };
        if conversion.is_some() {
            let copying = ConversionStatus::of(topo, current)?;
            let obstacle = copying.obstacle.clone();
            return Some(status(RelocationPhase::Copying(copying), obstacle));
        }
        let relocation = relocation?;
        let moves = layout.moves().filter(|planned| layout.pool_of(planned.partition) == pool);
        let moves_left = moves.count() + catalog.ranges_outside_pool(keyspace);
        let phase = if moves_left > 0 {
            RelocationPhase::Moving { moves_left }
        } else {
            RelocationPhase::Deleting { waiting_for: unconfirmed(topo, layout, pool, relocation) }
        };
        let mut members = layout.members().iter().filter(|member| !layout.is_removed(member.id));
        let down = members.find(|member| !topo.members.is_live(member.id));
        let obstacle = down.map(|member| {
            format!("{} is down, and may have an old copy; start or remove it", member.name)
        });
        Some(status(phase, obstacle))
    }

    /// The line for `kvctl status`. A conversion has its own.
    pub(crate) fn warning(&self) -> Option<String> {
        let progress = match &self.phase {
            RelocationPhase::Copying(_) => return None,
            RelocationPhase::Moving { moves_left } => format!("{moves_left} moves are left"),
            RelocationPhase::Deleting { waiting_for } if waiting_for.is_empty() => {
                "the old copies are being deleted".to_owned()
            }
            RelocationPhase::Deleting { waiting_for } => {
                format!("waiting for {} to delete the old copies", waiting_for.join(", "))
            }
        };
        let Self { keyspace, replication, .. } = self;
        let mut text =
            format!("keyspace `{keyspace}` is getting replication {replication}: {progress}");
        if let Some(obstacle) = &self.obstacle {
            text += &format!("; {obstacle}");
        }
        Some(text)
    }
}

/// The copies of a keyspace that no relocation deletes, each with its remedy.
pub(crate) fn lasting_copies(
    topo: Topology<'_>,
    current: &Cluster,
    keyspace: KeyspaceId,
) -> Vec<String> {
    let Some(layout) = &current.layout else { return Vec::new() };
    let pools = [PoolId::SHARED, current.catalog.pool(keyspace)];
    let mut warnings = Vec::new();
    for exclusion in layout.exclusions() {
        let mut held = exclusion.partitions.iter().map(|partition| layout.pool_of(*partition));
        if exclusion.reason == ExclusionReason::Lost && held.any(|pool| pools.contains(&pool)) {
            warnings.push(format!(
                "{} was removed as lost, and its disk may still have an old copy; erase that disk",
                exclusion.name
            ));
        }
    }
    for member in layout.members() {
        if topo.members.histories(member.id).is_some_and(|copies| copies.set_aside > 0) {
            warnings.push(format!(
                "{} has set aside copies of journals, which do not move; export and drop them \
                 (`kvctl history list`)",
                member.name
            ));
        }
    }
    warnings
}

/// The decision that ends the finished relocations, if there are any.
pub(crate) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    let layout = current.layout.as_ref()?;
    let mut finished = Vec::new();
    for (keyspace, relocation) in current.catalog.relocations() {
        let pool = current.catalog.pool(keyspace);
        if !relocation.awaits_ranges && unconfirmed(topo, layout, pool, relocation).is_empty() {
            finished.push(keyspace);
        }
    }
    if finished.is_empty() {
        return None;
    }
    Some(current.with_catalog(current.catalog.with_relocations_ended(&finished)))
}

/// The members that may still have an old copy. One that is down counts too, because its disk keeps
/// the data until it returns. Only an operator's removal excuses it.
fn unconfirmed(
    topo: Topology<'_>,
    layout: &Layout,
    pool: PoolId,
    relocation: Relocation,
) -> Vec<String> {
    let mut names = Vec::new();
    for member in layout.members().iter().filter(|member| !layout.is_removed(member.id)) {
        let cleared = topo.members.cleared_pools(member.id);
        if !cleared.is_some_and(|cleared| cleared.confirms(pool, relocation.since)) {
            names.push(member.name.to_string());
        }
    }
    names.sort_by(|a, b| crate::compare_names(a, b));
    names
}
