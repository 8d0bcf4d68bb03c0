//! Store failures and corrupt data.

use kvorum_cluster::{Report, StoreError};
use kvorum_quorum::Level;

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::{Body, ClientResponse, FailureKind};

fn no_space() -> StoreError {
    StoreError::Io("no space left".to_owned())
}

fn corruption() -> StoreError {
    StoreError::Corruption("bad block".to_owned())
}

fn write(slot: u32, name: &str) -> Body {
    their_write(slot, key(name), record(0, "v"))
}

fn rejections(bench: &mut Bench) -> Vec<(u32, FailureKind)> {
    let rejection = |(_, message)| match message {
        Body::Refused { op, failure } => Some((op.slot, failure.kind)),
        _ => None,
    };
    bench.sent().into_iter().filter_map(rejection).collect()
}

#[test]
fn a_read_waiting_for_the_log_uses_another_replica_if_it_fails() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::All));
    bench.sent();
    bench.ask(get("k", Level::One));
    bench.handle(ShardInput::LogFailed(no_space()));
    let (to, op) = bench.asked();
    assert_eq!(to, [2]);
    bench.replies();
    bench.peer(2, Body::ReadReply { op, record: None });
    assert!(matches!(bench.reply(), ClientResponse::Value { .. }));
}

#[test]
fn a_log_failure_fails_all_waiters_and_rejects_new_requests() {
    let mut bench = Bench::node(1);
    bench.ask(put("all", "v", Level::All));
    bench.peer(2, write(1, "theirs"));
    bench.peer(
        3,
        Body::Read { op: their_op(2), key: key("theirs"), known: None, fallback_for: None },
    );
    bench.hold_reads = true;
    bench.ask(put("loading", "v", Level::One));
    bench.peer(2, write(3, "loading"));
    bench.sent();
    bench.handle(ShardInput::LogFailed(no_space()));
    let replies = bench.replies();
    let kinds: Vec<_> = replies.iter().map(|(_, response)| failure(response).kind).collect();
    assert_eq!(
        kinds,
        [FailureKind::Indeterminate, FailureKind::Rejected],
        "minted, and not minted"
    );
    let rejected = FailureKind::Rejected;
    assert_eq!(rejections(&mut bench), [(1, rejected), (2, rejected), (3, rejected)]);
    assert_eq!(bench.reports(), [Report::StoreFailed(no_space())]);

    // From now on, nothing is accepted, appended or reported.
    let appended = bench.log.len();
    bench.release();
    bench.handle(ShardInput::LogFailed(no_space()));
    for operation in [get("k", Level::One), put("k", "v", Level::One)] {
        bench.ask(operation);
        assert_eq!(failure(&bench.reply()).kind, rejected);
    }
    bench.peer(2, write(4, "k"));
    bench.peer(2, Body::Read { op: their_op(5), key: key("k"), known: None, fallback_for: None });
    assert_eq!(rejections(&mut bench), [(4, rejected), (5, rejected)]);
    assert_eq!(bench.log.len(), appended);
    bench.assert_idle();
}

#[test]
fn a_write_that_others_hold_is_acknowledged_even_if_the_log_here_failed() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = bench.asked();
    let newest = bench.log[0].2.dot();
    bench.handle(ShardInput::LogFailed(no_space()));
    bench.reports();
    for node in [2, 3] {
        bench.peer(node, Body::WriteReply { op, newest });
    }
    assert_eq!(written(&bench.reply()).1.answered, 2);
    bench.assert_idle();
}

#[test]
fn a_corrupt_record_is_not_overwritten() {
    let mut bench = Bench::node(1);
    bench.hold_reads = true;
    bench.ask(put("k", "v", Level::Quorum));
    bench.peer(2, write(1, "k"));
    bench.fail_load(corruption());
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Rejected);
    assert!(failure(&reply).message.contains("bad block"), "{}", failure(&reply).message);
    assert_eq!(rejections(&mut bench), [(1, FailureKind::DataLoss)]);
    assert_eq!((bench.log.len(), bench.shard.overlaid_keys()), (0, 0));
    bench.peer(3, Body::Read { op: their_op(2), key: key("k"), known: None, fallback_for: None });
    bench.fail_load(corruption());
    assert_eq!(rejections(&mut bench), [(2, FailureKind::DataLoss)]);
    bench.assert_idle();

    // The error may be transient, so the next write tries again.
    bench.ask(put("k", "v", Level::One));
    bench.release();
    bench.sync();
    assert!(matches!(bench.reply(), ClientResponse::Written { .. }));
}
