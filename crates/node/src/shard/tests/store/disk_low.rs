//! Low disk space: values are rejected, reads and deletes are served, and writes resume once space
//! is freed.

use kvorum_quorum::Level;
use kvorum_record::{NodeId, Record, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::Context;

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::{Body, Cause, ClientResponse, DiskSpace, FailureKind};

/// The recipient and kind of each rejection sent. Other messages are ignored.
fn rejections(bench: &mut Bench) -> Vec<(u64, FailureKind)> {
    let rejection = |(node, message)| match message {
        Body::Refused { failure, .. } => {
            assert!(failure.message.contains("disk is almost full"), "{}", failure.message);
            assert_eq!(failure.cause, Some(Cause::DiskFull));
            Some((node, failure.kind))
        }
        _ => None,
    };
    bench.sent().into_iter().filter_map(rejection).collect()
}

#[test]
fn low_disk_space_rejects_writes_but_not_reads_until_space_is_freed() {
    let mut bench = Bench::node(1);
    let stored = record(-50, "v");
    bench.store.insert(key("k"), stored.clone());
    bench.handle(ShardInput::DiskSpace(DiskSpace::Critical));

    for write in [put("k", "w", Level::One), delete("k", Level::One)] {
        bench.ask(write);
        let reply = bench.reply();
        assert_eq!(failure(&reply).cause, Some(Cause::DiskFull));
        assert_eq!(
            failure(&reply).kind,
            FailureKind::Rejected,
            "the write certainly had no effect"
        );
        assert!(
            failure(&reply).message.contains("disk is almost full"),
            "{}",
            failure(&reply).message
        );
    }
    bench.ask(get("k", Level::One));
    let reply = bench.reply();
    assert!(matches!(reply, ClientResponse::Value { record: Some(found), .. } if found == stored));

    let write = their_write(1, key("k"), record(0, "w"));
    bench.peer(2, write.clone());
    let relayed = Body::Relayed {
        coordinator: kvorum_record::PeerShard {
            node: NodeId(3),
            shard: kvorum_record::ShardIndex(0),
        },
        op: their_op(2),
        key: key("k"),
        record: record(0, "w"),
        minted: None,
    };
    bench.peer(2, relayed);
    assert_eq!(
        rejections(&mut bench),
        [(2, FailureKind::Rejected), (3, FailureKind::Rejected)],
        "rejections go to the coordinators"
    );
    bench.peer(2, Body::Read { op: their_op(3), key: key("k"), known: None, fallback_for: None });
    assert!(matches!(
        &bench.sent()[..],
        [(2, Body::ReadReply { record: Some(found), .. })] if *found == stored
    ));
    assert_eq!(bench.log.len(), 0, "nothing is appended");

    bench.handle(ShardInput::DiskSpace(DiskSpace::Enough));
    bench.peer(2, write);
    bench.ask(put("other", "w", Level::One));
    assert_eq!(bench.log.len(), 2);
    bench.sync();
    assert!(matches!(bench.reply(), ClientResponse::Written { .. }));
}

#[test]
fn low_disk_space_skips_local_read_repair_but_serves_the_newest_value() {
    let new = record(0, "new");
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "old"));
    bench.handle(ShardInput::DiskSpace(DiskSpace::Low));
    let is_new = |reply: ClientResponse| {
        matches!(
            reply,
            ClientResponse::Value { record: Some(found), .. } if found == new
        )
    };
    bench.ask(with_fallbacks(get("k", Level::Quorum)));
    let (to, op) = bench.asked();
    bench.peer(to[0], Body::ReadReply { op, record: Some(new.clone()) });
    assert!(is_new(bench.reply()));
    // A strict read needs two replicas to hold its result. This one cannot, so the third must.
    bench.ask(strict(get("k", Level::Quorum)));
    let (to, op) = bench.asked();
    bench.peer(to[0], Body::ReadReply { op, record: Some(new.clone()) });
    let (repaired, op) = bench.asked();
    assert!(repaired[0] != to[0] && bench.replies().is_empty());
    bench.peer(repaired[0], Body::WriteReply { op, newest: new.dot() });
    assert!(is_new(bench.reply()));
    assert_eq!(bench.log.len(), 0);
}

#[test]
fn a_write_rejected_for_low_disk_space_is_hinted() {
    let mut bench = crate::shard::tests::hints::started(Setup::default());
    bench.ask(put("k", "v", Level::Quorum));
    let (to, op) = bench.asked();
    assert_eq!(to, [2, 3]);
    let newest = bench.log[0].2.dot();
    let failure = crate::RequestError::new(FailureKind::Rejected, "its disk is almost full");
    bench.peer(2, Body::Refused { op, failure });
    bench.peer(3, Body::WriteReply { op, newest });
    bench.sync();
    assert!(matches!(bench.reply(), ClientResponse::Written { .. }));
    bench.wait(ms(1000));
    assert_eq!(bench.queues.iter().map(|queue| queue.target).collect::<Vec<_>>(), [NodeId(2)]);
}

#[test]
fn deletes_are_stored_and_hinted_until_disk_space_is_critical() {
    let mut bench = crate::shard::tests::hints::started(Setup::default());
    bench.handle(ShardInput::DiskSpace(DiskSpace::Low));
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::One));
    assert!(failure(&bench.reply()).message.contains("delete keys"));
    bench.ask(delete("k", Level::One));
    bench.sync();
    assert!(matches!(bench.reply(), ClientResponse::Written { .. }));
    bench.wait(ms(1000));
    bench.sync();
    assert!(bench.queues.iter().any(|queue| queue.target == NodeId(3)));

    bench.sent();
    let tombstone = |name| their_write(1, key(name), Record::lww(dot(0), None, None));
    bench.peer(2, tombstone("a"));
    bench.peer(2, their_write(2, key("b"), record(0, "v")));
    assert_eq!((rejections(&mut bench).len(), bench.log.len()), (1, 1));
    bench.handle(ShardInput::DiskSpace(DiskSpace::Critical));
    bench.peer(2, tombstone("c"));
    assert_eq!((rejections(&mut bench).len(), bench.log.len()), (1, 1));
}

#[test]
fn a_causal_delete_may_carry_only_siblings_that_are_already_stored() {
    let cart = StoredKey::new(CARTS, PartitionId(0), b"k");
    let write = |stored: Option<&Record>, at, value| {
        Record::causal(stored, &Context::default(), dot(at), value, None, usize::MAX).unwrap().0
    };
    let sibling = write(None, -20, Some(b"sibling"));
    let deleted = write(Some(&sibling), -10, None);
    let mut bench = Bench::node(1);
    bench.handle(ShardInput::DiskSpace(DiskSpace::Low));
    bench.peer(2, their_write(1, cart.clone(), deleted.clone()));
    assert_eq!((rejections(&mut bench).len(), bench.log.len()), (1, 0));
    bench.store.insert(cart.clone(), sibling);
    bench.peer(2, their_write(2, cart, deleted));
    assert_eq!((rejections(&mut bench).len(), bench.log.len()), (0, 1));
}
