//! Anti-entropy: missing entries are fetched automatically, and no others are transferred.

use std::collections::BTreeSet;

use kvorum_cluster::{Agreement, KeyspaceChange, PullProgress, Report, StoreError};
use kvorum_quorum::Level;
use kvorum_record::{KeyspaceId, NodeId, Record, StoredKey};
use kvorum_ring::{PartitionId, Placement};

use crate::shard::tests::bench::*;
use crate::shard::{Limits, ShardInput};
use crate::{Body, Lane};

/// Three connected nodes that replicate the only partition. Client writes reach only the nodes that
/// a test specifies.
struct Trio {
    nodes: Vec<Bench>,
    /// Number of repair messages exchanged. `rows` has the keys transferred.
    repairs: usize,
    rows: Vec<StoredKey>,
    /// The sender and recipient of each comparison request.
    asked: Vec<(u64, u64)>,
    reports: Vec<Report>,
}

impl Trio {
    /// `holds` has each node's initial data.
    fn new(holds: [Vec<(StoredKey, Record)>; 3], recovering: &[u64]) -> Self {
        let node = |(me, rows): (u64, Vec<(StoredKey, Record)>)| {
            let setup =
                Setup { me, repairs: true, recovering: recovering.to_vec(), ..Setup::default() };
            let mut bench = Bench::new(setup);
            bench.store.extend(rows);
            bench
        };
        let nodes: Vec<Bench> = (1..).zip(holds).map(node).collect();
        let mut trio = Self { nodes, repairs: 0, rows: vec![], asked: vec![], reports: vec![] };
        for node in &mut trio.nodes {
            node.handle(ShardInput::Started);
        }
        trio.talk();
        trio
    }

    /// Delivers messages until none remain.
    fn talk(&mut self) {
        loop {
            let mut is_quiet = true;
            for from in 0..self.nodes.len() {
                self.nodes[from].sync();
                self.reports.extend(self.nodes[from].reports());
                for (to, lane, message) in self.nodes[from].sent_in_lanes() {
                    is_quiet = false;
                    self.repairs += usize::from(lane == Lane::Bulk);
                    if let Body::FetchReply { rows, .. } | Body::ScanReply { rows, .. } = &message {
                        self.rows.extend(rows.iter().map(|(key, _)| key.clone()));
                    }
                    if matches!(message, Body::Compare { .. }) {
                        self.asked.push((from as u64 + 1, to));
                    }
                    if let Some(node) = self.nodes.get_mut(to as usize - 1) {
                        node.peer(from as u64 + 1, message);
                    }
                }
            }
            if is_quiet {
                return;
            }
        }
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.nodes.iter_mut().for_each(|node| node.wait(ms(100)));
            self.talk();
        }
    }

    fn assert_equal(&self) {
        for node in &self.nodes[1..] {
            assert_eq!(node.pairs(), self.nodes[0].pairs());
        }
    }

    /// A node's last reported sync state: each peer, and whether it is in sync.
    fn agreements(&self, of: usize) -> BTreeSet<(u64, bool)> {
        let mut last = BTreeSet::new();
        for report in &self.reports {
            if let Report::Repair { agreements, .. } = report
                && agreements.iter().all(|Agreement { node, .. }| *node != NodeId(of as u64 + 1))
            {
                last = agreements.iter().map(|it| (it.node.0, it.since_ms.is_some())).collect();
            }
        }
        last
    }
}

fn row(name: &str, offset: i64) -> (StoredKey, Record) {
    (key(name), record(offset, name))
}

fn rows(count: i64) -> Vec<(StoredKey, Record)> {
    (0..count).map(|n| row(&format!("k{n:04}"), n)).collect()
}

#[test]
fn only_missing_entries_are_transferred() {
    let mut stale = rows(500);
    stale[100].1 = record(-5, "older");
    stale.remove(17);
    let newer = row("k0400", 9000);
    let mut ahead = rows(500);
    ahead[400] = newer.clone();
    let mut trio = Trio::new([rows(500), stale, ahead], &[]);
    trio.wait(20);
    trio.assert_equal();
    assert_eq!(trio.nodes[0].store.get(&newer.0), Some(&newer.1));
    let crossed: BTreeSet<_> = trio.rows.iter().cloned().collect();
    assert_eq!(crossed, [17, 100, 400].map(|n| rows(500)[n].0.clone()).into());
    assert!(trio.rows.len() <= 6, "{:?}", trio.rows);
    for of in 0..3 {
        let agreements = trio.agreements(of);
        assert!(agreements.iter().all(|(_, agrees)| *agrees) && agreements.len() == 2);
    }
}

/// An outgrown tree of a partition that has moved away is rebuilt from data that is about to be
/// erased.
#[test]
fn a_returning_partition_starts_without_a_tree() {
    use crate::shard::store::trees::Trees;
    use crate::shard::{LogSeq, Page};

    let (view, partition) = (view(1, Some(layout(3, false)), &[]), PartitionId(0));
    let tree = (kvorum_cluster::DEFAULT_KEYSPACE, partition);
    let mut trees = Trees::new(1 << 20, 1);
    trees.adopt(&view, vec![partition]);
    assert!(trees.search(tree) && trees.found(tree, None), "it is empty");
    trees.adopt(&view, vec![]);
    assert!(trees.begin(tree));
    trees.read(tree, &crate::ScanPage::of(Page { rows: rows(9), more: false }), LogSeq(0));
    trees.adopt(&view, vec![partition]);
    assert!(trees.tree(tree).is_none(), "the scanned data may have been erased");
}

/// The differing partition has the highest number, so it would otherwise come last.
#[test]
fn known_differences_are_compared_first() {
    let setup = Setup { repairs: true, layout: Some(four_partitions()), ..Setup::default() };
    let hints = kvorum_hints::Config { bytes: 0, ..kvorum_hints::Config::default() };
    let limits = Limits { hints, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, down: vec![2], ..setup });
    bench.handle(ShardInput::Started);
    let view = bench.view_spec.view();
    let is_last = |name: &String| view.partition_of(name.as_bytes()) == Some(PartitionId(2));
    let last = (0..).map(|n| format!("k{n}")).find(is_last);
    bench.ask(put(&last.unwrap(), "v", Level::One));
    bench.sync();
    bench.down(&[]);
    let mut compared = Vec::new();
    for _ in 0..4 {
        for (node, message) in bench.sent() {
            if let Body::Compare { op, partition, .. } = message {
                compared.push((node, partition.0));
                bench.peer(node, Body::CompareReply { op, answers: Vec::new(), details: None });
            }
        }
        bench.wait(ms(1000));
    }
    assert_eq!(compared[..2], [(3, 0), (2, 2)], "the first comparison had already started");
}

#[test]
fn replicas_in_sync_exchange_only_a_few_hashes() {
    let mut trio = Trio::new([rows(500), rows(500), rows(500)], &[]);
    trio.wait(2);
    // Each node queries both peers once.
    assert_eq!((trio.repairs, trio.rows.len()), (12, 0));
    trio.wait(60);
    assert_eq!(trio.repairs, 12 + 12, "and then one of them every 30 seconds");
}

#[test]
fn a_new_repair_rate_applies_immediately() {
    let mut trio = Trio::new([rows(500), rows(500), rows(500)], &[]);
    let handle = |trio: &mut Trio, rate| {
        trio.nodes.iter_mut().for_each(|node| node.handle(ShardInput::RepairRate(rate)));
    };
    trio.wait(2);
    trio.repairs = 0;
    handle(&mut trio, Some(16));
    trio.nodes.iter_mut().for_each(|node| node.handle(ShardInput::Repair { run: 1 }));
    trio.wait(2);
    let before = trio.repairs;
    assert!(before < 12, "each node has read and sent more than 16 bytes: {before}");
    handle(&mut trio, None);
    trio.wait(2);
    assert_eq!(trio.repairs, 12, "the usual count for replicas in sync");
}

#[test]
fn a_write_in_flight_is_not_fetched() {
    let mut trio = Trio::new([rows(50), rows(50), rows(50)], &[]);
    trio.wait(2);
    // Node 1 writes; its replicas get it a second later.
    trio.nodes[0].ask(put("new", "v", Level::One));
    let late: Vec<_> = trio.nodes[0].sent();
    trio.nodes[0].sync();
    trio.nodes[1].update_view(|view_spec| view_spec.down = vec![1]);
    trio.nodes[1].update_view(|view_spec| view_spec.down = vec![]);
    trio.wait(1);
    assert!(trio.repairs > 12, "node 2 has compared itself with node 1");
    for (to, message) in late {
        trio.nodes[to as usize - 1].peer(1, message);
    }
    trio.wait(10);
    trio.assert_equal();
    assert_eq!(trio.rows, []);
}

#[test]
fn trees_track_writes_while_they_are_built() {
    // A page holds 256 KiB, so this takes several.
    let large = |n: i64| (key(&format!("k{n:04}")), record(n - 2000, &"x".repeat(2000)));
    let mut trio = Trio::new([vec![], vec![], vec![]], &[]);
    trio.wait(1);
    let all: Vec<_> = (0..600).map(large).collect();
    let mut late = Bench::new(Setup { me: 3, repairs: true, ..Setup::default() });
    late.store.extend(all.clone());
    late.hold_reads = true;
    late.handle(ShardInput::Started);
    let mut changed = all.clone();
    // Write before, within and after the page being read, including new keys. Some writes become
    // durable late.
    for (at, n) in [0, 599, 130, 131, 300, 5, 598].into_iter().enumerate() {
        let newer = record(n % 400, "newer");
        let new = row(&format!("k{n:04}a"), 0);
        for (key, record) in [(changed[n as usize].0.clone(), newer.clone()), new.clone()] {
            late.peer(1, their_write(7, key, record));
            while late
                .held
                .iter()
                .any(|effect| matches!(effect, crate::shard::ShardEffect::Load { .. }))
            {
                late.release();
            }
        }
        changed[n as usize].1 = newer;
        changed.push(new);
        if at % 3 == 1 {
            late.sync();
        }
        if !late.held.is_empty() {
            late.release();
        }
    }
    late.sync();
    while !late.held.is_empty() {
        late.release();
        late.wait(ms(10));
    }
    late.hold_reads = false;
    late.sent();
    late.reports();
    changed.sort_by(|a, b| a.0.cmp(&b.0));
    for node in 0..2 {
        let mut equal = Bench::new(Setup { me: node + 1, repairs: true, ..Setup::default() });
        equal.store.extend(changed.clone());
        equal.handle(ShardInput::Started);
        trio.nodes[node as usize] = equal;
    }
    trio.nodes[2] = late;
    (trio.repairs, trio.rows) = (0, Vec::new());
    trio.wait(60);
    trio.assert_equal();
    assert!(trio.repairs > 0);
    assert_eq!(trio.rows, [], "all three trees have the same hashes");
}

#[test]
fn a_recovering_node_fetches_only_the_differences() {
    let mut stale = rows(500);
    stale.truncate(490);
    let mut trio = Trio::new([stale, rows(500), rows(500)], &[1]);
    trio.wait(3);
    trio.assert_equal();
    let crossed: BTreeSet<_> = trio.rows.iter().cloned().collect();
    assert_eq!(crossed, rows(500)[490..].iter().map(|(key, _)| key.clone()).collect());
    let done = trio.reports.iter().any(|report| {
        matches!(report, Report::Pull { progress, .. }
            if progress.pulled == progress.of && *progress != PullProgress::default())
    });
    assert!(done, "{:?}", trio.reports);
}

#[test]
fn an_empty_recovering_node_fetches_each_entry_once() {
    let mut trio = Trio::new([vec![], rows(3000), rows(3000)], &[1]);
    trio.wait(10);
    trio.assert_equal();
    assert!(trio.rows.len() < 3100, "{} entries transferred for 3,000", trio.rows.len());
}

#[test]
fn peers_compare_with_a_recovering_node_only_after_its_resync() {
    let mut trio = Trio::new([vec![], rows(3000), rows(3000)], &[1]);
    trio.wait(10);
    trio.assert_equal();
    let asked = core::mem::take(&mut trio.asked);
    assert!(asked.contains(&(1, 2)) && !asked.contains(&(2, 1)), "{asked:?}");
    trio.nodes
        .iter_mut()
        .for_each(|node| node.update_view(|view_spec| view_spec.recovering.clear()));
    trio.wait(1);
    assert!(trio.asked.contains(&(2, 1)) && trio.asked.contains(&(3, 1)), "{:?}", trio.asked);
}

#[test]
fn siblings_are_merged() {
    use kvorum_vclock::{Context, Dot, Timestamp};
    let cart = StoredKey::new(CARTS, PARTITION, b"cart");
    let version = |actor: u64, before: Option<&Record>| {
        let dot = Dot {
            time: Timestamp::from_parts(WALL + actor, 0),
            actor: kvorum_record::ActorId(actor),
        };
        let value = format!("by {actor}");
        let seen = Context::new();
        Record::causal(before, &seen, dot, Some(value.as_bytes()), None, usize::MAX).unwrap().0
    };
    let one = version(50, None);
    let holds =
        [vec![(cart.clone(), one.clone())], vec![(cart.clone(), version(51, None))], vec![]];
    let mut trio = Trio::new(holds, &[]);
    trio.wait(40);
    trio.assert_equal();
    assert_eq!(trio.nodes[2].store[&cart].versions().count(), 2);
}

#[test]
fn a_keyspace_that_is_created_later_is_compared_too() {
    let mut trio = Trio::new([vec![], vec![], vec![]], &[]);
    trio.wait(1);
    let settings = kvorum_cluster::Settings::default();
    let create = KeyspaceChange::create_with(
        "new",
        kvorum_cluster::Mode::Lww,
        Placement::Key,
        settings.into(),
    );
    for node in &mut trio.nodes {
        node.update_view(|view_spec| {
            view_spec.catalog = view_spec.catalog.apply(&create).unwrap().0.into();
        });
    }
    trio.wait(1);
    let lost = StoredKey::new(KeyspaceId(5), PARTITION, b"k");
    let write = their_write(1, lost.clone(), record(0, "v"));
    trio.nodes[1].peer(3, write);
    trio.wait(100);
    trio.assert_equal();
    assert!(trio.nodes[0].store.contains_key(&lost));
}

#[test]
fn a_failing_peer_does_not_block_comparisons_with_others() {
    let mut trio = Trio::new([rows(50), rows(50), rows(50)], &[]);
    trio.wait(2);
    // Node 3 has lost its disk, but gossip still shows it as up.
    trio.nodes[2].handle(ShardInput::LogFailed(kvorum_cluster::StoreError::Io("gone".into())));
    trio.nodes[0].store.remove(&key("k0007"));
    let mut lacking = Bench::new(Setup { me: 1, repairs: true, ..Setup::default() });
    lacking.store = core::mem::take(&mut trio.nodes[0].store);
    lacking.handle(ShardInput::Started);
    trio.nodes[0] = lacking;
    trio.wait(10);
    assert_eq!(trio.nodes[0].pairs(), trio.nodes[1].pairs());
    let before = trio.repairs;
    trio.wait(120);
    assert!((4..200).contains(&(trio.repairs - before)), "{} messages", trio.repairs - before);
}

#[test]
fn an_empty_response_ends_a_comparison() {
    let mut bench = Bench::new(Setup { repairs: true, ..Setup::default() });
    bench.handle(ShardInput::Started);
    bench.wait(ms(10));
    let mut asked = 0;
    for _ in 0..100 {
        for (node, message) in bench.sent() {
            if let Body::Compare { op, .. } = message {
                asked += 1;
                bench.peer(node, Body::CompareReply { op, answers: Vec::new(), details: None });
            }
        }
    }
    assert!((1..=2).contains(&asked), "{asked} requests were sent without a pause");
}

#[test]
fn a_node_whose_store_has_failed_has_nothing_to_compare() {
    let mut trio = Trio::new([rows(9), rows(9), rows(9)], &[]);
    trio.wait(5);
    trio.nodes[0].handle(ShardInput::LogFailed(StoreError::Io("no space left".to_owned())));
    trio.reports.clear();
    trio.nodes[0].handle(ShardInput::Repair { run: 1 });
    trio.wait(5);
    let reported = trio.reports.iter().filter_map(|report| match report {
        Report::Repair { progress, .. } if progress.run == 1 => Some(progress.waiting),
        _ => None,
    });
    assert_eq!(reported.last(), Some(0));
}

/// Node 1 has nothing to fetch, as when its peers have purged a tombstone earlier.
#[test]
fn a_requested_repair_finds_a_node_in_sync_whose_peers_have_nothing_to_give() {
    let mut trio = Trio::new([rows(501), rows(500), rows(500)], &[]);
    trio.nodes[0].handle(ShardInput::Repair { run: 1 });
    trio.nodes[1..].iter_mut().for_each(|node| node.handle(ShardInput::RepairRate(Some(1))));
    trio.wait(20);
    let at_end = trio.reports.iter().find_map(|report| match report {
        Report::Repair { progress, agreements, .. } if progress.run == 1 => {
            (progress.waiting == 0).then_some(agreements)
        }
        _ => None,
    });
    assert!(at_end.unwrap().iter().all(|pair| pair.since_ms.is_some()), "{at_end:?}");
}
