//! Which backups exist, according to the names in the folder `backups`. Other names are ignored.

use std::collections::{BTreeMap, BTreeSet};

use crate::{BackupId, Error, Repository, Unfinished};

/// Attempts to get a view of the backups that does not change meanwhile.
pub(crate) const MAX_ATTEMPTS: usize = 10;

#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) manifests: BTreeSet<BackupId>,
    pub(crate) markers: BTreeSet<BackupId>,
    pub(crate) checkpoints: BTreeSet<BackupId>,
    /// When the marker or the checkpoint of a backup was last written.
    pub(crate) last_active_ms: BTreeMap<BackupId, u64>,
}

impl Inventory {
    pub(crate) fn unfinished(&self) -> Vec<Unfinished> {
        let all = self.last_active_ms.iter().filter(|(id, _)| !self.manifests.contains(id));
        all.map(|(&id, &last_active_ms)| Unfinished { id, last_active_ms }).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names().iter().all(|ids| ids.is_empty())
    }

    fn names(&self) -> [&BTreeSet<BackupId>; 3] {
        [&self.manifests, &self.markers, &self.checkpoints]
    }
}

impl Repository {
    pub(crate) async fn inventory(&self) -> Result<Inventory, Error> {
        let mut inventory = Inventory::default();
        for object in self.storage.list("backups").await? {
            let Some((id, kind)) = object.name.split_once('.') else { continue };
            let Ok(id) = id.parse() else { continue };
            match kind {
                "manifest" => inventory.manifests.insert(id),
                "started" => inventory.markers.insert(id),
                "progress" => inventory.checkpoints.insert(id),
                _ => continue,
            };
            if kind != "manifest" {
                let last = inventory.last_active_ms.entry(id).or_default();
                *last = object.modified_ms.max(*last);
            }
        }
        Ok(inventory)
    }

    /// The backups as they were at one moment. A single listing is not atomic: it can miss both the
    /// marker and the manifest of a backup that completes meanwhile.
    pub(crate) async fn stable_inventory(&self) -> Result<Inventory, Error> {
        let mut previous = self.inventory().await?;
        for _ in 0..MAX_ATTEMPTS {
            let next = self.inventory().await?;
            if next.names() == previous.names() {
                return Ok(next);
            }
            previous = next;
        }
        Err(self.busy())
    }

    pub(crate) fn busy(&self) -> Error {
        Error::Busy { location: self.storage.to_string() }
    }
}
