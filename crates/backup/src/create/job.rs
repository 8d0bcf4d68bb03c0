//! Runs one backup: its partitions side by side, checkpoints meanwhile, and then the commit.

use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_bulk::{StopSignal, is_transient};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::base::{self, Started};
use super::cluster::Described;
use super::partition::{self, Context};
use super::source::Source;
use super::state::State;
use super::{CreateOptions, Created, MAX_PARALLEL, Warning, repack};
use crate::format::keyspace::Keyspace;
use crate::format::manifest::Partition;
use crate::pace::Pacer;
use crate::run::packs::PackWriter;
use crate::{BackupId, BackupInfo, Error, Progress, Repository, lock, placement, unix_ms};

/// A checkpoint uploads the open packs, however small. So the interval grows with the time that the
/// backup has taken, within these limits.
const MIN_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

struct Job<'a, S> {
    id: BackupId,
    cluster: &'a Described,
    parallel: usize,
    context: Context<'a, S>,
    state: &'a Mutex<State>,
    format: u16,
}

pub(super) async fn run<S: Source>(
    repository: &Repository,
    source: &S,
    cluster: &Described,
    options: &CreateOptions,
    mut stop: StopSignal,
    progress: impl FnMut(Progress),
) -> Result<Created, Error> {
    let Started { checkpoint, parent, resumed, redone, mut warnings } = tokio::select! {
        started = base::start(repository, cluster, options.full) => started?,
        () = stop.requested() => return Err(Error::Stopped),
    };
    let id = checkpoint.manifest.id;
    let packs = PackWriter::new(repository, id);
    let format = checkpoint.manifest.format();
    let state = Mutex::new(State::new(checkpoint, redone));
    let context = Context {
        repository,
        source,
        packs: &packs,
        state: &state,
        pacer: Pacer::new(options.rate),
        merging: Default::default(),
        is_dense: false.into(),
        scanned_keys: 0.into(),
        scanned_bytes: 0.into(),
    };
    let parallel = options.parallel.clamp(1, MAX_PARALLEL);
    let job = Job { id, cluster, parallel, context, state: &state, format };
    let work = async {
        job.with_checkpoints(job.scan()).await?;
        if packs.uploaded_bytes() > 0 {
            // Otherwise a failure to commit would waste the packs since the last checkpoint.
            job.checkpoint().await?;
        }
        warnings.extend(job.remove_dropped().await?);
        job.with_checkpoints(job.repack()).await
    };
    let worked = tokio::select! {
        worked = work => worked,
        never = job.report(progress) => never,
        () = stop.requested() => Err(Error::Stopped),
    };
    if let Err(error) = worked {
        tokio::select! {
            () = job.suspend(&error) => {}
            () = stop.requested() => {}
        }
        return Err(error);
    }
    let info = job.commit().await?;
    let State { changed_keys: changed, deleted_keys: deleted, redone, .. } = *lock(&state);
    warnings.extend(cluster.warnings.iter().cloned());
    warnings.extend((redone > 0).then_some(Warning::Redone(redone)));
    Ok(Created { info, parent, resumed, changed, deleted, warnings })
}

impl<S: Source> Job<'_, S> {
    /// Runs `work`, and saves all partitions that it finishes.
    async fn with_checkpoints(
        &self,
        work: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let is_done = Notify::new();
        let work = async {
            work.await?;
            is_done.notify_one();
            Ok::<(), Error>(())
        };
        // This ends only between checkpoints, because cancelling an upload would lose its pack.
        let checkpoints = async {
            let started = Instant::now();
            loop {
                let interval =
                    (started.elapsed() / 2).clamp(MIN_CHECKPOINT_INTERVAL, MAX_CHECKPOINT_INTERVAL);
                tokio::select! {
                    () = is_done.notified() => return Ok(()),
                    () = sleep(interval) => self.checkpoint().await?,
                }
            }
        };
        tokio::try_join!(work, checkpoints)?;
        self.context.packs.flush().await?;
        let mut state = lock(self.state);
        state.save_stored(self.context.packs);
        assert!(state.unsaved.is_empty(), "all packs are stored once every upload has succeeded");
        Ok(())
    }

    /// Takes all keyspaces of a partition together, so that progress is even whatever their sizes.
    async fn scan(&self) -> Result<(), Error> {
        let Described { keyspaces, partitions, .. } = self.cluster;
        let count = keyspaces.len() as u64;
        let back_up = |at: u64| async move {
            let Keyspace { id: keyspace, placement, .. } = keyspaces[(at % count) as usize];
            let index = (at / count) as u32;
            if index >= placement::count(placement, *partitions) {
                return Ok(());
            }
            let number = placement::nth(placement, index);
            let Some(base) = lock(self.state).saved(keyspace, number) else { return Ok(()) };
            self.partition(keyspace, number, base).await.map_err(|error| (keyspace, error))
        };
        let all = stream::iter(0..u64::from(*partitions) * count).map(back_up);
        let scanned = all.buffer_unordered(self.parallel).try_collect().await;
        let Err((keyspace, error)) = scanned else { return scanned.map_err(|(_, error)| error) };
        Err(self.context.source.diagnose(keyspace, *partitions, error).await)
    }

    async fn partition(&self, keyspace: u32, number: u32, base: Partition) -> Result<(), Error> {
        let mut result = partition::back_up(&self.context, keyspace, number, &base).await;
        if let Err(Error::Corrupt { .. }) = result {
            lock(self.state).redone += 1;
            let nothing = Partition::default();
            result = partition::back_up(&self.context, keyspace, number, &nothing).await;
        }
        if matches!(&result, Err(Error::Cluster { source, .. }) if !is_transient(source))
            && let Ok(Some(existing)) = self.context.source.changed_keyspaces().await
            && !existing.contains_key(&keyspace)
        {
            lock(self.state).dropped.insert(keyspace);
            return Ok(());
        }
        lock(self.state).finish(keyspace, number, result?);
        Ok(())
    }

    /// Leaves out the keyspaces that were dropped meanwhile. Requests name keyspaces, so they may
    /// have read a new one with the same name.
    async fn remove_dropped(&self) -> Result<Vec<Warning>, Error> {
        let existing = self.context.source.changed_keyspaces().await?;
        let State { checkpoint, dropped, .. } = &mut *lock(self.state);
        let is_gone =
            |id| dropped.contains(&id) || existing.as_ref().is_some_and(|it| !it.contains_key(&id));
        let gone = checkpoint.manifest.keyspaces.extract_if(.., |keyspace| is_gone(keyspace.id));
        let mut warnings: Vec<_> = gone.map(|it| Warning::KeyspaceDropped(it.name)).collect();
        let is_new = |id: &u32| self.cluster.keyspaces.iter().all(|it| it.id != *id);
        let new = existing.into_iter().flatten().filter(|(id, _)| is_new(id));
        warnings.extend(new.map(|(_, name)| Warning::KeyspaceCreated(name)));
        Ok(warnings)
    }

    /// Empties sparse packs, unless nothing has changed: such a backup writes only its manifest.
    async fn repack(&self) -> Result<(), Error> {
        let Context { repository, packs, .. } = self.context;
        if packs.uploaded_bytes() == 0 {
            return Ok(());
        }
        let sizes = repository.packs_in("packs").await?;
        let sparse = &repack::sparse_packs(&lock(self.state).checkpoint.manifest, &sizes);
        let move_blocks = |(keyspace, number)| async move {
            let Some(saved) = lock(self.state).saved(keyspace, number) else { return Ok(()) };
            match repack::moved(repository, packs, saved, sparse).await {
                Ok(moved) => lock(self.state).unsaved.push((keyspace, number, moved)),
                Err(Error::Corrupt { .. }) => {
                    lock(self.state).redone += 1;
                    let nothing = Partition::default();
                    let redone =
                        partition::back_up(&self.context, keyspace, number, &nothing).await?;
                    lock(self.state).finish(keyspace, number, redone);
                }
                Err(error) => return Err(error),
            }
            Ok(())
        };
        let users = lock(self.state).users_of(sparse);
        stream::iter(users).map(move_blocks).buffer_unordered(self.parallel).try_collect().await
    }

    async fn report(&self, mut progress: impl FnMut(Progress)) -> Result<(), Error> {
        let Context { scanned_keys, scanned_bytes, .. } = &self.context;
        let Described { keyspaces, partitions, .. } = self.cluster;
        let total: u64 = keyspaces
            .iter()
            .map(|keyspace| u64::from(placement::count(keyspace.placement, *partitions)))
            .sum();
        loop {
            let finished = lock(self.state).finished;
            let (keys, bytes) = (scanned_keys.load(Relaxed), scanned_bytes.load(Relaxed));
            progress(Progress::new(finished, total, keys, bytes));
            sleep(PROGRESS_INTERVAL).await;
        }
    }

    /// Saves the finished partitions for a rerun, and shows prunes that the backup is alive.
    async fn checkpoint(&self) -> Result<(), Error> {
        let Context { repository, packs, .. } = self.context;
        self.check_marker().await?;
        if !lock(self.state).unsaved.is_empty() {
            packs.flush().await?;
        }
        let name = self.id.progress();
        let encoded = repository.encode(&name, self.format, lock(self.state).save_stored(packs))?;
        Ok(repository.storage().put(&name, encoded).await?)
    }

    /// After a failure, keeps what a rerun can use, or removes the backup if there is nothing.
    async fn suspend(&self, error: &Error) {
        match error {
            // Further requests would only delay the report.
            Error::Storage(_) => {}
            Error::Cancelled(_) => base::remove(self.context.repository, self.id).await,
            _ => {
                // The first failure is the one to report.
                let _ = self.checkpoint().await;
                if self.context.packs.uploaded_bytes() == 0 {
                    base::remove(self.context.repository, self.id).await;
                }
            }
        }
    }

    /// Writes the manifest.
    async fn commit(&self) -> Result<BackupInfo, Error> {
        let Context { repository, packs, .. } = self.context;
        let name = self.id.manifest();
        let (encoded, needed, info) = {
            let manifest = &mut lock(self.state).checkpoint.manifest;
            manifest.ended_ms = unix_ms().max(manifest.started_ms);
            manifest.written_bytes = packs.uploaded_bytes();
            let encoded = repository.encode(&name, manifest.format(), manifest)?;
            (encoded, manifest.packs(), BackupInfo::of(manifest))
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
        Ok(info)
    }

    async fn check_marker(&self) -> Result<(), Error> {
        let exists = self.context.repository.storage().exists(&self.id.marker()).await?;
        if exists { Ok(()) } else { Err(Error::Cancelled(self.id)) }
    }
}
