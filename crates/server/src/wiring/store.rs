//! Opens the store for one run of a node, and forwards its completions to the shards.

use std::sync::Arc;
use std::time::Instant;

use kvorum_node::{Input, MAX_DRIFT, ShardIndex, StoreError};

use crate::config::Config;
use crate::engine::{Completions, Damage, Engine, Expiry, Opening};
use crate::host::clock::{Clock, JudgedClock};
use crate::memory::Shares;
use crate::runtime::disk_pool::DiskPool;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::corruption::Damages;
use crate::storage::data_dir::DataDir;
use crate::storage::store_failure::StoreFailure;
use crate::wiring::server::ServerError;

const DISK_THREADS: usize = 4;

#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) disks: Arc<DiskPool>,
    pub(crate) failure: Arc<StoreFailure>,
    pub(crate) damages: Arc<Damages>,
    pub(crate) memory: Shares,
    pub(crate) judged_clock: Arc<JudgedClock>,
}

impl Store {
    pub(crate) fn open(
        config: &Config,
        data_dir: &DataDir,
        clock: Clock,
        mailboxes: &Arc<[Arc<Mailbox>]>,
        damages: Arc<Damages>,
        damaged: &[String],
    ) -> Result<Self, ServerError> {
        let failure = Arc::new(StoreFailure::default());
        let (mailboxes, told) = (Arc::clone(mailboxes), Arc::clone(&failure));
        let grace_ms = 2 * u64::try_from(MAX_DRIFT.as_millis()).unwrap_or(u64::MAX);
        let memory = Shares::of(config.memory);
        let judged_clock = Arc::new(JudgedClock::new(clock));
        let expiring = Arc::clone(&judged_clock);
        let engine = config.engine.open(Opening {
            directory: data_dir.path(),
            durability: config.durability,
            memory,
            expiry: Expiry { unix_ms: Arc::new(move || expiring.unix_ms()), grace_ms },
            completions: Arc::new(PostCompletions {
                mailboxes,
                store_failure: told,
                damages: Arc::clone(&damages),
            }),
            damaged,
        })?;
        let disks = DiskPool::start(&engine, clock, DISK_THREADS)
            .map_err(|error| ServerError::System { what: "a thread", why: error.to_string() })?;
        Ok(Self { engine, disks: Arc::new(disks), failure, damages, memory, judged_clock })
    }
}

/// Forwards the engine's callbacks to the shards' mailboxes.
struct PostCompletions {
    mailboxes: Arc<[Arc<Mailbox>]>,
    store_failure: Arc<StoreFailure>,
    damages: Arc<Damages>,
}

impl Completions for PostCompletions {
    fn durable(&self, shard: ShardIndex, seq: kvorum_node::LogSeq) {
        self.mailboxes[usize::from(shard.0)].post([Mail::Durable(seq, Instant::now())]);
    }

    fn failed(&self, error: &StoreError) {
        let error = self.store_failure.note(error);
        for mailbox in self.mailboxes.iter() {
            mailbox.post([Mail::Input(Input::LogFailed(error.clone()))]);
        }
    }

    fn damaged(&self, damage: &Damage) {
        self.damages.note(damage);
    }
}
