//! The cache of versions saves loads, and never changes what is stored or answered.

use kvorum_quorum::Level;
use kvorum_record::Record;

use crate::shard::store::log::AfterDurable;
use crate::shard::tests::bench::*;
use crate::{Body, ShardEffect, ShardInput};

/// A node that has stored `record` under the key `k`, and whose loads wait from then on.
fn after_writing(record: &Record) -> Bench {
    let mut bench = Bench::node(1);
    bench.shard.reconfigure(|options| options.version_cache_bytes = 1 << 10);
    bench.peer(2, their_write(1, key("k"), record.clone()));
    bench.sync();
    assert_eq!(bench.sent().len(), 1);
    bench.hold_reads = true;
    bench
}

fn read(known: &Record) -> Body {
    let known = Some(known.digest());
    Body::Read { op: their_op(2), key: key("k"), known, fallback_for: None }
}

#[test]
fn a_winning_write_needs_no_load_and_is_acknowledged_only_when_durable() {
    let (mut bench, new) = (after_writing(&record(0, "old")), record(10, "new"));
    bench.peer(2, their_write(2, key("k"), new.clone()));
    assert_eq!((bench.held.len(), bench.sent()), (0, vec![]));
    bench.sync();
    assert_eq!(bench.sent(), [(2, Body::WriteReply { op: their_op(2), newest: new.dot() })]);
    assert_eq!(bench.store[&key("k")], new);

    bench.ask(put("k", "mine", Level::One));
    bench.sync();
    assert!(bench.held.is_empty() && written(&bench.reply()).0 > new.dot());
    assert_eq!(value_of(&bench.store[&key("k")]).unwrap(), "mine");
}

#[test]
fn a_write_that_does_not_win_loads_the_value_and_keeps_it() {
    let stored = record(0, "stored");
    for loser in [record(-10, "older"), stored.clone()] {
        let mut bench = after_writing(&stored);
        bench.peer(2, their_write(2, key("k"), loser));
        assert_eq!(bench.held.len(), 1);
        // A later write must queue behind the load.
        bench.peer(2, their_write(3, key("k"), record(10, "new")));
        assert!(bench.log.is_empty());
        bench.release();
        assert_eq!((bench.log.len(), bench.sent().len()), (1, 1));
        assert_eq!(bench.store[&key("k")], stored);
    }
}

#[test]
fn only_the_durable_version_is_confirmed_without_a_load() {
    let (old, new) = (record(0, "old"), record(10, "new"));
    let mut bench = after_writing(&old);
    bench.peer(2, read(&old));
    assert_eq!(bench.sent(), [(2, Body::ReadSame { op: their_op(2) })]);
    bench.peer(2, read(&new));
    assert_eq!((bench.held.len(), bench.sent()), (1, vec![]));

    let mut bench = after_writing(&old);
    bench.peer(2, their_write(3, key("k"), new.clone()));
    bench.peer(2, read(&new));
    assert_eq!(bench.sent(), [], "the new version is not durable");
}

#[test]
fn a_deleted_or_expired_value_is_not_confirmed() {
    let old = record(0, "old");
    let mut bench = after_writing(&old);
    bench.peer(2, their_write(3, key("k"), Record::lww(dot(10), None, None)));
    bench.sync();
    bench.sent();
    bench.peer(2, read(&old));
    assert_eq!((bench.held.len(), bench.sent()), (1, vec![]));

    let expiring = Record::lww(dot(0), Some(b"v"), Some(at(100).millis()));
    let mut bench = after_writing(&expiring);
    bench.peer(2, read(&expiring));
    assert_eq!(bench.sent().len(), 1);
    bench.wait(ms(100));
    bench.peer(2, read(&expiring));
    assert_eq!((bench.held.len(), bench.sent()), (1, vec![]));
}

#[test]
fn keys_with_a_cached_version_are_filtered_out_of_a_batch() {
    let (cached, other) = (key("k"), key("other"));
    // Peers choose the keys, so they may be empty or long.
    let batch = [&other.as_bytes()[..], cached.as_bytes(), &[], &[7; 300]].repeat(20);
    let uncached: Vec<_> = batch.iter().copied().filter(|it| *it != cached.as_bytes()).collect();
    assert_eq!(
        after_writing(&record(0, "v")).shard.without_cached_version(batch.clone()),
        uncached
    );
    assert_eq!(Bench::node(1).shard.without_cached_version(batch.clone()), batch);
}

/// A node that has `record` under the key `k` from an earlier process, and whose loads wait.
fn after_restart(record: &Record) -> Bench {
    let mut bench = Bench::node(1);
    bench.shard.reconfigure(|options| options.version_cache_bytes = 1 << 10);
    let parts = &mut bench.shard.parts;
    parts.store.on_marks_loaded(&mut parts.cx, PARTITION, None);
    bench.store.insert(key("k"), record.clone());
    bench.hold_reads = true;
    bench
}

#[test]
fn a_read_caches_the_version() {
    let stored = record(0, "v");
    let mut bench = after_restart(&stored);
    bench.peer(2, read(&stored));
    bench.release();
    bench.peer(2, read(&stored));
    assert_eq!(bench.sent(), vec![(2, Body::ReadSame { op: their_op(2) }); 2]);
}

#[test]
fn a_read_that_a_write_or_an_erasure_overtakes_caches_nothing() {
    let nothing: fn(&mut Bench) = |_| {};
    let write: fn(&mut Bench) = |bench| {
        bench.peer(2, their_write(3, key("k"), record(10, "new")));
        bench.release();
    };
    let erase: fn(&mut Bench) = |bench| {
        let parts = &mut bench.shard.parts;
        parts.store.erase(&mut parts.cx, &key("k"), AfterDurable::Nothing);
        bench.handle(ShardInput::Timeout);
    };
    for (before, during) in [(nothing, write), (nothing, erase), (erase, nothing)] {
        let old = record(0, "old");
        let mut bench = after_restart(&old);
        before(&mut bench);
        bench.peer(2, read(&old));
        let Some(ShardEffect::Load { op, .. }) = bench.held.pop_front() else { panic!("no load") };
        during(&mut bench);
        bench.sync();
        bench.handle(ShardInput::Loaded { op, result: Ok(Some(old.clone())) });
        bench.sent();
        bench.peer(2, read(&old));
        assert_eq!((bench.held.len(), bench.sent()), (1, vec![]));
    }
}
