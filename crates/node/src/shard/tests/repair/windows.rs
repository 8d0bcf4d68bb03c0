//! Streams with windows of pages, and their backfills.

use kvorum_record::{Openings, Record, StoredKey};

use super::streaming::with_default;
use crate::shard::tests::bench::*;
use crate::{Body, Rows, ShardInput};

const KEYS: usize = 100;

fn name(number: usize) -> StoredKey {
    key(&format!("{number:03}"))
}

/// Node 1 is recovering. The others have values, and a tombstone for the first key.
fn node(me: u64) -> Bench {
    let mut bench = Bench::new(Setup { me, repairs: true, recovering: vec![1], ..with_default(1) });
    let options = bench.shard.parts.cx.config_mut();
    options.openings = Some(Openings::new(None, me, 0));
    options.window_bytes = 1 << 20;
    if me != 1 {
        bench.store.extend((0..KEYS).map(|number| (name(number), record(0, &"v".repeat(9000)))));
        bench.store.insert(name(0), Record::lww(dot(0), None, None));
    }
    bench.handle(ShardInput::Started);
    bench
}

/// Runs the stream up to the pages of its first window. Returns them with their source.
fn first_window(receiver: &mut Bench) -> (u64, Vec<Body>) {
    for _ in 0..100 {
        for (to, request) in receiver.sent() {
            let mut source = node(to);
            source.wait(ms(100));
            source.sync();
            source.peer(1, request);
            let sent = source.sent().into_iter().map(|(_, message)| message);
            let responses: Vec<_> = sent.filter(|message| !message.is_request()).collect();
            if responses.len() > 2 {
                return (to, responses);
            }
            for response in responses {
                receiver.peer(to, response);
            }
        }
        receiver.sync();
        receiver.wait(ms(1));
    }
    panic!("no window was requested")
}

fn backfill_of(receiver: &mut Bench, source: u64, pages: Vec<Body>) -> Rows {
    for page in pages {
        receiver.peer(source, page);
    }
    receiver.sync();
    receiver.backfill.take().expect("the window has ended").to_vec()
}

#[test]
fn a_repeated_page_is_ignored_and_a_window_ends_before_a_missing_one() {
    let mut receiver = node(1);
    let (source, pages) = first_window(&mut receiver);
    let Body::FetchReply { rows, .. } = &pages[0] else { panic!("{pages:?}") };
    let delivered = [0, 0, 2].map(|index| pages[index].clone());
    assert!(backfill_of(&mut receiver, source, delivered.into()) == *rows);
}

#[test]
fn an_old_write_during_a_backfill_does_not_hide_its_tombstone() {
    let mut receiver = node(1);
    let (source, pages) = first_window(&mut receiver);
    let rows = backfill_of(&mut receiver, source, pages);
    receiver.peer(3, their_write(1, name(0), record(-5, "deleted")));
    receiver.peer(3, their_write(2, key("other"), record(0, "new")));
    receiver.sync();
    assert_eq!(receiver.pairs().len(), 1, "only the write to another key goes ahead");

    // The second row is left out, and must be merged instead.
    receiver.store.extend(rows.iter().filter(|(key, _)| *key != name(1)).cloned());
    receiver.handle(ShardInput::Backfilled { left_out: Ok(vec![1]) });
    receiver.sync();
    assert!(rows.iter().all(|(key, record)| receiver.store[key] == *record));
    assert_eq!(receiver.shard.wrong_tree(&receiver.pairs()), None);
    let sent = receiver.sent().into_iter();
    assert_eq!(sent.filter(|(_, message)| matches!(message, Body::WriteReply { .. })).count(), 2);
}

#[test]
fn a_stop_during_a_backfill_saves_no_tree_without_its_rows() {
    let mut receiver = node(1);
    let (source, pages) = first_window(&mut receiver);
    let rows = backfill_of(&mut receiver, source, pages);
    assert!(receiver.shard.try_save().is_none());
    receiver.shard.save();
    assert_eq!(receiver.shard.wrong_tree(&rows), None);
}
