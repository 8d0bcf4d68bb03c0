//! An operator who converts each strong keyspace from `single` to `range`, and then splits and
//! merges its ranges all the time. No request may notice that.

use std::thread::JoinHandle;
use std::time::Duration;

use kvorum_client::{Client, Config, Error, Keyspace, Placement, ScanOptions};
use tokio::sync::oneshot;

use super::block_on;

const PAUSE: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(2);
/// With this many ranges, a keyspace is only merged. With two, it is only split.
const MANY_RANGES: usize = 4;
/// A split is at one of the keyspace's first keys.
const SCANNED_KEYS: u64 = 200;

/// Works until it is dropped.
pub(super) struct Mover {
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Mover {
    pub(super) fn start(endpoints: Vec<String>) -> Self {
        let (stop, stopping) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            block_on(async {
                tokio::select! {
                    _ = stopping => {}
                    () = keep_moving(Config::new(endpoints).timeout(TIMEOUT)) => {}
                }
            });
        });
        Self { running: Some((stop, thread)) }
    }
}

impl Drop for Mover {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// Errors are normal, because the test stops nodes and drops keyspaces.
async fn keep_moving(config: Config) {
    let mut random = fastrand::Rng::with_seed(1);
    let client = loop {
        match Client::connect(config.clone()).await {
            Ok(client) => break client,
            Err(_) => tokio::time::sleep(TIMEOUT).await,
        }
    };
    loop {
        tokio::time::sleep(PAUSE).await;
        let Ok(listing) = client.admin().keyspaces().await else { continue };
        for keyspace in listing.keyspaces.iter().filter(|keyspace| keyspace.mode == "strong") {
            let step = change(&client, keyspace, &mut random);
            let _ = tokio::time::timeout(TIMEOUT, step).await;
        }
    }
}

async fn change(
    client: &Client,
    keyspace: &Keyspace,
    random: &mut fastrand::Rng,
) -> Result<(), Error> {
    let name = &keyspace.name;
    match keyspace.placement {
        Placement::Single(_) => {
            client.admin().convert_keyspace(name, "range").await?;
        }
        Placement::Range(_) if random.usize(2..MANY_RANGES) < keyspace.ranges.len() => {
            let later = &keyspace.ranges[random.usize(1..keyspace.ranges.len())];
            client.admin().merge_range(name, later.from.clone(), |_| {}).await?;
        }
        Placement::Range(_) => {
            let options = ScanOptions::new().keys_only().limit(SCANNED_KEYS);
            let mut rows = client.in_keyspace(name).scan_rows(options);
            let mut keys = Vec::new();
            while let Some(row) = rows.next_row().await? {
                keys.push(row.key);
            }
            if let Some(key) = random.choice(keys) {
                client.admin().split_range(name, key, |_| {}).await?;
            }
        }
        _ => {}
    }
    Ok(())
}
