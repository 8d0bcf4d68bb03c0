//! One run of a node: starts the store, shard threads, control task and ports, serves until the run
//! ends, and shuts them down.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kvorum_config::Config;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::api::AuditLog;
use crate::api::admin::NodeHandle;
use crate::runtime::control_loop::Snapshot;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::monitor::{Monitor, planned_stop};
use crate::runtime::readiness;
use crate::storage::data_dir::{DataDir, Run};
use crate::storage::disk_space::DiskSpace;
use crate::storage::store_failure::{ReopenBackoff, StoreFailure};
use crate::storage::{data_loss, saved_trees};
use crate::wiring::bootstrap_settings::{self, BootstrapSetting};
use crate::wiring::built_in::Serving;
use crate::wiring::components::{Lasting, Parts, background, control, services, shards};
use crate::wiring::listener_thread::ListenerThread;
use crate::wiring::monitor_thread::MonitorThread;
use crate::wiring::ports::Ports;
use crate::wiring::server::{Ready, ServerError};
use crate::wiring::shard_thread::ShardThread;
use crate::wiring::store::Store;

/// The retry interval for recording a store failure.
const RECORD_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Why a run ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ended {
    /// The node was asked to stop.
    Stopped,
    /// The node has taken over another member's identity, and restarts with it.
    TookOver,
    /// The store has failed, and can be reopened.
    StoreFailed,
    /// A corrupt table has to be set aside.
    Corrupt,
}

pub(crate) struct Running {
    serving: Serving,
    node: Arc<NodeHandle>,
    data_dir: Arc<DataDir>,
    saves: Run,
    store: Store,
    disk_space: Arc<DiskSpace>,
    mailboxes: Arc<[Arc<Mailbox>]>,
    threads: Vec<ShardThread>,
    snapshots: watch::Receiver<Snapshot>,
    took_over: watch::Receiver<bool>,
    stopping: watch::Sender<bool>,
    listener: ListenerThread,
    monitor: MonitorThread,
    tasks: Vec<JoinHandle<()>>,
    audit_log: Option<Arc<AuditLog>>,
}

impl Running {
    /// Starts all components. The ports are already bound, so connections queue in the meantime.
    pub(crate) fn start(
        settings: &Config,
        lasting: &Lasting,
        ports: Ports,
    ) -> Result<Self, ServerError> {
        let ports_opened = Instant::now();
        let (mut parts, control_ends) = Parts::open(settings, lasting, &ports)?;
        let control_tasks = control::prepare(&parts, control_ends)?;
        let (monitor, queries) = Monitor::new();
        let services = services::prepare(&parts, monitor);
        let threads = shards::start(&mut parts, &services)?;
        let mut tasks: Vec<_> = control_tasks.into_iter().map(tokio::spawn).collect();
        tasks.extend(background::start(&parts, &services));
        let sources = services::metric_sources(&parts, &services);
        let monitor = services::start_monitor(&parts, queries, sources.clone())?;
        let node = Arc::clone(&services.node);
        let listener =
            services::start_listener(&parts, ports, ports_opened, &threads, services, sources)?;
        let config = &settings;
        let ready = Ready {
            name: config.name.clone(),
            id: parts.process.identity.node(),
            client: config.listen,
            peer: config.peer_listen,
            http: config.http_listen,
        };
        Ok(Self {
            serving: Serving::new(ready, &lasting.ports),
            node,
            data_dir: Arc::clone(&lasting.data_dir),
            saves: parts.saves,
            store: parts.store,
            disk_space: parts.disk_space,
            mailboxes: parts.mailboxes,
            threads,
            snapshots: parts.snapshots,
            took_over: parts.took_over,
            stopping: parts.stopping,
            listener,
            monitor,
            tasks,
            audit_log: parts.audit_log,
        })
    }

    /// Warns, once the cluster is known, if it does not have these settings as configured.
    pub(crate) fn check_bootstrap_settings(
        &mut self,
        config: &Config,
        explicit: &[BootstrapSetting],
    ) {
        let snapshots = self.snapshots.clone();
        let check = bootstrap_settings::warn_if_ignored(
            snapshots,
            config.founding.clone(),
            explicit.to_vec(),
        );
        self.tasks.push(tokio::spawn(check));
    }

    /// A function that returns the current text of `/readyz`.
    pub(crate) fn readiness(&self) -> Box<dyn Fn() -> String + Send> {
        let (snapshots, disk_space) = (self.snapshots.clone(), Arc::clone(&self.disk_space));
        Box::new(move || readiness::describe(&snapshots.borrow(), &disk_space))
    }

    /// Waits until the run ends. Calls `ready` once, when the node starts serving.
    pub(crate) async fn serve(
        &mut self,
        ready: &mut dyn FnMut(&Serving),
        stop: impl Future<Output = ()>,
        backoff: &Mutex<ReopenBackoff>,
    ) -> Ended {
        let ends = async {
            tokio::select! {
                () = stop => Ended::Stopped,
                // The senders live as long as the control loop, which outlives this.
                _ = self.took_over.wait_for(|took_over| *took_over) => Ended::TookOver,
                () = self.store.failure.reopenable(&self.disk_space, backoff) => Ended::StoreFailed,
                () = self.store.corrupt_tables.wait_to_set_aside(&self.data_dir) => Ended::Corrupt,
                never = note_failure(&self.store.failure, &self.saves) => match never {},
            }
        };
        tokio::pin!(ends);
        tokio::select! {
            ended = &mut ends => return ended,
            _ = self.snapshots.wait_for(|snapshot| snapshot.serving) => {}
        }
        ready(&self.serving);
        ends.await
    }

    /// Shuts down gracefully: announces that, finishes in-flight requests and closes the store.
    pub(crate) async fn stop(self, ended: Ended) -> Result<(), ServerError> {
        tracing::info!("stopping: finishing in-flight requests");
        if matches!(ended, Ended::Stopped | Ended::Corrupt) {
            planned_stop::announce(self.serving.ready.id, &self.node.control, &self.node.monitor)
                .await;
        }
        drop(self.node);
        let _ = self.stopping.send(true);
        self.listener.stop_accepting();
        self.monitor.stop().await;
        for mailbox in self.mailboxes.iter() {
            mailbox.post([Mail::Drain]);
        }
        let threads: Vec<_> = self.threads.into_iter().map(|thread| thread.thread).collect();
        let join = move || -> Option<Vec<_>> {
            threads.into_iter().map(|thread| thread.join().ok()).collect()
        };
        let joined = tokio::task::spawn_blocking(join).await.ok().flatten();
        if joined.is_none() {
            tracing::error!("a shard thread panicked");
        }
        let states: Option<Vec<Vec<u8>>> = joined.and_then(|states| states.into_iter().collect());
        self.tasks.iter().for_each(JoinHandle::abort);
        self.listener.stop().await;
        for task in self.tasks {
            let _ = task.await;
        }
        if let Some(log) = self.audit_log {
            let _ = tokio::task::spawn_blocking(move || log.flush()).await;
        }
        let Store { engine, disks, failure, corrupt_tables, openings, savepoints, .. } = self.store;
        drop(disks);
        let closing = Arc::clone(&engine);
        let closed =
            tokio::task::spawn_blocking(move || closing.close()).await.map_err(|error| {
                ServerError::System { what: "a thread to close the store", why: error.to_string() }
            })?;
        savepoints.close();
        // Closing may report a corrupt table again, which is not a new failure.
        let has_failed = failure.has_failed() || ended != Ended::Corrupt && closed.is_err();
        let noted = match has_failed {
            true => self.data_dir.change_identity(data_loss::record_store_failure),
            false => Ok(()),
        };
        if matches!(ended, Ended::StoreFailed | Ended::Corrupt) {
            return Ok(noted?); // Ignore `closed`, which repeats the known failure.
        }
        closed?;
        noted?;
        self.data_dir.change_identity(|identity| identity.stopped_cleanly = true)?;
        if ended == Ended::Stopped
            && !has_failed
            && !corrupt_tables.is_any_in_store()
            && let Some(openings) = openings
            && let Some(sequence) = engine.sequence()
            && let Some(states) = states
            && let Err(error) = saved_trees::write(&self.data_dir, openings.seal(sequence, &states))
        {
            tracing::warn!("cannot save the Merkle trees: {error}; the next start rebuilds them");
        }
        tracing::info!("stopped");
        Ok(())
    }
}

/// Persists a store failure as soon as it occurs, so that the next process sees it even after a
/// crash.
async fn note_failure(failure: &StoreFailure, saves: &Run) -> Infallible {
    failure.failed().await;
    loop {
        let saves = saves.clone();
        let note = move || saves.change_identity(data_loss::record_store_failure);
        match tokio::task::spawn_blocking(note).await {
            Ok(Ok(())) => break,
            Ok(Err(error)) => tracing::debug!("cannot record the store failure yet: {error}"),
            Err(error) => tracing::error!("cannot record the store failure: {error}"),
        }
        tokio::time::sleep(RECORD_RETRY_INTERVAL).await;
    }
    std::future::pending().await
}
