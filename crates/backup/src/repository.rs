//! The backups in one location: reading and writing their objects, listing them, and selecting one.

pub(crate) mod inventory;

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::inventory::MAX_ATTEMPTS;
use crate::format::document::{self, Unreadable};
use crate::format::manifest::Manifest;
use crate::format::pack::{self, Block};
use crate::format::seal::Seal;
use crate::id::{PackId, utc};
use crate::{Backup, BackupId, BackupInfo, Error, Key, Storage};

/// The backups of one cluster in one location. Any number of processes may use them at once.
#[derive(Debug, Clone)]
pub struct Repository {
    storage: Storage,
    seal: Seal,
}

/// Selects a complete backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Selector {
    /// The one that started last.
    #[default]
    Latest,
    /// The newest that had ended by this time, in milliseconds since the Unix epoch.
    At(u64),
    /// The one with this id.
    Id(BackupId),
}

/// The result of [`Repository::list`]. Each list is oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The complete backups.
    pub backups: Vec<BackupInfo>,
    /// The backups that are running, or that failed.
    pub unfinished: Vec<Unfinished>,
    /// The backups whose manifest is corrupt, or is listed but missing.
    pub unreadable: Vec<BackupId>,
}

/// A backup that is running, or that failed. It cannot be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished {
    /// Its id.
    pub id: BackupId,
    /// When it last recorded its progress, in milliseconds since the Unix epoch.
    pub last_active_ms: u64,
}

impl Repository {
    /// The backups in `storage`, which are encrypted if there is a `key`. Reads nothing yet.
    #[must_use]
    pub fn new(storage: Storage, key: Option<Key>) -> Repository {
        Repository { storage, seal: Seal::new(key) }
    }

    /// Where the backups are.
    #[must_use]
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// Lists the backups. Reads their manifests, but no packs.
    ///
    /// # Errors
    /// If the storage fails, the key is wrong, or a backup has a newer format.
    pub async fn list(&self) -> Result<Listing, Error> {
        let inventory = self.inventory().await?;
        let mut listing = Listing { unfinished: inventory.unfinished(), ..Listing::default() };
        for &id in &inventory.manifests {
            match self.manifest(id).await {
                Ok(manifest) => listing.backups.push(BackupInfo::of(&manifest)),
                Err(Error::Corrupt { .. }) => listing.unreadable.push(id),
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listing)
    }

    /// Opens a complete backup for reading. It never falls back to an older backup from one that is
    /// listed but cannot be read.
    ///
    /// # Errors
    /// [`Error::NoBackup`] if none matches, [`Error::Corrupt`], and those of [`Self::list`].
    pub async fn open(&self, selector: &Selector) -> Result<Backup, Error> {
        for _ in 0..MAX_ATTEMPTS {
            match self.select_manifest(selector).await {
                // A prune has removed the backup, so the listing is stale: it may lack a newer one.
                Err(error) if error.is_not_found() => {}
                manifest => return Backup::new(self, manifest?),
            }
        }
        Err(self.busy())
    }

    async fn select_manifest(&self, selector: &Selector) -> Result<Manifest, Error> {
        for &id in self.inventory().await?.manifests.iter().rev() {
            if matches!(selector, Selector::Id(wanted) if *wanted != id) {
                continue;
            }
            match (self.manifest(id).await, *selector) {
                (Ok(manifest), Selector::At(ms)) if manifest.ended_ms > ms => {}
                (Err(Error::Corrupt { .. }), Selector::At(ms)) if id.unix_ms() > ms => {}
                (manifest, _) => return manifest,
            }
        }
        Err(self.no_backup(selector))
    }

    /// A repository in `storage` that is sealed like this one.
    pub(crate) fn with_storage(&self, storage: Storage) -> Repository {
        Repository { storage, seal: self.seal.clone() }
    }

    pub(crate) fn seal(&self) -> &Seal {
        &self.seal
    }

    pub(crate) async fn manifest(&self, id: BackupId) -> Result<Manifest, Error> {
        self.read_document(&id.manifest()).await
    }

    /// Reads a manifest or a checkpoint. The error [is "not found"](Error::is_not_found) only if
    /// the document has really been removed, so callers may go on without it.
    pub(crate) async fn read_document<T: DeserializeOwned>(&self, name: &str) -> Result<T, Error> {
        let error = match confirming_damage(|| self.decode_document(name)).await {
            Err(error) if error.is_not_found() => error,
            document => return document,
        };
        // A prune also removes the name. If that is still listed, the backup exists, and the
        // storage fails to deliver it.
        let listed = self.storage.list("backups").await?;
        if listed.iter().any(|object| name.strip_prefix("backups/") == Some(&object.name)) {
            return Err(self.missing(name));
        }
        Err(error)
    }

    async fn decode_document<T: DeserializeOwned>(&self, name: &str) -> Result<T, Error> {
        let stored = self.read(name).await?;
        let location = self.storage.to_string();
        document::decode(&self.seal, name, &stored).map_err(|why| match why {
            Unreadable::Corrupt => self.corrupt(name),
            Unreadable::NewerFormat(format) => {
                Error::NewerFormat { object: self.path(name), format }
            }
            Unreadable::KeyNeeded => Error::KeyNeeded { location },
            Unreadable::WrongKey => Error::WrongKey { location },
            Unreadable::NotEncrypted => Error::NotEncrypted { location },
        })
    }

    pub(crate) fn encode(
        &self,
        name: &str,
        format: u16,
        content: &impl Serialize,
    ) -> Result<Bytes, Error> {
        Ok(document::encode(&self.seal, name, format, content).map_err(Error::Encoding)?.into())
    }

    pub(crate) async fn read_block(&self, block: Block) -> Result<Bytes, Error> {
        let name = block.pack.object();
        let read = || async {
            match self.storage.get_range(&name, block.range()).await {
                Ok(stored) => block.decode(&self.seal, &stored).ok_or_else(|| self.corrupt(&name)),
                Err(error) if error.is_not_found() => Err(self.missing(&name)),
                Err(error) if error.is_too_large() => Err(self.corrupt(&name)),
                Err(error) => Err(error.into()),
            }
        };
        confirming_damage(read).await
    }

    /// Downloads a pack, and checks its blocks and that it has at least `needed_size` bytes.
    /// Returns its size, or [`Error::Corrupt`].
    pub(crate) async fn check_pack(&self, id: PackId, needed_size: u64) -> Result<u64, Error> {
        let name = id.object();
        let check = || async {
            let stored = match self.read(&name).await {
                Err(error) if error.is_not_found() => return Err(self.missing(&name)),
                stored => stored?,
            };
            let size = stored.len() as u64;
            if size < needed_size || !pack::is_intact(&self.seal, id, &stored) {
                return Err(self.corrupt(&name));
            }
            Ok(size)
        };
        confirming_damage(check).await
    }

    /// The packs that the objects of a folder are named after, with the sizes of those objects.
    pub(crate) async fn packs_in(&self, folder: &str) -> Result<BTreeMap<PackId, u64>, Error> {
        let objects = self.storage.list(folder).await?;
        Ok(objects.iter().filter_map(|it| Some((it.name.parse().ok()?, it.size))).collect())
    }

    /// The sizes of the packs that `verify` has not found corrupt.
    pub(crate) async fn usable_packs(&self) -> Result<BTreeMap<PackId, u64>, Error> {
        let mut sizes = self.packs_in("packs").await?;
        for pack in self.packs_in("damaged").await?.keys() {
            sizes.remove(pack);
        }
        Ok(sizes)
    }

    /// Checks that all packs of a backup exist, and are long enough.
    pub(crate) async fn check_packs(&self, needed: &BTreeMap<PackId, u64>) -> Result<(), Error> {
        let stored = self.packs_in("packs").await?;
        needed.iter().try_for_each(|(pack, needed_size)| match stored.get(pack) {
            None => Err(self.missing(&pack.object())),
            Some(size) if size < needed_size => Err(self.corrupt(&pack.object())),
            Some(_) => Ok(()),
        })
    }

    /// Downloads and checks those of the packs that `verify` has noted as corrupt.
    pub(crate) async fn check_noted_packs(
        &self,
        needed: &BTreeMap<PackId, u64>,
    ) -> Result<(), Error> {
        for id in self.packs_in("damaged").await?.into_keys() {
            if let Some(&size) = needed.get(&id) {
                self.check_pack(id, size).await?;
            }
        }
        Ok(())
    }

    pub(crate) fn corrupt(&self, name: &str) -> Error {
        Error::Corrupt { object: self.path(name), is_missing: false }
    }

    pub(crate) fn no_backup(&self, selector: &Selector) -> Error {
        let wanted = match *selector {
            Selector::Latest => String::new(),
            Selector::At(ms) => format!(" that had ended by {}", utc(ms).format("%FT%TZ")),
            Selector::Id(id) => format!(" {id}"),
        };
        Error::NoBackup { location: self.storage.to_string(), wanted }
    }

    async fn read(&self, name: &str) -> Result<Bytes, Error> {
        match self.storage.get(name).await {
            Err(error) if error.is_too_large() => Err(self.corrupt(name)),
            stored => Ok(stored?),
        }
    }

    pub(crate) fn missing(&self, name: &str) -> Error {
        Error::Corrupt { object: self.path(name), is_missing: true }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.storage.to_string().trim_end_matches('/'))
    }
}

/// Repeats a read that finds its object corrupt or missing, because the fault may be in the
/// response. Callers act on damage: they record it, or go on without the object.
async fn confirming_damage<T, F>(read: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let first = read().await;
    let Some(damage) = damage_in(&first) else { return first };
    let second = read().await;
    if damage_in(&second).is_none_or(|again| again == damage) {
        return second;
    }
    // One of the two responses was wrong.
    read().await
}

#[derive(PartialEq)]
enum Damage {
    Missing,
    Corrupt,
}

fn damage_in<T>(result: &Result<T, Error>) -> Option<Damage> {
    match result {
        Err(Error::Corrupt { is_missing: false, .. }) => Some(Damage::Corrupt),
        Err(Error::Corrupt { is_missing: true, .. }) => Some(Damage::Missing),
        Err(error) if error.is_not_found() => Some(Damage::Missing),
        _ => None,
    }
}
