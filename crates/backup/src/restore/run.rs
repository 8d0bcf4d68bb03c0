//! Runs a planned restore: first the keyspaces and their settings, then the keys, then the users.

use std::sync::Arc;

use futures_util::FutureExt;
use kvorum_bulk::{InFlight, StopSignal, WriteWindow};
use kvorum_client::Bytes;
use kvorum_ring::Placement;

use super::job::Job;
use super::walk::{Pass, Walk};
use super::write::Writer;
use super::{Restore, RestoreCounts, RestoreError, RestoreMode, Restored, Step, users};
use crate::pace::Pacer;
use crate::retry::retrying;
use crate::{Progress, unix_ms};

/// For the progress, a write costs as much as this many comparisons.
const WRITE_COST: u64 = 10;

impl Restore {
    /// Changes the cluster. Keys are compared again just before they are written, so the counts
    /// differ from the plan's if the target has changed. `progress` counts the keys that are done,
    /// and the bytes written.
    ///
    /// After a request to stop, this waits for the writes in flight, until a second request.
    ///
    /// # Errors
    /// If the backup cannot be read, a request fails despite retries, or a stop is requested.
    /// Planning and running a restore of the same backup continues it. Select that by its id,
    /// because a later one may be a backup of the half-restored keyspace.
    pub async fn run(
        self,
        mut stop: StopSignal,
        progress: impl FnMut(Progress),
    ) -> Result<Restored, RestoreError> {
        let mut runner = Runner {
            restore: &self,
            in_flight: InFlight::default(),
            planned: work(&self.counts()),
            total: RestoreCounts::default(),
            keyspace: RestoreCounts::default(),
            skipped_keys: Vec::new(),
            progress,
        };
        let result = tokio::select! {
            result = runner.run() => result,
            () = stop.requested() => Err(RestoreError::Stopped),
        };
        if matches!(result, Err(RestoreError::Stopped | RestoreError::Backup(_))) {
            // This leaves no key with only some of its siblings.
            tokio::select! {
                _ = runner.finish_writes() => {}
                () = stop.requested() => {}
            }
        }
        result
    }
}

struct Runner<'a, F> {
    restore: &'a Restore,
    in_flight: InFlight<Result<RestoreCounts, RestoreError>>,
    /// The work of the whole restore.
    planned: u64,
    total: RestoreCounts,
    /// The counts of the current keyspace.
    keyspace: RestoreCounts,
    /// The first keys of the current keyspace that were skipped.
    skipped_keys: Vec<Bytes>,
    progress: F,
}

impl<F: FnMut(Progress)> Runner<'_, F> {
    async fn run(&mut self) -> Result<Restored, RestoreError> {
        let Restore { backup, client, options, steps, .. } = self.restore;
        let mut warnings = Vec::new();
        let mut jobs = Vec::new();
        for step in steps {
            let target_placement = step.define_keyspace(&mut warnings).await?;
            jobs.push(Arc::new(Job { target_placement, ..Job::clone(&step.job) }));
            step.raise_version_floor().await?;
        }
        let pacer = Arc::new(Pacer::new(options.rate));
        let window = Arc::default();
        let mut keyspaces = self.restore.keyspaces.clone();
        for ((step, job), report) in steps.iter().zip(jobs).zip(&mut keyspaces) {
            report.counts = self.restore_keys(step, job, &window, &pacer).await?;
            report.skipped_keys = std::mem::take(&mut self.skipped_keys);
            warnings.extend(step.unpin_boundaries().await);
            if options.mode != RestoreMode::Missing && report.counts.kept > 0 {
                warnings.push(format!(
                    "keyspace `{}` differs from the backup, because other clients wrote to it \
                     during the restore (keys left as they were: {})",
                    report.target, report.counts.kept
                ));
            }
        }
        let users = match options.users {
            true => Some(users::import(backup, client, options.mode, Pass::Run).await?),
            false => None,
        };
        self.planned = 0;
        self.count(RestoreCounts::default());
        Ok(Restored { keyspaces, users, warnings })
    }

    async fn restore_keys(
        &mut self,
        step: &Step,
        job: Arc<Job>,
        window: &Arc<WriteWindow>,
        pacer: &Arc<Pacer>,
    ) -> Result<RestoreCounts, RestoreError> {
        let is_new = step.current.is_none();
        let writer = Arc::new(Writer::new(
            Arc::clone(&step.job),
            Arc::clone(window),
            Arc::clone(pacer),
            is_new,
        ));
        let mut walk = step.walk(job).await?;
        while let Some(batch) = walk.next().await? {
            self.count(batch.counts);
            batch.name_skipped_keys(&mut self.skipped_keys);
            for change in batch.changes {
                // The writer paces the pages.
                let page_bytes = change.pages.as_ref().map_or(0, |pages| pages.bytes);
                pacer.charge((change.size - page_bytes) as u64).await;
                self.make_room(change.size).await?;
                let writer = Arc::clone(&writer);
                self.in_flight.start(change.size, async move { writer.apply(change).await });
            }
        }
        self.finish_writes().await?;
        Ok(std::mem::take(&mut self.keyspace))
    }

    /// Counts the finished writes, and waits for more until one of `size` bytes may start.
    async fn make_room(&mut self, size: usize) -> Result<(), RestoreError> {
        loop {
            let done = match self.in_flight.has_capacity(size) {
                true => self.in_flight.next().now_or_never().flatten(),
                false => self.in_flight.next().await,
            };
            let Some(counts) = done else { return Ok(()) };
            self.count(counts?);
        }
    }

    async fn finish_writes(&mut self) -> Result<(), RestoreError> {
        while let Some(counts) = self.in_flight.next().await {
            self.count(counts?);
        }
        Ok(())
    }

    fn count(&mut self, counts: RestoreCounts) {
        self.keyspace += counts;
        self.total += counts;
        let total = &self.total;
        (self.progress)(Progress::new(work(total), self.planned, keys(total), total.bytes));
    }
}

impl Step {
    /// Creates or alters the keyspace. Both are idempotent. Returns its placement, because the
    /// cluster chooses the partition of a new `single` or `range` keyspace.
    async fn define_keyspace(&self, warnings: &mut Vec<String>) -> Result<Placement, RestoreError> {
        let (client, name) = (&self.job.client, self.job.target());
        let planned = self.job.target_placement;
        let (verb, result) = match &self.current {
            Some(current) if *current == self.settings => return Ok(planned),
            Some(current) => {
                let alteration = self.settings.alteration(current);
                ("alter", retrying(|| client.admin().alter_keyspace(name, &alteration)).await)
            }
            None => {
                let mut new = self.settings.creation(name, &self.source);
                if let Some(own) = &self.replication {
                    // The plan has checked the number of replicas.
                    new = new.replication(own.factors.to_string()).force_replication(true);
                }
                ("create", retrying(|| client.admin().create_keyspace(&new)).await)
            }
        };
        let failed = |error| RestoreError::cluster(format!("{verb} keyspace `{name}`"), error);
        let defined = result.map_err(failed)?;
        if let Some(own) = &self.replication
            && self.current.is_none()
            && !defined.has_own_replication()
        {
            warnings.push(format!(
                "keyspace `{name}` has the cluster's replication, so it follows `kvctl layout \
                 replicate`; to keep its replicas, run `kvctl keyspace alter {name} --replication \
                 {}`",
                own.factors
            ));
        }
        let actual = defined.placement;
        // The job's partitions suit only the planned kind, even after a conversion.
        Ok(if actual.name() == planned.name() { actual } else { planned })
    }

    /// Lets a new keyspace merge at the boundaries that were automatic in the backup. They stay
    /// pinned until the keys are back, because the empty ranges would merge. Returns a warning.
    async fn unpin_boundaries(&self) -> Option<String> {
        let keys = &self.source.automatic_boundaries;
        if self.current.is_some() || keys.is_empty() {
            return None;
        }
        let (client, name) = (&self.job.client, self.job.target());
        let unpin = || client.admin().unpin_boundaries(name, Some(keys.clone()));
        let error = retrying(unpin).await.err()?;
        Some(format!(
            "the ranges of keyspace `{name}` will not merge, because its boundaries could not be \
             unpinned: {error}; see `kvctl keyspace unpin --help`"
        ))
    }

    /// Makes new versions of a strong keyspace exceed all that the source issued, also after the
    /// backup, because they are fencing tokens.
    async fn raise_version_floor(&self) -> Result<(), RestoreError> {
        let Some(floor) = self.floor else { return Ok(()) };
        let (client, name) = (&self.job.client, self.job.target());
        let floor = floor.version(unix_ms());
        match retrying(|| client.raise_version_floor(name, floor)).await {
            Ok(_) => Ok(()),
            Err(error) => Err(RestoreError::cluster(
                format!("raise the versions of keyspace `{name}`"),
                error,
            )),
        }
    }

    /// Scanning each partition right before it is written spares what other clients have written
    /// meanwhile. With different partitions that can take several passes or a sort, which an empty
    /// target is not worth, unless other clients are expected.
    async fn walk(&self, job: Arc<Job>) -> Result<Walk, RestoreError> {
        let skips_target = self.is_empty
            && job.mode != RestoreMode::Missing
            && (job.source_partitions != job.target_partitions || !job.is_joinable())
            && job.is_target_empty().await?;
        let job = if skips_target { job } else { job.joinable().await? };
        Ok(Walk::start(&job, job.slices(!skips_target), Pass::Run))
    }
}

fn keys(counts: &RestoreCounts) -> u64 {
    let unwritten = counts.unchanged + counts.kept + counts.expired + counts.skipped;
    counts.written + counts.deleted + unwritten
}

fn work(counts: &RestoreCounts) -> u64 {
    keys(counts) + WRITE_COST * (counts.written + counts.deleted)
}
