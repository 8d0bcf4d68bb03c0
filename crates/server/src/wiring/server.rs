//! A node's lifecycle. It serves until it is asked to stop, and restarts within the process after
//! taking over another member's identity or to reopen its store.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use kvorum_cluster::StoreError;
use kvorum_config::{Config, SecuritySettings};
use kvorum_frontend::Protocol;
use kvorum_gossip::MAX_ADDRESS_BYTES;
use kvorum_record::NodeId;

use crate::host::cpu;
use crate::host::reload::Reloads;
use crate::host::systemd::{Phase, Systemd};
use crate::peer::cluster_key::ClusterKeyError;
use crate::peer::dial::describe;
use crate::storage::corruption::CorruptTables;
use crate::storage::data_dir::{DataDir, DataDirError};
use crate::storage::store_failure::{self, ReopenBackoff};
use crate::wiring::bootstrap_settings::BootstrapSetting;
use crate::wiring::built_in::{self, Serving};
use crate::wiring::components::Lasting;
use crate::wiring::peer_tls::PeerSecurity;
use crate::wiring::ports::Ports;
use crate::wiring::running::{Ended, Running};
use crate::wiring::shard_thread::runtime;
use crate::wiring::standby::Standby;
use crate::wiring::{checkup, client_tls, protection};

/// Why a node could not start, or stopped with an error.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The cluster key cannot be used.
    #[error(transparent)]
    ClusterKey(#[from] ClusterKeyError),
    /// A certificate or its key cannot be used.
    #[error(transparent)]
    Tls(#[from] kvorum_tls::Error),
    /// The node's cluster requires TLS between nodes, and the node has no credentials for it.
    #[error(
        "the cluster of the data directory {data_dir} requires TLS between its nodes: start this \
         node with the --cluster-key-file of the members, or with --peer-tls-cert, --peer-tls-key \
         and --peer-tls-ca"
    )]
    NoPeerCredentials {
        /// The data directory.
        data_dir: PathBuf,
    },
    /// Protected mode is on, the peer port is beyond loopback, and peers cannot be authenticated.
    #[error(
        "protected mode: other machines can reach the peer port {address}, and without a cluster \
         key any of them could join and read all data. Secure the cluster: run `kvctl cert create \
         HOST...`, and start every node with --cluster-key-file and --tls-dir. Or, if all those \
         machines are trusted, set --open (`open = true`, KVORUM_OPEN=true). A running cluster \
         without a key needs --open to be upgraded or secured node by node. The data directory \
         was not changed"
    )]
    UnprotectedPeerPort {
        /// The peer port's address.
        address: SocketAddr,
    },
    /// The data is that of an earlier release, whose cluster serves machines that protected mode
    /// would refuse.
    #[error(
        "protected mode would refuse other machines without a credential on {}, where the cluster \
         of {} has served them so far. To keep serving them, set --open (`open = true`, \
         KVORUM_OPEN=true) on every upgraded node. Or start the earlier version again, and secure \
         the cluster first (`kvctl security status` names the steps). The data directory was not \
         changed",
        ports.join(", "),
        data_dir.display()
    )]
    UpgradeClosesPorts {
        /// The data directory.
        data_dir: PathBuf,
        /// The flag and address of each such port.
        ports: Vec<String>,
    },
    /// The peer address is too long to advertise.
    #[error(
        "the address for other nodes, {address}, is longer than {MAX_ADDRESS_BYTES} bytes: set a \
         shorter --peer-advertise"
    )]
    AddressTooLong {
        /// The address.
        address: String,
    },
    /// A port cannot be bound. The cause is the error's source.
    #[error(
        "cannot listen on {address}; stop the process that is using it, or choose another --{flag}"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The flag that sets it.
        flag: &'static str,
        /// The OS error.
        source: std::io::Error,
    },
    /// The audit log cannot be opened. The cause is the error's source.
    #[error(
        "cannot open the audit log {}; create its directory and allow this user to write there, or \
         choose another --audit-log",
        path.display()
    )]
    AuditLog {
        /// The file.
        path: PathBuf,
        /// The OS error.
        source: std::io::Error,
    },
    /// The store cannot be opened, or could not be closed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store cannot be opened for lack of disk space, quota or file descriptors.
    #[error(transparent)]
    Exhausted(StoreError),
    /// The OS could not provide a thread, a runtime or random numbers.
    #[error("cannot get {what} from the operating system: {why}")]
    System {
        /// The resource that was requested.
        what: &'static str,
        /// The OS error.
        why: String,
    },
}

impl ServerError {
    /// Whether the cause can pass without a restart.
    fn is_transient(&self) -> bool {
        match self {
            Self::Exhausted(_) => true,
            Self::DataDir(DataDirError::Io { source, .. }) => {
                source.raw_os_error().is_some_and(store_failure::is_transient)
            }
            _ => false,
        }
    }
}

/// The identity and addresses of a node that has started serving.
#[derive(Clone, Debug)]
pub struct Ready {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// The bound address for clients.
    pub client: SocketAddr,
    /// The bound address for peers.
    pub peer: SocketAddr,
    /// The bound address for the console, `/livez`, `/readyz` and `/metrics`.
    pub http: SocketAddr,
}

/// Runs a node until `stop` completes. Calls `ready` once, when the node starts serving.
///
/// The `settings` come from [`Settings::validate`](kvorum_config::Settings::validate). A warning is
/// logged for each of the `explicit` settings whose value
/// differs from the cluster's. The caller sets up logging.
///
/// If the variable `NOTIFY_SOCKET` is set, the node reports its state to systemd.
///
/// # Errors
/// The node cannot start, or its store cannot be closed.
pub fn serve(
    settings: Config,
    explicit: &[BootstrapSetting],
    ready: impl FnOnce(&Serving),
    stop: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    serve_with(settings, Vec::new(), explicit, ready, stop)
}

/// Like [`serve`], with further protocols. It has no stable signature.
#[doc(hidden)]
pub fn serve_with(
    mut settings: Config,
    further: Vec<Arc<dyn Protocol>>,
    explicit: &[BootstrapSetting],
    ready: impl FnOnce(&Serving),
    stop: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    let protocols = [built_in::protocols(&settings), further].concat();
    // The first call fixes the time.
    cpu::start_time();
    let runtime = runtime("kvorum-control")?;
    let systemd = Systemd::connect()
        .map_err(|error| ServerError::System { what: "a thread", why: error.to_string() })?;
    runtime.block_on(async {
        let config = &settings;
        let Config { security, .. } = config;
        if config.cluster_key_file.is_some() || *security != SecuritySettings::default() {
            // A SIGHUP that announces new files must not kill a node that is still starting.
            drop(Reloads::subscribe());
        }
        let mut lasting = Lasting {
            certificate: client_tls::load(config, security)?,
            peer_security: PeerSecurity::load(config, security)?,
            data_dir: Arc::new(DataDir::open(&config.data_dir)?),
            corrupt_tables: Arc::new(CorruptTables::default()),
            ports: protocols.iter().map(|protocol| protocol.ports()).collect(),
            protocols,
        };
        // The identity comes first, because its format says whether the state can be read.
        let has_run_before = lasting.data_dir.identity()?.is_some();
        let saved = lasting.data_dir.state()?;
        protection::check_upgrade(&settings, &lasting.ports, saved.cluster.as_deref())?;
        drop(saved);
        // The task ends with the runtime.
        tokio::spawn(checkup::check(config.clone()));
        tokio::pin!(stop);
        let mut stop = Stop { asked: stop, is_asked: false };
        let mut ready = Some(ready);
        let mut on_ready = |serving: &Serving| {
            if let Some(ready) = ready.take() {
                ready(serving);
            }
        };
        let backoff = Mutex::new(ReopenBackoff::default());
        let mut is_reopening = false;
        let mut http_port = None;
        let mut standby: Option<Standby> = None;
        loop {
            let run = async {
                let mut ports =
                    Ports::open(&mut settings, &mut lasting.ports, &mut http_port).await?;
                if settings.is_listen_detected {
                    ports.open_loopback().await;
                }
                let mut running = Running::start(&settings, &lasting, ports)?;
                if let Some(standby) = standby.take() {
                    standby.stop();
                }
                running.check_bootstrap_settings(&settings, explicit);
                // The first poll installs the caller's signal handlers. systemd may send SIGHUP as
                // soon as it hears that the node is ready.
                (&mut stop).now_or_never();
                systemd.enter(Phase::Listening(running.readiness()));
                let ended = running.serve(&mut on_ready, &mut stop, &backoff).await;
                let is_last = ended == Ended::Stopped;
                systemd.enter(if is_last { Phase::Stopping } else { Phase::Opening });
                running.stop(ended).await.map(|()| ended)
            };
            let result = run.await;
            if standby.is_none()
                && !stop.is_asked
                && let Some(port) = &http_port
            {
                match Standby::start(port, lasting.certificate.as_ref()) {
                    Ok(started) => standby = Some(started),
                    Err(error) => tracing::warn!("cannot serve probes without a store: {error}"),
                }
            }
            // A node that has data waits for space, so that its probes and metrics name the cause.
            // A new node fails, because its operator is still watching it.
            is_reopening |= has_run_before && result.as_ref().is_err_and(ServerError::is_transient);
            match result {
                Ok(Ended::Stopped) => return Ok(()),
                Ok(Ended::TookOver) => tracing::info!("restarting the node"),
                Ok(Ended::StoreFailed) => {
                    tracing::info!(
                        "the cause of the store failure is resolved: reopening the store"
                    );
                    is_reopening = true;
                }
                Ok(Ended::Corrupt) => {
                    tracing::info!("reopening the store without the corrupt tables");
                    is_reopening = true;
                }
                Err(_)
                    if !stop.is_asked
                        && lasting.corrupt_tables.mark_after_failed_open(&lasting.data_dir) => {}
                Err(error) if is_reopening && !stop.is_asked => {
                    let pause = backoff.lock().unwrap_or_else(PoisonError::into_inner).next();
                    let why = describe(&error);
                    tracing::error!("cannot open the store: {why}; retrying in {pause:?}");
                    if let Some(standby) = &standby {
                        standby.report(why);
                    }
                    if tokio::time::timeout(pause, &mut stop).await.is_ok() {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
    })
}

/// A fused stop signal: it can be awaited again after it has fired.
struct Stop<'a, F> {
    asked: Pin<&'a mut F>,
    is_asked: bool,
}

impl<F: Future<Output = ()>> Future for Stop<'_, F> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.is_asked = self.is_asked || self.asked.as_mut().poll(cx).is_ready();
        if self.is_asked { Poll::Ready(()) } else { Poll::Pending }
    }
}
