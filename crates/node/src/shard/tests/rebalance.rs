//! Moving a partition while requests are in flight: node 4 replaces node 3.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{Layout, LayoutChange, LayoutMember, StoreError};
use kvorum_quorum::Level;
use kvorum_record::{NodeId, Record, RowVersion, StoredKey};

use super::bench::*;
use super::repair::streaming::{answer_all, progress};
use crate::shard::{ShardEffect, ShardInput};
use crate::{Body, ClientResponse, DiskSpace, FailureKind, Op, RequestError};

const MOVING: RowVersion = RowVersion(2);
const MOVED: RowVersion = RowVersion(3);

/// Node 4 is a pending replica, and node 3 leaves once node 4 is in sync.
fn moving() -> Arc<Layout> {
    let before = layout(3, false);
    let new = LayoutMember::clone(&before.members()[3]);
    let change = LayoutChange::Replace { old: NodeId(3), is_lost: false, new };
    Arc::new(before.changed(&change, MOVING).unwrap())
}

fn moved() -> Arc<Layout> {
    let moving = moving();
    let filled = moving.to_fill(NodeId(4)).collect();
    Arc::new(moving.with_filled(NodeId(4), &filled, MOVED))
}

impl Bench {
    fn move_begins(&mut self) {
        self.update_view(|view_spec| (view_spec.layout, view_spec.row) = (Some(moving()), MOVING));
    }

    fn move_ends(&mut self) {
        self.update_view(|view_spec| (view_spec.layout, view_spec.row) = (Some(moved()), MOVED));
    }
}

/// A node while its partition moves.
fn bench_of(me: u64) -> Bench {
    let mut bench = Bench::node(me);
    bench.handle(ShardInput::Started);
    bench.move_begins();
    bench
}

fn read(slot: u32) -> Body {
    Body::Read { op: their_op(slot), key: key("k"), known: None, fallback_for: None }
}

/// The recipients and operation id of a write.
fn written_to(bench: &mut Bench) -> (BTreeSet<u64>, Op) {
    let (nodes, op) = bench.asked();
    (nodes.into_iter().collect(), op)
}

#[test]
fn a_write_needs_a_quorum_of_both_old_and_new_replicas() {
    for (second, is_enough) in [(2, true), (3, false), (4, false)] {
        let mut bench = bench_of(1);
        bench.ask(put("k", "v", Level::Quorum));
        let (nodes, op) = written_to(&mut bench);
        assert_eq!(nodes, [2, 3, 4].into());
        bench.sync();
        let record = bench.store[&key("k")].clone();
        bench.acknowledge(second, op, &record);
        let is_acknowledged = !bench.replies().is_empty();
        assert_eq!(is_acknowledged, is_enough, "with node {second}");
        if !is_enough {
            // Two of 1, 2 and 3, and two of 1, 2 and 4.
            bench.acknowledge(7 - second, op, &record);
            written(&bench.reply());
        }
    }
}

#[test]
fn a_write_is_resent_when_its_partition_has_moved() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, before) = written_to(&mut bench);
    bench.move_begins();
    assert_eq!(written_to(&mut bench).0, [2, 3, 4].into());
    bench.move_ends();
    let (nodes, op) = written_to(&mut bench);
    assert_eq!(nodes, [2, 4].into());
    bench.sync();
    let record = bench.store[&key("k")].clone();
    bench.acknowledge(3, before, &record);
    assert_eq!(bench.replies(), [], "the former replica's acknowledgement no longer counts");
    bench.acknowledge(4, op, &record);
    written(&bench.reply());
}

#[test]
fn a_read_queries_the_pending_replica_only_if_others_do_not_suffice() {
    let mut bench = bench_of(1);
    bench.ask(with_fallbacks(get("k", Level::Quorum)));
    assert_eq!(bench.asked().0, [2]);
    // Without node 2, the read needs node 3 for the data, and node 4 to confirm that the move has
    // not completed.
    let mut bench = bench_of(1);
    bench.down(&[2]);
    bench.ask(with_fallbacks(get("k", Level::Quorum)));
    let (nodes, op) = bench.asked();
    assert_eq!(nodes, [3, 4]);
    bench.peer(4, Body::ReadReply { op, record: None });
    assert_eq!(bench.replies(), []);
    let record = record(5, "v");
    bench.peer(3, Body::ReadReply { op, record: Some(record) });
    let found = value(&bench.reply()).0;
    assert_eq!(found, Some("v".into()), "the result includes data that has not been streamed yet");
}

#[test]
fn a_former_replica_serves_no_reads() {
    let mut bench = bench_of(3);
    bench.move_ends();
    bench.peer_with_version(2, MOVING, read(1));
    assert_eq!(bench.sent(), [(2, Body::ReplicaSetChanged { op: their_op(1) })]);
    bench.peer_with_version(2, MOVED, read(2));
    let sent = bench.sent();
    let [(2, Body::Refused { failure, .. })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(failure.kind, FailureKind::Rejected);
}

#[test]
fn a_pending_replica_streams_from_all_replicas_and_forwards_requests() {
    let mut bench = bench_of(4);
    let asked = answer_all(&mut bench);
    assert_eq!(asked, BTreeSet::from([(1, 0), (2, 0), (3, 0)]));
    bench.wait(ms(20));
    assert_eq!(progress(&mut bench).last(), Some(&(1, 1)));
    bench.ask(get("k", Level::One));
    let sent = bench.sent();
    assert!(matches!(sent[..], [(1..=3, Body::Forward { .. })]), "{sent:?}");
    // The pending replica still accepts writes.
    bench.peer_with_version(1, MOVING, their_write(1, key("k"), record(0, "v")));
    bench.sync();
    assert!(matches!(bench.sent()[..], [(1, Body::WriteReply { .. })]));
}

/// A pending replica that coordinates a read queries itself by message, which bypasses admission.
#[test]
fn a_pending_replica_rejects_its_own_read_of_a_write_that_its_failed_log_never_stored() {
    let mut bench = Bench::new(Setup { me: 4, down: vec![2], ..Setup::default() });
    bench.move_begins();
    bench.peer(1, their_write(1, key("k"), record(0, "never durable")));
    bench.ask(with_fallbacks(get("k", Level::Quorum)));
    let (first, op) = bench.asked();
    bench.handle(ShardInput::LogFailed(StoreError::Io("no space left".to_owned())));
    let sent = bench.sent();
    assert!(matches!(sent[..], [(1, Body::Refused { .. })]), "{sent:?}");
    // Forwarding to nodes 1 and 3 fails, so node 4 coordinates the read.
    bench.handle(ShardInput::Unsent { to: NodeId(first[0]), op });
    let (second, op) = bench.asked();
    bench.handle(ShardInput::Unsent { to: NodeId(second[0]), op });
    // Node 4 rejects its own request, so the read needs fallback 5.
    let (mut nodes, op) = bench.asked();
    nodes.sort_unstable();
    assert_eq!(nodes, [1, 3, 5]);
    for node in nodes {
        bench.peer(node, Body::ReadReply { op, record: None });
    }
    assert_eq!(value(&bench.reply()).0, None, "the write that is not durable stays invisible");
    assert_eq!(bench.shard.operations(), 0);
}

#[test]
fn a_partition_is_erased_only_after_it_has_moved_away() {
    let mut bench = Bench::node(3);
    bench.handle(ShardInput::Started);
    for (n, name) in ["a", "b"].into_iter().enumerate() {
        bench.peer(1, their_write(n as u32, key(name), record(n as i64, "v")));
    }
    bench.sync();
    bench.move_begins();
    bench.wait(ms(3000));
    assert_eq!(bench.pairs().len(), 2);
    bench.move_ends();
    bench.wait(ms(3000));
    bench.sync();
    assert_eq!(
        bench.pairs().len(),
        2,
        "another replica may have lost data and not reported it yet"
    );
    bench.wait(ms(3000));
    bench.sync();
    assert_eq!(bench.pairs(), []);
    // The partition moves back and accepts new writes.
    bench.update_view(|view_spec| {
        (view_spec.layout, view_spec.row) = (Some(layout(3, false)), RowVersion(4));
    });
    bench.peer_with_version(1, RowVersion(4), their_write(7, key("a"), record(9, "new")));
    bench.sync();
    bench.wait(ms(3000));
    assert_eq!(bench.pairs().len(), 1);
}

/// A node with anti-entropy enabled.
fn comparing(me: u64, holds: Option<Record>) -> Bench {
    let mut bench = Bench::new(Setup { me, repairs: true, ..Setup::default() });
    bench.store.extend(holds.map(|record| (key("k"), record)));
    bench.handle(ShardInput::Started);
    bench
}

#[test]
fn a_former_replica_is_excluded_from_anti_entropy() {
    for (me, others) in [(3, &[][..]), (1, &[2, 4])] {
        let mut bench = comparing(me, None);
        bench.move_ends();
        bench.sent();
        // No peer responds, so every scheduled comparison is retried repeatedly.
        bench.wait(ms(3_600_000));
        let mut asked = bench.sent().into_iter().map(|(node, _)| node);
        assert_eq!(asked.find(|node| !others.contains(node)), None, "by n{me}");
    }
}

#[test]
fn fetched_entries_are_discarded_if_the_partition_has_moved_away() {
    let (mut leaving, mut other) = (comparing(3, None), comparing(1, Some(record(9, "fetched"))));
    other.sent();
    let fetched = (0..100).find_map(|_| {
        leaving.wait(ms(100));
        let (node, question) = leaving.sent().pop()?;
        other.peer(3, question);
        let (_, answer) = other.sent().pop()?;
        if matches!(answer, Body::FetchReply { .. } | Body::ScanReply { .. }) {
            return Some((node, answer));
        }
        leaving.peer(node, answer);
        None
    });
    let (node, fetched) = fetched.expect("the node fetches its missing entries");
    // While this write is not durable, the key's next record is stored without a load.
    leaving.peer(2, their_write(1, key("k"), record(0, "written")));
    leaving.move_ends();
    leaving.peer(node, fetched);
    leaving.sync();
    assert_eq!(leaving.pairs(), [(key("k"), record(0, "written"))]);
}

/// The partition returns at each step of the cleanup: before a page is read, during the read, and
/// before the erasures are durable.
#[test]
fn slow_cleanup_does_not_erase_writes_to_a_returned_partition() {
    const BACK: RowVersion = RowVersion(4);
    let mut bench = Bench::node(3);
    bench.handle(ShardInput::Started);
    for (slot, name) in (0..).zip(["deleted", "kept", "written"]) {
        bench.peer(1, their_write(slot, key(name), record(0, "old")));
    }
    bench.sync();
    bench.move_begins();
    bench.move_ends();
    bench.hold_reads = true;
    bench.wait(ms(6000));
    let reads_the_pairs = |bench: &Bench| {
        let Some(ShardEffect::Scan { range, .. }) = bench.held.front() else { return false };
        range.place().is_some_and(|(keyspace, _)| keyspace == kvorum_cluster::DEFAULT_KEYSPACE)
    };
    while !reads_the_pairs(&bench) {
        bench.release();
        bench.wait(ms(100));
    }

    bench.hold_reads = false;
    bench.update_view(|view_spec| {
        (view_spec.layout, view_spec.row) = (Some(layout(3, false)), BACK);
    });
    let present = [
        (key("deleted"), Record::lww(dot(9), None, None)),
        (key("kept"), record(0, "old")),
        (key("written"), record(9, "new")),
    ];
    for (slot, (key, record)) in (10..).zip(present.clone()) {
        bench.peer_with_version(1, BACK, their_write(slot, key, record));
    }
    bench.sync();
    while !bench.held.is_empty() {
        bench.release();
    }
    bench.wait(ms(8000));
    bench.sync();
    assert_eq!(bench.pairs(), present);
}

#[test]
fn a_hint_for_a_former_replica_goes_to_all_current_replicas() {
    let mut bench = Bench::node(1);
    bench.handle(ShardInput::Started);
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = written_to(&mut bench);
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    bench.acknowledge(2, op, &record);
    bench.sync();
    written(&bench.reply());
    assert_eq!(bench.hint_rows(), 2);
    bench.move_begins();
    bench.move_ends();
    bench.down(&[]);
    bench.wait(ms(2000));
    let mut recipients = BTreeSet::new();
    for _ in 0..2 {
        let sent = bench.sent();
        for (node, message) in sent {
            if let Body::Write { op, .. } = message {
                recipients.insert(node);
                bench.acknowledge(node, op, &record);
            }
        }
        bench.sync();
    }
    assert_eq!(recipients, [2, 4].into());
    bench.wait(ms(100));
    bench.sync();
    assert_eq!(bench.hint_rows(), 0);
}

/// Only a few partitions move at a time, so when their only replica is removed, the others
/// temporarily have none.
#[test]
fn a_hint_is_kept_while_its_partition_has_no_replica() {
    let before = all_on_the_third(128);
    let change = LayoutChange::Remove { node: NodeId(3), is_forced: true };
    let after = Arc::new(before.changed(&change, MOVING).unwrap());
    let waits = |partition| after.row(partition).joining.is_empty();
    let partition = before.all_partitions().find(|it| waits(*it)).expect("some wait");
    let mut bench = Bench::new(Setup { layout: Some(before), down: vec![3], ..Setup::default() });
    bench.handle(ShardInput::Started);
    let (op, record) = (their_op(1), record(0, "v"));
    let key = StoredKey::new(kvorum_cluster::DEFAULT_KEYSPACE, partition, b"k");
    let fallback_for = Some(NodeId(3));
    bench.peer(2, Body::Write { op, key, record, minted: None, fallback_for, relay: vec![] });
    bench.sync();
    assert_eq!(bench.hint_rows(), 2);
    bench.update_view(|view_spec| {
        (view_spec.layout, view_spec.row) = (Some(Arc::clone(&after)), MOVING);
    });
    for _ in 0..5 {
        bench.wait(ms(1000));
        bench.sync();
    }
    assert_eq!(bench.hint_rows(), 2, "the hint may be the only copy of the write");
}

#[test]
fn a_down_replica_does_not_block_a_redirected_hint() {
    let mut bench = Bench::node(1);
    bench.handle(ShardInput::Started);
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = written_to(&mut bench);
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    bench.acknowledge(2, op, &record);
    bench.sync();
    bench.move_begins();
    bench.move_ends();
    bench.down(&[4]);
    let mut recipients = BTreeSet::new();
    for _ in 0..20 {
        bench.wait(ms(200));
        for (node, message) in bench.sent() {
            if let Body::Write { op, .. } = message {
                recipients.insert(node);
                bench.acknowledge(node, op, &record);
            }
        }
        bench.sync();
    }
    assert_eq!(recipients, [2].into());
    let kept: Vec<u64> = bench.queues.iter().map(|queue| queue.target.0).collect();
    assert_eq!(kept, [4], "only the replica that is down still has a hint");
}

#[test]
fn a_redirected_hint_is_kept_if_the_local_log_fails() {
    let mut bench = Bench::node(1);
    bench.handle(ShardInput::Started);
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = written_to(&mut bench);
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    bench.acknowledge(2, op, &record);
    bench.sync();
    bench.move_begins();
    bench.move_ends();
    bench.down(&[]);
    bench.wait(ms(2000));
    bench.ask(put("k", "newer", Level::One));
    let hints: Vec<(u64, Body)> = bench.sent();
    bench.handle(ShardInput::LogFailed(kvorum_cluster::StoreError::Io("no space left".into())));
    let mut sent = hints;
    while !sent.is_empty() {
        for (node, message) in sent {
            if let Body::Write { op, record, .. } = message {
                bench.acknowledge(node, op, &record);
            }
        }
        sent = bench.sent();
    }
    assert_eq!(bench.hint_rows(), 2);
}

#[test]
fn requests_are_not_forwarded_to_a_pending_replica() {
    let mut bench = bench_of(5);
    bench.ask(strict(put("k", "v", Level::Quorum)));
    let mut asked = BTreeSet::new();
    let last = loop {
        let (nodes, op) = bench.asked();
        asked.extend(&nodes);
        let failure =
            RequestError::new(FailureKind::Rejected, format!("{} others are down", nodes[0]));
        bench.peer(nodes[0], Body::ForwardReply { op, response: ClientResponse::Failed(failure) });
        if let [(_, reply)] = &bench.replies()[..] {
            break failure_of(reply);
        }
    };
    assert_eq!(asked, [1, 2, 3].into());
    assert!(last.ends_with("others are down"), "{last}");
}

fn failure_of(reply: &ClientResponse) -> String {
    failure(reply).message.clone()
}

#[test]
fn cleanup_waits_until_all_replicas_are_up() {
    for disk_is_low in [false, true] {
        let mut bench = Bench::node(3);
        bench.handle(ShardInput::Started);
        bench.peer(1, their_write(1, key("a"), record(1, "v")));
        bench.sync();
        bench.down(&[2]);
        bench.move_begins();
        bench.move_ends();
        let space = if disk_is_low { DiskSpace::Low } else { DiskSpace::Enough };
        bench.handle(ShardInput::DiskSpace(space));
        bench.wait(ms(8000));
        bench.sync();
        assert_eq!(bench.pairs().len(), 1, "it may be the last copy");
        bench.down(&[]);
        bench.wait(ms(8000));
        bench.sync();
        assert_eq!(bench.pairs(), [], "disk is low: {disk_is_low}");
    }
}

#[test]
fn a_new_replica_takes_a_new_actor_if_its_keys_may_have_been_converted_to_there() {
    let actor = |converts: bool| {
        let mut bench = Bench::node(1);
        bench.update_view(|view| view.layout = Some(without_the_first()));
        if converts {
            let first = catalog().with_attempt(CARTS, kvorum_ring::Placement::Tag);
            let last =
                core::iter::successors(Some(first), kvorum_cluster::Catalog::with_next_phase)
                    .last();
            bench.update_view(|view| view.catalog = last.unwrap().into());
        }
        bench.update_view(|view| view.layout = Some(layout(3, false)));
        bench.ask_in(CARTS, put("k", "v", Level::One));
        bench.sync();
        written(&bench.reply()).0.actor
    };
    assert_eq!(actor(false), actor(false));
    assert_ne!(actor(true), actor(false));
}

#[test]
fn a_returning_replica_uses_one_new_actor_for_all_its_writes() {
    let mut bench = Bench::node(1);
    bench.handle(ShardInput::Started);
    let mut dots = Vec::new();
    for row in [1, 4, 5] {
        for _ in 0..2 {
            bench.ask_in(CARTS, put("k", "v", Level::One));
            bench.sync();
            dots.push(written(&bench.reply()).0.actor);
        }
        let others = without_the_first();
        bench.update_view(|view_spec| {
            (view_spec.layout, view_spec.row) = (Some(others), RowVersion(row + 10));
        });
        bench.update_view(|view_spec| {
            (view_spec.layout, view_spec.row) = (Some(layout(3, false)), ROW);
        });
    }
    let [a, b, c, d, e, f] = dots[..] else { panic!("{dots:?}") };
    assert_eq!((a, c, e), (b, d, f));
    assert!(a != c && c != e, "the node no longer knows its writes from before it left");
}
