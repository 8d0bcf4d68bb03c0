//! The rule for leaving a late node, in reads and in forwarded requests.

use std::time::Duration;

use kvorum_quorum::Level;
use kvorum_record::NodeId;

use crate::shard::tests::bench::*;
use crate::{Body, ClientResponse, FailureKind, Op, RequestError};

/// The least patience, up to the next tick of the timers.
const OVERDUE: Duration = Duration::from_millis(8);

fn absent(op: Op) -> Body {
    Body::ReadReply { op, record: None }
}

fn forward_reply(op: Op) -> Body {
    let (context, replicas) = Default::default();
    let response = ClientResponse::Value { record: None, context, as_of_ms: 0, replicas };
    Body::ForwardReply { op, response }
}

/// Starts a quorum read, and returns the one node that it asks.
fn read(bench: &mut Bench) -> (u64, Op) {
    bench.ask(get("k", Level::Quorum));
    let (to, op) = bench.asked();
    assert_eq!(to.len(), 1);
    (to[0], op)
}

/// A node that has learned that responses take 1 ms.
fn trained(me: u64, reply: fn(Op) -> Body) -> Bench {
    let mut bench = Bench::new(Setup { me, hedge_after: ms(500), ..Setup::default() });
    let (node, op) = read(&mut bench);
    bench.wait(ms(1));
    bench.peer(node, reply(op));
    bench.reply();
    bench
}

#[test]
fn all_waiting_reads_leave_a_late_replica_and_new_ones_avoid_it_until_it_has_recovered() {
    let mut bench = trained(1, absent);
    // These are more than the budget for hedges allows.
    let reads: Vec<_> = (0..40).map(|_| read(&mut bench)).collect();
    assert!(reads.iter().all(|(node, _)| *node == 2));
    bench.wait(OVERDUE);
    let hedges = bench.sent();
    assert_eq!(hedges.iter().filter(|(node, _)| *node == 3).count(), 40);
    for (_, op) in &reads {
        bench.peer(3, absent(*op));
    }
    assert_eq!(bench.replies().len(), 40);

    bench.wait(ms(45));
    bench.peer(2, absent(reads[0].1));
    for (pause, expected) in [(900, 3), (200, 2)] {
        bench.wait(ms(pause));
        let (node, op) = read(&mut bench);
        assert_eq!(node, expected);
        bench.peer(node, absent(op));
        bench.reply();
    }
}

#[test]
fn if_all_replicas_are_late_hedges_keep_to_their_budget() {
    let mut bench = trained(1, absent);
    for node in [2, 3] {
        bench.shard.parts.cx.note_refusal(NodeId(node));
    }
    assert!((0..40).all(|_| read(&mut bench).0 == 2), "the usual order applies");
    bench.wait(OVERDUE);
    let hedges = bench.sent().len();
    assert!((16..20).contains(&hedges), "{hedges}");
}

#[test]
fn a_replica_that_is_not_ready_is_avoided() {
    let mut bench = trained(1, absent);
    let (_, op) = read(&mut bench);
    let failure = RequestError::new(FailureKind::Rejected, "n2 is not ready");
    bench.peer(2, Body::Refused { op, failure });
    assert_eq!(bench.asked().0, [3]);
    assert_eq!(read(&mut bench).0, 3);
}

#[test]
fn a_read_does_not_wait_for_the_own_disk_while_that_is_late() {
    let mut bench = trained(1, absent);
    bench.shard.parts.cx.note_refusal(NodeId(1));
    bench.ask(get("k", Level::Quorum));
    assert_eq!(bench.asked().0, [2, 3]);
    bench.shard.parts.cx.note_refusal(NodeId(3));
    assert_eq!(read(&mut bench).0, 2, "the prompt replicas do not suffice");
}

#[test]
fn an_overdue_forwarded_read_goes_to_a_second_replica_and_either_may_answer() {
    for is_first_faster in [true, false] {
        let mut bench = trained(4, forward_reply);
        let (first, op) = read(&mut bench);
        bench.wait(OVERDUE);
        let second = bench.asked().0[0];
        assert_ne!(first, second);
        assert_ne!(read(&mut bench).0, first, "a new read avoids the late replica");
        let (faster, slower) = if is_first_faster { (first, second) } else { (second, first) };
        let failure = RequestError::new(FailureKind::Overloaded, "busy");
        bench.peer(slower, Body::Refused { op, failure });
        assert_eq!(bench.replies(), [], "the other may still succeed");
        bench.peer(faster, forward_reply(op));
        assert!(matches!(bench.reply(), ClientResponse::Value { .. }));
    }
}

#[test]
fn an_overdue_forwarded_write_stays_but_later_requests_avoid_its_replica() {
    let mut bench = Bench::node(4);
    bench.ask(put("k", "v", Level::Quorum));
    let late = bench.asked().0[0];
    bench.wait(ms(300));
    assert_eq!(bench.sent(), []);
    assert!((0..6).all(|_| read(&mut bench).0 != late));
}
