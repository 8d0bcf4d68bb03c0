//! The writes that an import has in flight: bounded in number and size, and one per key.

use std::collections::HashSet;
use std::sync::Arc;

use kvorum_client::{Bytes, Client, Error, Keyspace, Level};
use kvorum_dump::Record;
use tokio::task::JoinSet;

use super::Ttl;
use super::store::Store;
use super::window::Window;

/// Limits on the records in flight, and on the size of their keys and values.
const MAX_IN_FLIGHT: usize = 256;
const MAX_BYTES_IN_FLIGHT: usize = 8 * 1024 * 1024;

/// Concurrent writes, each with a label of type `L`. Dropping this cancels them.
pub(super) struct Writes<L> {
    pub(super) store: Store,
    tasks: JoinSet<Done<L>>,
    keys: HashSet<Bytes>,
    bytes: usize,
}

/// The result of one write.
pub(super) struct Done<L> {
    pub(super) label: L,
    pub(super) key: Bytes,
    pub(super) size: usize,
    pub(super) result: Result<(), Error>,
}

impl<L: Send + 'static> Writes<L> {
    pub(super) fn new(
        client: &Client,
        keyspace: &Keyspace,
        level: Option<Level>,
        ttl: Ttl,
    ) -> Self {
        let store = Store {
            client: client.clone(),
            level,
            is_causal: keyspace.mode == "causal",
            is_strong: keyspace.is_strong(),
            ttl,
            keyspace_ttl: keyspace.ttl,
            window: Arc::new(Window::new(MAX_IN_FLIGHT)),
        };
        Writes { store, tasks: JoinSet::new(), keys: HashSet::new(), bytes: 0 }
    }

    /// Whether there is capacity for the record, and no write of its key is in flight.
    pub(super) fn can_start(&self, record: &Record) -> bool {
        self.tasks.len() < MAX_IN_FLIGHT
            && (self.bytes + record.size() <= MAX_BYTES_IN_FLIGHT || self.tasks.is_empty())
            && !self.keys.contains(&record.key)
    }

    pub(super) fn start(&mut self, label: L, record: Record, now_ms: u64) {
        let size = record.size();
        self.bytes += size;
        self.keys.insert(record.key.clone());
        let store = self.store.clone();
        self.tasks.spawn(async move {
            let result = store.store(&record, now_ms).await;
            Done { label, key: record.key, size, result }
        });
    }

    /// Waits for one write; `None` if none is in flight. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Done<L>> {
        let joined = self.tasks.join_next().await?;
        let done = joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        self.bytes -= done.size;
        self.keys.remove(&done.key);
        Some(done)
    }
}
