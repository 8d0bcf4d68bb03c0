//! A partition that goes from one node to another while requests are under way: node 4 takes the
//! place of node 3.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_quorum::Level;

use super::bench::*;
use super::repair::streaming::{answer_all, progress};
use crate::shard::{Effect, Input};
use crate::{
    Failure, FailureKind, Layout, LayoutChange, LayoutMember, Message, NodeId, Op, PeerShard,
    Record, Response, RowVersion, ShardIndex, StoredKey,
};

const MOVING: RowVersion = RowVersion(2);
const MOVED: RowVersion = RowVersion(3);

/// Node 4 is a newcomer, and node 3 goes when it is full.
fn moving() -> Arc<Layout> {
    let before = layout(3, false);
    let new = LayoutMember::clone(&before.members()[3]);
    let change = LayoutChange::Replace { old: NodeId(3), is_lost: false, new };
    Arc::new(before.changed(&change, MOVING).unwrap())
}

fn moved() -> Arc<Layout> {
    let moving = moving();
    let filled = moving.to_fill(NodeId(4)).collect();
    Arc::new(moving.with_filled(NodeId(4), &filled, MOVED))
}

impl Bench {
    fn move_begins(&mut self) {
        self.sees(|sight| (sight.layout, sight.row) = (Some(moving()), MOVING));
    }

    fn move_ends(&mut self) {
        self.sees(|sight| (sight.layout, sight.row) = (Some(moved()), MOVED));
    }

    fn says_under(&mut self, node: u64, row: RowVersion, message: Message) {
        let from = PeerShard { node: NodeId(node), shard: ShardIndex(3) };
        self.tell(Input::Peer { from, row, until: core::time::Duration::MAX, message });
    }
}

/// A node while its partition moves.
fn bench_of(me: u64) -> Bench {
    let mut bench = Bench::node(me);
    bench.tell(Input::Started);
    bench.move_begins();
    bench
}

fn read(slot: u32) -> Message {
    Message::Read { op: their_op(slot), key: key("k"), known: None, stand_in_for: None }
}

/// Who was sent a write, and under which name.
fn written_to(bench: &mut Bench) -> (BTreeSet<u64>, Op) {
    let (nodes, op) = bench.asked();
    (nodes.into_iter().collect(), op)
}

fn acknowledge(bench: &mut Bench, node: u64, op: Op, record: &Record) {
    bench.peer(node, Message::WriteReply { op, newest: record.dot() });
}

#[test]
fn a_write_is_acknowledged_when_enough_of_those_before_and_of_those_after_hold_it() {
    for (second, is_enough) in [(2, true), (3, false), (4, false)] {
        let mut bench = bench_of(1);
        bench.ask(put("k", "v", Level::Quorum));
        let (nodes, op) = written_to(&mut bench);
        assert_eq!(nodes, [2, 3, 4].into());
        bench.sync();
        let record = bench.store[&key("k")].clone();
        acknowledge(&mut bench, second, op, &record);
        let is_told = !bench.replies().is_empty();
        assert_eq!(is_told, is_enough, "with node {second}");
        if !is_enough {
            // Two of 1, 2 and 3, and two of 1, 2 and 4.
            acknowledge(&mut bench, 7 - second, op, &record);
            written(&bench.reply());
        }
    }
}

#[test]
fn what_only_the_leaver_took_is_sent_again_when_the_partition_has_moved() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, before) = written_to(&mut bench);
    bench.move_begins();
    assert_eq!(written_to(&mut bench).0, [2, 3, 4].into());
    bench.move_ends();
    let (nodes, op) = written_to(&mut bench);
    assert_eq!(nodes, [2, 4].into());
    bench.sync();
    let record = bench.store[&key("k")].clone();
    acknowledge(&mut bench, 3, before, &record);
    assert_eq!(bench.replies(), [], "its word does not count any more");
    acknowledge(&mut bench, 4, op, &record);
    written(&bench.reply());
}

#[test]
fn a_read_asks_the_newcomer_only_where_others_do_not_suffice() {
    let mut bench = bench_of(1);
    bench.ask(get("k", Level::Quorum));
    assert_eq!(bench.asked().0, [2]);
    // Without node 2 it takes one that holds everything, and one who tells that nothing has moved.
    let mut bench = bench_of(1);
    bench.down(&[2]);
    bench.ask(get("k", Level::Quorum));
    let (nodes, op) = bench.asked();
    assert_eq!(nodes, [3, 4]);
    bench.peer(4, Message::ReadReply { op, record: None });
    assert_eq!(bench.replies(), []);
    let record = record(5, "v");
    bench.peer(3, Message::ReadReply { op, record: Some(record) });
    let found = value(&bench.reply()).0;
    assert_eq!(found, Some("v".into()), "what the newcomer lacks counts");
}

#[test]
fn who_has_left_answers_nobody_who_does_not_know_that_yet() {
    let mut bench = bench_of(3);
    bench.move_ends();
    bench.says_under(2, MOVING, read(1));
    assert_eq!(bench.sent(), [(2, Message::RowChanged { op: their_op(1) })]);
    bench.says_under(2, MOVED, read(2));
    let sent = bench.sent();
    let [(2, Message::Refused { failure, .. })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(failure.kind, FailureKind::Rejected);
}

#[test]
fn a_newcomer_fetches_from_everybody_and_hands_requests_on() {
    let mut bench = bench_of(4);
    let asked = answer_all(&mut bench);
    assert_eq!(asked, BTreeSet::from([(1, 0), (2, 0), (3, 0)]));
    bench.wait(ms(20));
    assert_eq!(progress(&mut bench).last(), Some(&(1, 1)));
    bench.ask(get("k", Level::One));
    let sent = bench.sent();
    assert!(matches!(sent[..], [(1..=3, Message::Forward { .. })]), "{sent:?}");
    // It takes writes all the same.
    bench.says_under(1, MOVING, their_write(1, key("k"), record(0, "v")));
    bench.sync();
    assert!(matches!(bench.sent()[..], [(1, Message::WriteReply { .. })]));
}

#[test]
fn what_a_node_holds_is_erased_when_it_has_no_place_any_more_and_not_before() {
    let mut bench = Bench::node(3);
    bench.tell(Input::Started);
    for (n, name) in ["a", "b"].into_iter().enumerate() {
        bench.peer(1, their_write(n as u32, key(name), record(n as i64, "v")));
    }
    bench.sync();
    bench.move_begins();
    bench.wait(ms(3000));
    assert_eq!(bench.pairs().len(), 2);
    bench.move_ends();
    bench.wait(ms(3000));
    bench.sync();
    assert_eq!(bench.pairs().len(), 2, "others may have lost something, and not have said so yet");
    bench.wait(ms(3000));
    bench.sync();
    assert_eq!(bench.pairs(), []);
    // It comes back, and takes what is written then.
    bench.sees(|sight| (sight.layout, sight.row) = (Some(layout(3, false)), RowVersion(4)));
    bench.says_under(1, RowVersion(4), their_write(7, key("a"), record(9, "new")));
    bench.sync();
    bench.wait(ms(3000));
    assert_eq!(bench.pairs().len(), 1);
}

/// A node that compares its replica with others.
fn comparing(me: u64, holds: Option<Record>) -> Bench {
    let mut bench = Bench::new(Setup { me, repairs: true, ..Setup::default() });
    bench.store.extend(holds.map(|record| (key("k"), record)));
    bench.tell(Input::Started);
    bench
}

#[test]
fn who_has_lost_its_place_compares_with_nobody_and_nobody_with_it() {
    for (me, others) in [(3, &[][..]), (1, &[2, 4])] {
        let mut bench = comparing(me, None);
        bench.move_ends();
        bench.sent();
        // Nobody answers, so all that is wanted is tried again and again.
        bench.wait(ms(3_600_000));
        let mut asked = bench.sent().into_iter().map(|(node, _)| node);
        assert_eq!(asked.find(|node| !others.contains(node)), None, "by n{me}");
    }
}

#[test]
fn what_is_fetched_is_not_stored_when_the_place_is_lost_meanwhile() {
    let (mut leaver, mut other) = (comparing(3, None), comparing(1, Some(record(9, "fetched"))));
    other.sent();
    let fetched = (0..100).find_map(|_| {
        leaver.wait(ms(100));
        let (node, question) = leaver.sent().pop()?;
        other.peer(3, question);
        let (_, answer) = other.sent().pop()?;
        if matches!(answer, Message::FetchReply { .. } | Message::ScanReply { .. }) {
            return Some((node, answer));
        }
        leaver.peer(node, answer);
        None
    });
    let (node, fetched) = fetched.expect("it fetches what it lacks");
    // While this is not durable, nothing is read before the next record of the key is stored.
    leaver.peer(2, their_write(1, key("k"), record(0, "written")));
    leaver.move_ends();
    leaver.peer(node, fetched);
    leaver.sync();
    assert_eq!(leaver.pairs(), [(key("k"), record(0, "written"))]);
}

/// The partition is back at every step of the removal: before a page is read, while it is, and
/// while what was erased is not durable.
#[test]
fn a_slow_removal_takes_nothing_that_a_partition_gets_when_it_is_back() {
    const BACK: RowVersion = RowVersion(4);
    for steps in 0..3 {
        let mut bench = Bench::node(3);
        bench.tell(Input::Started);
        for (slot, name) in (0..).zip(["deleted", "kept", "written"]) {
            bench.peer(1, their_write(slot, key(name), record(0, "old")));
        }
        bench.sync();
        bench.move_begins();
        bench.move_ends();
        bench.hold_reads = true;
        bench.wait(ms(6000));
        let reads_the_pairs = |bench: &Bench| {
            let Some(Effect::Scan { range, .. }) = bench.held.front() else { return false };
            range.place().is_some_and(|(keyspace, _)| keyspace == crate::DEFAULT_KEYSPACE)
        };
        while !reads_the_pairs(&bench) {
            bench.release();
            bench.wait(ms(100));
        }
        (0..steps).for_each(|_| bench.release());
        assert_eq!(bench.erased.len(), if steps == 2 { 3 } else { 0 });

        bench.hold_reads = false;
        bench.sees(|sight| (sight.layout, sight.row) = (Some(layout(3, false)), BACK));
        let present = [
            (key("deleted"), Record::lww(dot(9), None, None)),
            (key("kept"), record(0, "old")),
            (key("written"), record(9, "new")),
        ];
        for (slot, (key, record)) in (10..).zip(present.clone()) {
            bench.says_under(1, BACK, their_write(slot, key, record));
        }
        bench.sync();
        while !bench.held.is_empty() {
            bench.release();
        }
        bench.wait(ms(8000));
        bench.sync();
        assert_eq!(bench.pairs(), present, "back after {steps} steps");
    }
}

#[test]
fn a_hint_for_a_node_that_has_no_place_any_more_is_written_to_all_that_have() {
    let mut bench = Bench::node(1);
    bench.tell(Input::Started);
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = written_to(&mut bench);
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    acknowledge(&mut bench, 2, op, &record);
    bench.sync();
    written(&bench.reply());
    assert_eq!(bench.hint_rows(), 2);
    bench.move_begins();
    bench.move_ends();
    bench.down(&[]);
    bench.wait(ms(2000));
    let mut told = BTreeSet::new();
    for _ in 0..2 {
        let sent = bench.sent();
        for (node, message) in sent {
            if let Message::Write { op, .. } = message {
                told.insert(node);
                acknowledge(&mut bench, node, op, &record);
            }
        }
        bench.sync();
    }
    assert_eq!(told, [2, 4].into());
    bench.wait(ms(100));
    bench.sync();
    assert_eq!(bench.hint_rows(), 0);
}

/// Few partitions begin to move at a time: the others have nobody for a while when the only holder
/// is given up.
#[test]
fn a_hint_stays_as_long_as_nobody_holds_its_partition() {
    let before = all_on_the_third(128);
    let change = LayoutChange::Remove { node: NodeId(3), is_forced: true };
    let after = Arc::new(before.changed(&change, MOVING).unwrap());
    let waits = |partition| after.row(partition).joining.is_empty();
    let partition = before.partitions().iter().find(|it| waits(*it)).expect("some wait");
    let mut bench = Bench::new(Setup { layout: Some(before), down: vec![3], ..Setup::default() });
    bench.tell(Input::Started);
    let (op, record) = (their_op(1), record(0, "v"));
    let key = StoredKey::new(crate::DEFAULT_KEYSPACE, partition, b"k");
    let stand_in_for = Some(NodeId(3));
    bench.peer(2, Message::Write { op, key, record, minted: None, stand_in_for, relay: vec![] });
    bench.sync();
    assert_eq!(bench.hint_rows(), 2);
    bench.sees(|sight| (sight.layout, sight.row) = (Some(Arc::clone(&after)), MOVING));
    for _ in 0..5 {
        bench.wait(ms(1000));
        bench.sync();
    }
    assert_eq!(bench.hint_rows(), 2, "it may be all that there is of a write");
}

#[test]
fn a_replica_that_is_down_does_not_keep_such_a_hint_from_the_others() {
    let mut bench = Bench::node(1);
    bench.tell(Input::Started);
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = written_to(&mut bench);
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    acknowledge(&mut bench, 2, op, &record);
    bench.sync();
    bench.move_begins();
    bench.move_ends();
    bench.down(&[4]);
    let mut told = BTreeSet::new();
    for _ in 0..20 {
        bench.wait(ms(200));
        for (node, message) in bench.sent() {
            if let Message::Write { op, .. } = message {
                told.insert(node);
                acknowledge(&mut bench, node, op, &record);
            }
        }
        bench.sync();
    }
    assert_eq!(told, [2].into());
    let kept: Vec<u64> = bench.queues.iter().map(|queue| queue.target.0).collect();
    assert_eq!(kept, [4], "it waits for the one that is down, and for nobody else");
}

#[test]
fn such_a_hint_stays_when_the_log_here_fails_before_this_node_has_it_too() {
    let mut bench = Bench::node(1);
    bench.tell(Input::Started);
    bench.down(&[3]);
    bench.ask(put("k", "v", Level::Quorum));
    let (_, op) = written_to(&mut bench);
    let record = bench.log.iter().find(|(_, at, _)| *at == key("k")).unwrap().2.clone();
    acknowledge(&mut bench, 2, op, &record);
    bench.sync();
    bench.move_begins();
    bench.move_ends();
    bench.down(&[]);
    bench.wait(ms(2000));
    bench.ask(put("k", "newer", Level::One));
    let hints: Vec<(u64, Message)> = bench.sent();
    bench.tell(Input::LogFailed(crate::shard::StoreError::Io("no space left".into())));
    let mut sent = hints;
    while !sent.is_empty() {
        for (node, message) in sent {
            if let Message::Write { op, record, .. } = message {
                acknowledge(&mut bench, node, op, &record);
            }
        }
        sent = bench.sent();
    }
    assert_eq!(bench.hint_rows(), 2);
}

#[test]
fn who_has_no_place_yet_is_not_asked_to_carry_out_a_request() {
    let mut bench = bench_of(5);
    bench.ask(strict(put("k", "v", Level::Quorum)));
    let mut asked = BTreeSet::new();
    let last = loop {
        let (nodes, op) = bench.asked();
        asked.extend(&nodes);
        let failure = Failure::new(FailureKind::Rejected, format!("{} others are down", nodes[0]));
        bench.peer(nodes[0], Message::ForwardReply { op, response: Response::Failed(failure) });
        if let [(_, reply)] = &bench.replies()[..] {
            break failure_of(reply);
        }
    };
    assert_eq!(asked, [1, 2, 3].into());
    assert!(last.ends_with("others are down"), "{last}");
}

fn failure_of(reply: &Response) -> String {
    failure(reply).message.clone()
}

#[test]
fn what_a_node_has_no_place_for_stays_until_all_that_have_are_up() {
    for disk_is_low in [false, true] {
        let mut bench = Bench::node(3);
        bench.tell(Input::Started);
        bench.peer(1, their_write(1, key("a"), record(1, "v")));
        bench.sync();
        bench.down(&[2]);
        bench.move_begins();
        bench.move_ends();
        bench.tell(Input::DiskLow(disk_is_low));
        bench.wait(ms(8000));
        bench.sync();
        assert_eq!(bench.pairs().len(), 1, "it may be the last copy");
        bench.down(&[]);
        bench.wait(ms(8000));
        bench.sync();
        assert_eq!(bench.pairs(), [], "also to make room: {disk_is_low}");
    }
}

#[test]
fn a_node_that_comes_back_is_one_other_writer_and_not_one_for_each_write() {
    let mut bench = Bench::node(1);
    bench.tell(Input::Started);
    let mut dots = Vec::new();
    for row in [1, 4, 5] {
        for _ in 0..2 {
            bench.ask_in(CARTS, put("k", "v", Level::One));
            bench.sync();
            dots.push(written(&bench.reply()).0.actor);
        }
        let others = without_the_first();
        bench.sees(|sight| (sight.layout, sight.row) = (Some(others), RowVersion(row + 10)));
        bench.sees(|sight| (sight.layout, sight.row) = (Some(layout(3, false)), ROW));
    }
    let [a, b, c, d, e, f] = dots[..] else { panic!("{dots:?}") };
    assert_eq!((a, c, e), (b, d, f));
    assert!(a != c && c != e, "what it wrote before it left it does not know any more");
}
