//! The largest and the fastest-growing keys of this node's replicas. Each shard looks at the
//! records that it stores, so nothing is scanned. A file carries the names over a restart.

mod tracker;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_frontend::lock;
use kvorum_record::StoredKey;
use tokio::sync::watch;

use self::tracker::Tracker;
use super::control_loop::Snapshot;
use crate::codec::opaque::{decode_keys, encode_keys};
use crate::host::clock::Clock;
use crate::report::{VersionedKey, choose_big_keys};
use crate::storage::bounded_file;
use crate::storage::data_dir::replace_in;
use kvorum_engine::Engine;

const FILE: &str = "big-keys.cache";
const MAX_FILE_BYTES: u64 = 64 << 20;

const TICK: Duration = Duration::from_secs(1);
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// The keys of each shard that are read from the store in one tick.
const CHECKS_PER_TICK: usize = 32;

/// A tracker for each shard. A shard's thread locks its own once for each batch of writes.
pub(crate) struct BigKeys(Box<[Mutex<Tracker>]>);

/// What keeps the trackers current.
pub(crate) struct Upkeep {
    pub(crate) keys: Arc<BigKeys>,
    pub(crate) engine: Weak<dyn Engine>,
    /// `None` if the engine keeps nothing on disk.
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) clock: Clock,
}

impl BigKeys {
    /// The file is only a hint, because each of its keys is looked up before it is shown.
    pub(crate) fn load(shards: usize, directory: &Path) -> Self {
        let keys = Self((0..shards).map(|_| Mutex::default()).collect());
        let file = bounded_file::read(&directory.join(FILE), MAX_FILE_BYTES).unwrap_or_default();
        let saved = decode_keys(&file).unwrap_or_default();
        for key in saved.into_iter().flat_map(StoredKey::parse) {
            keys.of_shard(usize::from(key.partition().0) % shards).restore(key);
        }
        keys
    }

    pub(crate) fn of_shard(&self, shard: usize) -> MutexGuard<'_, Tracker> {
        lock(&self.0[shard])
    }

    pub(crate) fn report(&self, view: &View, keyspace: Option<&str>) -> Vec<VersionedKey> {
        let all = self.0.iter().flat_map(|tracker| lock(tracker).report(&view.catalog));
        choose_big_keys(
            all.filter(|key| keyspace.is_none_or(|name| name == key.big.keyspace)).collect(),
        )
    }

    /// Blocks. No lock is held during a read.
    fn check(&self, engine: &dyn Engine, view: &View) {
        for tracker in &self.0 {
            let due = lock(tracker).unchecked(CHECKS_PER_TICK);
            for key in due {
                let record = engine.get(&key).ok().flatten();
                lock(tracker).on_checked(&key, record.as_ref(), &view.catalog);
            }
        }
    }

    fn to_saved(&self) -> Vec<Bytes> {
        let mut keys: Vec<_> = self.0.iter().flat_map(|tracker| lock(tracker).names()).collect();
        keys.sort_unstable();
        keys
    }
}

impl Upkeep {
    /// Runs until the task is aborted.
    pub(crate) async fn run(self) {
        let mut saved = self.keys.to_saved();
        let mut may_save_at = Duration::ZERO;
        loop {
            tokio::time::sleep(TICK).await;
            let view = Arc::clone(&self.snapshot.borrow().view);
            if view.layout.is_none() {
                continue;
            }
            let now = self.clock.now();
            let is_held = |key: &StoredKey| {
                view.catalog.by_storage_id(key.keyspace()).is_some()
                    && view.replicas(key.partition()).any(|replica| replica.id == view.me)
            };
            let mut has_unchecked = false;
            for tracker in &self.keys.0 {
                let mut tracker = lock(tracker);
                tracker.tick(now, is_held);
                has_unchecked |= !tracker.unchecked(1).is_empty();
            }
            if has_unchecked && let Some(engine) = self.engine.upgrade() {
                let keys = Arc::clone(&self.keys);
                let _ = tokio::task::spawn_blocking(move || keys.check(&*engine, &view)).await;
            }

            if now.elapsed >= may_save_at
                && let current = self.keys.to_saved()
                && current != saved
                && let Some(data_dir) = self.data_dir.clone()
            {
                may_save_at = now.elapsed + SAVE_INTERVAL;
                let file = encode_keys(&current);
                let write = move || replace_in(&data_dir, FILE, &file);
                if let Ok(Ok(())) = tokio::task::spawn_blocking(write).await {
                    saved = current;
                }
            }
        }
    }
}
