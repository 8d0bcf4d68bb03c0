//! What rests on a store's sequence numbers: openings, scans of changes, and saved state.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_lsm::{Batch, Durability, PageOptions};
use kvorum_node::{ScanPage, ScanSince};
use kvorum_record::Openings;

use super::{CrashKind, Store, bounds};

impl Store {
    /// Opens the store, and records the opening under `id` as its first write.
    ///
    /// # Errors
    /// As for [`open`](Self::open). The store is then closed.
    pub(crate) fn open_as(&mut self, id: u64) -> Result<(), StoreError> {
        self.open()?;
        if self.has_lost_writes.load(Ordering::Relaxed) {
            self.saved = None;
            self.savepoint = None;
        }
        self.record_opening(id).inspect_err(|_| self.die(CrashKind::Killed, Vec::new()))
    }

    fn record_opening(&mut self, id: u64) -> Result<(), StoreError> {
        let key = Openings::key();
        let openings = Openings::new(self.load(&key)?.as_ref(), id, self.sequence());
        let mut batch = Batch::new();
        batch.put(key.as_bytes(), openings.record().as_bytes()).expect("the record is small");
        self.openings = Some(openings);
        let durability = if self.syncs_late { Durability::Never } else { Durability::Always };
        self.write(vec![batch], durability)
    }

    /// Writes the last batches, closes the store, and saves the states of the shards.
    ///
    /// # Errors
    /// If the disk is full or a call fails. Nothing is saved then.
    pub(crate) fn close(&mut self, last: Vec<Batch>, states: &[Vec<u8>]) -> Result<(), StoreError> {
        self.write(last, Durability::Always)?;
        let db = self.db.take().expect("a running process has an open store");
        self.count(&db.metrics());
        db.close().map_err(|error| self.failure(&error))?;
        self.savepoint = None;
        self.saved =
            self.openings.as_ref().map(|openings| openings.seal(db.sequence(), states).into());
        Ok(())
    }

    /// The saved state of each shard, unless it is stale.
    pub(crate) fn saved_states(&self) -> Option<Vec<Bytes>> {
        self.openings.as_ref()?.unseal(self.saved.clone()?)
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.db().sequence()
    }

    pub(crate) fn scan_since(&mut self, scan: &ScanSince) -> Result<ScanPage, StoreError> {
        if scan.reverse || scan.limit_rows < u32::MAX {
            return self.scan_in_order(scan);
        }
        let options =
            PageOptions::new(scan.limit_bytes as usize).since(scan.since).verify(scan.verify);
        let found = self.db().scan_page::<[u8]>(bounds(&scan.range), options);
        let found = found.map_err(|error| self.failure(&error))?;
        let mut page = ScanPage::default();
        for (key, value) in found.entries {
            let record = self.record(&key, &value)?;
            page.rows.push((self.key(key)?, record));
        }
        page.resume_after = found.resume_after.map(|key| self.key(key)).transpose()?;
        page.examined_bytes = found.examined_bytes;
        Ok(page)
    }

    fn scan_in_order(&mut self, scan: &ScanSince) -> Result<ScanPage, StoreError> {
        assert_eq!(scan.since, 0, "only a range read has a direction or a row limit");
        let mut rows = self.db().range::<[u8]>(bounds(&scan.range));
        let mut page = ScanPage::default();
        let mut live = 0;
        while let Some(row) = if scan.reverse { rows.next_back() } else { rows.next() } {
            let (key, value) = row.map_err(|error| self.failure(&error))?;
            page.examined_bytes += (key.len() + value.len()) as u64;
            let record = self.record(&key, &value)?;
            live += u32::from(record.is_live(scan.as_of_ms));
            page.rows.push((self.key(key)?, record));
            if live >= scan.limit_rows || page.examined_bytes >= u64::from(scan.limit_bytes) {
                page.resume_after = page.rows.last().map(|(key, _)| key.clone());
                break;
            }
        }
        Ok(page)
    }
}
