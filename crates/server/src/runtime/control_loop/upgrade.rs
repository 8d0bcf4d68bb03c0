//! Saves the hold on upgrades. It has a file of its own, which survives a rollback because older
//! versions ignore it.

use std::time::Duration;

use kvorum_control::UpgradeHold;
use tokio::sync::watch;

use crate::storage::data_dir::Run;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The task that saves ends when this is dropped.
pub(crate) struct HoldSaver {
    wanted: watch::Sender<UpgradeHold>,
    saved: watch::Receiver<UpgradeHold>,
}

impl HoldSaver {
    pub(crate) fn start(saves: Run, on_disk: UpgradeHold) -> Self {
        let (wanted, mut changes) = watch::channel(on_disk);
        let (done, saved) = watch::channel(on_disk);
        tokio::spawn(async move {
            while changes.changed().await.is_ok() && !done.is_closed() {
                let hold = *changes.borrow_and_update();
                let saves = saves.clone();
                match tokio::task::spawn_blocking(move || saves.save_upgrade_hold(hold)).await {
                    Ok(Ok(())) => drop(done.send(hold)),
                    Ok(Err(error)) => {
                        tracing::error!(
                            "cannot save the hold on upgrades: {error}; check the data directory"
                        );
                        tokio::time::sleep(RETRY_INTERVAL).await;
                        changes.mark_changed();
                    }
                    Err(_) => return,
                }
            }
        });
        Self { wanted, saved }
    }

    pub(super) fn save(&self, hold: UpgradeHold) {
        self.wanted.send_if_modified(|wanted| std::mem::replace(wanted, hold) != hold);
    }

    pub(super) fn pending(&self, hold: UpgradeHold) -> PendingHold {
        PendingHold { hold, saved: self.saved.clone() }
    }
}

/// A decision that may not be durable yet.
#[derive(Debug)]
pub(crate) struct PendingHold {
    hold: UpgradeHold,
    saved: watch::Receiver<UpgradeHold>,
}

impl PendingHold {
    pub(crate) async fn wait_until_saved(mut self, timeout: Duration) -> bool {
        let saved = self.saved.wait_for(|saved| *saved >= self.hold);
        matches!(tokio::time::timeout(timeout, saved).await, Ok(Ok(_)))
    }
}
