//! Hinted handoff: storing the writes that a replica missed, and delivering them when it returns.

use kvorum_cluster::{HintQueue, KeyspaceChange, Report};
use kvorum_quorum::Level;
use kvorum_record::{HINTS_KEYSPACE, NodeId, Record, StoredKey};
use kvorum_ring::Placement;

use super::bench::*;
use crate::shard::{Limits, ShardConfig, ShardInput};
use crate::{Body, FailureKind, Lane, Op};

/// A harness that has received `ShardInput::Started`.
pub(super) fn started(setup: Setup) -> Bench {
    let mut bench = Bench::new(setup);
    bench.handle(ShardInput::Started);
    bench
}

/// The type and target of each hint row that is not yet durable: 0 for an order row, 1 for counted
/// content, 2 for best-effort content.
pub(super) fn appended(bench: &Bench) -> Vec<(u8, u64)> {
    bench.log.iter().filter_map(|(_, key, _)| row(key)).collect()
}

fn row(key: &StoredKey) -> Option<(u8, u64)> {
    let row = key.key();
    (key.keyspace() == HINTS_KEYSPACE)
        .then(|| (row[0], u64::from_be_bytes(row[1..9].try_into().unwrap())))
}

/// Completes a write while node 3 is down, leaving a durable hint. Returns the record.
fn hinted(bench: &mut Bench, value: &str) -> Record {
    bench.down(&[3]);
    bench.ask(put("k", value, Level::Quorum));
    let (_, op) = bench.asked();
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    bench.peer(2, Body::WriteReply { op, newest: record.dot() });
    bench.sync();
    written(&bench.reply());
    assert_eq!((bench.sent(), bench.hint_rows()), (vec![], 2));
    record
}

/// Takes the hint delivery to node 3.
pub(super) fn delivered(bench: &mut Bench) -> (Op, StoredKey, Record) {
    let sent = bench.sent_in_lanes();
    let [(3, Lane::Bulk, write)] = &sent[..] else { panic!("{sent:?}") };
    let Body::Write { op, key, record, minted: None, fallback_for: None, relay } = write else {
        panic!("expected one delivery to node 3, not {sent:?}")
    };
    assert_eq!(*relay, []);
    (*op, key.clone(), record.clone())
}

/// Waits for the next report of the hint queues, and returns it.
pub(super) fn reported_queues(bench: &mut Bench) -> Vec<HintQueue> {
    bench.wait(ms(250));
    bench.queues.clone()
}

fn assert_nothing_is_kept(bench: &mut Bench) {
    bench.sync();
    assert_eq!((reported_queues(bench), bench.hint_rows()), (vec![], 0));
    assert_eq!(bench.sent(), []);
}

#[test]
fn a_down_replica_is_hinted_immediately_with_the_order_row_first() {
    let mut bench = started(Setup { down: vec![3], ..Setup::default() });
    bench.ask(put("k", "v", Level::Quorum));
    assert_eq!(appended(&bench), [(0, 3), (2, 3)], "appended with the write, before any response");
    assert_eq!(bench.log[0].1, key("k"));
    assert_eq!(bench.log[2].2, bench.log[0].2, "the hint holds the replicated record");
}

#[test]
fn a_failed_replica_is_hinted_immediately_and_an_unresponsive_one_later() {
    let mut bench = started(Setup::default());
    bench.ask(put("k", "v", Level::One));
    let (_, op) = bench.asked();
    bench.sync();
    written(&bench.reply());
    bench.reject(2, op);
    assert_eq!(appended(&bench), [(0, 2), (2, 2)]);
    bench.wait(ms(490));
    assert_eq!((appended(&bench).len(), bench.shard.settling()), (2, 1));
    bench.wait(ms(20));
    assert_eq!(appended(&bench)[2..], [(0, 3), (2, 3)]);
    assert_eq!((bench.shard.settling(), bench.shard.operations()), (0, 0));
}

#[test]
fn a_replica_that_acknowledged_gets_no_hint() {
    let mut bench = started(Setup::default());
    bench.ask(put("k", "v", Level::One));
    let (_, op) = bench.asked();
    let newest = bench.log[0].2.dot();
    bench.sync();
    written(&bench.reply());
    for node in [2, 3] {
        bench.peer(node, Body::WriteReply { op, newest });
    }
    assert_eq!(bench.shard.settling(), 0);
    bench.wait(ms(2000));
    assert_eq!((appended(&bench), bench.queues.len()), (vec![], 0));
    bench.assert_idle();
}

#[test]
fn a_further_write_of_the_key_merges_into_its_hint() {
    let mut bench = started(Setup { down: vec![3], ..Setup::default() });
    bench.ask(put("k", "a", Level::One));
    bench.ask(put("k", "b", Level::One));
    assert_eq!(appended(&bench), [(0, 3), (2, 3), (2, 3)]);
    bench.sync();
    bench.ask(put("k", "c", Level::One));
    assert_eq!(appended(&bench), [(2, 3)]);
    bench.ask(put("other", "x", Level::One));
    assert_eq!(appended(&bench), [(2, 3), (0, 3), (2, 3)], "another key is another hint");
    bench.sync();
    let [HintQueue { target: NodeId(3), count: 2, owed: 0, .. }] = reported_queues(&mut bench)[..]
    else {
        panic!("{:?}", bench.queues)
    };
    bench.sent();
    bench.down(&[]);
    let value = |(_, message)| match message {
        Body::Write { record, .. } => value_of(&record).unwrap(),
        other => panic!("{other:?}"),
    };
    let values: Vec<_> = bench.sent().into_iter().map(value).collect();
    assert_eq!(values, ["c", "x"], "oldest hint first, with its current content");
}

#[test]
fn hints_outlive_a_restart() {
    let mut bench = started(Setup::default());
    let record = hinted(&mut bench, "v");
    let before = reported_queues(&mut bench);
    let mut bench = bench.restarted(Setup { down: vec![3], ..Setup::default() });
    assert_eq!(bench.queues, []);
    bench.handle(ShardInput::Started);
    assert_eq!(reported_queues(&mut bench), before);
    assert!(matches!(before[..], [HintQueue { count: 1, oldest_unix_ms: WALL, .. }]), "{before:?}");
    bench.down(&[]);
    assert_eq!(delivered(&mut bench).2, record);
}

#[test]
fn a_hint_stored_before_recovery_is_counted_once() {
    let mut bench = started(Setup::default());
    hinted(&mut bench, "v");
    let mut bench = bench.restarted(Setup { down: vec![3], ..Setup::default() });
    bench.ask(put("other", "x", Level::One));
    bench.sync();
    bench.handle(ShardInput::Started);
    let queues = reported_queues(&mut bench);
    assert!(matches!(queues[..], [HintQueue { count: 2, .. }]), "{queues:?}");
}

/// Neither process lives long enough to raise the clock's high-water mark, and each stores its hint
/// before recovery. With equal sequence numbers, the second order row would overwrite the first.
#[test]
fn hints_of_processes_that_start_from_the_same_high_water_mark_are_all_delivered() {
    let process = |boot| {
        let clock_floor = ShardConfig::floor(at(1000), boot);
        Bench::new(Setup { clock_floor, down: vec![3], ..Setup::default() })
    };
    let mut bench = process(1);
    for (name, next_boot) in [("a", 2), ("b", 3)] {
        bench.ask(put(name, "v", Level::One));
        bench.sync();
        written(&bench.reply());
        bench.wait(ms(100));
        let Bench { store, now, .. } = core::mem::replace(&mut bench, process(next_boot));
        (bench.store, bench.now) = (store, now);
    }
    bench.handle(ShardInput::Started);
    bench.down(&[]);
    let mut keys = Vec::new();
    for (node, message) in bench.sent() {
        let Body::Write { op, key, record, .. } = message else { panic!("{message:?}") };
        bench.peer(node, Body::WriteReply { op, newest: record.dot() });
        keys.push((node, key));
    }
    assert_eq!(keys, [(3, key("a")), (3, key("b"))]);
    assert_nothing_is_kept(&mut bench);
}

#[test]
fn a_hint_is_sent_when_its_target_returns_and_erased_once_acknowledged() {
    let mut bench = started(Setup::default());
    let record = hinted(&mut bench, "v");
    bench.down(&[]);
    let (op, of, sent) = delivered(&mut bench);
    assert_eq!((of, sent), (key("k"), record.clone()));
    assert_eq!(bench.erased.len(), 0, "not before the acknowledgement");
    bench.peer(3, Body::WriteReply { op, newest: record.dot() });
    let rows: Vec<_> = bench.erased.iter().filter_map(|(_, key)| row(key)).collect();
    assert_eq!(rows, [(2, 3), (0, 3)], "the content first");
    assert!(
        matches!(reported_queues(&mut bench)[..], [HintQueue { count: 1, .. }]),
        "until the erasure is durable"
    );
    assert_nothing_is_kept(&mut bench);
    bench.assert_idle();
}

#[test]
fn a_write_merged_into_a_hint_during_delivery_is_sent_too() {
    let mut bench = started(Setup::default());
    let old = hinted(&mut bench, "old");
    bench.down(&[]);
    let (op, ..) = delivered(&mut bench);
    bench.ask(put("k", "new", Level::One));
    let (_, write) = bench.asked();
    let new = bench.log.back().unwrap().2.clone();
    bench.reject(3, write);
    bench.peer(3, Body::WriteReply { op, newest: old.dot() });
    let (again, _, sent) = delivered(&mut bench);
    assert_eq!((sent, bench.erased.len()), (new.clone(), 0));
    bench.peer(2, Body::WriteReply { op: write, newest: new.dot() });
    bench.peer(3, Body::WriteReply { op: again, newest: new.dot() });
    assert_nothing_is_kept(&mut bench);
}

#[test]
fn a_failed_delivery_is_retried_later() {
    type Fail = fn(&mut Bench, Op);
    let ways: [Fail; 4] = [
        |bench, op| bench.reject(3, op),
        |bench, op| bench.handle(ShardInput::Unsent { to: NodeId(3), op }),
        |bench, _| bench.handle(ShardInput::PeerLost(NodeId(3))),
        |bench, _| bench.wait(ms(5100)),
    ];
    for fail in ways {
        let mut bench = started(Setup::default());
        let record = hinted(&mut bench, "v");
        bench.down(&[]);
        let (op, ..) = delivered(&mut bench);
        fail(&mut bench, op);
        assert_eq!((bench.sent(), bench.hint_rows()), (vec![], 2), "delivery backs off");
        bench.wait(ms(600));
        let (op, _, sent) = delivered(&mut bench);
        assert_eq!(sent, record);
        bench.peer(3, Body::WriteReply { op, newest: record.dot() });
        assert_nothing_is_kept(&mut bench);
    }
}

#[test]
fn a_hint_of_a_keyspace_that_was_dropped_is_erased() {
    // The target knows of the drop.
    let mut bench = started(Setup::default());
    hinted(&mut bench, "v");
    bench.down(&[]);
    let (op, ..) = delivered(&mut bench);
    let failure = crate::RequestError::new(FailureKind::Invalid, "keyspace 1 was dropped");
    bench.peer(3, Body::Refused { op, failure });
    assert_nothing_is_kept(&mut bench);
    // This node knows of the drop.
    let mut bench = started(Setup { down: vec![3], ..Setup::default() });
    bench.ask_in(CARTS, put("k", "v", Level::One));
    bench.sync();
    bench.sent();
    let change = KeyspaceChange::Drop { name: "carts".into() };
    bench.update_view(|view_spec| {
        view_spec.catalog = view_spec.catalog.apply(&change).unwrap().0.into();
    });
    bench.down(&[]);
    assert_eq!(bench.sent(), []);
    assert_nothing_is_kept(&mut bench);
}

#[test]
fn a_hint_beyond_the_limits_is_dropped_and_reported() {
    let hints = |bytes| kvorum_hints::Config { bytes, ..kvorum_hints::Config::default() };
    let too_few = Limits { hints: hints(40), ..Limits::default() };
    let slow_disk = Limits { undurable_bytes: 1, ..Limits::default() };
    for limits in [too_few, slow_disk] {
        let mut bench = started(Setup { limits, down: vec![3], ..Setup::default() });
        bench.ask(put("k", "v", Level::One));
        assert_eq!(
            bench.reports(),
            [Report::HintDropped { target: NodeId(3), partition: PARTITION }]
        );
        assert_eq!(appended(&bench), []);
        bench.sync();
        assert_eq!(written(&bench.reply()).1.answered, 1, "the write itself succeeds");
    }
}

#[test]
fn an_expired_hint_is_dropped_and_reported() {
    let hints = kvorum_hints::Config { max_age: ms(1000), ..kvorum_hints::Config::default() };
    let mut bench =
        started(Setup { limits: Limits { hints, ..Limits::default() }, ..Setup::default() });
    hinted(&mut bench, "v");
    bench.wait(ms(130_000));
    assert_eq!(bench.reports(), [Report::HintDropped { target: NodeId(3), partition: PARTITION }]);
    assert_nothing_is_kept(&mut bench);
}

#[test]
fn a_hint_of_a_keyspace_that_is_not_known_yet_is_kept() {
    let create = KeyspaceChange::create("new", kvorum_cluster::Mode::Lww, Placement::Key);
    let newer: std::sync::Arc<kvorum_cluster::Catalog> = catalog().apply(&create).unwrap().0.into();
    let mut bench =
        started(Setup { catalog: newer.clone(), me: 4, down: vec![3], ..Setup::default() });
    let (record, fallback_for) = (record(0, "v"), Some(NodeId(3)));
    let (key, minted) = (StoredKey::new(UNKNOWN_KEYSPACE, PARTITION, b"k"), Some(record.time()));
    bench.peer(
        1,
        Body::Write {
            op: their_op(1),
            key,
            record: record.clone(),
            minted,
            fallback_for,
            relay: vec![],
        },
    );
    bench.sync();
    assert!(matches!(bench.sent()[..], [(1, Body::WriteReply { .. })]));
    // The node restarts with an older catalog.
    let mut bench = bench.restarted(Setup { me: 4, ..Setup::default() });
    bench.handle(ShardInput::Started);
    bench.sync();
    assert_eq!(bench.hint_rows(), 2);
    bench.update_view(|view_spec| view_spec.catalog = newer);
    bench.wait(ms(2000));
    let sent = bench.sent();
    assert!(
        matches!(&sent[..], [(3, Body::Write { record: sent, .. })] if *sent == record),
        "{sent:?}"
    );
}

#[test]
fn writes_beyond_the_settling_limit_store_hints_immediately() {
    let limits = Limits { operations: 8, ..Limits::default() };
    let mut bench = started(Setup { limits, ..Setup::default() });
    for n in 1..=8 {
        bench.ask(put(&format!("k{n}"), "v", Level::One));
        bench.sync();
        written(&bench.reply());
        assert_eq!(bench.shard.settling(), n.min(4), "half of the operation limit");
    }
    bench.sync();
    assert_eq!(reported_queues(&mut bench).iter().map(|queue| queue.count).sum::<u64>(), 2 * 4);
    bench.wait(ms(500));
    assert_eq!(bench.shard.settling(), 0);
}

#[test]
fn a_hint_that_grows_and_shrinks_counts_at_its_current_size() {
    let hints = kvorum_hints::Config { bytes: 20_000, ..kvorum_hints::Config::default() };
    let limits = Limits { hints, ..Limits::default() };
    let mut bench = started(Setup { limits, down: vec![3], ..Setup::default() });
    let large = "v".repeat(1000);
    for value in ["", &large].into_iter().cycle().take(80) {
        bench.ask(put("k", value, Level::One));
        bench.sync();
        written(&bench.reply());
        assert_eq!(bench.reports(), [], "the hint fits");
    }
}

#[test]
fn settling_writes_are_limited_by_size() {
    let layout = kvorum_cluster::Layout::clone(&layout(3, false)).with_pair_bytes(1 << 20).unwrap();
    let limits = Limits { operation_bytes: 4 << 20, ..Limits::default() };
    let layout = Some(std::sync::Arc::new(layout));
    let mut bench = started(Setup { limits, layout, ..Setup::default() });
    for n in 0..100 {
        bench.ask(put(&format!("k{n}"), "v", Level::One));
        bench.sync();
        written(&bench.reply());
    }
    assert_eq!((bench.shard.settling(), bench.hint_rows()), (100, 0));
    let large = "v".repeat((1 << 20) - 10);
    for n in 0..3 {
        assert_eq!(bench.hint_rows(), 0);
        bench.ask(put(&format!("large{n}"), &large, Level::One));
        bench.sync();
    }
    assert!(bench.hint_rows() > 0, "settling writes may use half of the byte limit");
}
