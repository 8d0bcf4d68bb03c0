//! Polls the free disk space, and notifies the shards and the control plane when it becomes low or
//! recovers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kvorum_node::{ControlInput, Input};
use tokio::sync::mpsc;

use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk_space::{DiskSpace, Reading};

/// The polling interval. The disk reserve includes the data that can be written in this time.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polls the disk while the node runs, and reports when free space becomes low or recovers.
pub(crate) async fn watch(
    disk_space: Arc<DiskSpace>,
    directory: PathBuf,
    mailboxes: Arc<[Arc<Mailbox>]>,
    control: mpsc::Sender<ControlInput>,
) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let path = directory.clone();
        // A hung disk must not block gossip.
        let Ok(Ok(reading)) = tokio::task::spawn_blocking(move || Reading::of(&path)).await else {
            continue;
        };
        if !disk_space.update(reading) {
            continue;
        }
        let is_low = disk_space.is_low();
        for mailbox in mailboxes.iter() {
            mailbox.post([Mail::Input(Input::DiskLow(is_low))]);
        }
        let (free, reserved) = disk_space.free_and_reserved().unwrap_or_default();
        let (path, free, reserved) = (directory.display(), free >> 20, reserved >> 20);
        if is_low {
            tracing::error!(
                "the disk of {path} is almost full: {free} MiB are free, and {reserved} MiB are \
                 needed to flush data from memory; this node rejects writes but still serves \
                 reads; free up space, and it resumes automatically"
            );
        } else {
            tracing::info!(
                "the disk of {path} has enough free space again, {free} MiB: this node accepts \
                 writes"
            );
        }
        if control.send(ControlInput::DiskLow(is_low)).await.is_err() {
            return;
        }
    }
}
