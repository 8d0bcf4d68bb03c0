//! Polls the free disk space, and notifies the shards and the control plane when it becomes low or
//! recovers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kvorum_node::{ControlInput, Input};
use tokio::sync::mpsc;

use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk_space::{Reading, Room};

/// How often the disk is read. What may be written in that time is part of the reserve.
const EVERY: Duration = Duration::from_millis(250);

/// Looks at the disk for as long as the node runs, and tells of it whenever that has changed.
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
        // A disk that hangs must not hang gossip.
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
                "the disk of {place} is almost full: {free} MiB are free, and {reserved} are \
                 needed to write what is in memory; this node takes no writes and serves reads; \
                 make room, and it goes on by itself"
            );
        } else {
            tracing::info!(
                "the disk of {place} has room again, {free} MiB: this node takes writes"
            );
        }
        if control.send(ControlInput::DiskLow(is_low)).await.is_err() {
            return;
        }
    }
}
