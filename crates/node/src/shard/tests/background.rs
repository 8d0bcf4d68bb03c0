//! Bulk requests, and how a shard behaves under overload.

use kvorum_background::MIN_SLOTS;
use kvorum_quorum::Level;

use super::bench::*;
use crate::{Body, ClientOperation, ClientRequest, ClientResponse, FailureKind, Limits};

const FLOOR: usize = MIN_SLOTS as usize;

fn ask_in_bulk(bench: &mut Bench, operation: ClientOperation) -> u64 {
    bench.request(ClientRequest { is_bulk: true, ..request(operation, ms(1000)) })
}

/// Rejects requests until background work is at its minimum. The shard has no operation left.
pub(super) fn overload(bench: &mut Bench) {
    let limit = core::mem::take(&mut bench.shard.parts.cx.config_mut().limits.operations);
    while bench.shard.background().slots > MIN_SLOTS {
        bench.ask(get("k", Level::One));
        assert_eq!(failure(&bench.reply()).kind, FailureKind::Overloaded);
        bench.wait(ms(100));
    }
    bench.shard.parts.cx.config_mut().limits.operations = limit;
}

#[test]
fn bulk_requests_wait_for_slots_in_order_and_leave_the_limit_to_others() {
    let limits = Limits { operations: 8 * FLOOR, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    overload(&mut bench);
    let put_number = |number| put(&format!("k{number}"), "v", Level::One);
    let asked: Vec<_> =
        (0..100).map(|number| ask_in_bulk(&mut bench, put_number(number))).collect();
    assert_eq!((bench.log.len(), bench.shard.operations()), (FLOOR, 0));
    assert_eq!(bench.shard.background().bulk_waiting, 100 - FLOOR);

    bench.ask(get("other", Level::One));
    assert!(matches!(bench.reply(), ClientResponse::Value { .. }), "it overtakes them");

    let mut answered = Vec::new();
    while answered.len() < asked.len() {
        assert!(bench.shard.background().bulk_started as usize <= answered.len() + FLOOR);
        bench.sync();
        for (number, reply) in bench.replies() {
            written(&reply);
            answered.push(number);
        }
    }
    assert_eq!(answered, asked);
}

#[test]
fn a_bulk_request_that_finds_no_slot_in_half_of_its_time_is_not_applied() {
    let mut bench = Bench::new(Setup::default());
    overload(&mut bench);
    for number in 0..=FLOOR {
        ask_in_bulk(&mut bench, put(&format!("k{number}"), "v", Level::One));
    }
    bench.wait(ms(490));
    assert_eq!(bench.replies(), []);
    bench.wait(ms(20));
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Overloaded);
    bench.sync();
    assert_eq!((bench.replies().len(), bench.pairs().len()), (FLOOR, FLOOR));
}

#[test]
fn the_queue_of_bulk_requests_is_bounded_by_their_size() {
    let limits = Limits { operation_bytes: 400_000, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    overload(&mut bench);
    for number in 0..20 {
        ask_in_bulk(&mut bench, put(&format!("k{number}"), &"v".repeat(9000), Level::One));
    }
    // Each takes three slots, and a quarter of the memory holds eleven.
    assert_eq!((bench.log.len(), bench.shard.background().bulk_waiting), (3, 11));
    let replies = bench.replies();
    assert_eq!(replies.len(), 6);
    assert!(replies.iter().all(|(_, reply)| failure(reply).kind == FailureKind::Overloaded));
}

/// Otherwise two nodes could each fill their slots with requests that wait for the other.
#[test]
fn a_forwarded_bulk_request_does_not_wait_for_those_of_clients_or_for_ordinary_ones() {
    let limits = Limits { operations: 8, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    for _ in 0..8 {
        bench.ask(get("k", Level::Quorum));
        ask_in_bulk(&mut bench, get("k", Level::Quorum));
    }
    assert_eq!((bench.replies(), bench.shard.background().bulk_waiting), (vec![], 7));
    bench.sent();
    let request = ClientRequest { is_bulk: true, ..request(get("k", Level::One), ms(1000)) };
    bench.peer(2, Body::Forward { op: their_op(1), request: Box::new(request) });
    let sent = bench.sent();
    let is_served = matches!(
        &sent[..],
        [(2, Body::ForwardReply { response: ClientResponse::Value { .. }, .. })]
    );
    assert!(is_served, "{sent:?}");
}

#[test]
fn once_requests_time_out_behind_a_queue_it_is_kept_shorter_for_the_impatient() {
    let mut bench = Bench::new(Setup::default());
    let is_admitted = |bench: &mut Bench, timeout_ms| {
        bench.ask_for(get("k", Level::Quorum), ms(timeout_ms));
        bench.replies().is_empty()
    };
    assert!((0..200).all(|_| is_admitted(&mut bench, 5000)));
    bench.wait(ms(600));
    for _ in 0..2 {
        assert!(is_admitted(&mut bench, 50));
        bench.wait(ms(60));
        assert_eq!(failure(&bench.reply()).kind, FailureKind::TimedOut);
    }
    assert!(!is_admitted(&mut bench, 50));
    assert!(is_admitted(&mut bench, 5000));
    bench.wait(ms(5100));
    bench.replies();
    assert!(is_admitted(&mut bench, 50), "the queue is gone");
}
