//! Measures this node's load, for autoscaling. Every few seconds each shard is sent a probe through
//! its mailbox, and the probe's delay gives the shard's queueing time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvorum_cluster::View;
use kvorum_control::Load;
use kvorum_frontend::lock;
use kvorum_journal::Activity;
use kvorum_monitor::CacheStats;
use kvorum_node::strong::JournalStats;
use kvorum_node::{BackgroundStats, Phases, strong};
use kvorum_record::KeyspaceId;

use crate::host::resident::resident_bytes;
use crate::report::sum_caches;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk_space::DiskSpace;

/// One shard's latest statistics.
#[derive(Debug, Default)]
pub(crate) struct ShardStats {
    /// Requests served since the shard started.
    served: AtomicU64,
    /// The queueing time of the last probe, in microseconds.
    queue_us: AtomicU64,
    /// The longest turn of the shard's thread in the last 10 to 20 seconds.
    longest_turn: Mutex<Duration>,
    background: Mutex<BackgroundStats>,
    /// Latencies of the request phases on this shard.
    phases: Mutex<Phases>,
    journals: Mutex<JournalStats>,
    caches: Mutex<BTreeMap<KeyspaceId, strong::CacheStats>>,
}

impl ShardStats {
    pub(crate) fn longest_turn(&self) -> Duration {
        *lock(&self.longest_turn)
    }

    pub(crate) fn background(&self) -> BackgroundStats {
        *lock(&self.background)
    }

    pub(crate) fn journals(&self) -> MutexGuard<'_, JournalStats> {
        self.journals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn phases(&self) -> MutexGuard<'_, Phases> {
        self.phases.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A load probe, sent to a shard.
#[derive(Debug)]
pub(crate) struct Probe {
    asked: Instant,
    stats: Arc<ShardStats>,
}

impl Probe {
    pub(crate) fn set_longest_turn(&self, turn: Duration) {
        *lock(&self.stats.longest_turn) = turn;
    }

    pub(crate) fn set_background(&self, background: BackgroundStats) {
        *lock(&self.stats.background) = background;
    }

    pub(crate) fn set_caches(&self, caches: BTreeMap<KeyspaceId, strong::CacheStats>) {
        *lock(&self.stats.caches) = caches;
    }

    /// Records the shard's statistics when it processes the probe.
    pub(crate) fn answer(self, served: u64, journals: JournalStats, phases: &Phases) {
        *self.stats.phases() = *phases;
        *self.stats.journals() = journals;
        let waited = u64::try_from(self.asked.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.stats.queue_us.store(waited, Ordering::Relaxed);
        self.stats.served.store(served, Ordering::Relaxed);
    }
}

/// The statistics of all shards.
pub(crate) type Shards = Arc<[Arc<ShardStats>]>;

/// This node's part in each keyspace with a size limit, by name.
pub(crate) fn caches(shards: &Shards, view: &View) -> BTreeMap<String, CacheStats> {
    let mut caches = BTreeMap::new();
    for keyspace in view.catalog.keyspaces() {
        let Some(max_bytes) = view.catalog.cache(keyspace.id).limit_bytes() else { continue };
        let parts = shards.iter().map(|shard| {
            let part = lock(&shard.caches).get(&keyspace.id).copied().unwrap_or_default();
            let Activity { hits, misses, evictions, .. } = part.activity;
            let mut stats = CacheStats::default();
            stats.max_bytes = max_bytes;
            stats.used_bytes = part.bytes;
            stats.hits = hits;
            stats.misses = misses;
            stats.evictions = evictions;
            stats
        });
        caches.insert(keyspace.name.to_string(), parts.reduce(sum_caches).unwrap_or_default());
    }
    caches
}

pub(crate) struct LoadMeter {
    disk_space: Arc<DiskSpace>,
    memory: u64,
    shards: Shards,
    /// The time of the last measurement, and the requests served by then.
    last: (Instant, u64),
}

impl LoadMeter {
    /// `memory` is the process's memory budget.
    pub(crate) fn new(disk_space: Arc<DiskSpace>, memory: u64, shards: Shards) -> Self {
        Self { disk_space, memory, shards, last: (Instant::now(), 0) }
    }

    /// Computes the load from the previous probes, and sends new ones.
    pub(crate) fn measure(&mut self, mailboxes: &[Arc<Mailbox>]) -> Load {
        let (now, (then, before)) = (Instant::now(), self.last);
        let of = |what: fn(&ShardStats) -> &AtomicU64| {
            self.shards.iter().map(move |it| what(it).load(Ordering::Relaxed))
        };
        let (served, queue_us) = (of(|it| &it.served).sum(), of(|it| &it.queue_us).max());
        let seconds = (now - then).as_secs_f64().max(0.001);
        let operations = (u64::saturating_sub(served, before) as f64 / seconds) as u64;
        self.last = (now, served);
        for (mailbox, stats) in mailboxes.iter().zip(&*self.shards) {
            let probe = Probe { asked: now, stats: Arc::clone(stats) };
            mailbox.post([Mail::Probe(probe)]);
        }
        let permille =
            |part: u64, whole: u64| (part.saturating_mul(1000) / whole.max(1)).min(1000) as u32;
        let (used, disk_bytes) = self.disk_space.used().unwrap_or_default();
        Load {
            operations,
            queue_us: queue_us.unwrap_or(0),
            disk_permille: permille(used, disk_bytes),
            memory_permille: permille(resident_bytes().unwrap_or(0), self.memory),
            disk_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_engine::Shares;

    use super::*;

    #[tokio::test]
    async fn load_reflects_the_probe_results() {
        let disk_space = Arc::new(DiskSpace::for_store(&Shares::of(64 << 20)));
        let mailboxes = [Arc::new(Mailbox::default()), Arc::new(Mailbox::default())];
        let mut meter =
            LoadMeter::new(disk_space, 1 << 40, [Arc::default(), Arc::default()].into());
        meter.last.0 -= Duration::from_secs(1);
        let started = Instant::now();
        assert_eq!(meter.measure(&mailboxes).operations, 0);
        assert!(meter.last.0 >= started, "a measurement starts a new interval");
        tokio::time::sleep(Duration::from_millis(20)).await;
        for (mailbox, served) in mailboxes.iter().zip([1000, 500]) {
            for mail in mailbox.take().await {
                let Mail::Probe(probe) = mail else { panic!("{mail:?}") };
                probe.answer(served, JournalStats::default(), &Phases::default());
            }
        }
        let previous = meter.last.0;
        let load = meter.measure(&mailboxes);
        let seconds = (meter.last.0 - previous).as_secs_f64();
        assert_eq!(load.operations, (1500.0 / seconds) as u64);
        assert!(load.queue_us >= 20_000, "{load:?}");
        assert!((load.disk_permille, load.memory_permille) == (0, 0), "{load:?}");
    }
}
