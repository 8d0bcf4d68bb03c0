//! The components of a run. [`Parts`] is what they share, and each module starts some of them.

pub(super) mod background;
pub(super) mod control;
pub(super) mod services;
pub(super) mod shards;

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::View;
use kvorum_config::Config;
use kvorum_control::SavedState;
use kvorum_frontend::{PortSettings, Protocol};
use tokio::sync::watch;

use crate::api::AuditLog;
use crate::net::certificate::ServerCertificate;
use crate::peer::credentials::PeerCredentials;
use crate::peer::traffic::Traffic;
use crate::runtime::big_keys::BigKeys;
use crate::runtime::control_inbox::{ControlInbox, ControlSenders};
use crate::runtime::control_loop::Snapshot;
use crate::runtime::disk_usage::DiskUsage;
use crate::runtime::load::Shards;
use crate::runtime::mailbox::Mailbox;
use crate::runtime::usage::Usage;
use crate::storage::corruption::CorruptTables;
use crate::storage::data_dir::{DataDir, Run};
use crate::storage::data_loss;
use crate::storage::disk_space::DiskSpace;
use crate::wiring::audit;
use crate::wiring::peer_tls::PeerSecurity;
use crate::wiring::ports::Ports;
use crate::wiring::process::Process;
use crate::wiring::server::ServerError;
use crate::wiring::store::Store;

/// What outlives a restart within the process.
pub(crate) struct Lasting {
    pub(super) certificate: Option<ServerCertificate>,
    pub(super) peer_security: PeerSecurity,
    pub(super) data_dir: Arc<DataDir>,
    pub(super) corrupt_tables: Arc<CorruptTables>,
    pub(super) protocols: Vec<Arc<dyn Protocol>>,
    /// For each protocol, with the addresses that are bound.
    pub(super) ports: Vec<PortSettings>,
}

pub(crate) struct Parts<'a> {
    settings: &'a Config,
    lasting: &'a Lasting,
    pub(super) process: Process,
    pub(super) saves: Run,
    pub(super) store: Store,
    pub(super) disk_space: Arc<DiskSpace>,
    pub(super) mailboxes: Arc<[Arc<Mailbox>]>,
    pub(super) audit_log: Option<Arc<AuditLog>>,
    pub(super) snapshots: watch::Receiver<Snapshot>,
    pub(super) took_over: watch::Receiver<bool>,
    pub(super) stopping: watch::Sender<bool>,
    last_event: watch::Receiver<u64>,
    to_control: ControlSenders,
    shard_stats: Shards,
    traffic: Arc<Traffic>,
    usage: Arc<Usage>,
    big_keys: Arc<BigKeys>,
    disk_usage: Arc<DiskUsage>,
    warnings: Vec<String>,
}

/// What only the control loop has: its saved state, and its ends of the channels.
pub(crate) struct ControlEnds {
    saved: SavedState,
    inbox: ControlInbox,
    snapshot: watch::Sender<Snapshot>,
    last_event: watch::Sender<u64>,
    took_over: watch::Sender<bool>,
}

impl<'a> Parts<'a> {
    /// Takes the node's identity, and opens its store.
    pub(super) fn open(
        settings: &'a Config,
        lasting: &'a Lasting,
        ports: &Ports,
    ) -> Result<(Self, ControlEnds), ServerError> {
        let config = settings;
        let Config { security, .. } = config;
        let Lasting { data_dir, peer_security, .. } = lasting;
        let saves = Run::start(data_dir);
        let saved = data_dir.state()?;
        peer_security.begin(config, saved.cluster.as_deref())?;
        let has_layout = saved.cluster.as_ref().is_some_and(|cluster| cluster.layout.is_some());
        let mut process = Process::new(config, ports, data_dir, has_layout)?;
        let clock = process.clock;
        let me = process.identity.node();
        let audit_log = security.audit_log.as_deref();
        let audit_log = audit_log.map(|path| audit::open(path, &config.name, clock)).transpose()?;
        let warnings: Vec<String> =
            config.warnings().into_iter().chain(peer_security.key_warning.clone()).collect();
        for warning in &warnings {
            tracing::warn!("{warning}");
        }

        let mailboxes: Arc<[Arc<Mailbox>]> = (0..config.shards).map(|_| Arc::default()).collect();
        let shard_stats: Shards = (0..config.shards).map(|_| Arc::default()).collect();
        let damaged = &process.identity.damaged;
        let memory = shards::store_memory(config, &lasting.protocols);
        let corrupt_tables = Arc::clone(&lasting.corrupt_tables);
        let store =
            Store::open(config, memory, data_dir, clock, &mailboxes, corrupt_tables, damaged)?;
        if !damaged.is_empty() {
            data_dir.change_identity(|identity| identity.damaged.clear())?;
            store.corrupt_tables.on_set_aside(damaged);
        }
        // Opening the store may have revealed a loss.
        if let Some(saved) = data_dir.identity()? {
            process.identity.in_doubt = saved.in_doubt;
            process.identity.lost_keys = saved.lost_keys;
        }
        if let Some(why) = &process.identity.in_doubt {
            tracing::warn!("{}", data_loss::account(why));
        }
        let disk_space = Arc::new(DiskSpace::for_store(&store.memory));
        let traffic = Arc::new(Traffic::default());
        let nothing = View::new(me, None, None, Arc::default(), BTreeMap::new(), &config.dc, None);
        let unpublished = Arc::new(nothing);
        let (to_control, inbox) = ControlInbox::new(config.shards);
        let (snapshot, snapshots) = watch::channel(Snapshot::initial(&unpublished));
        let (taking_over, took_over) = watch::channel(false);
        let (event_sender, last_event) = watch::channel(0);
        let usage =
            Usage::new(config.shards, &lasting.ports, snapshots.clone(), settings.slow_request);
        let parts = Self {
            settings,
            lasting,
            process,
            saves,
            store,
            disk_space,
            mailboxes,
            audit_log,
            snapshots,
            took_over,
            stopping: watch::Sender::new(false),
            last_event,
            to_control,
            shard_stats,
            traffic,
            usage,
            big_keys: Arc::new(BigKeys::load(config.shards, data_dir.path())),
            disk_usage: Arc::default(),
            warnings,
        };
        Ok((
            parts,
            ControlEnds {
                saved,
                inbox,
                snapshot,
                last_event: event_sender,
                took_over: taking_over,
            },
        ))
    }

    fn credentials(&self) -> PeerCredentials {
        self.lasting.peer_security.credentials.clone()
    }
}
