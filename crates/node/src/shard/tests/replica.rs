//! Serving other coordinators: their writes are merged, and reads return only durable data.

use kvorum_cluster::{DEFAULT_KEYSPACE, KeyspaceChange, Mode, Report};
use kvorum_gossip as gossip;
use kvorum_quorum::Level;
use kvorum_record::{HINTS_KEYSPACE, KeyRange, NodeId, Record, StoredKey};
use kvorum_ring::{PartitionId, Placement};

use super::bench::*;
use crate::shard::{ShardEffect, ShardInput};
use crate::{Body, FailureKind, Op};

fn write(slot: u32, record: &Record) -> Body {
    their_write(slot, key("k"), record.clone())
}

fn acked(slot: u32, record: &Record) -> (u64, Body) {
    (2, Body::WriteReply { op: their_op(slot), newest: record.dot() })
}

fn rejection(bench: &mut Bench) -> (Op, FailureKind) {
    let sent = bench.sent();
    let [(_, Body::Refused { op, failure })] = &sent[..] else {
        panic!("expected a rejection, not {sent:?}")
    };
    (*op, failure.kind)
}

#[test]
fn a_newer_record_is_stored_and_acknowledged_when_it_is_durable() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "old"));
    let new = record(0, "new");
    bench.peer(2, write(1, &new));
    assert_eq!(bench.sent(), []);
    bench.sync();
    assert_eq!(bench.sent(), [acked(1, &new)]);
    assert_eq!(bench.store[&key("k")], new);
    bench.assert_idle();
}

#[test]
fn an_older_record_changes_nothing_and_returns_the_newer_dot() {
    let mut bench = Bench::node(1);
    let newest = record(-50, "newest");
    bench.store.insert(key("k"), newest.clone());
    bench.peer(2, write(1, &record(-80, "older")));
    assert_eq!(bench.sent(), [acked(1, &newest)], "the newer one is durable");
    assert_eq!(bench.log.len(), 0);

    let undurable = record(0, "undurable");
    bench.peer(2, write(2, &undurable));
    bench.peer(2, write(3, &newest));
    assert_eq!((bench.log.len(), bench.sent()), (1, vec![]), "the newer one is not durable yet");
    bench.sync();
    assert_eq!(bench.sent(), [acked(2, &undurable), acked(3, &undurable)]);
    assert_eq!(bench.store[&key("k")], undurable);
    bench.assert_idle();
}

#[test]
fn a_duplicate_record_is_stored_once_and_acknowledged_twice() {
    let mut bench = Bench::node(1);
    bench.hold_reads = true;
    let new = record(0, "new");
    bench.peer(2, write(1, &new));
    bench.peer(2, write(1, &new));
    bench.release();
    bench.peer(2, write(1, &new));
    assert_eq!(bench.log.len(), 1);
    bench.sync();
    assert_eq!(bench.sent(), [acked(1, &new), acked(1, &new), acked(1, &new)]);
    bench.hold_reads = false;
    bench.peer(2, write(1, &new));
    assert_eq!((bench.sent(), bench.log.len()), (vec![acked(1, &new)], 0));
    bench.assert_idle();
}

#[test]
fn writes_of_several_coordinators_queue_behind_one_load_and_the_newest_stays() {
    let mut bench = Bench::node(1);
    bench.hold_reads = true;
    let (old, new) = (record(0, "old"), record(30, "new"));
    bench.peer(2, write(1, &old));
    bench.peer(3, write(2, &new));
    bench.ask(put("k", "mine", Level::One));
    bench.peer(2, write(3, &old));
    assert_eq!(bench.held.len(), 1);
    bench.release();
    let mine = bench.log.back().unwrap().2.clone();
    assert!(mine.dot() > new.dot(), "a write of this node is minted above all it has merged");
    bench.sync();
    assert_eq!(bench.store[&key("k")], mine);
    let answers: Vec<_> =
        bench.sent().into_iter().filter(|(_, message)| !message.is_request()).collect();
    let of = |to, slot, record: &Record| {
        (to, Body::WriteReply { op: their_op(slot), newest: record.dot() })
    };
    assert_eq!(answers, [of(2, 1, &old), of(3, 2, &new), of(2, 3, &mine)]);
}

#[test]
fn a_read_returns_only_durable_data() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "old"));
    let new = record(0, "new");
    bench.peer(2, write(1, &new));
    bench.peer(3, Body::Read { op: their_op(2), key: key("k"), known: None, fallback_for: None });
    assert_eq!(bench.sent(), [], "returns neither the pending record nor the one it replaces");
    bench.sync();
    let read =
        |record: Option<&Record>| (3, Body::ReadReply { op: their_op(2), record: record.cloned() });
    assert_eq!(bench.sent(), [acked(1, &new), read(Some(&new))]);
    bench.peer(3, Body::Read { op: their_op(2), key: key("k"), known: None, fallback_for: None });
    bench.peer(
        3,
        Body::Read { op: their_op(2), key: key("absent"), known: None, fallback_for: None },
    );
    assert_eq!(bench.sent(), [read(Some(&new)), read(None)]);
    bench.assert_idle();
}

#[test]
fn tombstones_are_returned_to_other_coordinators() {
    let mut bench = Bench::node(1);
    let tombstone = Record::lww(dot(-1), None, None);
    bench.store.insert(key("k"), tombstone.clone());
    bench.peer(3, Body::Read { op: their_op(2), key: key("k"), known: None, fallback_for: None });
    assert_eq!(bench.sent(), [(3, Body::ReadReply { op: their_op(2), record: Some(tombstone) })]);
}

#[test]
fn requests_for_partitions_not_replicated_here_are_rejected() {
    for (node, partition) in [(4, 0), (1, 1), (1, u16::MAX)] {
        let mut bench = Bench::node(node);
        let key = StoredKey::new(DEFAULT_KEYSPACE, PartitionId(partition), b"k");
        let range = KeyRange::of_partition(DEFAULT_KEYSPACE, PartitionId(partition), b"", None);
        for message in [
            their_write(1, key.clone(), record(0, "v")),
            Body::Read { op: their_op(1), key, known: None, fallback_for: None },
            Body::Scan {
                op: their_op(1),
                range,
                limit_bytes: 1,
                is_streaming: false,
                order: None,
                skips_as_of_ms: None,
            },
        ] {
            bench.peer(2, message);
            if partition == 0 {
                assert_eq!(rejection(&mut bench), (their_op(1), FailureKind::Rejected));
                continue;
            }
            // An unknown partition may be in a pool that this node has yet to hear of, so the
            // request is parked until its timeout.
            assert_eq!(bench.sent(), []);
            assert_eq!(bench.reports(), [Report::RowChanged { known_by: NodeId(2) }]);
            bench.wait(ms(5010));
            assert_eq!(rejection(&mut bench), (their_op(1), FailureKind::Overloaded));
        }
        bench.assert_idle();
    }
}

#[test]
fn a_scan_with_an_invalid_range_is_rejected() {
    let mut bench = Bench::node(1);
    let key = |name| key(name).as_bytes().clone();
    for (start, after_start, end) in [
        (key("b"), false, Some(key("a"))),
        (key("a"), true, Some(key("a"))),
        ("short".into(), false, None),
    ] {
        let range = KeyRange { start, after_start, end };
        bench.peer(
            2,
            Body::Scan {
                op: their_op(1),
                range,
                limit_bytes: 1,
                is_streaming: false,
                order: None,
                skips_as_of_ms: None,
            },
        );
        assert_eq!(rejection(&mut bench), (their_op(1), FailureKind::Rejected));
    }
    bench.assert_idle();
}

#[test]
fn the_page_size_is_clamped() {
    let mut bench = Bench::node(1);
    bench.hold_reads = true;
    let range = KeyRange::of_partition(DEFAULT_KEYSPACE, PARTITION, b"", None);
    for limit_bytes in [0, u32::MAX] {
        bench.peer(
            2,
            Body::Scan {
                op: their_op(1),
                range: range.clone(),
                limit_bytes,
                is_streaming: false,
                order: None,
                skips_as_of_ms: None,
            },
        );
        let Some(ShardEffect::Scan { limit_bytes, .. }) = bench.held.back() else {
            panic!("it scans")
        };
        assert!((1..=256 << 10).contains(limit_bytes));
        bench.release();
        assert!(matches!(bench.sent()[..], [(2, Body::ScanReply { more: false, .. })]));
    }
    bench.assert_idle();
}

#[test]
fn responses_to_unknown_operations_are_ignored() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, put_op) = bench.asked();
    bench.ask(get("k", Level::Three));
    let (_, get_op) = bench.asked();
    let stale = |op: Op| Op { generation: op.generation.wrapping_sub(1), ..op };
    for op in [
        stale(put_op),
        stale(get_op),
        Op::from_bits(0),
        Op::from_bits(u64::MAX),
        Op { slot: 1 << 20, ..put_op },
    ] {
        for message in [
            Body::WriteReply { op, newest: dot(400) },
            Body::ReadReply { op, record: Some(record(400, "v")) },
            Body::ScanReply { op, rows: vec![], more: true, digest: None, has_skipped: false },
            Body::ForwardReply {
                op,
                response: crate::ClientResponse::Failed(crate::RequestError::new(
                    FailureKind::Invalid,
                    "",
                )),
            },
        ] {
            bench.peer(2, message.clone());
            bench.peer(3, message);
        }
        bench.reject(2, op);
        bench.handle(ShardInput::Loaded { op, result: Ok(None) });
        bench.handle(ShardInput::Scanned { op, result: Ok(Default::default()) });
    }
    // Live operations, but the wrong kind of response, or from a node that was not queried.
    bench.peer(
        2,
        Body::ScanReply { op: get_op, rows: vec![], more: true, digest: None, has_skipped: false },
    );
    bench.peer(2, Body::ReadReply { op: put_op, record: None });
    bench.peer(5, Body::ReadReply { op: get_op, record: None });
    bench.peer(5, Body::WriteReply { op: put_op, newest: dot(400) });
    assert_eq!((bench.replies(), bench.sent(), bench.shard.operations()), (vec![], vec![], 2));
}

#[test]
fn a_write_beyond_the_drift_limit_is_rejected_and_does_not_advance_the_clock() {
    let mut bench = Bench::node(1);
    bench.peer(3, write(1, &record(501, "far ahead")));
    assert_eq!(rejection(&mut bench), (their_op(1), FailureKind::Rejected));
    assert_eq!(bench.reports(), [Report::ClockDrift { from: NodeId(3), ahead_ms: 501 }]);
    assert_eq!(bench.log.len(), 0);
    bench.ask(put("k", "v", Level::One));
    assert_eq!(bench.log[0].2.time(), at(0));

    let mut bench = Bench::node(1);
    bench.peer(3, write(1, &record(500, "just within")));
    bench.ask(put("other", "v", Level::One));
    assert!(bench.log[1].2.time() > at(500), "an accepted write advances the clock");
}

#[test]
fn suspects_are_still_sent_to() {
    let mut bench = Bench::node(1);
    let mut view = kvorum_cluster::View::clone(bench.shard.view());
    view.members.get_mut(&NodeId(2)).unwrap().state = gossip::State::Suspect;
    bench.handle(ShardInput::View(view.into()));
    bench.ask(put("k", "v", Level::One));
    assert_eq!(bench.asked().0, [2, 3]);
}

#[test]
fn a_plain_write_to_a_strong_or_the_internal_keyspace_is_refused() {
    let create = KeyspaceChange::create("locks", Mode::Strong, Placement::Key);
    let (catalog, locks) = catalog().apply(&create).unwrap();
    let mut bench = Bench::new(Setup { catalog: catalog.into(), ..Setup::default() });
    for keyspace in [locks.id, HINTS_KEYSPACE] {
        let key = StoredKey::new(keyspace, PARTITION, b"k");
        bench.peer(2, their_write(1, key, record(0, "an election")));
        let sent = bench.sent();
        assert!(matches!(sent[..], [(2, Body::Refused { .. })]), "{keyspace:?}: {sent:?}");
        assert_eq!(bench.log.len(), 0);
    }
}
