//! Idempotent writes and their retries.

use kvorum_quorum::Level;
use kvorum_record::{ActorId, Attempted, NodeId, Record, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Context, Dot};

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::{Attempt, Body, ClientOperation, FailureKind, Op};

const ID: u64 = 7;

/// Gives a write an id, as a first attempt or as a retry after the given time.
fn attempted(operation: ClientOperation, retried_after_ms: Option<u64>) -> ClientOperation {
    let mut operation = operation;
    match &mut operation {
        ClientOperation::Put { attempt, .. } | ClientOperation::Delete { attempt, .. } => {
            *attempt = Some(Attempt { id: ID, retried_after_ms, first_asked: None });
        }
        other => panic!("{other:?} is not a write"),
    }
    operation
}

fn again(operation: ClientOperation) -> ClientOperation {
    attempted(operation, Some(1000))
}

/// A retry of a write whose attempts all went to node 1's current process.
fn again_here(operation: ClientOperation, retried_after_ms: u64) -> ClientOperation {
    let mut operation = attempted(operation, Some(retried_after_ms));
    operation.attempt_mut().unwrap().first_asked = Some(ActorId(1));
    operation
}

/// A record that maps the write's id to `dot`.
fn remembering(record: &Record, dot: Dot<ActorId>) -> Record {
    record.remembering([Attempted { dot, id: ID }].into_iter())
}

/// Sends a retry to node 1, which holds `mine`. Returns the recipients and operation id of its
/// pre-read.
fn retried(mine: Option<&Record>, operation: ClientOperation) -> (Bench, Vec<u64>, Op) {
    let mut bench = Bench::node(1);
    bench.store.extend(mine.map(|record| (key("k"), record.clone())));
    bench.ask(operation);
    let (to, op) = bench.asked();
    assert_eq!(bench.log.len(), 0, "the pre-read comes first");
    (bench, to, op)
}

fn holds(op: Op, record: Option<&Record>) -> Body {
    Body::ReadReply { op, record: record.cloned() }
}

/// The record and operation id of the write sent to the log and two peers.
fn minted(bench: &mut Bench) -> (Record, Op) {
    let (to, op) = bench.asked();
    assert_eq!((to, bench.log.len()), (vec![2, 3], 1));
    (bench.log[0].2.clone(), op)
}

fn assert_indeterminate(bench: &mut Bench, why: &str) {
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Indeterminate);
    assert!(failure(&reply).message.contains(why), "{}", failure(&reply).message);
    assert!(failure(&reply).message.contains("wrote nothing"), "{}", failure(&reply).message);
    assert_eq!((bench.log.len(), bench.shard.operations()), (0, 0));
}

/// Sends a first attempt, whose pre-read finds `held` on node 2.
fn first(operation: ClientOperation, held: Option<&Record>) -> Bench {
    let mut bench = Bench::node(1);
    bench.ask(attempted(operation, None));
    let (to, op) = bench.asked();
    assert_eq!((to, bench.log.len()), (vec![2], 0), "the pre-read comes first");
    bench.peer(2, holds(op, held));
    bench
}

#[test]
fn the_first_attempt_stores_its_id_with_its_version() {
    for operation in [put("k", "v", Level::Quorum), delete("k", Level::Quorum)] {
        let mut bench = first(operation, None);
        let (record, op) = minted(&mut bench);
        let pairs: Vec<_> = record.attempts().collect();
        assert_eq!(pairs, [Attempted { dot: record.dot(), id: ID }]);
        bench.peer(2, Body::WriteReply { op, newest: record.dot() });
        bench.sync();
        assert_eq!(written(&bench.reply()).0, record.dot());
        // Another client's write preserves the id.
        bench.ask(put("k", "other", Level::One));
        assert_eq!(bench.log[0].2.attempt(ID), Some(record.dot()));
    }
}

#[test]
fn a_retry_that_finds_its_version_succeeds_without_writing() {
    let live = remembering(&record(0, "v"), dot(0));
    let replaced = remembering(&record(50, "another client's"), dot(0));
    for found in [live, replaced] {
        for operation in [put("k", "v", Level::Quorum), delete("k", Level::Quorum)] {
            let (mut bench, to, op) = retried(Some(&found), again(operation));
            assert_eq!(to, [2]);
            bench.peer(2, holds(op, Some(&found)));
            let (dot_of, replicas) = written(&bench.reply());
            assert_eq!((dot_of, replicas.answered, replicas.agreed), (dot(0), 2, 2));
            assert_eq!(bench.log.len(), 0);
            bench.assert_idle();
        }
    }
}

#[test]
fn a_retry_writes_its_version_back_before_responding() {
    let found = remembering(&record(0, "v"), dot(0));
    let (mut bench, _, op) = retried(None, again(put("k", "v", Level::Quorum)));
    bench.peer(2, holds(op, Some(&found)));
    assert_eq!((bench.replies(), bench.log.len()), (vec![], 1), "this node is missing the version");
    bench.sync();
    assert_eq!(written(&bench.reply()).0, dot(0));
    assert_eq!(bench.store[&key("k")], found);
    bench.assert_idle();
}

#[test]
fn a_retry_whose_write_back_fails_is_indeterminate() {
    let found = remembering(&record(0, "v"), dot(0));
    let (mut bench, _, op) = retried(Some(&found), again(put("k", "v", Level::Quorum)));
    bench.peer(2, holds(op, None));
    let (to, op) = bench.asked();
    assert_eq!(to, [2]);
    bench.reject(2, op);
    assert_eq!(bench.asked().0, [3]);
    bench.reject(3, op);
    assert_indeterminate(&mut bench, "cannot determine the outcome");
    bench.assert_idle();
}

#[test]
fn a_retry_that_finds_nothing_is_indeterminate_and_does_not_write() {
    for found in [None, Some(record(-50, "another client's"))] {
        let (mut bench, _, op) = retried(found.as_ref(), again(put("k", "v", Level::Quorum)));
        bench.peer(2, holds(op, found.as_ref()));
        assert_indeterminate(&mut bench, "found no trace");
    }
}

#[test]
fn the_first_attempt_exceeds_all_acknowledged_versions_and_is_not_reminted() {
    let newer = record(50, "acknowledged before");
    let mut bench = first(put("k", "v", Level::Quorum), Some(&newer));
    let (to, op) = bench.asked();
    assert_eq!(
        (to, bench.log.len()),
        (vec![2, 3], 2),
        "the local replica is repaired, and the write is sent"
    );
    let record = bench.log[1].2.clone();
    assert!(record.dot() > newer.dot());
    // Any newer version is now concurrent.
    bench.peer(2, Body::WriteReply { op, newest: dot(500) });
    bench.sync();
    let (dot_of, replicas) = written(&bench.reply());
    assert_eq!((dot_of, replicas.agreed), (record.dot(), 1));
    bench.peer(3, Body::WriteReply { op, newest: record.dot() });
    bench.assert_idle();
}

#[test]
fn a_failed_pre_read_rejects_only_strict_writes() {
    let mut bench = Bench::node(1);
    bench.ask(attempted(strict(put("k", "v", Level::Quorum)), None));
    let (_, op) = bench.asked();
    bench.reject(2, op);
    assert_eq!(bench.asked().0, [3]);
    bench.reject(3, op);
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Rejected);
    assert!(
        failure(&reply).message.contains("the pre-read of a retryable write failed"),
        "{}",
        failure(&reply).message
    );
    assert_eq!(bench.log.len(), 0);
    bench.assert_idle();

    let mut bench = Bench::node(1);
    bench.ask(attempted(with_fallbacks(put("k", "v", Level::Quorum)), None));
    drop(bench.asked());
    bench.wait(ms(300));
    assert_eq!(bench.log.len(), 1, "a sloppy write proceeds without the pre-read");
}

#[test]
fn a_retry_starts_the_write_if_its_only_coordinator_never_did() {
    let mut bench = Bench::node(1);
    bench.wait(ms(5000));
    bench.ask(again_here(put("k", "v", Level::Quorum), 100));
    let (_, op) = bench.asked();
    bench.peer(2, holds(op, None));
    let (record, op) = minted(&mut bench);
    bench.sync();
    bench.peer(2, Body::WriteReply { op, newest: record.dot() });
    assert_eq!(written(&bench.reply()).0, record.dot());
    // The lost request arrives late, followed by another retry.
    bench.ask(attempted(put("k", "v", Level::Quorum), None));
    let (_, read) = bench.asked();
    bench.peer(2, holds(read, Some(&record)));
    let reply = bench.reply();
    assert!(failure(&reply).message.contains("another request"), "{reply:?}");
    bench.ask(again_here(put("k", "v", Level::Quorum), 300));
    let (_, read) = bench.asked();
    bench.peer(2, holds(read, Some(&record)));
    assert_eq!(written(&bench.reply()).0, record.dot());
    assert_eq!(bench.log.len(), 0);
}

#[test]
fn a_retry_does_not_start_a_write_that_may_have_started_elsewhere_or_earlier() {
    let other_process = |mut operation: ClientOperation| {
        operation.attempt_mut().unwrap().first_asked = Some(ActorId(2));
        operation
    };
    let here = || again_here(put("k", "v", Level::Quorum), 100);
    for (wait, operation) in
        [(ms(5000), other_process(here())), (ms(5000), again(here())), (ms(0), here())]
    {
        let mut bench = Bench::node(1);
        bench.wait(wait);
        bench.ask(operation);
        let (_, op) = bench.asked();
        bench.peer(2, holds(op, None));
        assert_indeterminate(&mut bench, "found no trace");
    }
}

#[test]
fn a_retry_reads_enough_replicas_to_intersect_every_write_quorum() {
    for (level, asked) in [(Level::One, vec![2, 3]), (Level::Quorum, vec![2])] {
        assert_eq!(retried(None, again(put("k", "v", level))).1, asked, "{level}");
    }
    let mut bench = Bench::node(1);
    bench.ask(again(put("k", "v", Level::All)));
    assert_indeterminate(&mut bench, "found no trace"); // One replica is enough to read.
}

#[test]
fn a_retry_without_a_read_quorum_is_indeterminate() {
    // Fallbacks could accept the write, but do not know the replicas' state.
    let mut bench = Bench::new(Setup { fallbacks: true, down: vec![2, 3], ..Setup::default() });
    bench.ask(again(with_fallbacks(put("k", "v", Level::Quorum))));
    assert_indeterminate(&mut bench, "n2 and n3 are down");
    assert_eq!(bench.sent(), []);
    let mut bench =
        Bench::new(Setup { me: 4, fallbacks: true, down: vec![1, 2, 3], ..Setup::default() });
    bench.ask(again(with_fallbacks(put("k", "v", Level::One))));
    assert_indeterminate(&mut bench, "n3 are down");

    let (mut bench, _, op) = retried(None, again(with_fallbacks(put("k", "v", Level::Quorum))));
    bench.reject(2, op);
    bench.handle(ShardInput::Unsent { to: NodeId(3), op });
    assert_indeterminate(&mut bench, "n2 and n3 failed");
    let (mut bench, ..) = retried(None, again(with_fallbacks(put("k", "v", Level::Quorum))));
    bench.wait(ms(1010));
    assert_indeterminate(&mut bench, "did not respond");
    bench.reports();
    bench.assert_idle();
}

fn sibling(stored: Option<&Record>, context: &Context<u64>, n: u64, value: &str) -> Record {
    let dot = Dot { time: at(n as i64), actor: ActorId(100 + n) };
    Record::causal(stored, context, dot, Some(value.as_bytes()), None, usize::MAX).unwrap().0
}

#[test]
fn a_causal_write_needs_no_pre_read() {
    let mut bench = Bench::node(1);
    bench.ask_in(CARTS, attempted(put("k", "v", Level::Quorum), None));
    let (record, _) = minted(&mut bench);
    assert_eq!(record.attempt(ID), Some(record.dot()));
}

#[test]
fn a_causal_retry_finds_its_version_among_siblings() {
    let found = remembering(
        &sibling(None, &Context::new(), 1, "v"),
        Dot { time: at(1), actor: ActorId(101) },
    );
    let mut bench = Bench::node(1);
    bench.store.insert(StoredKey::new(CARTS, PartitionId(0), b"k"), found.clone());
    bench.ask_in(CARTS, again(put("k", "v", Level::Quorum)));
    let (_, op) = bench.asked();
    bench.peer(2, holds(op, Some(&sibling(None, &Context::new(), 2, "another"))));
    let (to, op) = bench.asked();
    assert_eq!(to, [2], "the stale replica gets both siblings");
    bench.sync();
    bench.peer(2, Body::WriteReply { op, newest: found.dot() });
    assert_eq!(written(&bench.reply()).0, Dot { time: at(1), actor: ActorId(101) });
    assert_eq!(bench.hint_rows(), 0);
}

#[test]
fn the_pre_read_uses_the_write_quorum() {
    // Nodes 2 and 3 have acknowledged a value from a coordinator whose clock is ahead.
    let newer = record(400, "acknowledged before");
    let mut bench = Bench::node(1);
    bench.ask(attempted(put("k", "v", Level::All), None));
    let (to, op) = bench.asked();
    assert_eq!((to, bench.log.len()), (vec![2, 3], 0));
    for node in [2, 3] {
        bench.peer(node, holds(op, Some(&newer)));
    }
    let record = bench.log.back().unwrap().2.clone();
    assert!(record.dot() > newer.dot());
}

#[test]
fn a_write_without_a_pre_read_that_meets_a_newer_version_is_indeterminate() {
    let mut bench = Bench::node(1);
    bench.ask(attempted(with_fallbacks(put("k", "v", Level::Quorum)), None));
    drop(bench.asked());
    bench.wait(ms(300));
    let (_, op) = bench.asked();
    bench.sync();
    bench.peer(2, Body::WriteReply { op, newest: dot(400) });
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Indeterminate);
    assert!(failure(&reply).message.contains("a newer value"), "{}", failure(&reply).message);
}
