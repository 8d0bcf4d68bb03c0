//! Polls the free disk space, and notifies the shards and the control plane when it becomes low or
//! recovers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kvorum_node::{ControlInput, Input};
use tokio::sync::mpsc;

use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk_space::{Reading, Room};

/// The polling interval. The disk reserve includes the data that can be written in this time.
const EVERY: Duration = Duration::from_millis(250);

/// Polls the disk while the node runs, and reports when free space becomes low or recovers.
pub(crate) async fn watch(
    room: Arc<Room>,
    directory: PathBuf,
    mailboxes: Arc<[Arc<Mailbox>]>,
    control: mpsc::Sender<ControlInput>,
) {
    let mut ticks = tokio::time::interval(EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let place = directory.clone();
        // A hung disk must not block gossip.
        let Ok(Ok(reading)) = tokio::task::spawn_blocking(move || Reading::of(&place)).await else {
            continue;
        };
        if !room.judge(reading) {
            continue;
        }
        let is_low = room.is_low();
        for mailbox in mailboxes.iter() {
            mailbox.post([Mail::Input(Input::DiskLow(is_low))]);
        }
        let (free, reserved) = room.free_and_reserved().unwrap_or_default();
        let (place, free, reserved) = (directory.display(), free >> 20, reserved >> 20);
        if is_low {
            tracing::error!(
                "the disk of {place} is almost full: {free} MiB are free, and {reserved} MiB are \
                 needed to flush data from memory; this node rejects writes but still serves \
                 reads; free up space, and it resumes automatically"
            );
        } else {
            tracing::info!(
                "the disk of {place} has enough free space again, {free} MiB: this node accepts \
                 writes"
            );
        }
        if control.send(ControlInput::DiskLow(is_low)).await.is_err() {
            return;
        }
    }
}
