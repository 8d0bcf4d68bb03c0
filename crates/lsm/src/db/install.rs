//! Installs changes to the set of tables, always in this order: sync the new tables, sync the
//! directory, append the edit to the manifest, publish the version to readers, and only then delete
//! the replaced tables.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::engine::{Engine, lock};
use super::read::views::{Sealed, View};
use crate::error::{Error, Result};
use crate::names;
use crate::version::manifest::Manifest;
use crate::version::{Edit, File, FileMeta, Version};

impl Engine {
    /// Makes a change durable and then visible. `flushed` is the memtable that the change replaces
    /// with a table. A failure poisons the database.
    pub(crate) fn install(
        &self,
        change: impl FnOnce(&Version, &mut Edit),
        flushed: Option<&Sealed>,
    ) -> Result<()> {
        let mut manifest = self.lock_manifest();
        self.install_locked(&mut manifest, change, flushed).inspect_err(|error| self.poison(error))
    }

    fn install_locked(
        &self,
        manifest: &mut Manifest,
        change: impl FnOnce(&Version, &mut Edit),
        flushed: Option<&Sealed>,
    ) -> Result<()> {
        self.health.check()?;
        // The version only changes under the manifest lock, so this one stays current.
        let version = self.views.load().version.clone();
        let mut edit = version.edit(0);
        change(&version, &mut edit);
        let mut next = self.apply(&version, &edit);
        let in_use = next.dropped_in_use();
        if in_use.len() < next.dropped.len() {
            edit.dropped = Some(in_use);
            next = self.apply(&version, &edit);
        }
        let is_new =
            |meta: &FileMeta| edit.removed.iter().all(|(_, number)| *number != meta.number);
        if edit.added.iter().any(|(_, meta)| is_new(meta)) {
            self.disk.sync_dir(&self.dir).map_err(|error| Error::io("sync", &self.dir, error))?;
        }
        if manifest.is_large() {
            self.rewrite(manifest, &next)?;
        } else {
            edit.next_file = self.next_file.load(Ordering::Relaxed);
            manifest.append(&edit)?;
            self.advance_watermark(manifest)?;
        }
        self.counters.edits.add(1);
        next.all_files().for_each(|(_, file)| file.open_if_cached());
        let next = Arc::new(next);
        let kept = |sealed: &&Sealed| {
            flushed.is_none_or(|flushed| !Arc::ptr_eq(&flushed.memtable, &sealed.memtable))
        };
        self.publish(|view| View {
            memtable: view.memtable.clone(),
            sealed: view.sealed.iter().filter(kept).cloned().collect(),
            version: next.clone(),
        });
        for (_, number) in &edit.removed {
            // A moved table is still live in another level.
            if !edit.added.iter().any(|(_, meta)| meta.number == *number)
                && let Some((_, file)) =
                    version.all_files().find(|(_, file)| file.meta.number == *number)
            {
                file.remove();
                let mut policy = lock(&self.reclaimer.policy);
                policy.profiles.remove(number);
                policy.census.remove(*number);
            }
        }
        self.reclaimer.saved.mark_outdated();
        Ok(())
    }

    fn apply(&self, version: &Version, edit: &Edit) -> Version {
        let file = |meta: &FileMeta| {
            let moved = edit.removed.iter().any(|(_, number)| *number == meta.number);
            let same =
                version.all_files().find(|(_, file)| moved && file.meta.number == meta.number);
            same.map_or_else(|| File::new(meta.clone(), &self.env), |(_, file)| file.clone())
        };
        version.apply(edit, file).expect("an edit applies to the version it was built for")
    }

    /// Replaces the manifest, whose edits have the first and last keys of deleted tables. A failure
    /// poisons the database.
    pub(crate) fn renew_manifest(&self) -> Result<()> {
        let mut manifest = self.lock_manifest();
        self.check()?;
        let version = self.views.load().version.clone();
        self.rewrite(&mut manifest, &version).inspect_err(|error| self.poison(error))
    }

    /// Starts a new manifest with a full snapshot of `version`.
    fn rewrite(&self, manifest: &mut Manifest, version: &Version) -> Result<()> {
        let number = self.new_number();
        let whole = version.whole(self.next_file.load(Ordering::Relaxed));
        let next = Manifest::create(
            &*self.disk,
            &self.dir,
            number,
            &whole,
            Self::manifest_headroom(&self.options),
        )?;
        let old = std::mem::replace(manifest, next);
        // The watermark on disk was revoked with the old manifest.
        self.advance_watermark(manifest)?;
        self.watermark.sync()?;
        self.delete(&names::manifest(&self.dir, old.number()))
    }

    fn advance_watermark(&self, manifest: &Manifest) -> Result<()> {
        self.watermark.advance(|watermark| {
            watermark.manifest = manifest.number();
            watermark.last_edit = manifest.last_edit();
        })
    }

    /// Deletes an obsolete file. If a crash undoes the deletion, the next open repeats it.
    pub(crate) fn delete(&self, path: &std::path::Path) -> Result<()> {
        self.disk.remove(path).map_err(|error| Error::io("remove", path, error))
    }

    /// Deletes obsolete tables, and returns whether there were any.
    pub(crate) fn clean(&self) -> Result<bool> {
        let (garbage, bytes) = self.env.take_garbage();
        // Count this first. A report of the free space that follows the deletion includes it.
        lock(&self.reclaimer.space).deleted(bytes);
        for number in &garbage {
            self.delete(&names::table(&self.dir, *number))?;
        }
        Ok(!garbage.is_empty())
    }

    /// Retires the WAL segments numbered less than `below`: keeps one for recycling and deletes the
    /// rest. Unsynced segments are always deleted, which spares the OS from writing them back.
    pub(crate) fn retire_logs(&self, below: u64) -> Result<()> {
        let mut logs = lock(&self.logs);
        while logs.first().is_some_and(|number| *number < below) {
            let number = logs.remove(0);
            let path = names::log(&self.dir, number);
            let is_synced = !self.older.remove(number);
            let is_wanted = number >= self.reclaimer.recycle_from.load(Ordering::Relaxed);
            match &mut *lock(&self.spare) {
                spare @ None if is_synced && is_wanted => *spare = Some(path),
                _ => self.delete(&path)?,
            }
        }
        Ok(())
    }
}
