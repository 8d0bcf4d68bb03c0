//! The `memory` engine, which loses all data on restart. Records are in a hash map, because key
//! comparisons in an ordered map took a fifth of the time of a put. A separate ordered set of keys
//! serves scans, and is updated only for new keys.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_node::{Page, ScanPage, ScanSince};
use kvorum_record::{KeyRange, Record, StoredKey};

use super::{Batch, Checked, Engine, Submitted, TryGet, bounds, fill_page, fill_scan_page};

/// Number of keys removed per lock acquisition.
const DROP_BATCH_KEYS: usize = 256;

/// A map with at most this capacity is not worth shrinking.
const MIN_CAPACITY: usize = 1024;

/// An in-memory engine. All data is lost on restart.
#[derive(Debug, Default)]
pub struct MemoryEngine {
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
struct Content {
    records: HashMap<Bytes, Record, foldhash::fast::RandomState>,
    /// Exactly the keys of `records`.
    order: BTreeSet<Bytes>,
    bytes: u64,
}

impl Content {
    fn row(&self, key: &Bytes) -> Result<(StoredKey, Record), StoreError> {
        let parsed =
            StoredKey::parse(key.clone()).map_err(|bad| StoreError::Corruption(bad.to_string()))?;
        Ok((parsed, self.records[key].clone()))
    }

    fn remove(&mut self, key: &[u8]) {
        self.order.remove(key);
        if let Some(record) = self.records.remove(key) {
            self.bytes -= (key.len() + record.as_bytes().len()) as u64;
        }
        // A hash map never shrinks by itself. Waiting until it is mostly empty keeps the cost per
        // removal constant.
        if self.records.capacity() > MIN_CAPACITY.max(8 * self.records.len()) {
            self.records.shrink_to(2 * self.records.len());
        }
    }
}

impl MemoryEngine {
    fn content(&self) -> MutexGuard<'_, Content> {
        // The map remains usable after a panic under the lock.
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Engine for MemoryEngine {
    fn try_get(&self, key: &StoredKey) -> TryGet {
        self.content()
            .records
            .get(key.as_bytes())
            .map_or(TryGet::Absent, |record| TryGet::Hit(record.clone()))
    }

    fn get(&self, key: &StoredKey) -> Result<Option<Record>, StoreError> {
        Ok(self.content().records.get(key.as_bytes()).cloned())
    }

    fn scan(&self, range: &KeyRange, limit_bytes: u32) -> Result<Page, StoreError> {
        let content = self.content();
        let Some(range) = bounds(range) else { return Ok(Page::default()) };
        fill_page(content.order.range::<[u8], _>(range).map(|key| content.row(key)), limit_bytes)
    }

    fn scan_since(&self, scan: &ScanSince) -> Result<ScanPage, StoreError> {
        let content = self.content();
        let Some(range) = bounds(&scan.range) else { return Ok(ScanPage::default()) };
        fill_scan_page(content.order.range::<[u8], _>(range).map(|key| content.row(key)), scan)
    }

    fn submit(&self, batch: Batch) -> Submitted {
        let mut content = self.content();
        for (key, record) in batch.changes {
            let Some(record) = record else {
                content.remove(key.as_bytes());
                continue;
            };
            // Both may be slices of a whole batch.
            let key = Bytes::copy_from_slice(key.as_bytes());
            let record = record.detached();
            content.bytes += (key.len() + record.as_bytes().len()) as u64;
            if let Some(before) = content.records.insert(Bytes::clone(&key), record) {
                content.bytes -= (key.len() + before.as_bytes().len()) as u64;
            } else {
                content.order.insert(key);
            }
        }
        Submitted::Durable
    }

    fn drop_ranges(&self, ranges: &[KeyRange]) -> Result<bool, StoreError> {
        let mut found = false;
        for range in ranges.iter().filter_map(bounds) {
            loop {
                // Shards block on this lock, so hold it for only a few keys at a time.
                let mut content = self.content();
                let keys = content.order.range::<[u8], _>(range);
                let keys: Vec<Bytes> = keys.take(DROP_BATCH_KEYS).cloned().collect();
                if keys.is_empty() {
                    break;
                }
                found = true;
                keys.iter().for_each(|key| content.remove(key));
            }
        }
        Ok(found)
    }

    fn check(&self, _: &mut dyn FnMut(u64) -> bool) -> Result<Checked, StoreError> {
        let note = "engine memory stores nothing on disk, so there is nothing to check";
        Ok(Checked { note, ..Checked::default() })
    }

    fn size_bytes(&self) -> u64 {
        self.content().bytes
    }

    fn close(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
