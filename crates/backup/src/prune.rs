//! Removes old and abandoned backups, and the packs that no other backup needs, without locks.
//!
//! A prune first removes manifests and markers, and then looks at what remains. A backup first
//! records the packs of its base, and then checks that the base still exists. So either the backup
//! notices the removal, or the prune sees that the packs are in use.

mod retention;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::format::manifest::Checkpoint;
use crate::id::PackId;
use crate::repository::inventory::{Inventory, MAX_ATTEMPTS};
use crate::{BackupId, Error, Repository, Selector, unix_ms};
use retention::Candidate;

const CONCURRENT_DELETES: usize = 16;
/// A temporary file that is younger may belong to a write in progress.
const MIN_TEMPORARY_AGE: Duration = Duration::from_secs(60);

/// Options of [`Repository::prune`]. A backup stays if any rule keeps it. Without a rule, all stay.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PruneOptions {
    /// Keeps this many of the newest backups.
    pub keep_last: Option<usize>,
    /// Keeps the backups that ended less than this long ago.
    pub keep_within: Option<Duration>,
    /// Keeps the newest backup of each of this many days (UTC) that have one.
    pub keep_daily: Option<usize>,
    /// Backups to remove regardless of the rules: complete, corrupt or unfinished ones.
    pub remove: Vec<BackupId>,
    /// Removes unfinished backups that have recorded no progress for this long; a day by default. A
    /// running backup records it every minute, and fails if it is removed.
    pub abandon_after: Duration,
    /// Only reports what would be removed.
    pub dry_run: bool,
}

/// The result of [`Repository::prune`]. Each list is oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pruned {
    /// The complete backups that were removed.
    pub removed: Vec<BackupId>,
    /// The unfinished backups that were removed.
    pub abandoned: Vec<BackupId>,
    /// The complete backups that remain.
    pub kept: Vec<BackupId>,
    /// Those of them that need a pack which is missing, or known to be corrupt. They do not count
    /// towards the rules.
    pub damaged: Vec<BackupId>,
    /// The unfinished backups that remain, because they may still be running.
    pub unfinished: Vec<BackupId>,
    /// The remaining backups whose manifest or checkpoint is corrupt, or is listed but missing.
    /// While there is one, only the backups in [`PruneOptions::remove`] are removed, and no pack
    /// is, because a repaired copy may need it.
    pub unreadable: Vec<BackupId>,
    /// The number of packs that were removed.
    pub packs: u64,
    /// Their size.
    pub bytes: u64,
}

/// What a prune has decided to remove.
struct Selection {
    pruned: Pruned,
    /// The backups whose marker and checkpoint go.
    stale: Vec<BackupId>,
    newest_intact: Option<BackupId>,
}

/// What the remaining backups need.
#[derive(Debug, Default)]
struct InUse {
    packs: BTreeSet<PackId>,
    /// The backups that may still be writing packs.
    running: BTreeSet<BackupId>,
    unreadable: BTreeSet<BackupId>,
}

impl Default for PruneOptions {
    fn default() -> Self {
        PruneOptions {
            keep_last: None,
            keep_within: None,
            keep_daily: None,
            remove: Vec::new(),
            abandon_after: Duration::from_secs(24 * 3600),
            dry_run: false,
        }
    }
}

impl Repository {
    /// Removes backups, but never the newest intact one, and frees their space. Needs no cluster.
    /// It is safe to interrupt, and to run beside backups and other prunes.
    ///
    /// # Errors
    /// Before anything is removed: [`Error::Newest`], [`Error::NoBackup`] for an unknown id,
    /// [`Error::OnlyPacks`], and those of [`Repository::list`]. Later, if the storage fails.
    pub async fn prune(&self, options: &PruneOptions) -> Result<Pruned, Error> {
        // Listed first, so that the backup which wrote one of them is in every later inventory.
        let packs = self.packs_in("packs").await?;
        let notes = self.packs_in("damaged").await?;
        let inventory = self.stable_inventory().await?;
        // A folder that is not mounted, or not copied yet, looks empty. Every pack would then seem
        // to be unused.
        if inventory.is_empty() && !packs.is_empty() {
            return Err(Error::OnlyPacks { location: self.storage().to_string() });
        }
        let selection = self.select(&inventory, options).await?;
        if !options.dry_run {
            self.delete(selection.stale.iter().map(|id| id.marker())).await?;
            self.delete(selection.stale.iter().map(|id| id.progress())).await?;
            self.delete(selection.pruned.removed.iter().map(|id| id.manifest())).await?;
        }
        let mut in_use = self.in_use(&selection, options).await?;
        let mut pruned = selection.pruned;
        in_use.unreadable.extend(&pruned.unreadable);
        pruned.unreadable = in_use.unreadable.iter().copied().collect();
        if !pruned.unreadable.is_empty() {
            return Ok(pruned);
        }
        let is_unused =
            |pack: &PackId| !in_use.packs.contains(pack) && !in_use.running.contains(&pack.backup);
        let unused: Vec<_> = packs.into_iter().filter(|(pack, _)| is_unused(pack)).collect();
        pruned.packs = unused.len() as u64;
        pruned.bytes = unused.iter().map(|(_, size)| size).sum();
        if !options.dry_run {
            self.delete(unused.iter().map(|(pack, _)| pack.object())).await?;
            self.delete(notes.into_keys().filter(is_unused).map(PackId::damage_note)).await?;
            self.storage().clear_temporary(options.abandon_after.max(MIN_TEMPORARY_AGE)).await?;
        }
        Ok(pruned)
    }

    /// Reads all backups, and decides which to remove.
    async fn select(
        &self,
        inventory: &Inventory,
        options: &PruneOptions,
    ) -> Result<Selection, Error> {
        let is_named = |id: &BackupId| options.remove.contains(id);
        let is_known =
            |id| inventory.manifests.contains(id) || inventory.last_active_ms.contains_key(id);
        if let Some(&id) = options.remove.iter().find(|id| !is_known(id)) {
            return Err(self.no_backup(&Selector::Id(id)));
        }
        let now_ms = unix_ms();
        let is_stale = |id: &BackupId, last_active_ms: u64| {
            is_named(id)
                || u128::from(now_ms.saturating_sub(last_active_ms))
                    >= options.abandon_after.as_millis()
        };
        let active = inventory.last_active_ms.iter();
        let mut stale: Vec<_> =
            active.filter(|(id, ms)| is_stale(id, **ms)).map(|it| *it.0).collect();
        let mut unreadable = self.unreadable_checkpoints(inventory, &stale).await?;
        let mut candidates = self.candidates(inventory, &mut unreadable).await?;
        unreadable.retain(|id| !is_named(id));
        let newest_intact =
            candidates.iter().rfind(|backup| backup.is_intact).map(|backup| backup.id);
        let committing = inventory.manifests.last().filter(|id| inventory.markers.contains(id));
        let newest = newest_intact.or(candidates.last().map(|backup| backup.id));
        if let Some(&id) = newest.iter().chain(committing).find(|id| is_named(id)) {
            return Err(Error::Newest(id));
        }
        candidates.retain(|it| !is_named(&it.id));
        let mut expired = retention::expired(&candidates, options, now_ms);
        // The rules apply only to a complete view. Named backups still go, because that is how an
        // unreadable one is removed.
        if !unreadable.is_empty() {
            expired.clear();
            stale.retain(is_named);
        }
        let damaged = candidates.iter().filter(|it| !it.is_intact).map(|it| it.id);
        let damaged = damaged.filter(|id| !expired.contains(id)).collect();
        let complete = inventory.manifests.iter();
        let (removed, kept) = complete.partition(|id| is_named(id) || expired.contains(id));
        let unfinished = inventory.unfinished().into_iter().map(|it| it.id);
        let (abandoned, unfinished) = unfinished.partition(|id| stale.contains(id));
        let unreadable = unreadable.into_iter().collect();
        let pruned = Pruned {
            removed,
            abandoned,
            kept,
            damaged,
            unfinished,
            unreadable,
            packs: 0,
            bytes: 0,
        };
        Ok(Selection { pruned, stale, newest_intact })
    }

    /// The complete backups that retention applies to. One that still has its marker is left out:
    /// it withdraws its manifest if it finds that a prune has cancelled it.
    async fn candidates(
        &self,
        inventory: &Inventory,
        unreadable: &mut BTreeSet<BackupId>,
    ) -> Result<Vec<Candidate>, Error> {
        let sizes = self.usable_packs().await?;
        let is_usable = |(pack, size)| sizes.get(&pack).is_some_and(|stored| *stored >= size);
        let mut candidates = Vec::new();
        for &id in &inventory.manifests {
            match self.manifest(id).await {
                Ok(_) if inventory.markers.contains(&id) => {}
                Ok(manifest) => {
                    let is_intact = manifest.packs().into_iter().all(is_usable);
                    candidates.push(Candidate { id, ended_ms: manifest.ended_ms, is_intact });
                }
                Err(Error::Corrupt { .. }) => drop(unreadable.insert(id)),
                // Another prune has removed it.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(candidates)
    }

    /// The backups that may still be running, and whose checkpoint cannot be read.
    async fn unreadable_checkpoints(
        &self,
        inventory: &Inventory,
        stale: &[BackupId],
    ) -> Result<BTreeSet<BackupId>, Error> {
        let mut unreadable = BTreeSet::new();
        let unfinished = inventory.checkpoints.intersection(&inventory.markers);
        for &id in unfinished.filter(|id| !stale.contains(id)) {
            match self.read_document::<Checkpoint>(&id.progress()).await {
                Ok(_) => {}
                Err(Error::Corrupt { .. }) => drop(unreadable.insert(id)),
                // The backup has ended.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(unreadable)
    }

    /// Lists the backups that remain, or would remain, after the selected ones are removed.
    async fn remaining(
        &self,
        selection: &Selection,
        options: &PruneOptions,
    ) -> Result<Inventory, Error> {
        let mut inventory = self.stable_inventory().await?;
        // No prune removes the newest intact backup until there is a newer one. If neither is
        // listed, the listing is incomplete, and their packs would seem to be unused.
        if let Some(newest) = selection.newest_intact
            && inventory.manifests.last() < Some(&newest)
        {
            return Err(self.missing(&newest.manifest()));
        }
        // A backup that has survived its removal must not lose its packs.
        for id in &selection.pruned.removed {
            if inventory.manifests.remove(id) && !options.dry_run {
                return Err(Error::NotDeleted { object: self.path(&id.manifest()) });
            }
        }
        for id in &selection.stale {
            if inventory.markers.remove(id) && !options.dry_run {
                return Err(Error::NotDeleted { object: self.path(&id.marker()) });
            }
        }
        Ok(inventory)
    }

    /// Finds what the remaining backups need.
    async fn in_use(&self, selection: &Selection, options: &PruneOptions) -> Result<InUse, Error> {
        'attempts: for _ in 0..MAX_ATTEMPTS {
            let inventory = self.remaining(selection, options).await?;
            let mut in_use = InUse::default();
            let complete = inventory.manifests.iter().map(|id| (*id, true));
            let running = inventory.checkpoints.intersection(&inventory.markers);
            let backups: Vec<_> = complete.chain(running.map(|id| (*id, false))).collect();
            for (id, is_complete) in backups {
                let packs = if is_complete {
                    self.manifest(id).await.map(|it| it.packs().into_keys().collect())
                } else {
                    self.read_document(&id.progress()).await.map(|it: Checkpoint| it.base_packs)
                };
                match packs {
                    Ok(packs) => in_use.packs.extend(packs),
                    Err(Error::Corrupt { .. }) => drop(in_use.unreadable.insert(id)),
                    Err(error) if error.is_not_found() => continue 'attempts,
                    Err(error) => return Err(error),
                }
            }
            return Ok(InUse { running: inventory.markers, ..in_use });
        }
        Err(self.busy())
    }

    async fn delete(&self, names: impl Iterator<Item = String>) -> Result<(), Error> {
        let delete = |name: String| async move { self.storage().delete(&name).await };
        let deletes = stream::iter(names).map(delete).buffer_unordered(CONCURRENT_DELETES);
        Ok(deletes.try_collect().await?)
    }
}
