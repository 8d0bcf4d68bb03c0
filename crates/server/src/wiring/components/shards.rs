//! The shard threads, with their limits and interpreters.

use std::sync::Arc;
use std::time::Duration;

use kvorum_config::{Config, VerifySettings, default_hints};
use kvorum_engine::{EngineKind, Shares};
use kvorum_frontend::{Protocol, ShardAccess};
use kvorum_node::{HintsConfig, Limits, Shard, ShardConfig, ShardInput};
use kvorum_record::{Record, ShardIndex, StoredKey};

use super::Parts;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::shard_loop::{Shared, discard};
use crate::storage::disk_space::{self};
use crate::wiring::process::Process;
use crate::wiring::server::ServerError;
use crate::wiring::shard_thread::{Services, ShardThread};
use crate::wiring::store::Store;
use kvorum_engine::{Engine, TryGet};

/// The most that a source sends for one request of a stream.
const MAX_WINDOW_BYTES: usize = 4 << 20;
/// Journals get a sixth of the `--memory` above this, and on each shard no more than they can fill.
const LEAN_BUDGET_BYTES: u64 = 128 << 20;
const JOURNAL_DIVISOR: u64 = 6;
const MAX_JOURNAL_BYTES: u64 = 96 << 20;
/// Caches may use this part of the memory to note which keys are in use.
const SKETCH_DIVISOR: u64 = 64;
/// A leader holds one large call of another node's client, and its commit, outside the allowance.
const LARGE_CALL_BYTES: u64 = 16 << 20;
/// With journals, writes that are not durable yet are kept to about this part of the memory.
const UNDURABLE_DIVISOR: u64 = 24;

pub(crate) fn start(
    parts: &mut Parts<'_>,
    services: &Services,
) -> Result<Vec<ShardThread>, ServerError> {
    let config = parts.settings;
    let Config { verify, .. } = config;
    let shared = Shared {
        usage: Arc::clone(&parts.usage),
        big_keys: Arc::clone(&parts.big_keys),
        allowance: Arc::clone(&services.allowance),
        me: parts.process.identity.node(),
        clock: parts.process.clock,
        engine: Arc::clone(&parts.store.engine),
        disks: Arc::clone(&parts.store.disks),
        disk_space: Arc::clone(&parts.disk_space),
        mailboxes: Arc::clone(&parts.mailboxes),
        reports: parts.to_control.reports.clone(),
        credentials: parts.credentials(),
        protocols: parts.settings.peer_protocols.clone(),
        traffic: Arc::clone(&parts.traffic),
    };
    let uses_journals = parts.lasting.protocols.iter().any(|protocol| protocol.uses_journals());
    let limits = limits(config, &parts.store, uses_journals);
    let all = shard_options(config, &parts.process, limits, *verify, &mut parts.store)?;
    let first_view = Arc::clone(&parts.snapshots.borrow().view);
    let mut threads = Vec::new();
    for (mut options, mailbox) in all.into_iter().zip(parts.mailboxes.iter().cloned()) {
        let access: Arc<dyn ShardAccess> =
            Arc::new(Access { engine: Arc::clone(&parts.store.engine), mailbox });
        for protocol in &services.protocols {
            protocol.service.equip(&mut options, Arc::clone(&access));
        }
        let index = options.index;
        let shard = Shard::new(options, Arc::clone(&first_view));
        threads.push(ShardThread::start(index, shard, shared.clone(), services.clone())?);
    }
    Ok(threads)
}

struct Access {
    engine: Arc<dyn Engine>,
    mailbox: Arc<Mailbox>,
}

impl ShardAccess for Access {
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        loaded(self.engine.try_get(key))
    }

    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        loaded(self.engine.try_get_summary(key))
    }

    fn load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.try_load(key).or_else(|| self.engine.get(key).ok())
    }

    fn resume(&self) {
        self.mailbox.post([Mail::Input(ShardInput::Resume)]);
    }
}

fn loaded(found: TryGet) -> Option<Option<Record>> {
    match found {
        TryGet::Hit(record) => Some(Some(record)),
        TryGet::Absent => Some(None),
        TryGet::Failed(_) | TryGet::WouldBlock => None,
    }
}

/// Divides the memory that the protocols and their journals leave.
pub(super) fn store_memory(config: &Config, protocols: &[Arc<dyn Protocol>]) -> Shares {
    let reserved = protocols.iter().map(|protocol| protocol.reserved_memory(config.memory));
    let for_journals = u64::from(journal_bytes(config, protocols)) * config.shards as u64;
    let budget = config.memory.saturating_sub(reserved.max().unwrap_or(0) + for_journals);
    let mut shares = Shares::of(budget);
    if protocols.iter().any(|protocol| protocol.uses_journals()) {
        shares.blocks -= LARGE_CALL_BYTES.min(shares.blocks / 2);
    }
    shares
}

/// What each shard gets for the changed rows of its journals, on top of its limits.
pub(super) fn journal_bytes(config: &Config, protocols: &[Arc<dyn Protocol>]) -> u32 {
    if !protocols.iter().any(|protocol| protocol.uses_journals()) {
        return 0;
    }
    let total = config.memory.saturating_sub(LEAN_BUDGET_BYTES) / JOURNAL_DIVISOR;
    (total / config.shards.max(1) as u64).min(MAX_JOURNAL_BYTES) as u32
}

/// The limits of each shard.
fn limits(config: &Config, store: &Store, uses_journals: bool) -> Limits {
    let part = |rate: u64| (rate / config.shards.max(1) as u64).max(1);
    let (repair_rate, transfer_rate) =
        (config.repair_rate.map(part), config.transfer_rate.map(part));
    let limits = store.memory.limits(config.shards);
    let mut in_flight = part(disk_space::max_in_flight_bytes(store.disk_bytes));
    if uses_journals {
        // A leader goes on with its quorum, so the slowest replica is often at this limit. It holds
        // each write twice, for the log and for reads, which only a large budget has room for.
        let affordable = part(config.memory / UNDURABLE_DIVISOR);
        in_flight = in_flight.min(affordable.max(limits.undurable_bytes as u64 / 2));
    }
    let undurable_bytes = limits.undurable_bytes.min(in_flight.try_into().unwrap_or(usize::MAX));
    Limits { hints: hints(config), repair_rate, transfer_rate, undurable_bytes, ..limits }
}

/// The options of each shard, which take the store's saved states.
fn shard_options(
    config: &Config,
    process: &Process,
    limits: Limits,
    verify: VerifySettings,
    store: &mut Store,
) -> Result<Vec<ShardConfig>, ServerError> {
    let version_bytes = Shares::of(config.memory).version_bytes() as usize;
    let mut saved = std::mem::take(&mut store.saved).into_iter();
    let options = |index: ShardIndex| {
        let mut options = process.shard_config(index, config.shards, limits)?;
        options.discard = discard;
        options.is_volatile = config.engine == EngineKind::Memory;
        options.sketch_bytes = config.memory / SKETCH_DIVISOR;
        options.version_cache_bytes = version_bytes / config.shards;
        options.openings.clone_from(&store.openings);
        if let Some(saved) = saved.next() {
            options.saved = Some(saved.state);
            options.unsaved = saved.unsaved;
        }
        options.window_bytes = (limits.undurable_bytes / 3).min(MAX_WINDOW_BYTES) as u32;
        options.verify_rate = verify.bytes_per_second.div_ceil(config.shards as u64);
        options.verify_interval = verify.active_interval().unwrap_or(Duration::MAX);
        Ok(options)
    };
    (0..).map(ShardIndex).take(config.shards).map(options).collect()
}

/// One shard's share of the hint limits.
fn hints(config: &Config) -> HintsConfig {
    let parts = config.shards.max(1) as u64;
    let hints = default_hints();
    HintsConfig {
        bytes: config.hint_bytes / parts,
        max_age: config.hint_age,
        bytes_per_second: hints.bytes_per_second / parts,
        ..hints
    }
}
