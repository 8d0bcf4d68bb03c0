//! Regression tests: a failing log, a crash between two hint rows, and late rejections and
//! responses.

use kvorum_cluster::{Report, StoreError};
use kvorum_quorum::Level;
use kvorum_record::HINTS_KEYSPACE;
use kvorum_record::*;
use kvorum_vclock::{Dot, Timestamp};

use super::bench::*;
use super::hints::{appended, started};
use crate::shard::ShardInput;
use crate::*;

fn no_space() -> StoreError {
    StoreError::Io("no space left".to_owned())
}

fn fallbacks(me: u64, down: &[u64]) -> Setup {
    Setup { me, fallbacks: true, down: down.to_vec(), ..Setup::default() }
}

fn order_key(target: u64, seq: u64) -> StoredKey {
    let mut key = vec![0];
    key.extend(target.to_be_bytes());
    key.extend(seq.to_be_bytes());
    StoredKey::new(HINTS_KEYSPACE, PARTITION, &key)
}

#[test]
fn a_retryable_write_is_not_appended_if_the_log_fails_during_its_pre_read() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "first", Level::One));
    bench.sent();
    let mut operation = put("k", "v", Level::Quorum);
    if let ClientOperation::Put { attempt, .. } = &mut operation {
        *attempt = Some(Attempt { id: 7, retried_after_ms: None, first_asked: None });
    }
    bench.ask(operation);
    let (_, op) = bench.asked();
    bench.peer(2, Body::ReadReply { op, record: None });
    bench.handle(ShardInput::LogFailed(no_space()));
    let sent = bench.sent();
    let [(3, Body::Read { op, .. })] = sent[..] else { panic!("{sent:?}") };
    bench.peer(3, Body::ReadReply { op, record: None });
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
}

#[test]
fn erasing_an_orphaned_order_row_keeps_a_new_hint_of_the_same_key() {
    let mut bench = Bench::new(fallbacks(4, &[3]));
    // An order row without content, as left by a crash between the two rows.
    let mut value = vec![1, 0, 0, 0, 9];
    value.extend_from_slice(key("k").as_bytes());
    let row = Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(0) }, Some(&value), None);
    bench.store.insert(order_key(3, 1), row);
    bench.handle(ShardInput::Started);
    bench.hold_reads = true;
    bench.down(&[]);
    while let Some(ShardEffect::Scan { .. }) = bench.held.front() {
        bench.release(); // The page of hints, and the cleanup scans.
    }
    bench.release(); // The order row; now the content is being read.
    bench.peer(1, fallback_write(1, "k", &record(0, "v"), 3));
    let is_load = |effect: &&ShardEffect| matches!(effect, ShardEffect::Load { .. });
    assert_eq!(bench.held.iter().filter(is_load).count(), 2);
    while !bench.held.is_empty() {
        bench.release();
    }
    bench.sync();
    bench.hold_reads = false;
    bench.wait(ms(2000));
    let sent = bench.sent();
    let is_acknowledged =
        |(node, message): &(u64, Body)| *node == 1 && matches!(message, Body::WriteReply { .. });
    assert!(sent.iter().any(is_acknowledged));
    let is_there = bench.store.values().any(|kept| *kept == record(0, "v"));
    let is_sent = sent.iter().any(|(node, message)| {
        matches!(
            message,
            Body::Write { record: sent, .. } if *node == 3 && *sent == record(0, "v")
        )
    });
    assert!(is_there || is_sent, "a hint that was counted is neither kept nor delivered");
}

#[test]
fn an_unparsable_hint_row_is_not_erased_after_a_log_failure() {
    let mut bench = Bench::new(Setup { down: vec![3], ..Setup::default() });
    bench.store.insert(order_key(3, (WALL + 10) << 20), record(0, "?"));
    bench.ask(put("k", "v", Level::One));
    bench.sync();
    bench.handle(ShardInput::Started);
    bench.hold_reads = true;
    bench.down(&[]);
    bench.release();
    bench.handle(ShardInput::LogFailed(no_space()));
    while !bench.held.is_empty() {
        bench.release();
    }
}

#[test]
fn undurable_hints_are_not_awaited_after_a_log_failure() {
    let mut bench = started(fallbacks(4, &[]));
    for target in 1..=3 {
        bench.peer(5, fallback_write(target as u32, "k", &record(0, "v"), target));
    }
    bench.ask(with_fallbacks(get("k", Level::One)));
    for _ in 0..3 {
        let (to, op) = bench.asked();
        bench.handle(ShardInput::Unsent { to: NodeId(to[0]), op });
    }
    bench.asked();
    bench.handle(ShardInput::LogFailed(no_space()));
    bench.sent();
    bench.down(&[1, 2, 3]);
    bench.wait(ms(1010));
    assert!(matches!(failure(&bench.reply()).kind, FailureKind::Rejected | FailureKind::TimedOut));
}

#[test]
fn a_strict_read_also_repairs_replicas_that_it_need_not_wait_for() {
    let new = record(0, "new");
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), new.clone());
    bench.ask(strict(get("k", Level::All)));
    let (_, op) = bench.asked();
    bench.peer(2, Body::ReadReply { op, record: Some(new.clone()) });
    bench.peer(3, Body::ReadReply { op, record: None });
    assert!(matches!(bench.reply(), ClientResponse::Value { .. }), "two of three hold it");
    let sent = bench.sent();
    assert!(matches!(&sent[..], [(3, Body::Write { record, .. })] if *record == new), "{sent:?}");
}

#[test]
fn a_replica_is_hinted_even_if_all_fallbacks_reject_the_write() {
    let mut bench = started(fallbacks(1, &[2, 3]));
    bench.ask(with_fallbacks(put("k", "v", Level::Quorum)));
    bench.sync();
    for node in [4, 5] {
        let op = bench.asked().1;
        bench.reject(node, op);
    }
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Indeterminate);
    assert_eq!(appended(&bench), [(0, 2), (2, 2)], "node 3's hint is already durable");
}

#[test]
fn a_hint_lost_to_corruption_is_reported_as_dropped() {
    let mut bench = started(Setup { down: vec![3], ..Setup::default() });
    bench.hold_reads = true;
    bench.ask(put("k", "v", Level::One));
    bench.release();
    bench.fail_load(StoreError::Corruption("bad block".into()));
    assert_eq!(bench.reports(), [Report::HintDropped { target: NodeId(3), partition: PARTITION }]);
}

#[test]
fn a_fallback_returns_its_hints_for_any_replica_of_the_key() {
    let mut bench = started(fallbacks(4, &[1, 2, 3]));
    bench.peer(5, fallback_write(1, "k", &record(0, "v"), 2));
    bench.sync();
    bench.sent();
    bench.ask(with_fallbacks(get("k", Level::One)));
    for (node, message) in bench.sent() {
        if let Body::Read { op, fallback_for: Some(_), .. } = message {
            bench.peer(node, Body::ReadReply { op, record: None });
        }
    }
    assert_eq!(value(&bench.reply()).0.as_deref(), Some(&b"v"[..]), "the hint is on this node");
}

#[test]
fn a_late_read_rejection_does_not_fail_the_write_back() {
    let (new, mut bench) =
        (record(0, "new"), Bench::new(Setup { hedge_after: ms(50), ..Setup::default() }));
    bench.store.insert(key("k"), new.clone());
    bench.ask(strict(get("k", Level::Quorum)));
    let (_, op) = bench.asked();
    bench.wait(ms(60));
    assert_eq!(bench.asked(), (vec![3], op), "hedged");
    bench.peer(3, Body::ReadReply { op, record: None });
    let (to, repair) = bench.asked();
    assert_eq!(to, [3], "node 3 is repaired");
    bench.reject(3, repair);
    assert_eq!(bench.asked(), (vec![2], repair), "node 2, whose read is still outstanding");
    bench.reject(2, op); // This rejects the read, not the repair in flight.
    bench.peer(2, Body::WriteReply { op: repair, newest: new.dot() });
    assert!(matches!(bench.reply(), ClientResponse::Value { .. }));
}

#[test]
fn growing_hints_stay_within_the_size_limit() {
    let hints = kvorum_hints::Config { bytes: 2000, ..kvorum_hints::Config::default() };
    let limits = Limits { hints, ..Limits::default() };
    let mut bench = started(Setup { limits, down: vec![3], ..Setup::default() });
    for value in ["", &"x".repeat(9000)] {
        for n in 0..10 {
            bench.ask(put(&format!("k{n}"), value, Level::One));
            bench.sync();
        }
    }
    let kept: usize = bench
        .store
        .iter()
        .filter(|(key, _)| key.keyspace() == HINTS_KEYSPACE)
        .map(|(key, record)| row_weight(key, record))
        .sum();
    assert!(kept <= 2000 + 2 * 9000, "{kept} bytes are kept where 2000 are allowed");
}
