//! Admission control: size limits, overload and clock limits.

use kvorum_quorum::Level;

use super::bench::*;
use crate::shard::{Limits, ShardInput};
use crate::{Body, ClientResponse, FailureKind};

/// The kind of the request's failure, or `None` if it was admitted.
fn refused(bench: &mut Bench) -> Option<FailureKind> {
    let replies = bench.replies();
    match &replies[..] {
        [] => None,
        [(_, response @ ClientResponse::Failed(_))] => Some(failure(response).kind),
        other => panic!("{other:?}"),
    }
}

#[test]
fn key_and_entry_sizes_are_limited() {
    let mut bench = Bench::node(1);
    for (key, value, taken) in [
        (0, 0, false),
        (1, 0, true),
        (1024, 0, true),
        (1025, 0, false),
        (1, 10_239, true),
        (1, 10_240, false),
        (1024, 9_216, true),
        (1024, 9_217, false),
    ] {
        bench.ask(put(&"k".repeat(key), &"v".repeat(value), Level::Quorum));
        assert_eq!(
            refused(&mut bench),
            (!taken).then_some(FailureKind::Invalid),
            "{key} + {value} bytes"
        );
    }
    for (key, taken) in [(0, false), (1, true), (1024, true), (1025, false)] {
        for operation in
            [get(&"g".repeat(key), Level::Quorum), delete(&"d".repeat(key), Level::Quorum)]
        {
            bench.ask(operation);
            assert_eq!(
                refused(&mut bench),
                (!taken).then_some(FailureKind::Invalid),
                "{key} bytes"
            );
        }
    }
}

#[test]
fn operations_in_flight_are_bounded() {
    let limits = Limits { operations: 4, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    for _ in 0..4 {
        bench.ask(get("k", Level::Quorum));
        assert_eq!(refused(&mut bench), None);
    }
    bench.sent();
    for operation in [get("k", Level::One), put("k", "v", Level::One)] {
        bench.ask(operation);
        assert_eq!(refused(&mut bench), Some(FailureKind::Overloaded));
    }
    // Requests that other nodes have begun are served up to twice the limit.
    for number in 0..4 {
        bench.peer(2, their_write(number, key(&format!("k{number}")), record(0, "v")));
    }
    assert_eq!(bench.sent(), []);
    bench.peer(2, Body::Read { op: their_op(4), key: key("k"), known: None, fallback_for: None });
    assert!(matches!(
        &bench.sent()[..],
        [(2, Body::Refused { failure, .. })] if failure.kind == FailureKind::Overloaded
    ));
    bench.sync();
    bench.wait(ms(1010));
    bench.replies();
    bench.ask(get("k", Level::One));
    assert!(matches!(bench.reply(), ClientResponse::Value { .. }), "capacity is available again");
}

#[test]
fn a_node_that_is_busy_with_replica_writes_names_its_limit() {
    let limits = Limits { operations: 4, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    for number in 0..4 {
        bench.peer(2, their_write(number, key(&format!("k{number}")), record(0, "v")));
    }
    bench.ask(get("k", Level::One));
    let reply = bench.reply();
    assert!(failure(&reply).message.contains("limit of 4 operations"), "{reply:?}");
}

#[test]
fn operations_in_flight_are_bounded_by_their_actual_size() {
    let limits = Limits { operation_bytes: 30_500, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    let large = "v".repeat(9000);
    for _ in 0..100 {
        bench.ask(get("k", Level::Quorum));
        assert_eq!(refused(&mut bench), None);
    }
    for key in ["a", "b", "c"] {
        bench.ask(put(key, &large, Level::Quorum));
        assert_eq!(refused(&mut bench), None);
    }
    bench.sync();
    bench.ask(put("d", &large, Level::Quorum));
    assert_eq!(refused(&mut bench), Some(FailureKind::Overloaded));
    bench.ask(get("a", Level::Quorum));
    assert_eq!(refused(&mut bench), Some(FailureKind::Overloaded), "its record does not fit");
    bench.ask(put("d", "small", Level::Quorum));
    assert_eq!(refused(&mut bench), None);
    bench.wait(ms(1010));
    bench.replies();
    bench.ask(put("d", &large, Level::Quorum));
    assert_eq!(refused(&mut bench), None, "the memory is available again");
}

#[test]
fn waiting_peer_requests_are_bounded() {
    let limits = Limits { operations: 5, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    bench.hold_reads = true;
    let write = |slot| their_write(slot, key("k"), record(0, "v"));
    let read =
        |slot| Body::Read { op: their_op(slot), key: key("k"), known: None, fallback_for: None };
    let rejections = |bench: &mut Bench| {
        bench.sent().iter().filter(|(_, message)| matches!(message, Body::Refused { .. })).count()
    };
    // Behind a load: the load itself is one of the ten, which is twice the limit.
    (0..100).for_each(|slot| bench.peer(2, write(slot)));
    assert_eq!(rejections(&mut bench), 91);
    // Behind the log.
    bench.release();
    (0..100).for_each(|slot| bench.peer(2, read(slot)));
    assert_eq!(rejections(&mut bench), 99);
    bench.sync();
    assert_eq!(bench.sent().len(), 10);
    bench.peer(2, write(7));
    assert_eq!(rejections(&mut bench), 0);
}

#[test]
fn undurable_bytes_are_bounded_for_writes() {
    let limits = Limits { undurable_bytes: 3000, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    let large = "v".repeat(1000);
    for n in 0..3 {
        bench.ask(put(&n.to_string(), &large, Level::One));
        assert_eq!(refused(&mut bench), None);
    }
    bench.ask(put("k", "small", Level::One));
    assert_eq!(refused(&mut bench), Some(FailureKind::Overloaded));
    bench.sent();
    bench.peer(2, their_write(1, key("k"), record(0, "v")));
    assert!(matches!(
        &bench.sent()[..],
        [(2, Body::Refused { failure, .. })] if failure.kind == FailureKind::Overloaded
    ));
    bench.ask(get("k", Level::One));
    assert!(matches!(bench.reply(), ClientResponse::Value { .. }), "reads pass");
    bench.sync();
    bench.replies();
    bench.ask(put("k", "small", Level::One));
    assert_eq!(refused(&mut bench), None);
}

#[test]
fn small_undurable_writes_are_bounded_by_their_number() {
    let limits = Limits { undurable_bytes: 1500 * 512, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    for slot in 0..1510 {
        bench.peer(2, their_write(slot, key(&slot.to_string()), record(0, "v")));
    }
    assert_eq!(bench.sent().len(), 10, "the last ten are rejected");
    bench.sync();
    assert_eq!(bench.sent().len(), 1500);
}

#[test]
fn records_that_wait_for_a_load_count_as_undurable() {
    let limits = Limits { undurable_bytes: 3000, ..Limits::default() };
    let mut bench = Bench::new(Setup { limits, ..Setup::default() });
    bench.hold_reads = true;
    let large = record(0, &"v".repeat(1000));
    for slot in 0..4 {
        bench.peer(2, their_write(slot, key("k"), large.clone()));
    }
    assert_eq!(bench.sent().len(), 1, "the fourth is rejected");
    bench.release();
    bench.sync();
    assert_eq!(bench.sent().len(), 3);
    bench.ask(put("other", "v", Level::One));
    assert_eq!(refused(&mut bench), None);
}

#[test]
fn a_key_with_a_future_timestamp_can_be_overwritten_without_advancing_clocks() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(3_600_000, "an hour ahead"));
    for value in ["v", "w"] {
        bench.ask(put("k", value, Level::Quorum));
        let (_, stored, ours) = bench.log.back().cloned().unwrap();
        assert!(
            stored == key("k")
                && ours.time() > at(3_600_000)
                && ours.time().millis() == at(3_600_000).millis()
        );
        let is_taken = |message: &Body| matches!(message, Body::Write { minted: None, .. });
        assert!(
            bench.sent().iter().all(|(_, message)| is_taken(message)),
            "replicas skip the drift check"
        );
        bench.sync();
    }
    bench.ask(put("other", "v", Level::One));
    assert_eq!(bench.log.back().unwrap().2.time(), at(0));
}

#[test]
fn without_a_layout_requests_are_rejected() {
    let mut bench = Bench::node(1);
    bench.handle(ShardInput::View(view(1, None, &[])));
    for operation in [get("k", Level::One), put("k", "v", Level::One)] {
        bench.ask(operation);
        assert_eq!(refused(&mut bench), Some(FailureKind::Rejected));
    }
    bench.assert_idle();
}

#[test]
fn a_zero_timeout_is_rejected_and_an_infinite_one_is_capped() {
    for node in [1, 4] {
        let mut bench = Bench::node(node);
        for operation in [get("k", Level::Quorum), put("k", "v", Level::Quorum)] {
            bench.ask_for(operation.clone(), ms(0));
            assert_eq!(refused(&mut bench), Some(FailureKind::Rejected));
            assert_eq!(bench.sent(), []);
            bench.ask_for(operation, core::time::Duration::MAX);
            assert_eq!(refused(&mut bench), None);
            bench.sent();
        }
        bench.wait(ms(299_000));
        assert_eq!(bench.replies().len(), 0);
        bench.wait(ms(2_000));
        assert_eq!(bench.replies().len(), 2, "a client may wait for five minutes at most");
        bench.reports();
        bench.sent();
        bench.sync();
        bench.assert_idle();
    }
}

#[test]
fn a_clock_at_its_maximum_does_not_panic() {
    let mut bench = Bench::new(Setup {
        limits: Limits { timeout: core::time::Duration::MAX, ..Limits::default() },
        ..Setup::default()
    });
    bench.now.elapsed = core::time::Duration::MAX - ms(1);
    bench.now.unix_ms = u64::MAX;
    for operation in [get("k", Level::Quorum), put("k", "v", Level::Quorum)] {
        bench.ask_for(operation, core::time::Duration::MAX);
    }
    assert_eq!(bench.shard.operations(), 1, "only the read; a clock at its maximum cannot mint");
    assert_eq!(bench.shard.next_timeout(), None, "an infinite deadline needs no timer");
}
