//! The state that commands work with: that of the node, and that of one client.

pub(crate) mod caching;
pub(crate) mod caller;
pub(crate) mod client;
pub(crate) mod cursor;
pub(crate) mod hot_keys;
pub(crate) mod kill;
pub(crate) mod leading;
mod slow_command;
pub(crate) mod tracking;
pub(crate) mod waiters;
pub(crate) mod workers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kvorum_cluster::CacheSettings;
use kvorum_frontend::memory::Allowance;
use kvorum_frontend::pipeline_collector::Combiner;
use kvorum_frontend::{Feed, Host, RecentCounts};
use kvorum_journal::RangeMap;
use kvorum_record::KeyspaceId;
use kvorum_redis_leader::script_cache::{ScriptCache, Storage};
use kvorum_redis_leader::{DATABASES, Database};
use kvorum_ring::Placement;
use tokio::time::Instant;

use crate::settings::Settings;
use crate::shared::leading::Leading;
use crate::shared::waiters::Waiters;
use crate::usage::RedisUsage;
use caller::RedisCaller;
use hot_keys::HotKeys;
use tracking::Tracker;

pub(crate) type Key = (Database, Bytes);

/// What the connections of a node share.
pub(crate) struct Shared {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) settings: Settings,
    pub(crate) usage: RedisUsage,
    pub(crate) leading: Arc<Leading>,
    pub(crate) tracker: Arc<Tracker>,
    pub(crate) waiters: Mutex<Waiters>,
    pub(crate) counts: Mutex<BTreeMap<Database, CachedCounts>>,
    pub(crate) memory: Arc<Allowance>,
    pub(crate) scripts: ScriptCache,
    /// By shard.
    combiners: Vec<Arc<Combiner<RedisCaller>>>,
    /// By shard, so no lock is ever contended.
    hot_keys: Vec<Mutex<HotKeys>>,

    /// By [`Database::index`], the id of the keyspace whose creation this node has waited for.
    writable: [AtomicU64; DATABASES as usize + 1],
}

#[derive(Default)]
pub(crate) struct CachedCounts {
    pub(crate) counts: Arc<RecentCounts>,
    pub(crate) asked_at: Option<Instant>,
}

impl Shared {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        settings: Settings,
        address: SocketAddr,
        leading: Arc<Leading>,
    ) -> Arc<Self> {
        let memory = Arc::clone(&host.facts().allowance);
        let tracker = Tracker::new(Arc::clone(&host));
        Arc::new(Self {
            usage: RedisUsage::new(address, host.facts().shards),
            combiners: (0..host.facts().shards)
                .map(|_| RedisCaller { host: Arc::clone(&host), tracker: Arc::clone(&tracker) })
                .map(Combiner::new)
                .collect(),
            hot_keys: (0..host.facts().shards).map(|_| Mutex::default()).collect(),
            tracker,
            host,
            settings,
            leading,
            waiters: Mutex::new(Waiters::new(memory.limits.command / 2)),
            counts: Mutex::default(),
            scripts: ScriptCache::new(memory.limits.cached_scripts),
            memory,

            writable: std::array::from_fn(|_| AtomicU64::new(u64::MAX)),
        })
    }

    /// The placement that a database has, or gets with its first write.
    pub(crate) fn placement(&self, database: Database) -> Placement {
        self.host.with_view(|view| match view.catalog.by_name(database.keyspace()) {
            Some(keyspace) => view.catalog.placement(keyspace.id),
            None => self.host.new_database_placement(),
        })
    }

    /// The cache settings that a database has, or gets with its first write.
    pub(crate) fn cache(&self, database: Database) -> CacheSettings {
        self.host.with_view(|view| match view.catalog.by_name(database.keyspace()) {
            Some(keyspace) => view.catalog.cache(keyspace.id),
            None => {
                view.catalog.default_caches().get(database.keyspace()).copied().unwrap_or_default()
            }
        })
    }

    /// The map of a database with placement `range`.
    pub(crate) fn ranges(&self, database: Database) -> Option<Arc<RangeMap>> {
        self.host.with_view(|view| {
            view.catalog.ranges(view.catalog.by_name(database.keyspace())?.id).cloned()
        })
    }

    /// The journal that holds a key.
    pub(crate) fn feed_of(&self, database: Database, key: &[u8]) -> Option<Feed> {
        self.host.with_view(|view| {
            let keyspace = view.catalog.by_name(database.keyspace())?.id;
            let storage_id =
                view.catalog.storage_id(keyspace).filter(|id| view.catalog.has_journals(*id))?;
            Some(Feed { keyspace, storage_id, partition: view.partition_in(keyspace, key)? })
        })
    }

    /// The number of scripts in this node's cache.
    pub(crate) fn cached_scripts(&self) -> usize {
        self.scripts.count(self.host.with_view(Storage::of))
    }

    pub(crate) fn is_writable(&self, database: Database, id: KeyspaceId) -> bool {
        self.writable[database.index()].load(Ordering::Relaxed) == u64::from(id.0)
    }

    pub(crate) fn set_writable(&self, database: Database, id: KeyspaceId) {
        self.writable[database.index()].store(id.0.into(), Ordering::Relaxed);
    }
}
