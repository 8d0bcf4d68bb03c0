//! A load of puts, deletes and inserts that records every write.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use kvorum_client::{Client, Config, Consistency, DeleteOptions, Outcome, PutOptions};

use super::history::{History, Version, Write};
use crate::harness::{block_on, for_each, wait_for};

const WRITERS: usize = 16;
/// The number of keys that each writer owns. They are few, so that each changes many times.
const KEYS_PER_WRITER: usize = 100;
/// Separates the writes of a key, so that their timestamps are in order on any coordinator.
const PAUSE: Duration = Duration::from_millis(5);

pub(super) fn key(number: usize) -> String {
    format!("pair{number:09}")
}

/// A value of 100 bytes that names its key and version.
pub(super) fn value(number: usize, version: u64) -> String {
    let mixed = (number as u64 ^ version << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("{version:012}:{number:09}:{mixed:077}")
}

/// The inverse of [`key`] and [`value`]. Panics unless both are exactly as they were written.
pub(super) fn parse(stored_key: &[u8], stored_value: &[u8]) -> (usize, u64) {
    let [stored_key, stored_value] = [stored_key, stored_value].map(String::from_utf8_lossy);
    let (number, version) = (stored_key[4..].parse().unwrap(), stored_value[..12].parse().unwrap());
    assert_eq!((&*stored_key, &*stored_value), (&*key(number), &*value(number, version)));
    (number, version)
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    acknowledged: AtomicU64,
}

/// The running load. Dropping it stops the writers.
pub(super) struct Load {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<History>>,
}

impl Load {
    /// Starts writers on keys spread over the first `pairs`, and on some new ones beyond them.
    pub(super) fn start(config: Config, pairs: usize) -> Self {
        let shared = Arc::new(Shared::default());
        let of_thread = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            let history = Rc::new(RefCell::new(History::new()));
            block_on(async {
                let client = Client::lazy(config).unwrap();
                let start = |writer| {
                    let (shared, history) = (Arc::clone(&of_thread), Rc::clone(&history));
                    write_until_stopped(client.clone(), keys_of(writer, pairs), shared, history)
                };
                for_each(0..WRITERS, WRITERS, start).await;
            });
            history.take()
        });
        Self { shared, thread: Some(thread) }
    }

    /// Waits until this many further writes have been acknowledged.
    pub(super) fn wait_for_writes(&self, count: u64) {
        let acknowledged = || self.shared.acknowledged.load(Ordering::Relaxed);
        let goal = acknowledged() + count;
        wait_for("the load has made progress", || (acknowledged() >= goal).then_some(()));
    }

    pub(super) fn stop(mut self) -> History {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}

/// The keys that only this writer changes. About a tenth of them do not exist at first.
fn keys_of(writer: usize, pairs: usize) -> Vec<usize> {
    let stride = (pairs * 11 / 10 / (WRITERS * KEYS_PER_WRITER)).max(2);
    (0..KEYS_PER_WRITER).map(|index| (index * WRITERS + writer) * stride).collect()
}

async fn write_until_stopped(
    client: Client,
    keys: Vec<usize>,
    shared: Arc<Shared>,
    history: Rc<RefCell<History>>,
) {
    // A fallback node's acknowledgement would promise nothing to a quorum read.
    let put = PutOptions::new().consistency(Consistency::Strict);
    let delete = DeleteOptions::new().consistency(Consistency::Strict);
    for (count, &number) in (1..).zip(keys.iter().cycle()) {
        if shared.is_stopped.load(Ordering::Relaxed) {
            return;
        }
        let version: Version = (count % 7 != 0).then_some(count);
        let sent = Instant::now();
        let result = match version {
            Some(version) => client.put_with(key(number), value(number, version), &put).await,
            None => client.delete_with(key(number), &delete).await,
        };
        let acknowledged = result.is_ok().then(Instant::now);
        shared.acknowledged.fetch_add(result.is_ok().into(), Ordering::Relaxed);
        if !result.is_err_and(|error| error.outcome() == Outcome::NotApplied) {
            let write = Write { version, sent, acknowledged };
            history.borrow_mut().entry(number).or_default().push(write);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
