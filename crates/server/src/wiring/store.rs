//! Opens the store for one run of a node, and forwards its completions to the shards.

use std::fs::{self, Permissions};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use kvorum_cluster::{MAX_DRIFT, StoreError};
use kvorum_config::Config;
use kvorum_engine::LsmOptions;
use kvorum_engine::Shares;
use kvorum_node::ShardInput;
use kvorum_record::{Openings, Savepoint, ShardIndex};

use crate::host::clock::{Clock, VerifiedClock};
use crate::host::descriptors;
use crate::runtime::disk_pool::DiskPool;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::corruption::CorruptTables;
use crate::storage::data_dir::{DataDir, DataDirError};
use crate::storage::disk_space::{self, Reading};
use crate::storage::lost_keys;
use crate::storage::lost_writes;
use crate::storage::saved_trees::{self, Savepoints, Unusable};
use crate::storage::store_failure::StoreFailure;
use crate::wiring::identity::random;
use crate::wiring::server::ServerError;
use kvorum_engine::{Completions, Damage, Engine, EngineKind, Expiry, FailureCause, Opening};

/// A blocking read holds a page or a large record, so there is at most one for this much of the
/// process's memory.
const BYTES_PER_READ: u64 = 2560 << 10;
const MAX_READS: usize = 256;

/// A shard's state from the previous run.
#[derive(Clone)]
pub(crate) struct SavedShard {
    pub(crate) state: Bytes,
    /// After a crash, the sequence numbers of the changes that it lacks.
    pub(crate) unsaved: Option<Range<u64>>,
}

#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) disks: Arc<DiskPool>,
    pub(crate) failure: Arc<StoreFailure>,
    pub(crate) corrupt_tables: Arc<CorruptTables>,
    pub(crate) memory: Shares,
    /// The size of the disk; `u64::MAX` if it is unknown or the engine uses none.
    pub(crate) disk_bytes: u64,
    pub(crate) verified_clock: Arc<VerifiedClock>,
    /// `None` if the engine has no sequence numbers, or this opening could not be recorded.
    pub(crate) openings: Option<Openings>,
    /// The shards' states from the previous run, until the shards take them.
    pub(crate) saved: Vec<SavedShard>,
    pub(crate) savepoints: Arc<Savepoints>,
}

impl Store {
    pub(crate) fn open(
        config: &Config,
        memory: Shares,
        data_dir: &Arc<DataDir>,
        clock: Clock,
        mailboxes: &Arc<[Arc<Mailbox>]>,
        corrupt_tables: Arc<CorruptTables>,
        damaged: &[String],
    ) -> Result<Self, ServerError> {
        let failure = Arc::new(StoreFailure::default());
        let grace_ms = 2 * u64::try_from(MAX_DRIFT.as_millis()).unwrap_or(u64::MAX);
        let disk = Reading::of(data_dir.path()).ok();
        let disk = disk.filter(|disk| disk.total > 0 && config.engine != EngineKind::Memory);
        let disk_bytes = disk.map_or(u64::MAX, |disk| disk.total);
        let memory = disk_space::fit_to_disk(memory, disk_bytes);
        let verified_clock = Arc::new(VerifiedClock::new(clock));
        let expiring = Arc::clone(&verified_clock);
        let completions = Arc::new(PostCompletions {
            mailboxes: Arc::clone(mailboxes),
            store_failure: Arc::clone(&failure),
            corrupt_tables: Arc::clone(&corrupt_tables),
            data_dir: Arc::downgrade(data_dir),
            has_lost_data: AtomicBool::new(!damaged.is_empty()),
        });
        let mut trees_file = saved_trees::take(data_dir, memory.process);
        let savepoint = trees_file.as_ref().ok().cloned().and_then(Savepoint::from_file);
        let open_tables = descriptors::open_tables(descriptors::limit());
        let lsm = LsmOptions {
            open_tables: Some(open_tables),
            baselines: savepoint.as_ref().map_or_default(Savepoint::baselines),
            value_tables: data_dir.has_current_format()?,
        };
        let opening = Opening {
            directory: data_dir.path(),
            durability: config.durability,
            memory,
            expiry: Expiry { unix_ms: Arc::new(move || expiring.unix_ms()), grace_ms },
            completions: Arc::<PostCompletions>::clone(&completions),
            damaged,
        };
        let engine = match config.engine.open_with(opening, lsm) {
            Ok(engine) => engine,
            Err(error) if failure.is_transient() => return Err(ServerError::Exhausted(error)),
            Err(error) => return Err(error.into()),
        };
        // The engine also reports the cause, which the running node handles like any other.
        let openings = engine.record_opening(random()?).unwrap_or_else(|error| {
            tracing::error!("cannot record the opening of the store: {error}");
            None
        });
        if completions.has_lost_data.load(Ordering::Relaxed) {
            trees_file = Err(Unusable::LostData);
        }
        let saved = openings.as_ref().and_then(|openings| {
            let states = trees_file.map(|file| unpack(&*engine, openings, file, savepoint));
            usable(states, config.shards)
        });
        if saved.is_none() {
            engine.retain_baselines(&[]);
        }
        close_to_others(&data_dir.path().join(config.engine.to_string()));
        lost_writes::clear_consent(data_dir)?;
        let savepoints = Arc::new(Savepoints::new(data_dir));
        // A read may hold the descriptor of a table that is no longer among the open ones.
        let max_reads =
            MAX_READS.min((memory.process / BYTES_PER_READ) as usize).min(open_tables / 2);
        let disks = DiskPool::start(&engine, Arc::clone(&savepoints), clock, max_reads)
            .map_err(|error| ServerError::System { what: "a thread", why: error.to_string() })?;
        Ok(Self {
            engine,
            disks: Arc::new(disks),
            failure,
            corrupt_tables,
            memory,
            disk_bytes,
            verified_clock,
            openings,
            savepoints,
            saved: saved.unwrap_or_default(),
        })
    }
}

/// The states in the file of a savepoint or of a clean stop, if they fit the store.
fn unpack(
    engine: &dyn Engine,
    openings: &Openings,
    file: Bytes,
    savepoint: Option<Savepoint>,
) -> Option<Vec<SavedShard>> {
    let Some(savepoint) = savepoint else {
        let states = openings.unseal(file)?.into_iter();
        return Some(states.map(|state| SavedShard { state, unsaved: None }).collect());
    };
    let states = savepoint.into_states(openings)?.into_iter();
    let now = engine.add_baseline()?;
    Some(states.map(|(then, state)| SavedShard { state, unsaved: Some(then..now) }).collect())
}

/// The state of each shard, or of none. Logs which.
fn usable(
    states: Result<Option<Vec<SavedShard>>, Unusable>,
    shards: usize,
) -> Option<Vec<SavedShard>> {
    let why = match states {
        Ok(Some(states)) if states.len() == shards => {
            let has_crashed = states.iter().any(|state| state.unsaved.is_some());
            let when = if has_crashed { "before the crash" } else { "at the last stop" };
            tracing::info!("using the Merkle trees saved {when}");
            return Some(states);
        }
        Ok(Some(_)) => Unusable::Resharded,
        Ok(None) => Unusable::Stale,
        Err(why) => why,
    };
    tracing::info!("building the Merkle trees in the background: {why}");
    None
}

/// The engines' files follow the umask, and a store that was copied, or created by an older
/// version, may be open to all users.
fn close_to_others(store: &Path) {
    let Ok(mode) = store.metadata().map(|metadata| metadata.permissions().mode()) else { return };
    let closed = mode & !0o007;
    if mode != closed
        && let Err(error) = fs::set_permissions(store, Permissions::from_mode(closed))
    {
        let store = store.display();
        tracing::warn!("cannot close the store to other users: {error}; run chmod o= {store}");
    }
}

/// Forwards the engine's callbacks to the shards' mailboxes.
struct PostCompletions {
    mailboxes: Arc<[Arc<Mailbox>]>,
    store_failure: Arc<StoreFailure>,
    corrupt_tables: Arc<CorruptTables>,
    /// Weak, so that the engine does not keep the directory locked.
    data_dir: Weak<DataDir>,
    /// Whether opening the store has set tables aside or dropped synced writes.
    has_lost_data: AtomicBool,
}

impl Completions for PostCompletions {
    fn durable(&self, shard: ShardIndex, seq: kvorum_node::LogSeq) {
        self.mailboxes[usize::from(shard.0)].post([Mail::Durable(seq, Instant::now())]);
    }

    fn failed(&self, error: &StoreError) {
        let error = self.store_failure.note(error);
        for mailbox in self.mailboxes.iter() {
            mailbox.post([Mail::Input(ShardInput::LogFailed(error.clone()))]);
        }
    }

    fn failure_cause(&self, cause: FailureCause) {
        self.store_failure.note_cause(cause);
    }

    fn damaged(&self, damage: &Damage) {
        self.corrupt_tables.note(damage);
    }

    fn record_lost_keys(&self, ranges: &[RangeInclusive<Vec<u8>>]) -> io::Result<()> {
        let data_dir = self.data_dir.upgrade().ok_or(io::ErrorKind::NotFound)?;
        lost_keys::record(&data_dir, ranges).map_err(|error| match error {
            // The node waits for disk space if it can see that cause.
            DataDirError::Io { source, .. } => source,
            error => io::Error::other(error),
        })
    }

    fn accept_lost_writes(&self, damage: &Damage) -> bool {
        self.has_lost_data.store(true, Ordering::Relaxed);
        self.data_dir.upgrade().is_some_and(|data_dir| lost_writes::accept(&data_dir, &damage.what))
    }
}
