//! Checks that backups can be read: every pack that they need is downloaded once, and checked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use crate::format::manifest::Manifest;
use crate::id::PackId;
use crate::{BackupId, Error, Progress, Repository, Selector};

const CONCURRENT_DOWNLOADS: usize = 3;

/// Options of [`Repository::verify`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct VerifyOptions {
    /// The backup to check; all complete ones by default.
    pub only: Option<Selector>,
}

/// The result of [`Repository::verify`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The backups that were checked, oldest first.
    pub backups: Vec<BackupId>,
    /// The number of packs that they need.
    pub packs: u64,
    /// The size of the intact ones.
    pub bytes: u64,
    /// Empty if all backups are intact.
    pub problems: Vec<Problem>,
}

/// An object that is missing or corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The object's name within the location.
    pub object: String,
    /// Whether it does not exist.
    pub is_missing: bool,
    /// The backups that need it.
    pub backups: Vec<BackupId>,
    /// Whether the next backup will do without it. That is not so for a corrupt pack in a location
    /// where the finding could not be recorded; make a full backup then.
    pub will_be_redone: bool,
}

/// The backups that need a pack, and its minimum size.
#[derive(Debug, Default)]
struct Use {
    backups: Vec<BackupId>,
    size: u64,
}

impl Repository {
    /// Reads and checks all packs of the backups. Records corrupt packs in the location, so that
    /// the next backup reads their keys from the cluster again. Needs no cluster.
    ///
    /// # Errors
    /// As [`Repository::open`]. Corruption is not an error, but one of [`Verified::problems`].
    pub async fn verify(
        &self,
        options: &VerifyOptions,
        mut progress: impl FnMut(Progress),
    ) -> Result<Verified, Error> {
        let mut verified = Verified::default();
        let uses = self.uses(options, &mut verified).await?;
        verified.packs = uses.len() as u64;
        let total = uses.values().map(|it| it.size).sum();
        let mut done = 0;
        let noted = self.packs_in("damaged").await?;
        let check = |(id, used): (PackId, Use)| async move {
            let checked = self.check_pack(id, used.size).await;
            (id, used, checked)
        };
        let mut checks = stream::iter(uses).map(check).buffered(CONCURRENT_DOWNLOADS);
        while let Some((id, Use { backups, size }, checked)) = checks.next().await {
            match checked {
                Ok(bytes) => verified.bytes += bytes,
                Err(Error::Corrupt { is_missing, .. }) => {
                    let will_be_redone = is_missing
                        || noted.contains_key(&id)
                        || self.storage().put(&id.damage_note(), Bytes::new()).await.is_ok();
                    let object = id.object();
                    verified.problems.push(Problem { object, is_missing, backups, will_be_redone });
                }
                Err(error) => return Err(error),
            }
            done += size;
            progress(Progress::new(done, total, 0, verified.bytes));
        }
        if !verified.problems.is_empty()
            && let Some(&newest) = verified.backups.last()
        {
            verified.forget_pruned(&self.inventory().await?.manifests);
            // A result without backups has no problems either, and must not pass for a success.
            if verified.backups.is_empty() {
                return Err(self.no_backup(&Selector::Id(newest)));
            }
        }
        Ok(verified)
    }

    async fn uses(
        &self,
        options: &VerifyOptions,
        verified: &mut Verified,
    ) -> Result<BTreeMap<PackId, Use>, Error> {
        let mut uses: BTreeMap<PackId, Use> = BTreeMap::new();
        let mut add = |manifest: &Manifest| {
            for (pack, size) in manifest.packs() {
                let used = uses.entry(pack).or_default();
                used.backups.push(manifest.id);
                used.size = used.size.max(size);
            }
        };
        if let Some(selector) = &options.only {
            let backup = self.open(selector).await?;
            verified.backups.push(backup.info().id);
            add(backup.manifest());
            return Ok(uses);
        }
        for id in self.inventory().await?.manifests {
            match self.manifest(id).await {
                Ok(manifest) => add(&manifest),
                Err(Error::Corrupt { is_missing, .. }) => verified.problems.push(Problem {
                    object: id.manifest(),
                    is_missing,
                    backups: vec![id],
                    will_be_redone: true,
                }),
                Err(error) if error.is_not_found() => continue,
                Err(error) => return Err(error),
            }
            verified.backups.push(id);
        }
        if verified.backups.is_empty() {
            return Err(self.no_backup(&Selector::Latest));
        }
        Ok(uses)
    }
}

impl Verified {
    /// The backups that have no problem, oldest first.
    pub fn intact(&self) -> impl Iterator<Item = BackupId> {
        let has_problem = |id: &BackupId| self.problems.iter().any(|it| it.backups.contains(id));
        self.backups.iter().copied().filter(move |id| !has_problem(id))
    }

    /// Drops the backups that a prune has removed meanwhile, together with their packs.
    fn forget_pruned(&mut self, remaining: &BTreeSet<BackupId>) {
        self.backups.retain(|id| remaining.contains(id));
        self.problems.retain_mut(|problem| {
            problem.backups.retain(|id| remaining.contains(id));
            !problem.backups.is_empty()
        });
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {}", self.object, if self.is_missing { "missing" } else { "corrupt" })?;
        match &self.backups[..] {
            [] => Ok(()),
            [id] => write!(f, "; backup {id} needs it"),
            all @ [first, .., last] => {
                write!(f, "; {} backups need it, from {first} to {last}", all.len())
            }
        }
    }
}
