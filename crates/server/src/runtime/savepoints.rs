//! Saves the shards' Merkle trees from time to time, so that a crash costs a read of the changes
//! since then, instead of a read of all data.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kvorum_record::{Openings, Savepoint};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk_space::DiskSpace;
use crate::storage::saved_trees::Savepoints;
use kvorum_engine::Engine;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a savepoint is this, and the time to write its size at that rate.
const MIN_PAUSE: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND: usize = 256 << 10;
/// A store that verification reads within this time needs no savepoints.
const REBUILD_SECONDS: u64 = 60;
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(crate) struct Saver {
    pub(crate) engine: Weak<dyn Engine>,
    pub(crate) openings: Openings,
    pub(crate) savepoints: Arc<Savepoints>,
    pub(crate) mailboxes: Arc<[Arc<Mailbox>]>,
    pub(crate) disk_space: Arc<DiskSpace>,
    /// The bytes per second at which lost trees are rebuilt.
    pub(crate) rebuild_rate: u64,
}

impl Saver {
    /// Runs until the task is aborted, or the store is closed.
    pub(crate) async fn run(self) {
        let mut saved_at = None;
        let mut not_before = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some(engine) = self.engine.upgrade() else { return };
            let is_large = engine.size_bytes() / REBUILD_SECONDS > self.rebuild_rate;
            let sequence = engine.sequence();
            drop(engine);
            if !is_large || self.disk_space.is_low() {
                // A failure is tried again.
                self.with_file(Savepoints::discard).await;
            } else if Instant::now() >= not_before
                && (saved_at != sequence
                    || self.with_file(|file, _| file.exists()).await != Some(true))
            {
                let bytes = self.save().await;
                saved_at = sequence;
                not_before = Instant::now() + MIN_PAUSE;
                not_before += Duration::from_secs((bytes / BYTES_PER_SECOND) as u64);
            }
        }
    }

    /// Returns the size of the savepoint.
    async fn save(&self) -> usize {
        self.with_file(|file, _| file.begin()).await;
        let mut shards = Vec::new();
        for mailbox in self.mailboxes.iter() {
            let Some(state) = self.state_of(mailbox).await else { return 0 };
            shards.push(state);
        }
        let bytes = shards.iter().map(|(_, state)| state.len()).sum();
        let savepoint = Savepoint::new(&self.openings, shards);
        if let Some(Err(error)) =
            self.with_file(|file, engine| file.commit(engine, savepoint)).await
        {
            tracing::warn!("cannot save the Merkle trees: {error}; a crash would lose them");
        }
        bytes
    }

    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Savepoints, &dyn Engine) -> T + Send + 'static,
    ) -> Option<T> {
        let engine = self.engine.upgrade()?;
        let savepoints = Arc::clone(&self.savepoints);
        spawn_blocking(move || work(&savepoints, &*engine)).await.ok()
    }

    /// Waits until a shard can be saved. After a crash, that is once it has replayed its changes.
    async fn state_of(&self, mailbox: &Mailbox) -> Option<(u64, Bytes)> {
        while !self.disk_space.is_low() {
            let (reply, state) = oneshot::channel();
            mailbox.post([Mail::Save(reply)]);
            match state.await {
                Ok(state) => return Some(state),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
        None
    }
}
