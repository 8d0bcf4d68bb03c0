//! Polls the free disk space and passes it to the engine. Notifies the shards and the control plane
//! when it becomes low or recovers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kvorum_control::ControlInput;
use kvorum_node::ShardInput;
use tokio::sync::mpsc;

use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk_space::{DiskSpace, Level, Reading};
use kvorum_engine::Engine;

/// The polling interval. Writes that use up their budget cause an earlier reading.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Watches the disk of a store during one run of a node.
pub(crate) struct DiskWatch {
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) directory: PathBuf,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) mailboxes: Arc<[Arc<Mailbox>]>,
    pub(crate) control: mpsc::Sender<ControlInput>,
}

impl DiskWatch {
    pub(crate) async fn run(self) {
        let budget = &self.disk_space.budget;
        loop {
            let before = self.disk_space.level();
            let path = self.directory.clone();
            // A hung disk must not block gossip.
            if let Ok(Ok(reading)) = tokio::task::spawn_blocking(move || Reading::of(&path)).await {
                self.disk_space.set_scratch(self.engine.scratch_bytes());
                self.disk_space.update(reading);
                self.engine.limit_space(self.disk_space.free_for_engine());
            }
            let level = self.disk_space.level();
            if level != before {
                self.announce(before, level);
            }
            budget.renew(self.disk_space.write_allowance());
            let is_low = level != Level::Enough;
            if is_low != (before != Level::Enough)
                && self.control.send(ControlInput::DiskLow(is_low)).await.is_err()
            {
                return budget.renew(u64::MAX);
            }
            let _ = tokio::time::timeout(POLL_INTERVAL, budget.exhausted()).await;
        }
    }

    /// Notifies the shards of a new level, and logs it.
    fn announce(&self, before: Level, level: Level) {
        let space = match level {
            Level::Enough => kvorum_node::DiskSpace::Enough,
            Level::Low => kvorum_node::DiskSpace::Low,
            Level::Critical => kvorum_node::DiskSpace::Critical,
        };
        for mailbox in self.mailboxes.iter() {
            mailbox.post([Mail::Input(ShardInput::DiskSpace(space))]);
        }
        let (free, reserved) = self.disk_space.free_and_reserved().unwrap_or_default();
        let (path, free, reserved) = (self.directory.display(), free >> 20, reserved >> 20);
        match (before, level) {
            (_, Level::Enough) => tracing::info!(
                "the disk of {path} has enough free space again, {free} MiB: this node accepts \
                 writes"
            ),
            (Level::Critical, Level::Low) => tracing::info!(
                "the disk of {path} has {free} MiB free: this node accepts deletes again"
            ),
            (_, Level::Low) => tracing::error!(
                "the disk of {path} is almost full: {free} MiB are free, and {reserved} MiB are \
                 reserved for flushes and compactions; this node rejects writes but still serves \
                 reads and deletes; delete keys, truncate a keyspace, run `kvctl compact`, add \
                 nodes or free up space, and it resumes automatically"
            ),
            (_, Level::Critical) => tracing::error!(
                "the disk of {path} is almost full: only {free} MiB of the {reserved} MiB reserved \
                 for flushes and compactions are free; this node rejects writes and deletes but \
                 still serves reads; truncate a keyspace or free up space, and it resumes \
                 automatically"
            ),
        }
    }
}
