//! The writes that an import has in flight: bounded in number and size, and one per key.

use std::collections::HashSet;
use std::sync::Arc;

use kvorum_client::{Bytes, Client, Error, Keyspace};
use kvorum_dump::Record;

pub(super) use super::store::Effect;
use super::store::Store;
use super::{ImportOptions, Ttl};
use crate::{InFlight, PageFile};

/// Concurrent writes, each with a label of type `L`. Dropping this cancels them.
pub(super) struct Writes<L> {
    pub(super) store: Store,
    in_flight: InFlight<Done<L>>,
    keys: HashSet<Bytes>,
}

/// A whole value.
pub(super) struct Write {
    /// With `pages`, its value is their root.
    pub(super) record: Record,
    pub(super) pages: Option<PageFile>,
    pub(super) size: usize,
}

impl From<Record> for Write {
    fn from(record: Record) -> Write {
        Write { size: record.size(), record, pages: None }
    }
}

/// The result of one write.
pub(super) struct Done<L> {
    pub(super) label: L,
    pub(super) key: Bytes,
    pub(super) size: usize,
    pub(super) result: Result<Effect, Error>,
}

impl<L: Send + 'static> Writes<L> {
    pub(super) fn new(
        client: &Client,
        keyspace: &Keyspace,
        options: &ImportOptions,
        ttl: Ttl,
    ) -> Self {
        let store = Store {
            client: client.bulk(),
            level: options.level,
            only_missing: options.only_missing,
            is_causal: keyspace.mode == "causal",
            is_strong: keyspace.is_strong(),
            ttl,
            keyspace_ttl: keyspace.ttl,
            window: Arc::default(),
        };
        Writes { store, in_flight: InFlight::default(), keys: HashSet::new() }
    }

    /// Whether there is capacity for the record, and no write of its key is in flight.
    pub(super) fn can_start(&self, write: &Write) -> bool {
        self.in_flight.has_capacity(write.size) && !self.keys.contains(&write.record.key)
    }

    pub(super) fn start(&mut self, label: L, Write { record, pages, size }: Write, now_ms: u64) {
        self.keys.insert(record.key.clone());
        let store = self.store.clone();
        self.in_flight.start(size, async move {
            let result = match pages {
                Some(pages) => store.upload(&record, pages).await,
                None => store.store(&record, now_ms).await,
            };
            Done { label, key: record.key, size, result }
        });
    }

    /// Waits for one write; `None` if none is in flight. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Done<L>> {
        let done = self.in_flight.next().await?;
        self.keys.remove(&done.key);
        Some(done)
    }
}
