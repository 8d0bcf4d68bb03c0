//! An `lww` write that is certain to win does not wait for a slow read of the stored record.

use kvorum_cluster::{DEFAULT_KEYSPACE, StoreError};
use kvorum_merkle::Part;
use kvorum_quorum::Level;
use kvorum_record::{Attempted, Record};

use crate::shard::tests::bench::*;
use crate::{Body, Limits, ShardEffect, ShardInput};

/// A write of the key `k` as its coordinator, and one as a replica.
const WRITES: [fn(&mut Bench); 2] = [
    |bench| _ = bench.ask(put("k", "new", Level::One)),
    |bench| bench.peer(2, their_write(1, key("k"), record(0, "new"))),
];

/// A node that has built its tree with this record under `k`, and whose loads wait from then on.
fn started(stored: Option<&Record>) -> Bench {
    let limits = Limits { tree_bytes: 1 << 16, ..Limits::default() };
    let mut bench = Bench::new(Setup { repairs: true, limits, ..Setup::default() });
    bench.store.extend(stored.map(|record| (key("k"), record.clone())));
    bench.handle(ShardInput::Started);
    bench.wait(ms(5000));
    assert!(tree(&bench).is_some());
    bench.sent();
    bench.hold_reads = true;
    bench
}

/// The tree's number of keys and its hash, if it is complete.
fn tree(bench: &Bench) -> Option<(u64, u64)> {
    let tree = bench.shard.parts.store.trees().tree((DEFAULT_KEYSPACE, PARTITION))?;
    Some((tree.len(), tree.sum(Part::WHOLE)?))
}

#[track_caller]
fn assert_tree_equals_a_rebuilt_one(bench: &Bench) {
    assert_eq!(tree(bench), tree(&started(bench.store.get(&key("k")))));
}

/// Serves the held load from a snapshot, and returns the input that completes it.
fn snapshot(bench: &mut Bench) -> ShardInput {
    let Some(ShardEffect::Load { op, key, .. }) = bench.held.pop_front() else { panic!("no load") };
    assert!(bench.log.is_empty(), "without a snapshot, a write waits");
    bench.handle(ShardInput::LoadingSnapshot { op });
    ShardInput::Loaded { op, result: Ok(bench.store.get(&key).cloned()) }
}

#[test]
fn a_write_is_acknowledged_before_the_read_ends_and_the_tree_catches_up() {
    for stored in [None, Some(record(-10, "old")), Some(Record::lww(dot(-10), None, None))] {
        for write in WRITES {
            let mut bench = started(stored.as_ref());
            write(&mut bench);
            let loaded = snapshot(&mut bench);
            bench.sync();
            if !matches!(bench.sent()[..], [(2, Body::WriteReply { .. })]) {
                assert!(written(&bench.reply()).0 > dot(-10));
            }
            bench.handle(loaded);
            bench.sync();
            assert_eq!(value_of(&bench.store[&key("k")]).unwrap(), "new");
            assert_tree_equals_a_rebuilt_one(&bench);
        }
    }
}

#[test]
fn a_write_waits_if_it_may_lose_or_would_drop_retry_ids() {
    let attempt = Attempted { dot: dot(-10), id: 7 };
    for stored in [record(5100, "ahead"), record(-10, "old").remembering([attempt].into_iter())] {
        for write in WRITES {
            let mut bench = started(Some(&stored));
            write(&mut bench);
            let loaded = snapshot(&mut bench);
            assert_eq!((bench.log.len(), bench.sent()), (0, vec![]));
            bench.handle(loaded);
            bench.sync();
            let kept = &bench.store[&key("k")];
            assert!(kept.dot() >= stored.dot());
            assert_eq!(kept.attempts().count(), stored.attempts().count());
            assert_tree_equals_a_rebuilt_one(&bench);
        }
    }
}

#[test]
fn a_write_waits_without_a_complete_tree() {
    for write in WRITES {
        let mut bench = Bench::node(1);
        bench.hold_reads = true;
        write(&mut bench);
        snapshot(&mut bench);
        assert!(bench.log.is_empty());
    }
}

#[test]
fn the_read_of_a_replaced_record_is_not_the_base_of_a_later_write() {
    let mut bench = started(Some(&record(0, "old")));
    let loads = [(10, "first"), (30, "newest"), (20, "late")].map(|(offset_ms, value)| {
        bench.peer(2, their_write(1, key("k"), record(offset_ms, value)));
        let loaded = snapshot(&mut bench);
        bench.sync();
        loaded
    });
    assert_eq!(bench.sent().len(), 2, "the late write waits");
    loads.into_iter().for_each(|loaded| bench.handle(loaded));
    bench.sync();
    assert_eq!(bench.sent(), [(2, Body::WriteReply { op: their_op(1), newest: dot(30) })]);
    assert_eq!(bench.store[&key("k")], record(30, "newest"));
    assert_tree_equals_a_rebuilt_one(&bench);
}

#[test]
fn the_tree_is_rebuilt_if_the_replaced_record_cannot_be_read() {
    let mut bench = started(Some(&record(0, "old")));
    bench.peer(2, their_write(1, key("k"), record(10, "new")));
    let ShardInput::Loaded { op, .. } = snapshot(&mut bench) else { unreachable!() };
    bench.sync();
    bench.hold_reads = false;
    bench.handle(ShardInput::Loaded { op, result: Err(StoreError::Corruption("bad".into())) });
    bench.wait(ms(120_000));
    assert_tree_equals_a_rebuilt_one(&bench);
}
