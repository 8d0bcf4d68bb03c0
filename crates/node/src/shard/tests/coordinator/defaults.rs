//! Requests that name no kind of quorum, in a keyspace that names none either.

use kvorum_quorum::Level;
use kvorum_record::{NodeId, Record};

use crate::shard::tests::bench::*;
use crate::{Body, ClientOperation, FailureKind, Op};

fn holds(op: Op, record: &Record) -> Body {
    Body::ReadReply { op, record: Some(record.clone()) }
}

fn assert_rejected(bench: &mut Bench, operation: ClientOperation, words: &str) {
    bench.ask(operation);
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Rejected);
    assert!(failure(&reply).message.contains(words), "{reply:?}");
    assert_eq!(bench.sent(), []);
}

#[test]
fn fallbacks_do_not_count() {
    let mut bench = Bench::new(Setup { fallbacks: true, down: vec![2, 3], ..Setup::default() });
    assert_rejected(&mut bench, get("k", Level::Quorum), "needs 2 of 3 replicas");
    assert_rejected(&mut bench, put("k", "v", Level::Quorum), "needs 2 of 3 replicas");
}

#[test]
fn a_last_survivor_serves_reads_at_level_one() {
    let mut bench = Bench::new(Setup { down: vec![2, 3], ..Setup::default() });
    bench.store.insert(key("k"), record(0, "v"));
    bench.ask(get("k", Level::One));
    assert_eq!(value(&bench.reply()).0.unwrap(), "v");
}

#[test]
fn a_read_of_a_majority_waits_until_a_majority_has_its_result() {
    let mut bench = Bench::new(Setup::default());
    bench.store.insert(key("k"), record(-50, "old"));
    bench.ask(get("k", Level::Quorum));
    let (asked, op) = bench.asked();
    bench.peer(asked[0], holds(op, &record(0, "new")));
    assert_eq!(bench.replies(), []);
    bench.sync();
    assert_eq!(value(&bench.reply()).0.unwrap(), "new");
}

#[test]
fn a_read_below_a_majority_waits_for_no_write_back() {
    let mut bench = Bench::new(Setup { replicas: 5, ..Setup::default() });
    bench.store.insert(key("k"), record(-50, "old"));
    bench.ask(get("k", Level::Two));
    let (asked, op) = bench.asked();
    bench.peer(asked[0], holds(op, &record(0, "new")));
    assert_eq!(value(&bench.reply()).0.unwrap(), "new");
}

#[test]
fn an_unnamed_level_needs_both_of_two_centres_and_its_error_names_the_remedies() {
    let layout = Some(two_centres(true));
    let mut bench = Bench::new(Setup { layout, down: vec![4, 5, 6], ..Setup::default() });
    let get = ClientOperation::Get { key: "k".into(), level: None, consistency: None };
    for words in ["needs 4 of 6", "data centre far is down", "a third", "-w local_quorum"] {
        assert_rejected(&mut bench, get.clone(), words);
    }
}

#[test]
fn a_write_back_that_needs_a_lost_centre_names_the_same_remedies() {
    let layout = Some(two_centres(true));
    let mut bench = Bench::new(Setup { layout, down: vec![4, 5, 6], ..Setup::default() });
    let stored = record(0, "new");
    bench.store.insert(key("k"), stored.clone());
    bench.ask(strict(get("k", Level::LocalQuorum)));
    let (asked, op) = bench.asked();
    for node in asked {
        bench.peer(node, holds(op, &stored));
    }
    let reply = bench.reply();
    for words in ["durable on 4 of 6", "data centre far is down", "-w local_quorum", "Start one"] {
        assert!(failure(&reply).message.contains(words), "{reply:?}");
    }
}

#[test]
fn a_partition_without_any_copy_rejects_even_a_write_at_level_one() {
    let blank = [1, 2, 3].into_iter().map(NodeId);
    let lost = blank.fold((*layout(3, true)).clone(), |layout, id| layout.with_blank(id, ROW));
    let mut bench = Bench::new(Setup { layout: Some(lost.into()), ..Setup::default() });
    for operation in [get("k", Level::One), put("k", "v", Level::One)] {
        assert_rejected(&mut bench, operation, "kvctl cluster accept-data-loss");
    }
}
