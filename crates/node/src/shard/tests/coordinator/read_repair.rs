//! Read repair and digest reads.

use kvorum_cluster::Report;
use kvorum_quorum::Level;
use kvorum_record::{NodeId, Record};

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::{Body, FailureKind, Op, Replicas};

const LONG: &str = "a value that is longer than the sixty-four bytes up to which a record is sent \
                    rather than compared";

fn holds(op: Op, record: Option<&Record>) -> Body {
    Body::ReadReply { op, record: record.cloned() }
}

fn agreed(wanted: u8, agreed: u8) -> Replicas {
    Replicas { wanted, answered: agreed, agreed, sloppy: false }
}

/// Takes the sent repairs, as recipient and record.
fn repairs(bench: &mut Bench) -> Vec<(u64, Record)> {
    repairs_as(bench).0
}

/// The repairs that were sent, and the operation they belong to.
fn repairs_as(bench: &mut Bench) -> (Vec<(u64, Record)>, Option<Op>) {
    let sent = bench.sent();
    let op = sent.first().map(|(_, message)| message.op());
    let repair = |(node, message)| match message {
        Body::Write { record, minted: None, fallback_for: None, relay, .. } if relay.is_empty() => {
            (node, record)
        }
        other => panic!("{other:?} is not a repair"),
    };
    (sent.into_iter().map(repair).collect(), op)
}

/// Starts a strict read on a node that holds `own`. Returns the queried nodes and the operation id.
fn strictly_read(own: Option<&Record>) -> (Bench, Vec<u64>, Op) {
    let mut bench = Bench::node(1);
    bench.store.extend(own.map(|record| (key("k"), record.clone())));
    bench.ask(strict(get("k", Level::Quorum)));
    let (to, op) = bench.asked();
    (bench, to, op)
}

#[test]
fn stale_replicas_are_repaired_after_the_response() {
    let (old, new) = (record(-50, "old"), record(0, "new"));
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), old.clone());
    bench.ask(with_fallbacks(get("k", Level::All)));
    let (_, op) = bench.asked();
    bench.peer(2, holds(op, Some(&new)));
    bench.peer(3, holds(op, None));
    assert_eq!(value(&bench.reply()).1, Replicas { answered: 3, ..agreed(3, 1) });
    assert_eq!(repairs(&mut bench), [(3, new.clone())]);
    bench.sync();
    assert_eq!(bench.store[&key("k")], new, "this node was behind, too");
    for (node, message) in
        [(3, Body::WriteReply { op, newest: new.dot() }), (2, holds(op, Some(&old)))]
    {
        bench.peer(node, message);
    }
    bench.handle(ShardInput::Unsent { to: NodeId(3), op });
    assert_eq!(bench.reports(), [Report::PeerFailed(NodeId(3))]);
    bench.assert_idle();
}

#[test]
fn replicas_in_sync_are_not_repaired() {
    let same = record(0, "same");
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), same.clone());
    bench.ask(get("k", Level::All));
    let (_, op) = bench.asked();
    for node in [2, 3] {
        bench.peer(node, holds(op, Some(&same)));
    }
    assert_eq!(value(&bench.reply()).1, agreed(3, 3));
    assert_eq!(bench.log.len(), 0);
    bench.assert_idle();
}

#[test]
fn read_repair_does_not_overwrite_a_newer_write() {
    let mut bench = Bench::node(1);
    bench.ask(get("k", Level::All));
    let (_, op) = bench.asked();
    bench.peer(2, holds(op, None));
    bench.peer(2, their_write(1, key("k"), record(10, "newer")));
    bench.peer(3, holds(op, Some(&record(0, "new"))));
    bench.sync();
    assert_eq!(bench.store[&key("k")], record(10, "newer"));
}

#[test]
fn a_record_is_compared_by_its_digest() {
    for text in [LONG, "short"] {
        let held = record(0, text);
        let mut bench = Bench::node(1);
        bench.store.insert(key("k"), held.clone());
        bench.ask(with_fallbacks(get("k", Level::All)));
        let sent = bench.sent();
        let known = Some(held.digest());
        for (_, message) in &sent {
            assert!(
                matches!(message, Body::Read { known: digest, .. } if *digest == known),
                "{message:?}"
            );
        }
        let op = sent[0].1.op();
        bench.peer(2, Body::ReadSame { op });
        bench.peer(3, holds(op, Some(&record(-50, text))));
        let (found, replicas) = value(&bench.reply());
        assert_eq!(
            (found, replicas),
            (Some(text.into()), Replicas { answered: 3, ..agreed(3, 2) })
        );
        assert_eq!(repairs(&mut bench), [(3, held)], "a replica whose digest matched is not stale");
    }
}

#[test]
fn no_digest_is_sent_while_the_local_read_is_pending() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(0, LONG));
    bench.hold_reads = true;
    bench.ask(get("k", Level::Quorum));
    let sent = bench.sent();
    assert!(matches!(sent[..], [(2, Body::Read { known: None, .. })]), "{sent:?}");
    // `ReadSame` is ignored if no digest was sent.
    bench.peer(2, Body::ReadSame { op: sent[0].1.op() });
    bench.release();
    assert_eq!(bench.replies(), []);
}

#[test]
fn a_replica_confirms_only_a_matching_digest() {
    let (mine, other) = (record(0, LONG), record(1, LONG));
    let mut bench = Bench::node(2);
    for (slot, known, expected) in [
        (1, &mine, Body::ReadSame { op: their_op(1) }),
        (2, &other, Body::ReadReply { op: their_op(2), record: Some(mine.clone()) }),
    ] {
        bench.store.insert(key("k"), mine.clone());
        let read = |name| Body::Read {
            op: their_op(slot),
            key: key(name),
            known: Some(known.digest()),
            fallback_for: None,
        };
        bench.peer(1, read("k"));
        assert_eq!(bench.sent(), [(1, expected)]);
        bench.peer(1, read("absent"));
        assert_eq!(bench.sent(), [(1, holds(their_op(slot), None))]);
    }
    // A digest is confirmed only once the record is durable.
    bench.peer(1, their_write(3, key("k"), other.clone()));
    let known = Some(other.digest());
    bench.peer(3, Body::Read { op: their_op(4), key: key("k"), known, fallback_for: None });
    assert_eq!(bench.sent(), []);
    bench.sync();
    assert!(bench.sent().contains(&(3, Body::ReadSame { op: their_op(4) })));
}

#[test]
fn a_strict_read_responds_once_w_replicas_hold_its_result() {
    let new = record(0, "new");
    let (mut bench, to, op) = strictly_read(Some(&new));
    assert_eq!(to, [2]);
    bench.peer(2, holds(op, Some(&record(-50, "old"))));
    let (sent, repair) = repairs_as(&mut bench);
    assert_eq!((sent, bench.replies()), (vec![(2, new.clone())], vec![]));
    bench.peer(2, holds(op, Some(&new)));
    assert_eq!(bench.replies(), [], "a late read response does not count for the write-back");
    bench.peer(2, Body::WriteReply { op: repair.unwrap(), newest: new.dot() });
    assert_eq!(value(&bench.reply()), (Some("new".into()), agreed(2, 2)));
    bench.assert_idle();
}

#[test]
fn a_strict_read_waits_until_this_nodes_own_copy_is_durable() {
    let (mut bench, _, op) = strictly_read(None);
    let new = record(0, "new");
    bench.peer(2, holds(op, Some(&new)));
    assert_eq!((bench.replies(), bench.log.len()), (vec![], 1));
    bench.sync();
    assert_eq!(value(&bench.reply()).1, agreed(2, 2));
    bench.assert_idle();
}

#[test]
fn a_write_back_uses_another_replica_when_one_fails() {
    type Fail = fn(&mut Bench, Op);
    let ways: [Fail; 3] = [
        |bench, op| bench.reject(2, op),
        |bench, op| bench.handle(ShardInput::Unsent { to: NodeId(2), op }),
        |bench, _| bench.handle(ShardInput::PeerLost(NodeId(2))),
    ];
    for fail in ways {
        let new = record(0, "new");
        let (mut bench, _, op) = strictly_read(Some(&new));
        bench.peer(2, holds(op, None));
        let (sent, op) = repairs_as(&mut bench);
        let op = op.unwrap();
        assert_eq!(sent, [(2, new.clone())]);
        fail(&mut bench, op);
        assert_eq!((repairs(&mut bench), bench.replies()), (vec![(3, new.clone())], vec![]));
        bench.peer(3, Body::WriteReply { op, newest: new.dot() });
        assert_eq!(value(&bench.reply()).1, agreed(2, 2));
        // With no replica left, the read fails and names the missing ones.
        let (mut bench, _, op) = strictly_read(Some(&new));
        bench.peer(2, holds(op, None));
        let op = repairs_as(&mut bench).1.unwrap();
        fail(&mut bench, op);
        bench.reject(3, op);
        let reply = bench.reply();
        assert_eq!(failure(&reply).kind, FailureKind::Rejected);
        assert!(
            failure(&reply).message.contains("but it is on 1; n2 and n3 failed. Try again"),
            "{reply:?}"
        );
    }
}

#[test]
fn a_write_back_timeout_fails_the_strict_read() {
    let (mut bench, _, op) = strictly_read(Some(&record(0, "new")));
    bench.peer(2, holds(op, None));
    let op = repairs_as(&mut bench).1.unwrap();
    bench.wait(ms(1010));
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::TimedOut);
    let message = &failure(&reply).message;
    assert!(
        message.contains("durable on 2 of 3 replicas, but it is on 1; n2 did not respond in time"),
        "{message}"
    );
    bench.peer(2, Body::WriteReply { op, newest: dot(0) });
    bench.assert_idle();
}

#[test]
fn an_absent_key_needs_no_repair() {
    let (mut bench, _, op) = strictly_read(None);
    bench.peer(2, holds(op, None));
    assert_eq!(value(&bench.reply()), (None, agreed(2, 2)));
    bench.assert_idle();
    // A tombstone does need repair, or a replica without it would resurrect the value.
    let gone = Record::lww(dot(0), None, None);
    let (mut bench, _, op) = strictly_read(Some(&gone));
    bench.peer(2, holds(op, Some(&record(-50, "old"))));
    let (sent, op) = repairs_as(&mut bench);
    assert_eq!((sent, bench.replies()), (vec![(2, gone.clone())], vec![]));
    bench.peer(2, Body::WriteReply { op: op.unwrap(), newest: gone.dot() });
    assert_eq!(value(&bench.reply()).0, None);
}
