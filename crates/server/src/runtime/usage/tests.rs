use std::rc::Rc;

use kvorum_cluster::{Catalog, KeyspaceChange, Mode, View};
use kvorum_frontend::Outcome;
use kvorum_record::{KeyspaceId, NodeId, Secret};
use kvorum_ring::Placement;

use super::ledger::{MAX_KEYSPACE_LABELS, OTHER};
use super::*;

const SLOW: Duration = Duration::from_millis(100);

/// The usage of a node with two threads, and its catalog.
struct Node {
    usage: Arc<Usage>,
    snapshot: watch::Sender<Snapshot>,
    catalog: Catalog,
}

impl Node {
    fn new() -> Self {
        let catalog = Catalog::found(Secret([0; 32]));
        let (snapshot, receiver) = watch::channel(snapshot_of(&catalog));
        Self { usage: Usage::new(2, &[], receiver, Some(SLOW)), snapshot, catalog }
    }

    fn change(&mut self, change: &KeyspaceChange) -> KeyspaceId {
        let (catalog, keyspace) = self.catalog.apply(change).unwrap();
        self.catalog = catalog;
        keyspace.id
    }

    fn create(&mut self, name: &str) -> KeyspaceId {
        self.change(&KeyspaceChange::create(name, Mode::Lww, Placement::Key))
    }

    fn publish(&self) {
        self.snapshot.send_replace(snapshot_of(&self.catalog));
    }

    fn get(&self, thread: usize, keyspace: Option<KeyspaceId>, duration: Duration) {
        let mut recorder = self.usage.recorder(thread);
        let at = Duration::from_secs(7);
        let request = Started { operation: Operation::Get, keyspace, at };
        recorder.end(request, Outcome::Ok, &Rc::default());
        recorder.flush(|| at + duration, &self.catalog);
    }

    /// `None` if there is no such label.
    fn requests(&self, label: &str) -> Option<u64> {
        Some(self.usage.totals().requests.get(label)?.iter().map(|(.., count)| count).sum())
    }
}

fn snapshot_of(catalog: &Catalog) -> Snapshot {
    let catalog = Arc::new(catalog.clone());
    let view = View::new(NodeId(1), None, None, catalog, BTreeMap::new(), "dc", None);
    Snapshot::initial(&Arc::new(view))
}

#[test]
fn totals_sum_the_threads_and_count_each_request_once() {
    let mut node = Node::new();
    let carts = node.create("carts");
    node.publish();
    assert_eq!((node.requests("carts"), node.requests(OTHER)), (Some(0), Some(0)));
    node.get(0, Some(carts), SLOW / 2);
    node.get(1, Some(carts), SLOW);
    node.get(1, None, SLOW / 2);
    for _ in 0..2 {
        assert_eq!((node.requests("carts"), node.requests(OTHER)), (Some(2), Some(1)));
        let Totals { latency, slow, .. } = node.usage.totals();
        let gets = &latency[Operation::Get as usize];
        assert_eq!((gets.count(), gets.sum(), slow), (3, 2 * SLOW, 1));
    }
}

#[test]
fn keyspaces_beyond_the_limit_share_a_label_until_one_becomes_free() {
    let mut node = Node::new();
    // The default keyspace has the first label.
    let ids: Vec<_> = (1..=MAX_KEYSPACE_LABELS).map(|n| node.create(&format!("k{n}"))).collect();
    node.publish();
    ids.iter().for_each(|id| node.get(0, Some(*id), Duration::ZERO));
    let last = format!("k{MAX_KEYSPACE_LABELS}");
    let totals = node.usage.totals();
    assert_eq!(totals.requests.len(), MAX_KEYSPACE_LABELS + 1);
    assert_eq!((totals.label_of("k1"), totals.label_of(&last)), ("k1", OTHER));
    assert_eq!((node.requests(&last), node.requests(OTHER)), (None, Some(1)));

    node.change(&KeyspaceChange::Drop { name: "k1".into() });
    node.publish();
    node.get(0, ids.last().copied(), Duration::ZERO);
    assert_eq!(["k1", &last, OTHER].map(|it| node.requests(it)), [None, Some(1), Some(1)]);
}

#[test]
fn a_request_to_a_keyspace_that_is_not_published_yet_gets_its_label_later() {
    let mut node = Node::new();
    let new = node.create("new");
    node.get(0, Some(new), Duration::ZERO);
    assert_eq!((node.requests("new"), node.requests(OTHER)), (None, Some(0)));
    node.publish();
    assert_eq!(node.requests("new"), Some(1));
}
