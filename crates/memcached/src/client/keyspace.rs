//! The port's keyspace. It is read as empty until the first write creates it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_cluster::{CacheSettings, SAFE_DEFAULTS_PROTOCOL};
use kvorum_frontend::pipeline_collector::Combiner;
use kvorum_frontend::pipeline_collector::stride::{Destination, Leg, Stride};
use kvorum_frontend::{Failure, Host, RecentCounts, Right, Target, random};
use kvorum_journal::{Eviction, RangeMap};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Placement};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Client;
use crate::combiner::{Location, MemcachedCaller};
use crate::command::Command;
use crate::stats::Counters;

/// The limit of a keyspace that the port creates.
const DEFAULT_SIZE_BYTES: u64 = 1 << 30;

/// What the connections of a node share.
pub(crate) struct Port {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) target: Target,
    /// These two are by shard.
    pub(crate) counters: Vec<Counters>,
    pub(super) combiners: Vec<Arc<Combiner<MemcachedCaller>>>,
    /// The id of the keyspace whose creation this node has waited for.
    writable: AtomicU64,
    pub(super) counts: RecentCounts,
    /// Identifies this process, and so its monotonic clock.
    pub(crate) process: u64,
    /// Dropping the sender cancels the flush that waits for its delay.
    pub(super) scheduled_flush: Mutex<Option<oneshot::Sender<()>>>,
}

/// Where the keyspace puts its keys.
pub(super) struct Locator {
    placement: Placement,
    ranges: Option<Arc<RangeMap>>,
    /// Whether all leaders can run a pipeline across journals, and read a large value whole.
    pub(super) is_upgraded: bool,
}

impl Locator {
    /// With placement `range`, the first commands that go into the next call.
    pub(super) fn next_leg(&self, stride: &Stride, commands: &[Command]) -> Option<Leg> {
        let ranges = self.ranges.as_ref().filter(|_| self.is_upgraded)?;
        // Only a key's own journal knows of its last use, and a lock counts as one.
        let destinations = commands.iter().map(|command| Destination {
            journal: ranges.owner(&command.key),
            may_cross: !command.wants_last_use && !command.is_no_use,
        });
        Some(stride.next_leg(destinations, commands.len()))
    }

    pub(super) fn locate(&self, key: &[u8]) -> Location {
        match &self.ranges {
            Some(ranges) => Location::Journal(ranges.owner(key)),
            None => Location::Slot(self.placement.token_of(key)),
        }
    }
}

impl Port {
    pub(crate) fn new(host: Arc<dyn Host>, keyspace: &'static str) -> Self {
        let shards = 0..host.facts().shards;
        Self {
            target: Target { keyspace, stored_in: None },
            counters: shards.clone().map(|_| Counters::default()).collect(),
            combiners: shards
                .map(|_| Combiner::new(MemcachedCaller { host: Arc::clone(&host) }))
                .collect(),
            writable: AtomicU64::new(u64::MAX),
            counts: RecentCounts::default(),
            process: random(),
            scheduled_flush: Mutex::default(),
            host,
        }
    }

    fn id(&self) -> Option<KeyspaceId> {
        self.host.with_view(|view| Some(view.catalog.by_name(self.target.keyspace)?.id))
    }

    pub(super) fn locator(&self) -> Locator {
        self.host.with_view(|view| match view.catalog.by_name(self.target.keyspace) {
            Some(keyspace) => Locator {
                placement: view.catalog.placement(keyspace.id),
                ranges: view.catalog.ranges(keyspace.id).cloned(),
                is_upgraded: view.protocol() >= SAFE_DEFAULTS_PROTOCOL,
            },
            None => Locator {
                placement: Placement::Single(PartitionId(0)),
                ranges: None,
                is_upgraded: false,
            },
        })
    }

    /// The settings that the keyspace has, or gets with its first write.
    pub(super) fn settings(&self) -> CacheSettings {
        if let Some(id) = self.id() {
            return self.host.with_view(|view| view.catalog.cache(id));
        }
        CacheSettings {
            max_size_bytes: Some(DEFAULT_SIZE_BYTES),
            eviction: Some(Eviction::Lru),
            max_value_bytes: Some(CacheSettings::MAX_VALUE_BYTES),
        }
    }
}

impl Client {
    /// The keyspace, which is created for a writer. `None` if no node has it.
    pub(super) async fn open(
        &self,
        right: Right,
        timeout: Duration,
    ) -> Result<Option<KeyspaceId>, Failure> {
        let port = &self.port;
        match port.id() {
            Some(id)
                if right == Right::Read
                    || port.writable.load(Ordering::Relaxed) == u64::from(id.0) =>
            {
                Ok(Some(id))
            }
            // Whatever becomes of a creation, no command has run.
            _ => match Box::pin(self.ask_voters(right, Instant::now() + timeout)).await {
                Err(Failure::Indeterminate(why)) => Err(Failure::Unavailable(why)),
                result => result,
            },
        }
    }

    async fn ask_voters(
        &self,
        right: Right,
        deadline: Instant,
    ) -> Result<Option<KeyspaceId>, Failure> {
        let port = &self.port;
        self.principal.authorize(port.target, right)?;
        if right == Right::Write {
            let id = self.principal.create_cache(port.target, port.settings(), deadline).await?;
            port.writable.store(id.0.into(), Ordering::Relaxed);
        } else {
            let current = port.host.current_catalog(deadline).await?;
            if port.host.with_view(|view| view.catalog.version()) >= current {
                return Ok(port.id());
            }
        }
        let outdated =
            || Failure::Unavailable("this node's list of keyspaces is out of date".into());
        port.id().map(Some).ok_or_else(outdated)
    }
}
