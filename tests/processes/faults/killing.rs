//! A node is killed repeatedly while it writes. Acknowledged writes survive. After an
//! unacknowledged write, a key has either its old or its new value.
//!
//! The node has the minimum memory budget, so that it is killed during flushes and compactions.
//! `KVORUM_TEST_KILLS` sets the number of rounds.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_client::{Client, Config, Route, ScanOptions};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::harness::Cluster;

const ROUNDS: u32 = 200;
/// Number of rounds between full scans.
const ROUNDS_BETWEEN_SCANS: u32 = 20;
/// Number of connections, of writer tasks per connection, and of keys per task.
const CONNECTIONS: usize = 4;
const WRITERS: usize = 8;
const KEYS: usize = 16;
/// How long the node takes writes in each round before it is killed.
const LIFE_MS: std::ops::RangeInclusive<u64> = 10..=150;

/// A number that looks random, and depends only on `number`.
fn mix(number: u64) -> u64 {
    fastrand::Rng::with_seed(number).u64(..)
}

/// The value of a key at a version: up to 9 KB of incompressible bytes. Every ninth version is a
/// delete.
fn value(key: usize, version: u64) -> Option<Vec<u8>> {
    if version.is_multiple_of(9) {
        return None;
    }
    let seed = mix(key as u64) ^ version;
    let words = 64 + mix(seed) % 1024;
    Some(
        (0..words)
            .flat_map(|word| mix(seed.wrapping_mul(31).wrapping_add(word)).to_le_bytes())
            .collect(),
    )
}

/// The versions that a key may hold.
#[derive(Clone, Copy, Default)]
struct Known {
    /// The latest version that was acknowledged or read.
    confirmed: u64,
    /// The latest version that was sent, whether or not it was acknowledged.
    attempted: u64,
    /// Versions are never used twice.
    next: u64,
    touched: bool,
}

impl Known {
    /// Records the result of a read. Fails if it matches none of the possible versions.
    fn observe(&mut self, key: usize, found: Option<&[u8]>) -> Result<(), String> {
        let fits = |version: &u64| value(key, *version).as_deref() == found;
        let Some(version) = (self.confirmed..=self.attempted).rev().find(fits) else {
            let found =
                found.map_or("nothing".to_owned(), |found| format!("{} other bytes", found.len()));
            return Err(format!(
                "key {key} holds {found}, expected one of versions {}..={}",
                self.confirmed, self.attempted
            ));
        };
        (self.confirmed, self.attempted, self.touched) = (version, version, false);
        Ok(())
    }
}

type Model = Arc<Mutex<Vec<Known>>>;

fn name(key: usize) -> String {
    format!("key-{key:05}")
}

/// Overwrites `KEYS` keys in turn, until the node dies.
async fn write(client: Client, model: Model, first: usize) {
    for key in (first..first + KEYS).cycle() {
        let version = {
            let mut model = model.lock().unwrap();
            let known = &mut model[key];
            (known.next, known.touched) = (known.next + 1, true);
            known.attempted = known.next;
            known.next
        };
        let written = match value(key, version) {
            Some(value) => client.put(name(key), value).await,
            None => client.delete(name(key)).await,
        };
        if written.is_err() {
            return;
        }
        model.lock().unwrap()[key].confirmed = version;
    }
}

async fn connect(endpoint: &str) -> Client {
    let config = Config::new([endpoint]).route(Route::Endpoints).timeout(Duration::from_secs(20));
    Client::connect(config).await.unwrap()
}

/// Checks the keys that were written since their last check, and returns their number.
async fn check_touched(client: &Client, model: &Model) -> usize {
    let touched: Vec<usize> = (0..)
        .zip(&*model.lock().unwrap())
        .filter(|(_, known)| known.touched)
        .map(|(key, _)| key)
        .collect();
    let mut reads = JoinSet::new();
    for key in &touched {
        let (client, key) = (client.clone(), *key);
        reads.spawn(async move { (key, client.get(name(key)).await.unwrap()) });
    }
    while let Some(read) = reads.join_next().await {
        let (key, got) = read.unwrap();
        let found = got.value().map(|value| value.to_vec());
        model.lock().unwrap()[key].observe(key, found.as_deref()).unwrap();
    }
    touched.len()
}

/// Checks all keys with a scan.
async fn check_all(client: &Client, model: &Model) {
    let mut found = vec![None; model.lock().unwrap().len()];
    let mut scan = client.scan(ScanOptions::new());
    while let Some(page) = scan.next_page().await.unwrap() {
        for row in page.rows {
            let key: usize =
                str::from_utf8(&row.key).unwrap().strip_prefix("key-").unwrap().parse().unwrap();
            assert!(found[key].is_none(), "key {key} was scanned twice");
            found[key] = Some(row.versions[0].value.to_vec());
        }
    }
    for (key, (known, found)) in model.lock().unwrap().iter_mut().zip(found).enumerate() {
        known.observe(key, found.as_deref()).unwrap();
    }
}

fn rounds() -> u32 {
    std::env::var("KVORUM_TEST_KILLS").map_or(ROUNDS, |rounds| rounds.parse().unwrap())
}

#[test]
fn a_lost_or_wrong_value_is_detected() {
    let known = Known { confirmed: 4, attempted: 6, next: 6, touched: true };
    for version in 4..=6 {
        let mut known = known;
        assert_eq!(known.observe(1, value(1, version).as_deref()), Ok(()));
        assert_eq!((known.confirmed, known.attempted, known.touched), (version, version, false));
    }
    for found in [value(1, 3), value(1, 7), value(2, 5), None, Some(Vec::new())] {
        assert!({ known }.observe(1, found.as_deref()).is_err());
    }
    let mut flipped = value(1, 5).unwrap();
    flipped[100] ^= 1;
    assert!({ known }.observe(1, Some(&flipped)).is_err());
    // A key without an acknowledged write may be absent. An acknowledged delete must be visible.
    assert_eq!(
        Known { confirmed: 0, attempted: 2, next: 2, touched: true }.observe(1, None),
        Ok(())
    );
    let deleted = Known { confirmed: 9, attempted: 9, next: 9, touched: true };
    assert_eq!({ deleted }.observe(1, None), Ok(()));
    assert!({ deleted }.observe(1, value(1, 8).as_deref()).is_err());
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn repeated_kills_lose_no_acknowledged_write() {
        let mut cluster = Cluster::start(1, &["--memory", "64MiB", "--durability", "always"]);
        let runtime: Runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let model: Model =
            Arc::new(Mutex::new(vec![Known::default(); CONNECTIONS * WRITERS * KEYS]));
        let (mut checked, rounds) = (0, rounds());
        for round in 1..=rounds {
            let endpoint = cluster.node("n1").client.clone();
            let node = cluster.node_mut("n1");
            runtime.block_on(async {
                let mut writers = JoinSet::new();
                for connection in 0..CONNECTIONS {
                    let client = connect(&endpoint).await;
                    for writer in 0..WRITERS {
                        let first = (connection * WRITERS + writer) * KEYS;
                        writers.spawn(write(client.clone(), Arc::clone(&model), first));
                    }
                }
                let life =
                    LIFE_MS.start() + mix(round.into()) % (LIFE_MS.end() - LIFE_MS.start() + 1);
                tokio::time::sleep(Duration::from_millis(life)).await;
                node.kill();
            });
            node.restart();
            let endpoint = node.client.clone();
            runtime.block_on(async {
                let client = connect(&endpoint).await;
                checked += check_touched(&client, &model).await;
                if round % ROUNDS_BETWEEN_SCANS == 0 || round == rounds {
                    check_all(&client, &model).await;
                }
            });
        }
        let written: u64 = model.lock().unwrap().iter().map(|known| known.next).sum();
        println!(
            "{rounds} rounds, {written} writes, {checked} reads of keys that had been written"
        );
        assert!(checked > rounds as usize * 10, "too few keys were written");
        let tables = cluster.node("n1").http("/metrics");
        let below = tables
            .lines()
            .filter(|line| line.starts_with("kvorum_lsm_level_tables{") && !line.contains("\"0\""));
        let compacted: u32 =
            below.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()).sum();
        assert!(rounds < ROUNDS || compacted > 0, "nothing was ever compacted:\n{tables}");
    }
}
