//! The decisions that give a keyspace its own replicas. They change the catalog and the layout in
//! one version. `docs/internals/pools.md` has the rules.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_record::RowVersion;
use kvorum_ring::Replication;

use crate::pool::max_pools;
use crate::{
    Catalog, CatalogError, Cluster, Keyspace, Layout, LayoutChange, Mode, OwnReplication, PoolId,
    PoolOwner, SAFE_DEFAULTS_PROTOCOL,
};

/// The most replicas of one keyspace in all data centres together.
const MAX_REPLICAS: usize = 32;
/// The fewest replicas of which a majority survives the loss of one.
const MIN_STRONG_REPLICAS: usize = 3;

impl Cluster {
    /// Completes the creation of `keyspace`, which `catalog` has added, or which existed already.
    pub(crate) fn with_created(
        &self,
        catalog: Catalog,
        keyspace: &Keyspace,
        requested: &OwnReplication,
    ) -> Result<Self, CatalogError> {
        let is_new = self.catalog.by_id(keyspace.id).is_none();
        let (current, centres) = match &self.layout {
            Some(layout) => {
                (layout.pools().replication(catalog.pool(keyspace.id)), layout.centres())
            }
            None => (&self.plan.replication, BTreeSet::new()),
        };
        if is_equivalent(current, &requested.factors, &centres) {
            return Ok(if is_new { self.with_catalog(catalog) } else { self.clone() });
        }
        if !is_new {
            return Err(CatalogError::Exists { name: keyspace.name.to_string() });
        }
        let layout = self.check_replication(keyspace, requested)?;
        let (pool, layout) = self.with_new_pool(layout, keyspace, requested)?;
        let catalog = catalog.with_new_keyspace_in(keyspace.id, pool, layout.hash_space());
        Ok(self.with_catalog_and_layout(catalog, layout))
    }

    /// Starts to change the replicas of a keyspace.
    pub(crate) fn with_replicated(
        &self,
        keyspace: &Keyspace,
        requested: &OwnReplication,
        may_reject_writes: bool,
    ) -> Result<Self, CatalogError> {
        let Keyspace { id, name, .. } = keyspace;
        let conversion = self.catalog.conversion_of(*id);
        let pool = conversion.map_or(self.catalog.pool(*id), |running| running.pool);
        let owner = self.layout.as_ref().and_then(|layout| layout.pools().owner(pool));
        if owner.is_some_and(|owner| owner.replication == requested.factors) {
            return Ok(self.clone());
        }
        let layout = self.check_replication(keyspace, requested)?;
        let needs_copy = pool == PoolId::SHARED && self.catalog.ranges(*id).is_none();
        if needs_copy || conversion.is_some() {
            self.catalog.check_no_conversion(name)?;
        }
        if pool != PoolId::SHARED {
            let change = LayoutChange::ReplicatePool(pool, owner_of(keyspace, requested));
            let layout = layout.changed(&change, self.next_row_version());
            let layout = layout.map_err(|error| refusal(name, error.to_string()))?;
            return Ok(self.with_catalog_and_layout(self.catalog.with_pool_changed(*id), layout));
        }
        if needs_copy && !may_reject_writes {
            let why = "it shares the cluster's partitions, so it must be copied, and rejects \
                       writes meanwhile; allow that, as `kvctl keyspace alter` does after asking";
            return Err(refusal(name, why.to_owned()));
        }
        let (pool, layout) = self.with_new_pool(layout, keyspace, requested)?;
        let catalog = self.catalog.with_keyspace_leaving_for(*id, pool, layout.hash_space());
        let next = self.with_catalog_and_layout(catalog, layout);
        // A conversion fences the writes in flight with new replica set versions.
        Ok(if needs_copy { next.with_new_replica_set_versions() } else { next })
    }

    /// Frees the pools that a drop or the end of a conversion has left unused, within this version.
    pub(crate) fn with_unused_pools_freed(mut self) -> Self {
        let Some(before) = self.layout.clone() else { return self };
        let now = RowVersion(self.version.number);
        for pool in before.pools().in_use() {
            if pool != PoolId::SHARED
                && !self.catalog.uses_pool(pool)
                && let Some(layout) = &self.layout
            {
                let freed = layout.with_pool_owner(pool, None, now);
                let freed = freed.expect("the shared pool has replicas with the same factors");
                self.layout = Some(Arc::new(freed));
            }
        }
        self
    }

    fn with_catalog_and_layout(&self, catalog: Catalog, layout: Layout) -> Self {
        Self { layout: Some(Arc::new(layout)), ..self.clone() }.with_catalog(catalog)
    }

    fn next_row_version(&self) -> RowVersion {
        RowVersion(self.version.next().number)
    }

    fn with_new_pool(
        &self,
        layout: &Layout,
        keyspace: &Keyspace,
        requested: &OwnReplication,
    ) -> Result<(PoolId, Layout), CatalogError> {
        let Some(pool) = layout.vacant_pool() else {
            let why = format!(
                "a cluster with {} partitions can give at most {} keyspaces their own; drop one, \
                 or omit --replication",
                layout.hash_space().count(),
                max_pools(layout.hash_space())
            );
            return Err(refusal(&keyspace.name, why));
        };
        let owner = Some(owner_of(keyspace, requested));
        match layout.with_pool_owner(pool, owner, self.next_row_version()) {
            Ok(layout) => Ok((pool, layout)),
            Err(error) => Err(refusal(&keyspace.name, error.to_string())),
        }
    }

    /// Returns the layout, if it has the nodes for these replicas.
    fn check_replication(
        &self,
        keyspace: &Keyspace,
        requested: &OwnReplication,
    ) -> Result<&Layout, CatalogError> {
        let refuse = |why: String| Err(refusal(&keyspace.name, why));
        let Some(layout) = &self.layout else {
            return refuse("the cluster is still bootstrapping; try again".to_owned());
        };
        if self.protocol < SAFE_DEFAULTS_PROTOCOL {
            return refuse(format!(
                "older nodes know only the cluster's; finish the upgrade to peer protocol \
                 {SAFE_DEFAULTS_PROTOCOL} first"
            ));
        }
        let centres = layout.centres();
        if let Replication::Centres(factors) = &requested.factors
            && let Some(unknown) = factors.keys().find(|dc| !centres.contains(dc.as_str()))
        {
            return refuse(format!(
                "the cluster has no data centre `{}`; it has {}",
                unknown.escape_debug(),
                Vec::from_iter(centres).join(", ")
            ));
        }
        let mut replicas = 0;
        for dc in centres {
            let factor = usize::from(requested.factors.factor(dc));
            let nodes = layout.active_in(dc).count();
            if nodes < factor {
                let note = match requested.factors {
                    Replication::PerCentre(_) if layout.centres().len() > 1 => {
                        ". A bare number counts for each data centre; name them, as in \
                         `paris=3,rome=2`"
                    }
                    _ => "",
                };
                return refuse(format!(
                    "{factor} replicas need {factor} nodes in data centre {dc}, which has {nodes}; \
                     add nodes, or choose a lower factor{note}"
                ));
            }
            replicas += factor;
        }
        if !(1..=MAX_REPLICAS).contains(&replicas) {
            return refuse(format!("it may have 1 to {MAX_REPLICAS} replicas, not {replicas}"));
        }
        if keyspace.mode == Mode::Strong && replicas < MIN_STRONG_REPLICAS && !requested.is_forced {
            let risk = if replicas == 1 {
                "with one replica, a strong keyspace stops whenever that node restarts, and loses \
                 its data and fencing tokens with that disk"
            } else {
                "with two replicas, a strong keyspace needs both, and stops whenever either \
                 restarts"
            };
            return refuse(format!("{risk}; choose at least three, or pass --force"));
        }
        Ok(layout)
    }
}

/// Whether both have the same factor in each of the cluster's data centres.
fn is_equivalent(current: &Replication, requested: &Replication, centres: &BTreeSet<&str>) -> bool {
    if centres.is_empty() {
        return current == requested;
    }
    if let Replication::Centres(factors) = requested {
        // A bare factor applies to any name, so a misspelt one must not pass for it.
        if current != requested && factors.keys().any(|dc| !centres.contains(dc.as_str())) {
            return false;
        }
    }
    centres.iter().all(|dc| current.factor(dc) == requested.factor(dc))
}

fn owner_of(keyspace: &Keyspace, requested: &OwnReplication) -> PoolOwner {
    PoolOwner { keyspace: Arc::clone(&keyspace.name), replication: requested.factors.clone() }
}

fn refusal(name: &str, why: String) -> CatalogError {
    CatalogError::Replication { name: name.to_owned(), why }
}
