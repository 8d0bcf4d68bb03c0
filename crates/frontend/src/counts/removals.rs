//! The numbers of a keyspace's expired and evicted keys. Each journal counts its own, and keeps
//! them when it gives its ranges away. Their sum must not fall then, or after a truncation.

use std::collections::BTreeMap;

use kvorum_cluster::Catalog;
use kvorum_journal::Counts;

use crate::Feed;

/// The keys that a keyspace has removed by itself.
#[derive(Clone, Copy, Default)]
pub(super) struct Removals {
    pub(super) expired: u64,
    pub(super) evicted: u64,
}

#[derive(Default)]
pub(super) struct RemovalsByJournal {
    journals: BTreeMap<Feed, Seen>,
    /// The last known counts of the journals that a truncation or a conversion has replaced.
    replaced: Removals,
    /// The version of the newest catalog that has listed the journals.
    catalog_version: u64,
    /// The version of the last move in that catalog.
    last_move: u64,
}

#[derive(Default)]
struct Seen {
    removals: Removals,
    /// Whether the journal has reported no keys since the last move. Without a range, its counts
    /// then stay as they are.
    is_empty: bool,
}

impl Removals {
    fn add(&mut self, more: Self) {
        self.expired += more.expired;
        self.evicted += more.evicted;
    }
}

impl RemovalsByJournal {
    pub(super) fn total(&self) -> Removals {
        let mut total = self.replaced;
        for seen in self.journals.values() {
            total.add(seen.removals);
        }
        total
    }

    /// Takes the keyspace's present journals, and returns the former ones that have to be asked.
    pub(super) fn update(&mut self, catalog: &Catalog, present: &[Feed]) -> Vec<Feed> {
        // Another thread may know a later catalog. Journals that it has replaced would count twice.
        let Some(&any) = present.first().filter(|_| catalog.version() >= self.catalog_version)
        else {
            return Vec::new();
        };
        self.catalog_version = catalog.version();
        for (_, seen) in self.journals.extract_if(.., |feed, _| feed.storage_id != any.storage_id) {
            self.replaced.add(seen.removals);
        }
        let claims = catalog.claims(any.keyspace).into_iter().flatten();
        let claimed = claims.map(|&partition| Feed { partition, ..any });
        for feed in present.iter().copied().chain(claimed) {
            self.journals.entry(feed).or_default();
        }
        let versions = catalog.ranges(any.keyspace).and_then(|ranges| ranges.versions().max());
        let last_move = versions.unwrap_or(0);
        if std::mem::replace(&mut self.last_move, last_move) != last_move {
            for seen in self.journals.values_mut() {
                seen.is_empty = false;
            }
        }
        let open = self.journals.iter().filter(|(_, seen)| !seen.is_empty);
        open.map(|(feed, _)| *feed).filter(|feed| !present.contains(feed)).collect()
    }

    /// Responses can come out of order, and a journal without a size limit reports no evictions.
    pub(super) fn note(&mut self, journal: Feed, counts: Counts) {
        let Some(Seen { removals, is_empty }) = self.journals.get_mut(&journal) else { return };
        removals.expired = removals.expired.max(counts.expired);
        removals.evicted = removals.evicted.max(counts.fill.map_or(0, |fill| fill.evicted_keys));
        *is_empty = counts.keys == 0;
    }
}
