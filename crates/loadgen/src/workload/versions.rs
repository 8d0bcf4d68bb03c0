//! The last known version of each record, from which a compare-and-set starts.

use std::sync::atomic::{AtomicU64, Ordering};

/// Bounds the table to 800 MB.
pub(crate) const MAX_VERSIONED_RECORDS: u64 = 100_000_000;

/// A version for each record; 0 if it is absent.
#[derive(Debug)]
pub(crate) struct Versions {
    versions: Vec<AtomicU64>,
    clients: u64,
}

impl Versions {
    pub(crate) fn new(records: u64, clients: usize) -> Versions {
        let versions = (0..records).map(|_| AtomicU64::new(0)).collect();
        Versions { versions, clients: clients as u64 }
    }

    /// The record near `record` that belongs to `client`. Clients share records only if there are
    /// fewer records than clients.
    pub(crate) fn owned_by(&self, client: usize, record: u64) -> u64 {
        let (records, client) = (self.versions.len() as u64, client as u64);
        if client >= records {
            return client % records;
        }
        let owned = (records - client).div_ceil(self.clients);
        record / self.clients % owned * self.clients + client
    }

    pub(crate) fn get(&self, record: u64) -> u64 {
        self.versions[record as usize].load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, record: u64, version: u64) {
        self.versions[record as usize].store(version, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_record_has_one_owner_unless_there_are_too_few() {
        for (records, clients) in [(1, 1), (10, 3), (64, 64), (65, 64), (2, 5)] {
            let versions = Versions::new(records, clients);
            // Inserts make record numbers exceed the table.
            let draws = |client| (0..records + 100).map(move |record| (client, record));
            let owned: BTreeSet<_> = (0..clients)
                .flat_map(draws)
                .map(|(client, record)| (versions.owned_by(client, record), client))
                .collect();
            let covered: BTreeSet<u64> = owned.iter().map(|(record, _)| *record).collect();
            assert_eq!(covered, (0..records).collect());
            assert_eq!(owned.len(), clients.max(records as usize));
        }
    }
}
