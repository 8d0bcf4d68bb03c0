//! Stores small strings without an expiry in transactions of many keys, which cost a journal far
//! less than one request for each. The keys of one database differ, so their order does not matter.

use futures_util::future::join_all;
use kvorum_client::{Keyspace, Placement, Step, Transaction};
use kvorum_dump::{Expiry, Record};

use crate::import::Ttl;
use crate::import::store::{Store, unix_ms};
use crate::import::writes::{Done, Effect, Write};
use crate::{InFlight, is_transient};

/// A batch is small enough not to delay the other clients of its journal.
const BATCH_KEYS: usize = 250;
const BATCH_BYTES: usize = 64 << 10;
/// A larger record gains nothing from sharing a request.
const MAX_RECORD_BYTES: usize = 4 << 10;
const MAX_BATCHES_IN_FLIGHT: usize = 8;

pub(super) struct Batches {
    store: Store,
    /// The records of the next batch.
    open: Vec<Record>,
    open_bytes: usize,
    in_flight: InFlight<Vec<Done<()>>>,
    batches_in_flight: usize,
}

impl Batches {
    /// `None` unless all keys share one journal, and are stored unconditionally and for good. A
    /// keyspace with a size limit might have room for each key of a batch, but not for all at once.
    pub(super) fn new(store: &Store, keyspace: &Keyspace) -> Option<Self> {
        let is_suitable = store.is_strong
            && matches!(keyspace.placement, Placement::Single(_))
            && keyspace.cache.max_size_bytes.is_none_or(|bytes| bytes == 0)
            && !store.only_missing
            && store.ttl == Ttl::Never;
        if !is_suitable {
            return None;
        }
        Some(Self {
            store: store.clone(),
            open: Vec::new(),
            open_bytes: 0,
            in_flight: InFlight::default(),
            batches_in_flight: 0,
        })
    }

    /// Whether a step of a transaction can express a write. A step has no type or exact expiry.
    pub(super) fn can_hold(write: &Write) -> bool {
        let [value] = &write.record.values[..] else { return false };
        write.pages.is_none()
            && write.size <= MAX_RECORD_BYTES
            && value.is_string()
            && !matches!(value.expiry, Expiry::At(_))
    }

    /// Adds a record. Returns the results of an earlier batch, if this had to wait for one.
    pub(super) async fn add(&mut self, record: Record) -> Vec<Done<()>> {
        self.open_bytes += record.size();
        self.open.push(record);
        if self.open.len() >= BATCH_KEYS || self.open_bytes >= BATCH_BYTES {
            self.send();
        }
        if self.batches_in_flight < MAX_BATCHES_IN_FLIGHT {
            return Vec::new();
        }
        self.next().await.unwrap_or_default()
    }

    /// Sends the open batch, and waits for one batch. `None` once all records have their results.
    pub(super) async fn next(&mut self) -> Option<Vec<Done<()>>> {
        self.send();
        let results = self.in_flight.next().await?;
        self.batches_in_flight -= 1;
        Some(results)
    }

    fn send(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.open);
        let bytes = std::mem::take(&mut self.open_bytes);
        self.in_flight.start(bytes, store_batch(self.store.clone(), records));
        self.batches_in_flight += 1;
    }
}

async fn store_batch(store: Store, records: Vec<Record>) -> Vec<Done<()>> {
    let mut transaction = Transaction::new();
    for record in &records {
        let put = Step::put(record.key.clone(), record.values[0].bytes.clone());
        transaction = transaction.then(put.forever());
    }
    let done = |record: &Record, result| Done {
        label: (),
        key: record.key.clone(),
        size: record.size(),
        result,
    };
    let attempt = |_| store.client.transact(&transaction);
    match store.window.write(store.client.timeout(), attempt).await {
        Ok(_) => records.iter().map(|record| done(record, Ok(Effect::Stored))).collect(),
        // The retries are used up, so this ends the import.
        Err(error) if is_transient(&error) => vec![done(&records[0], Err(error))],
        // One odd key refuses its whole transaction. Single writes store the others, and name it.
        Err(_) => {
            let results = join_all(records.iter().map(|record| store.store(record, unix_ms())));
            records.iter().zip(results.await).map(|(record, result)| done(record, result)).collect()
        }
    }
}
