//! Runs one backup: its partitions side by side, checkpoints meanwhile, and then the commit.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_bulk::StopSignal;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::base::{self, Started};
use super::cluster::Described;
use super::partition::{self, Context, Finished};
use super::source::Source;
use super::{CreateOptions, Created, MAX_PARALLEL, Warning};
use crate::format::manifest::{Checkpoint, Partition};
use crate::pace::Pacer;
use crate::retry::is_transient;
use crate::run::packs::PackWriter;
use crate::{BackupId, BackupInfo, Error, Progress, Repository, lock, unix_ms};

/// A checkpoint uploads the open packs, however small. So the interval grows with the time that the
/// backup has taken, within these limits.
const MIN_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

struct Job<'a, S> {
    id: BackupId,
    context: Context<'a, S>,
    state: Mutex<State>,
}

struct State {
    /// Refers only to packs that are stored.
    checkpoint: Checkpoint,
    /// Finished partitions that may need a pack which is not stored yet, with their keyspace id and
    /// number.
    unsaved: Vec<(u32, u32, Partition)>,
    /// The keyspaces that were dropped meanwhile.
    dropped: BTreeSet<u32>,
    finished: u64,
    changed: u64,
    deleted: u64,
    redone: u64,
}

pub(super) async fn run<S: Source>(
    repository: &Repository,
    source: &S,
    cluster: Described,
    options: &CreateOptions,
    mut stop: StopSignal,
    progress: impl FnMut(Progress),
) -> Result<Created, Error> {
    let Started { checkpoint, parent, resumed, redone, mut warnings } = tokio::select! {
        started = base::start(repository, &cluster, options.full) => started?,
        () = stop.requested() => return Err(Error::Stopped),
    };
    let id = checkpoint.manifest.id;
    let packs = PackWriter::new(repository, id);
    let context = Context {
        repository,
        source,
        packs: &packs,
        pacer: Pacer::new(options.rate),
        is_dense: false.into(),
        scanned_keys: 0.into(),
        scanned_bytes: 0.into(),
    };
    let (unsaved, dropped) = Default::default();
    let state = State { checkpoint, unsaved, dropped, finished: 0, changed: 0, deleted: 0, redone };
    let job = Job { id, context, state: Mutex::new(state) };
    let scanned = tokio::select! {
        scanned = job.scan_with_checkpoints(&cluster, options.parallel) => scanned,
        never = job.report(&cluster, progress) => never,
        () = stop.requested() => Err(Error::Stopped),
    };
    if let Err(error) = scanned {
        tokio::select! {
            () = job.suspend(&error) => {}
            () = stop.requested() => {}
        }
        return Err(error);
    }
    let (info, dropped) = job.commit().await?;
    let state = lock(&job.state);
    warnings.extend(cluster.warnings);
    warnings.extend(dropped.into_iter().map(Warning::KeyspaceDropped));
    warnings.extend((state.redone > 0).then_some(Warning::Redone(state.redone)));
    Ok(Created { info, parent, resumed, changed: state.changed, deleted: state.deleted, warnings })
}

impl<S: Source> Job<'_, S> {
    async fn scan_with_checkpoints(
        &self,
        cluster: &Described,
        parallel: usize,
    ) -> Result<(), Error> {
        let is_scanned = Notify::new();
        let scan = async {
            self.scan(cluster, parallel).await?;
            is_scanned.notify_one();
            Ok(())
        };
        // This ends only between checkpoints, because cancelling an upload would lose its pack.
        let checkpoints = async {
            let started = Instant::now();
            loop {
                let interval = started.elapsed() / 2;
                tokio::select! {
                    () = is_scanned.notified() => return Ok(()),
                    () = sleep(interval.clamp(MIN_CHECKPOINT_INTERVAL, MAX_CHECKPOINT_INTERVAL)) => {}
                }
                self.checkpoint().await?;
            }
        };
        tokio::try_join!(scan, checkpoints).map(drop)
    }

    /// Takes all keyspaces of a partition together, so that progress is even whatever their sizes.
    async fn scan(&self, cluster: &Described, parallel: usize) -> Result<(), Error> {
        let ids: Vec<u32> = cluster.keyspaces.iter().map(|keyspace| keyspace.id).collect();
        let count = u64::from(cluster.partitions) * ids.len() as u64;
        let back_up = |at: u64| {
            let keyspace = ids[(at % ids.len() as u64) as usize];
            let number = (at / ids.len() as u64) as u32;
            async move { self.partition(keyspace, number).await.map_err(|error| (keyspace, error)) }
        };
        let all = stream::iter(0..count).map(back_up);
        let scanned = all.buffer_unordered(parallel.clamp(1, MAX_PARALLEL)).try_collect().await;
        let Err((keyspace, error)) = scanned else { return scanned.map_err(|(_, error)| error) };
        Err(self.context.source.diagnose(keyspace, cluster.partitions, error).await)
    }

    async fn partition(&self, keyspace: u32, number: u32) -> Result<(), Error> {
        let Some(base) = lock(&self.state).base(keyspace, number) else { return Ok(()) };
        let mut result = partition::back_up(&self.context, keyspace, number, &base).await;
        if let Err(Error::Corrupt { .. }) = result {
            lock(&self.state).redone += 1;
            let nothing = Partition::default();
            result = partition::back_up(&self.context, keyspace, number, &nothing).await;
        }
        if matches!(&result, Err(Error::Cluster { source, .. }) if !is_transient(source))
            && self.context.source.keyspace_ids().await.is_ok_and(|ids| !ids.contains(&keyspace))
        {
            lock(&self.state).dropped.insert(keyspace);
            return Ok(());
        }
        lock(&self.state).finish(keyspace, number, result?);
        Ok(())
    }

    async fn report(
        &self,
        cluster: &Described,
        mut progress: impl FnMut(Progress),
    ) -> Result<(), Error> {
        let Context { scanned_keys, scanned_bytes, .. } = &self.context;
        loop {
            let (finished, dropped) = {
                let state = lock(&self.state);
                (state.finished, state.dropped.len())
            };
            let total = u64::from(cluster.partitions) * (cluster.keyspaces.len() - dropped) as u64;
            let (keys, bytes) = (scanned_keys.load(Relaxed), scanned_bytes.load(Relaxed));
            progress(Progress::new(finished, total, keys, bytes));
            sleep(PROGRESS_INTERVAL).await;
        }
    }

    /// Saves the finished partitions for a rerun, and shows prunes that the backup is alive.
    async fn checkpoint(&self) -> Result<(), Error> {
        let Context { repository, packs, .. } = self.context;
        self.check_marker().await?;
        if !lock(&self.state).unsaved.is_empty() {
            packs.flush().await?;
        }
        let name = self.id.progress();
        let encoded = repository.encode(&name, lock(&self.state).save_stored(packs))?;
        Ok(repository.storage().put(&name, encoded).await?)
    }

    /// After a failure, keeps what a rerun can use, or removes the backup if there is nothing.
    async fn suspend(&self, error: &Error) {
        if !matches!(error, Error::Storage(_) | Error::Cancelled(_)) {
            // The first failure is the one to report.
            let _ = self.checkpoint().await;
        }
        let is_useless = self.context.packs.uploaded_bytes() == 0;
        if matches!(error, Error::Cancelled(_)) || is_useless && !matches!(error, Error::Storage(_))
        {
            base::remove(self.context.repository, self.id).await;
        }
    }

    /// Writes the manifest. Also returns the names of the keyspaces that were dropped meanwhile.
    async fn commit(&self) -> Result<(BackupInfo, Vec<String>), Error> {
        let Context { repository, packs, source, .. } = self.context;
        packs.flush().await?;
        // Requests name keyspaces, so they may have read a new one with the name of a dropped one.
        let existing = source.keyspace_ids().await?;
        let name = self.id.manifest();
        let (encoded, needed, info, dropped) = {
            let mut state = lock(&self.state);
            state.save_stored(packs);
            assert!(
                state.unsaved.is_empty(),
                "all packs are stored once every upload has succeeded"
            );
            let State { checkpoint: Checkpoint { manifest, .. }, dropped, .. } = &mut *state;
            let is_gone = |id| dropped.contains(&id) || !existing.contains(&id);
            let dropped = manifest.keyspaces.extract_if(.., |keyspace| is_gone(keyspace.id));
            let dropped = dropped.map(|keyspace| keyspace.name).collect();
            manifest.ended_ms = unix_ms().max(manifest.started_ms);
            manifest.written_bytes = packs.uploaded_bytes();
            (
                repository.encode(&name, manifest)?,
                manifest.packs(),
                BackupInfo::of(manifest),
                dropped,
            )
        };
        self.check_marker().await?;
        repository.check_packs(&needed).await?;
        repository.storage().put(&name, encoded).await?;
        // A prune that has missed the manifest has removed the marker before.
        if let Err(error) = self.check_marker().await {
            if matches!(error, Error::Cancelled(_)) {
                repository.storage().delete(&name).await?;
            }
            return Err(error);
        }
        base::remove(repository, self.id).await;
        Ok((info, dropped))
    }

    async fn check_marker(&self) -> Result<(), Error> {
        let exists = self.context.repository.storage().exists(&self.id.marker()).await?;
        if exists { Ok(()) } else { Err(Error::Cancelled(self.id)) }
    }
}

impl State {
    /// A partition's runs in the base; `None` if its keyspace was dropped.
    fn base(&self, keyspace: u32, number: u32) -> Option<Partition> {
        let mut keyspaces = self.checkpoint.manifest.keyspaces.iter();
        let keyspace = keyspaces.find(|it| it.id == keyspace && !self.dropped.contains(&it.id))?;
        Some(keyspace.partitions.get(&number).cloned().unwrap_or_default())
    }

    fn finish(&mut self, keyspace: u32, number: u32, finished: Finished) {
        self.finished += 1;
        self.changed += finished.changed;
        self.deleted += finished.deleted;
        let mut keyspaces = self.checkpoint.manifest.keyspaces.iter_mut();
        let Some(it) = keyspaces.find(|it| it.id == keyspace) else { return };
        if it.mode == "strong" {
            it.highest_version = it.highest_version.max(finished.highest_timestamp);
        }
        if finished.partition.runs.is_empty() {
            it.partitions.remove(&number);
        } else if it.partitions.get(&number) != Some(&finished.partition) {
            self.unsaved.push((keyspace, number, finished.partition));
        }
    }

    /// Moves the partitions whose packs are all stored into the checkpoint.
    fn save_stored(&mut self, packs: &PackWriter) -> &Checkpoint {
        let is_stored =
            |partition: &Partition| partition.blocks().all(|it| packs.is_stored(it.pack));
        for (id, number, partition) in self.unsaved.extract_if(.., |(.., it)| is_stored(it)) {
            let mut keyspaces = self.checkpoint.manifest.keyspaces.iter_mut();
            if let Some(keyspace) = keyspaces.find(|keyspace| keyspace.id == id) {
                keyspace.partitions.insert(number, partition);
            }
        }
        &self.checkpoint
    }
}
