//! Strict clients that read and write continuously while nodes lose data. They detect any read that
//! misses an acknowledged write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use kvorum_client::{Client, Consistency, Error, GetOptions, PutOptions};

use super::KEYS;
use crate::harness::{Cluster, block_on, client};

/// Number of private keys that each reader overwrites repeatedly.
const OWN_KEYS: usize = 20;

/// Background clients that do strict reads and writes, and panic if an acknowledged write is
/// missed.
pub(crate) struct Readers {
    over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<(usize, Vec<String>)>>,
}

impl Readers {
    /// Starts one reader per node. Each reads `k0`, `k1` and so on, which must all hold `value`.
    pub(crate) fn start(cluster: &Cluster, through: &[&'static str], value: &'static str) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let start = |node: &&'static str| {
            let (client, over, node) = (client(cluster, &[node]), Arc::clone(&over), *node);
            std::thread::spawn(move || block_on(read_until(client, over, node, value)))
        };
        let threads = through.iter().map(start).collect();
        Self { over, threads }
    }

    /// Stops the readers. Returns the number of successful reads, and the error messages.
    pub(crate) fn end(self) -> (usize, Vec<String>) {
        self.over.store(true, Ordering::Relaxed);
        let ended = self.threads.into_iter().map(|thread| thread.join().unwrap());
        ended.reduce(|one, other| (one.0 + other.0, [one.1, other.1].concat())).unwrap()
    }
}

/// See [`Readers`].
async fn read_until(
    client: Client,
    over: Arc<AtomicBool>,
    node: &str,
    value: &str,
) -> (usize, Vec<String>) {
    let (get, put) = (GetOptions::new().consistency(Consistency::Strict), PutOptions::new());
    let put = put.consistency(Consistency::Strict);
    let (mut succeeded, mut errors) = (0, Vec::new());
    // For each private key, the last acknowledged and the last attempted version.
    let mut own = [(0, 0); OWN_KEYS];
    for round in 1_u64.. {
        for n in 0..KEYS {
            let has_read = succeeded > 0 || !errors.is_empty();
            if has_read && over.load(Ordering::Relaxed) {
                return (succeeded, errors);
            }
            match client.get_with(format!("k{n}"), &get).await {
                Ok(got) => {
                    let found = got.value().map(|found| &found[..]);
                    assert_eq!(
                        found,
                        Some(value.as_bytes()),
                        "k{n} through {node} in round {round}"
                    );
                    succeeded += 1;
                }
                Err(error) => errors.push(error_message(&error)),
            }
            let (key, (acknowledged, written)) =
                (format!("{node}-{}", n % OWN_KEYS), &mut own[n % OWN_KEYS]);
            *written += 1;
            match client.put_with(key.clone(), written.to_string(), &put).await {
                Ok(_) => *acknowledged = *written,
                Err(error) => errors.push(error_message(&error)),
            }
            match client.get_with(key.clone(), &get).await {
                Ok(got) => {
                    let found: u64 = got
                        .value()
                        .map_or(0, |found| str::from_utf8(found).unwrap().parse().unwrap());
                    assert!(
                        (*acknowledged..=*written).contains(&found),
                        "{key}: {found}, not {acknowledged}..={written}"
                    );
                    *acknowledged = found;
                    succeeded += 1;
                }
                Err(error) => errors.push(error_message(&error)),
            }
        }
    }
    unreachable!("the loop is infinite")
}

/// Asserts that an error is of a kind that unavailable replicas cause, and returns its message.
fn error_message(error: &Error) -> String {
    let fits = matches!(
        error,
        Error::Rejected { .. } | Error::TimedOut { .. } | Error::Indeterminate { .. }
    );
    assert!(fits, "{error}");
    error.to_string()
}
