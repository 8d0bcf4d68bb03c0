//! Waits between attempts on a lock that is taken, with a watch if the keyspace has journals.

use core::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::{Client, Compared, Watch, WatchOptions};

#[derive(Default)]
pub(super) struct Waiter {
    watch: Option<Watch>,
    /// Whether the last attempt to start a watch has failed.
    must_poll: bool,
}

impl Waiter {
    /// Returns when the key may differ from `seen`, which is after `pause` without a watch.
    pub(super) async fn wait(
        &mut self,
        client: &Client,
        key: &Bytes,
        seen: &Compared,
        pause: Duration,
    ) {
        if let Some(watch) = &mut self.watch {
            while let Ok(event) = watch.next_event().await {
                // A renewal keeps the value.
                let value = event.value.map(|version| version.value);
                if event.version >= seen.version && (value.is_none() || value != seen.current) {
                    return;
                }
            }
            self.watch = None;
        } else if !self.must_poll && may_have_journals(client) {
            // The caller's next attempt finds a release that came before the watch.
            self.watch = Box::pin(client.watch(WatchOptions::new().key(key.clone()))).await.ok();
            self.must_poll = self.watch.is_none();
            return;
        }
        sleep(pause).await;
    }
}

fn may_have_journals(client: &Client) -> bool {
    client.core().routes.table().is_none_or(|table| table.has_groups(client.keyspace_name()))
}
