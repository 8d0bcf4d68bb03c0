//! Plans a restore: selects the keyspaces, counts their changes, and makes every check that can
//! refuse it. Nothing here changes the cluster.

use std::sync::Arc;

use kvorum_client::{Client, Keyspace, Outline};
use kvorum_ring::{Partitions, Placement};

use super::floor::Floor;
use super::guarantees::Guarantees;
use super::job::Job;
use super::listed::ListedKeys;
use super::replicas::OwnReplication;
use super::rights::Caller;
use super::select::select;
use super::settings::{Settings, at_least_quorum};
use super::survey::Survey;
use super::walk::{Pass, Walk};
use super::{
    KeyChange, KeyspaceAction, KeyspaceRestore, Restore, RestoreError, RestoreMode, RestoreOptions,
    Step, users,
};
use crate::retry::retrying;
use crate::{Backup, KeyspaceInfo, Progress, placement, unix_ms};

/// Further changes are only counted.
const MAX_LISTED_CHANGES: usize = 100_000;

impl Restore {
    /// Compares the backup with the cluster, and changes nothing. `progress` counts the backup's
    /// keys. For an empty target this reads only the backup's index and roots. For a target with
    /// keys and another placement, it sorts the backup in [`std::env::temp_dir`].
    ///
    /// # Errors
    /// If the restore is refused for any of its keyspaces, or the backup or the cluster cannot be
    /// read.
    pub async fn plan(
        backup: &Backup,
        client: &Client,
        options: &RestoreOptions,
        progress: impl FnMut(Progress),
    ) -> Result<Restore, RestoreError> {
        let sources = select(backup, options)?;
        backup.check_packs(|name| sources.iter().any(|source| source.name == name)).await?;
        let failed = |error| RestoreError::cluster("read the cluster's keyspaces", error);
        // Not repeated, so that a wrong endpoint is reported at once.
        let outline = client.outline().await.map_err(failed)?;
        let users = match options.users {
            true => Some(users::import(backup, client, options.mode, Pass::Plan).await?),
            false => None,
        };
        let mut planner = Planner {
            backup,
            client,
            options,
            caller: Caller::identify(client).await?,
            outline,
            existing: retrying(|| client.admin().keyspaces()).await.map_err(failed)?.keyspaces,
            total_keys: sources.iter().map(|source| source.keys).sum(),
            finished_keys: 0,
            seen: Progress::default(),
            progress,
            changes: Vec::new(),
            warnings: Vec::new(),
        };
        let (mut steps, mut keyspaces) = (Vec::new(), Vec::new());
        for source in sources {
            let (step, report) = planner.plan(source).await?;
            steps.push(step);
            keyspaces.push(report);
        }
        let floor = steps.iter().find_map(|step| step.floor);
        planner.warnings.extend(floor.and_then(|floor| floor.warning(unix_ms())));
        planner.warnings.extend(users.as_ref().and_then(users::missing_tls));
        if let Some(users) = users.as_ref().filter(|_| planner.is_source_cluster()) {
            planner.warnings.extend(users::revivals(users));
        }
        planner.changes.sort_unstable();
        Ok(Restore {
            backup: backup.clone(),
            client: client.clone(),
            options: options.clone(),
            steps,
            keyspaces,
            users,
            changes: planner.changes,
            warnings: planner.warnings,
        })
    }
}

struct Planner<'a, F> {
    backup: &'a Backup,
    client: &'a Client,
    options: &'a RestoreOptions,
    caller: Caller,
    outline: Outline,
    existing: Vec<Keyspace>,
    /// The keys in all selected keyspaces, and in those that are planned.
    total_keys: u64,
    finished_keys: u64,
    seen: Progress,
    progress: F,
    changes: Vec<KeyChange>,
    warnings: Vec<String>,
}

impl<F: FnMut(Progress)> Planner<'_, F> {
    async fn plan(
        &mut self,
        source: &KeyspaceInfo,
    ) -> Result<(Step, KeyspaceRestore), RestoreError> {
        let name = self.options.into.as_ref().unwrap_or(&source.name);
        self.caller.check_write(name)?;
        let replication = OwnReplication::of(source, self.options)?;
        let replicas = self.check_replicas(source, name, replication.as_ref())?;
        let existing = self.existing.iter().find(|it| it.name == *name);
        let current = existing.map(Settings::of_target);
        let mode = existing.map_or(&source.mode, |it| &it.mode).clone();
        let placement = existing.map_or(source.placement, |target| target.placement);
        let settings = current.clone().unwrap_or_default();
        let job = self.job(source, name, &mode, placement, &settings, &replicas)?;
        // The versions of the very keyspace that was backed up rise anyway.
        let is_source = self.is_source_cluster() && existing.is_some_and(|it| it.id == source.id);
        let floor = (job.is_strong() && !is_source).then(|| Floor::of(self.backup.info()));
        let is_empty = current.is_none() || job.is_target_empty().await?;
        let job = if is_empty { job } else { job.joinable().await? };
        let survey = self.survey(source, &job, is_empty).await?;
        if let Some(limit) = current.as_ref().and_then(|current| current.max_pair_bytes)
            && survey.pair_bytes > limit
        {
            let (keyspace, needed) = (name.clone(), survey.pair_bytes);
            return Err(RestoreError::PairTooLarge { keyspace, needed, limit });
        }
        let saved_guarantees = Guarantees { mode: &source.mode, placement: source.placement };
        if let Some(loss) = saved_guarantees.lost_in(Guarantees { mode: &mode, placement })
            && !self.options.accept_loss
        {
            return Err(RestoreError::WeakerGuarantees { keyspace: name.clone(), loss });
        }
        self.warn_of_losses(source, &job, &survey);

        let mut saved = Settings::of_backup(source);
        if let Some(current) = &current
            && job.is_strong()
        {
            saved = saved.for_existing_strong(current);
        }
        let wanted = saved.adapted(current.as_ref(), survey.pair_bytes, &replicas);
        let may_alter = job.prefix.is_empty()
            && job.listed.is_none()
            && match job.mode {
                RestoreMode::Empty => is_empty,
                RestoreMode::Missing => false,
                RestoreMode::Replace => true,
            };
        let (action, settings) = match current.clone() {
            None => (KeyspaceAction::Create, wanted.clone()),
            Some(current) if may_alter && current != wanted => {
                (KeyspaceAction::Alter, wanted.clone())
            }
            Some(current) => (KeyspaceAction::Keep, current),
        };
        match (action, floor) {
            (KeyspaceAction::Create, _) => self.caller.check_manage("create", name)?,
            (KeyspaceAction::Alter, _) => self.caller.check_manage("alter", name)?,
            (_, Some(_)) => self.caller.check_manage("raise the versions of", name)?,
            (KeyspaceAction::Keep, None) => {}
        }
        if settings == wanted {
            self.warnings.extend(wanted.adaptation_warnings(&saved, name, &replicas));
        }
        let report = KeyspaceRestore {
            source: source.name.clone(),
            target: name.clone(),
            settings: current.as_ref().map_or_default(|current| current.differences(&wanted)),
            mode,
            action,
            counts: survey.counts,
            skipped_keys: survey.skipped_keys,
        };
        let job = Arc::new(Job {
            read: at_least_quorum(settings.read, &replicas),
            write: at_least_quorum(settings.write, &replicas),
            ..Job::clone(&job)
        });
        let source = source.clone();
        Ok((Step { job, source, current, settings, replication, is_empty, floor }, report))
    }

    /// Checks where the target `name` stores its keys, and returns its replicas by data centre.
    fn check_replicas(
        &mut self,
        source: &KeyspaceInfo,
        name: &str,
        replication: Option<&OwnReplication>,
    ) -> Result<Vec<u32>, RestoreError> {
        let centres = &self.outline.centres;
        let Some(existing) = self.existing.iter().find(|keyspace| keyspace.name == name) else {
            return match replication {
                Some(own) => own.check_new(name, source.mode == "strong", centres),
                None => Ok(self.outline.replicas.clone()),
            };
        };
        if let Some(own) = replication {
            self.warnings.extend(own.check_existing(existing, centres)?);
        }
        Ok(self.outline.replicas_of(existing).to_vec())
    }

    fn is_source_cluster(&self) -> bool {
        self.outline.cluster == self.backup.info().cluster
    }

    fn job(
        &self,
        source: &KeyspaceInfo,
        target: &str,
        keyspace_mode: &str,
        target_placement: Placement,
        settings: &Settings,
        replicas: &[u32],
    ) -> Result<Arc<Job>, RestoreError> {
        let sources = placement::count(source.placement, self.backup.info().partitions);
        let targets = placement::count(target_placement, self.outline.partitions);
        let target_partitions = Partitions::new(targets).map_err(|_| RestoreError::NoLayout)?;
        let listed = self.options.keys.as_ref().map(|keys| {
            let keys = keys.iter().filter(|key| key.starts_with(&self.options.prefix)).cloned();
            Arc::new(ListedKeys::new(keys, target_placement, target_partitions))
        });
        Ok(Arc::new(Job {
            backup: self.backup.clone(),
            unsorted: self.backup.clone(),
            source: source.name.clone(),
            source_placement: source.placement,
            source_partitions: Partitions::new(sources)
                .expect("the partitions of a manifest are checked when it is read"),
            client: self.client.in_keyspace(target).bulk(),
            target_placement,
            target_partitions,
            keyspace_mode: keyspace_mode.to_owned(),
            prefix: self.options.prefix.clone(),
            listed,
            mode: self.options.mode,
            revive_expired: self.options.revive_expired,
            accept_loss: self.options.accept_loss,
            read: at_least_quorum(settings.read, replicas),
            write: at_least_quorum(settings.write, replicas),
        }))
    }

    async fn survey(
        &mut self,
        source: &KeyspaceInfo,
        job: &Arc<Job>,
        is_empty: bool,
    ) -> Result<Survey, RestoreError> {
        let slices = job.slices(!is_empty);
        let mut walk = Walk::start(job, slices, Pass::Plan);
        let mut survey = Survey::default();
        let keyspace: Arc<str> = job.target().into();
        let (mut entries, mut finished_slices) = (0, 0);
        while let Some(batch) = walk.next().await? {
            if let Some(key) = batch.conflict {
                return Err(RestoreError::NotEmpty { keyspace: job.target().to_owned(), key });
            }
            survey.counts += batch.counts;
            survey.trimmed_keys += batch.trimmed_keys;
            batch.name_skipped_keys(&mut survey.skipped_keys);
            for change in &batch.changes {
                survey.add(change);
                self.seen.bytes += change.size as u64;
                if self.options.lists_changes && self.changes.len() < MAX_LISTED_CHANGES {
                    let (keyspace, key) = (Arc::clone(&keyspace), change.key.clone());
                    self.changes.push(KeyChange { keyspace, key, action: change.action() });
                }
            }
            entries += batch.entries;
            finished_slices += u32::from(batch.is_end_of_slice);
            // Keys outside the prefix are covered by their slices.
            let share = f64::from(finished_slices) / f64::from(slices.count());
            let covered = (share * source.keys as f64).max(entries as f64);
            self.seen.keys += batch.entries;
            self.seen.done = (self.finished_keys as f64 + covered) / self.total_keys.max(1) as f64;
            (self.progress)(self.seen);
        }
        self.finished_keys += source.keys;
        if let Some(listed) = job.listed.as_ref().filter(|listed| listed.count() > entries) {
            self.warnings.push(format!(
                "the backup of keyspace `{}` has only {entries} of the {} listed keys",
                source.name,
                listed.count()
            ));
        }
        Ok(survey)
    }

    fn warn_of_losses(&mut self, source: &KeyspaceInfo, job: &Job, survey: &Survey) {
        let (name, mode) = (job.target(), &job.keyspace_mode);
        if *mode != source.mode {
            self.warnings.push(format!(
                "keyspace `{name}` keeps its mode {mode}; in the backup it is {}",
                source.mode
            ));
        }
        if job.target_placement.name() != source.placement.name() {
            self.warnings.push(format!(
                "keyspace `{name}` keeps its placement {}; in the backup it is {}",
                job.target_placement, source.placement
            ));
        }
        if survey.trimmed_keys > 0 {
            self.warnings.push(format!(
                "keyspace `{name}`: keys with more siblings than can be written lose the older \
                 ones (keys: {}); `kvctl backup export` shows all",
                survey.trimmed_keys
            ));
        }
    }
}
