//! Sums the tallies of the threads, and gives the keyspaces their labels. Labels come only from the
//! catalog, so a client cannot create series by naming keyspaces that do not exist.

use std::collections::BTreeMap;

use kvorum_cluster::Catalog;
use kvorum_frontend::Operation;
use kvorum_record::KeyspaceId;
use kvorum_stats::{Distribution, Histogram};

use super::Counts;

/// The number of keyspaces that get a label of their own.
pub(super) const MAX_KEYSPACE_LABELS: usize = 100;
/// The label of all further keyspaces, and of those that do not exist.
pub(super) const OTHER: &str = "other";

/// The requests of one thread since the totals were last read.
#[derive(Default)]
pub(super) struct Tally {
    /// `None` stands for the keyspaces that do not exist.
    pub(super) requests: BTreeMap<Option<KeyspaceId>, KeyspaceTally>,
    pub(super) slow: u64,
}

#[derive(Default)]
pub(super) struct KeyspaceTally {
    pub(super) counts: Counts,
    /// Indexed by [`Operation`].
    pub(super) latency: [Option<Box<Histogram>>; Operation::ALL.len()],
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) requests: BTreeMap<String, Counts>,
    pub(super) latency: [Histogram; Operation::ALL.len()],
    pub(super) slow: u64,
    /// The latencies by label that have not been taken yet.
    pub(super) untaken: BTreeMap<(String, Operation), Distribution>,
    /// Keyspaces that a shard has learnt of just before the catalog was published to others.
    early: BTreeMap<KeyspaceId, Counts>,
}

impl Ledger {
    /// Frees the labels of dropped keyspaces, and gives free ones to the oldest that have none. A
    /// keyspace keeps its label for as long as it exists, so no count ever decreases.
    pub(super) fn follow(&mut self, catalog: &Catalog) {
        self.requests.retain(|name, _| name == OTHER || catalog.by_name(name).is_some());
        self.requests.entry(OTHER.to_owned()).or_default();
        for keyspace in catalog.keyspaces() {
            if self.requests.len() > MAX_KEYSPACE_LABELS {
                break;
            }
            if !self.requests.contains_key(&*keyspace.name) {
                self.requests.insert(keyspace.name.to_string(), Counts::default());
            }
        }
        for (id, counts) in std::mem::take(&mut self.early) {
            self.counts_of(Some(id), catalog).merge(&counts);
        }
    }

    pub(super) fn add(&mut self, tally: Tally, catalog: &Catalog) {
        for (id, KeyspaceTally { counts, latency }) in tally.requests {
            self.counts_of(id, catalog).merge(&counts);
            let label = self.label_of(id, catalog);
            for (operation, latency) in Operation::ALL.into_iter().zip(latency) {
                let Some(latency) = latency else { continue };
                self.latency[operation as usize].merge(&latency);
                let untaken = self.untaken.entry((label.to_owned(), operation)).or_default();
                untaken.merge(&latency.buckets().collect());
            }
        }
        self.slow += tally.slow;
    }

    fn counts_of(&mut self, id: Option<KeyspaceId>, catalog: &Catalog) -> &mut Counts {
        if let Some(id) = id.filter(|id| id.0 >= catalog.next_id()) {
            return self.early.entry(id).or_default();
        }
        self.requests.entry(self.label_of(id, catalog).to_owned()).or_default()
    }

    fn label_of<'a>(&self, id: Option<KeyspaceId>, catalog: &'a Catalog) -> &'a str {
        let name = id.and_then(|id| catalog.by_id(id)).map(|keyspace| &*keyspace.name);
        name.filter(|name| self.requests.contains_key(*name)).unwrap_or(OTHER)
    }
}
