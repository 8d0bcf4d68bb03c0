//! Garbage collection on connected replicas: what is purged, what it costs, and what cannot return.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{GcTimes, View};
use kvorum_quorum::Level;
use kvorum_record::{Record, StoredKey};

use crate::shard::tests::bench::*;
use crate::shard::{Limits, ShardInput};
use crate::{Body, FailureKind};

const GRACE: Duration = Duration::from_secs(10);

type Entries = Vec<(StoredKey, Record)>;

/// Three replicas of the only partition. The horizon is `WALL`, and anti-entropy is too slow to
/// matter after the comparisons at startup.
struct Replicas(Vec<Bench>);

fn start(
    me: u64,
    entries: impl IntoIterator<Item = (StoredKey, Record)>,
    recovering: &[u64],
) -> Bench {
    let limits =
        Limits { repair_every: Some(GRACE * 1000), tree_bytes: 1 << 16, ..Limits::default() };
    let recovering = recovering.to_vec();
    let mut node = Bench::new(Setup { me, repairs: true, limits, recovering, ..Setup::default() });
    node.store.extend(entries);
    node.now.unix_ms += 10_000;
    set_horizon(&mut node, WALL);
    node.handle(ShardInput::Started);
    node
}

fn set_horizon(node: &mut Bench, horizon_ms: u64) {
    let times = GcTimes::new(GRACE, horizon_ms, horizon_ms);
    node.handle(ShardInput::View(Arc::new(
        View::clone(&node.view_spec.view()).with_gc(Some(times)),
    )));
}

impl Replicas {
    fn new(entries: [Entries; 3]) -> Self {
        Self((1..).zip(entries).map(|(me, entries)| start(me, entries, &[])).collect())
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds * 50 {
            for from in 0..3 {
                self.0[from].wait(ms(20));
                self.0[from].sync();
                for (to, message) in self.0[from].sent() {
                    if let Some(node) = self.0.get_mut(to as usize - 1) {
                        node.peer(from as u64 + 1, message);
                    }
                }
            }
        }
    }

    fn assert_hold(&self, expected: &Entries) {
        for (index, node) in self.0.iter().enumerate() {
            assert_eq!(node.pairs(), *expected, "node {}", index + 1);
        }
    }

    fn scans(&self) -> usize {
        self.0.iter().map(|node| node.scans).sum()
    }
}

fn values(count: usize) -> Entries {
    (0..count).map(|n| (key(&format!("k{n:05}")), record(-2000, "v"))).collect()
}

fn tombstones(count: usize) -> Entries {
    (0..count).map(|n| (key(&format!("k{n:05}")), Record::lww(dot(-1000), None, None))).collect()
}

#[test]
fn more_garbage_than_the_index_lists_is_purged_and_reaches_a_replica_that_missed_it_first() {
    let with_live = |garbage: Entries| [garbage, values(3010).split_off(3000)].concat();
    let deleted = with_live(tombstones(3000));
    let mut replicas = Replicas::new([deleted.clone(), deleted, values(3010)]);
    replicas.wait(15);
    replicas.assert_hold(&with_live(Vec::new()));
    let report = replicas.0[0].gc_report.take().unwrap();
    assert_eq!((report.tombstones, report.purged, report.oldest_ms), (0, 3000, None));
}

#[test]
fn nothing_is_purged_while_a_replica_is_down() {
    let mut replicas = Replicas::new([tombstones(1), tombstones(1), tombstones(1)]);
    for node in &mut replicas.0 {
        node.view_spec.down = vec![if node.view_spec.me == 3 { 1 } else { 3 }];
        set_horizon(node, WALL);
    }
    replicas.wait(30);
    replicas.assert_hold(&tombstones(1));
    assert_eq!(replicas.0[0].gc_report.take().unwrap().waiting_for, [kvorum_record::NodeId(3)]);
}

#[test]
fn a_few_deletes_are_purged_without_a_scan() {
    let mut replicas = Replicas::new([values(2000), values(2000), values(2000)]);
    replicas.wait(5);
    let scans = replicas.scans();
    replicas.0[0].ask(delete("k01999", Level::All));
    replicas.wait(11);
    replicas.0.iter_mut().for_each(|node| set_horizon(node, node.now.unix_ms - 10_000));
    replicas.wait(5);
    replicas.assert_hold(&values(1999));
    assert_eq!(replicas.scans(), scans);
}

#[test]
fn a_late_hint_is_rejected_even_as_the_first_write_after_a_restart() {
    let mut replicas = Replicas::new([tombstones(1), tombstones(1), tombstones(1)]);
    replicas.wait(5);
    let mut node = start(2, replicas.0[1].store.clone(), &[]);
    let (key, record) = values(1).remove(0);
    let (op, relay) = (their_op(1), Vec::new());
    node.peer(1, Body::Write { op, key, record, minted: None, fallback_for: None, relay });
    node.sync();
    assert_eq!(node.pairs(), []);
    let rejection = node.sent().into_iter().find_map(|(_, message)| match message {
        Body::Refused { failure, .. } => Some(failure.kind),
        _ => None,
    });
    assert_eq!(rejection, Some(FailureKind::Invalid), "the sender must drop the hint");
}

#[test]
fn an_old_directory_loses_the_purged_keys_and_keeps_its_recent_writes() {
    let current = [tombstones(500), values(600).split_off(500)].concat();
    let mut replicas = Replicas::new([current.clone(), current.clone(), current]);
    replicas.wait(5);
    let recent = (key("recent"), record(5000, "only here"));
    replicas.0[2] = start(3, [values(550), vec![recent.clone()]].concat(), &[3]);
    for node in &mut replicas.0[..2] {
        node.view_spec.recovering = vec![3];
        set_horizon(node, WALL);
    }
    replicas.wait(10);
    assert_eq!(replicas.0[2].pairs(), [values(600).split_off(500), vec![recent]].concat());
    assert!(replicas.0[0].pairs().iter().all(|(key, _)| *key >= values(501)[500].0));
}

/// Node 1 has missed a delete. Before node 2 responds, a checkpoint delivers the tombstone to node
/// 1, and node 2 purges it.
#[test]
fn a_read_that_a_purge_overtakes_does_not_return_the_deleted_value() {
    let mut node = start(1, values(1), &[]);
    node.sent();
    node.ask(with_fallbacks(get("k00000", Level::Quorum)));
    node.store.extend(tombstones(1));
    for _ in 0..2 {
        let is_read = |(_, message): &(u64, Body)| matches!(message, Body::Read { .. });
        let (peer, read) = node.sent().into_iter().find(is_read).expect("a replica is asked");
        node.peer(peer, Body::ReadReply { op: read.op(), record: None });
    }
    assert_eq!(value(&node.reply()).0, None);
}
