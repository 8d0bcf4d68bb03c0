//! Causal keyspaces: contexts, siblings, and how replicas merge them.

use bytes::Bytes;
use kvorum_cluster::Report;
use kvorum_quorum::Level;
use kvorum_record::{ActorId, MAX_SIBLINGS, Record, StoredKey, context};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Context, Dot};

use crate::shard::tests::bench::*;
use crate::{Body, ClientOperation, ClientResponse, Copied, FailureKind};

fn cart() -> StoredKey {
    StoredKey::new(CARTS, PartitionId(0), b"k")
}

fn put_with(value: &str, context: &Bytes) -> ClientOperation {
    match put("k", value, Level::One) {
        ClientOperation::Put { key, value, ttl_ms, level, .. } => ClientOperation::Put {
            key,
            value,
            ttl_ms,
            expires_at_ms: None,
            level,
            context: context.clone(),
            consistency: None,
            attempt: None,
            copy: None,
        },
        other => panic!("{other:?}"),
    }
}

/// An idempotent import of a value.
fn put_copy(value: &str, ends: Option<u64>, number: u32, at_ms: u64) -> ClientOperation {
    let mut operation = put_with(value, &BLIND);
    if let ClientOperation::Put { copy, expires_at_ms, .. } = &mut operation {
        (*copy, *expires_at_ms) = (Some(Copied { number, at_ms }), ends);
    }
    operation
}

fn delete_with(context: &Bytes) -> ClientOperation {
    match delete("k", Level::One) {
        ClientOperation::Delete { key, level, .. } => ClientOperation::Delete {
            key,
            level,
            context: context.clone(),
            consistency: None,
            attempt: None,
        },
        other => panic!("{other:?}"),
    }
}

/// Writes, and waits until it is acknowledged.
fn write(bench: &mut Bench, operation: ClientOperation) -> Dot<ActorId> {
    bench.ask_in(CARTS, operation);
    bench.sync();
    let (dot, _) = written(&bench.reply());
    bench.sent();
    dot
}

/// Reads the live values, newest first, and the context.
fn read(bench: &mut Bench) -> (Vec<String>, Bytes) {
    bench.ask_in(CARTS, get("k", Level::One));
    let ClientResponse::Value { record, context, as_of_ms, .. } = bench.reply() else {
        panic!("expected a value")
    };
    bench.sent();
    (record.iter().flat_map(|record| texts(record, as_of_ms)).collect(), context)
}

fn texts(record: &Record, as_of_ms: u64) -> Vec<String> {
    let text = |value: Option<Bytes>| String::from_utf8(value.unwrap().to_vec()).unwrap();
    record.live_versions(as_of_ms).map(|version| text(version.value)).collect()
}

const BLIND: Bytes = Bytes::new();

#[test]
fn a_write_replaces_exactly_the_versions_in_its_context() {
    let mut bench = Bench::node(1);
    write(&mut bench, put_with("red", &BLIND));
    write(&mut bench, put_with("blue", &BLIND));
    let (values, seen) = read(&mut bench);
    assert_eq!(values, ["blue", "red"]);
    write(&mut bench, put_with("green", &BLIND));
    write(&mut bench, put_with("purple", &seen));
    let (values, seen) = read(&mut bench);
    assert_eq!(values, ["purple", "green"], "green was not seen");
    write(&mut bench, delete_with(&seen));
    let (values, seen) = read(&mut bench);
    assert_eq!(values, [""; 0]);
    assert!(!seen.is_empty(), "a tombstone has a context");
    write(&mut bench, put_with("new", &seen));
    assert_eq!(read(&mut bench).0, ["new"]);
    assert_eq!(bench.store[&cart()].versions().count(), 1, "the tombstone was replaced too");
    bench.assert_idle();
}

#[test]
fn a_delete_with_a_stale_context_leaves_newer_siblings() {
    let mut bench = Bench::node(1);
    write(&mut bench, put_with("seen", &BLIND));
    let (_, stale) = read(&mut bench);
    write(&mut bench, put_with("later", &BLIND));
    write(&mut bench, delete_with(&stale));
    assert_eq!(read(&mut bench).0, ["later"]);
}

#[test]
fn a_blind_delete_is_rejected() {
    let mut bench = Bench::node(1);
    write(&mut bench, put_with("a", &BLIND));
    bench.ask_in(CARTS, delete_with(&BLIND));
    let refused = bench.reply();
    assert_eq!(failure(&refused).kind, FailureKind::Precondition);
    assert!(failure(&refused).message.contains("with the context of that read"), "{refused:?}");
    assert_eq!(read(&mut bench).0, ["a"]);
}

#[test]
fn expired_siblings_do_not_count_against_blind_writes() {
    let mut bench = Bench::node(1);
    for n in 0..MAX_SIBLINGS {
        let mut operation = put_with(&format!("{n}"), &BLIND);
        if let ClientOperation::Put { ttl_ms, .. } = &mut operation {
            *ttl_ms = Some(500);
        }
        write(&mut bench, operation);
    }
    bench.wait(ms(600));
    assert_eq!(read(&mut bench).0, [""; 0]);
    write(&mut bench, put_with("new", &BLIND));
    assert_eq!(
        (read(&mut bench).0, bench.store[&cart()].versions().count()),
        (vec!["new".to_owned()], 1)
    );
}

#[test]
fn a_repeated_import_is_stored_once_through_any_node() {
    let (mut bench, mut other) = (Bench::node(1), Bench::node(1));
    // Another process got the first attempt, and crashed before replicating it.
    write(&mut other, put_copy("milk", None, 0, WALL));
    let late = other.store[&cart()].clone();
    // Retry before the first write is durable, and after.
    for _ in 0..2 {
        bench.ask_in(CARTS, put_copy("milk", None, 0, WALL));
    }
    bench.sync();
    assert_eq!(bench.replies().len(), 2);
    write(&mut bench, put_copy("milk", None, 0, WALL));
    write(&mut bench, put_with("bread", &BLIND));
    let held = bench.store[&cart()].clone();
    for (first, second) in [(&held, &late), (&late, &held)] {
        let merged = kvorum_record::merge(Some(first.clone()), Some(second.clone())).unwrap();
        assert_eq!(texts(&merged, WALL), ["bread", "milk"]);
    }
    // A different number, expiry or value is a separate version, and so is every write without a
    // number.
    for (value, ends, number) in [("milk", None, 1), ("milk", Some(u64::MAX), 0), ("eggs", None, 0)]
    {
        write(&mut bench, put_copy(value, ends, number, WALL));
    }
    let (mut values, seen) = read(&mut bench);
    values.sort();
    assert_eq!(values, ["bread", "eggs", "milk", "milk", "milk"]);
    // A late attempt does not resurrect a replaced value, but a later import does.
    write(&mut bench, put_with("all", &seen));
    write(&mut bench, put_copy("milk", None, 0, WALL));
    assert_eq!(read(&mut bench).0, ["all"]);
    write(&mut bench, put_copy("milk", None, 0, WALL + 1));
    assert_eq!(read(&mut bench).0.len(), 2);
    write(&mut bench, put_with("milk", &BLIND));
    assert_eq!(read(&mut bench).0.len(), 3);
    // Replicas would reject a timestamp far in the future.
    bench.ask_in(CARTS, put_copy("milk", None, 0, u64::MAX));
    assert!(failure(&bench.reply()).message.contains("client's clock"));
}

#[test]
fn a_write_replaces_more_siblings_than_a_record_has_context_entries() {
    let add = |stored: Option<Record>, actor: i64| {
        let dot = Dot { actor: ActorId(1000 + actor.unsigned_abs()), ..dot(actor) };
        let added = Record::causal(stored.as_ref(), &Context::new(), dot, Some(b"v"), None, 9999);
        Some(added.unwrap().0)
    };
    let siblings = (0..40).fold(None, add);
    let mut bench = Bench::node(1);
    bench.store.insert(cart(), siblings.clone().unwrap());
    let (_, context) = read(&mut bench);
    bench.ask_in(CARTS, put_with("all", &context));
    bench.sync();
    let Some((_, Body::Write { record, .. })) = bench.sent().pop() else { panic!("no write") };

    let on_replica = kvorum_record::merge(siblings, Some(record)).unwrap();
    assert_eq!(texts(&on_replica, 0), ["all"]);
    assert_eq!(bench.store[&cart()], on_replica);
}

#[test]
fn a_replica_prunes_its_context_like_the_coordinator() {
    let mut bench = Bench::node(1);
    let mut theirs: Option<Record> = None;
    for incarnation in 0..200 {
        let dot =
            Dot { actor: ActorId(1000 + incarnation), ..dot(i64::try_from(incarnation).unwrap()) };
        let seen = theirs.as_ref().map_or_default(Record::context);
        let (record, _) =
            Record::causal(theirs.as_ref(), &seen, dot, Some(b"v"), None, usize::MAX).unwrap();
        bench.peer(2, their_write(1, cart(), record.clone()));
        bench.sync();
        theirs = Some(record);
    }
    let held = &bench.store[&cart()];
    assert!(held.context().len() <= kvorum_record::CONTEXT_ENTRIES + 1, "{}", held.context().len());
    assert_eq!(Some(held), theirs.as_ref());
}

#[test]
fn a_delete_with_the_context_of_an_absent_key_deletes_nothing() {
    let mut bench = Bench::node(1);
    let (values, nothing) = read(&mut bench);
    assert_eq!((values.len(), nothing.is_empty()), (0, false));
    write(&mut bench, put_with("v", &BLIND));
    write(&mut bench, delete_with(&nothing));
    assert_eq!(read(&mut bench).0, ["v"]);
}

#[test]
fn an_undurable_write_is_a_sibling_too() {
    let mut bench = Bench::node(1);
    for value in ["a", "b"] {
        bench.ask_in(CARTS, put_with(value, &BLIND));
    }
    assert_eq!(bench.log.len(), 2);
    bench.sync();
    assert_eq!(bench.replies().len(), 2);
    bench.sent();
    assert_eq!(read(&mut bench).0, ["b", "a"]);
}

#[test]
fn a_foreign_or_corrupt_context_is_rejected() {
    let mut bench = Bench::node(1);
    write(&mut bench, put_with("v", &BLIND));
    let (_, seen) = read(&mut bench);
    let other = StoredKey::new(CARTS, PartitionId(0), b"other");
    let mut damaged = seen.to_vec();
    damaged[7] ^= 1;
    let forged = context::seal(&kvorum_record::Secret([8; 32]), &cart(), &Context::new());
    let of_other = context::seal(&SECRET, &other, &Context::new());
    for bad in [Bytes::from(damaged), forged, of_other, Bytes::from_static(b"x")] {
        for operation in [put_with("w", &bad), delete_with(&bad)] {
            bench.ask_in(CARTS, operation);
            assert_eq!(failure(&bench.reply()).kind, FailureKind::Invalid);
        }
    }
    bench.ask(put_with("w", &seen));
    let refused = bench.reply();
    assert_eq!(failure(&refused).kind, FailureKind::Invalid);
    assert!(failure(&refused).message.contains("another keyspace"), "{refused:?}");
    bench.assert_idle();
}

#[test]
fn a_thousand_blind_writes_end_in_a_typed_error_and_a_context_helps() {
    let mut bench = Bench::node(1);
    let mut refused = 0;
    for n in 0..1000 {
        bench.ask_in(CARTS, put_with(&format!("{n}"), &BLIND));
        bench.sync();
        if let ClientResponse::Failed(failure) = bench.reply() {
            assert_eq!(failure.kind, FailureKind::Precondition);
            assert!(failure.message.contains("100 siblings"), "{}", failure.message);
            refused += 1;
        }
    }
    bench.sent();
    assert_eq!(refused, 1000 - MAX_SIBLINGS);
    let (values, seen) = read(&mut bench);
    assert_eq!(values.len(), MAX_SIBLINGS);
    write(&mut bench, put_with("one", &seen));
    assert_eq!(read(&mut bench).0, ["one"]);
}

#[test]
fn siblings_are_bounded_in_bytes_too() {
    let mut bench = Bench::node(1);
    let large = "x".repeat(10_000);
    let written = (0..100).take_while(|_| {
        bench.ask_in(CARTS, put_with(&large, &BLIND));
        bench.sync();
        matches!(bench.reply(), ClientResponse::Written { .. })
    });
    assert_eq!(written.count(), 13, "thirteen of these fit in 128 KiB");
}

#[test]
fn two_alternating_clients_never_see_more_than_two_siblings() {
    let mut bench = Bench::node(1);
    let mut contexts = [BLIND, BLIND];
    for round in 0..1000 {
        for (client, context) in contexts.iter_mut().enumerate() {
            write(&mut bench, put_with(&format!("{client}-{round}"), context));
        }
        for context in &mut contexts {
            let (values, seen) = read(&mut bench);
            assert!(values.len() <= 2, "{values:?}");
            *context = seen;
        }
    }
}

#[test]
fn a_replica_acknowledges_once_all_siblings_are_durable() {
    let mut bench = Bench::node(1);
    write(&mut bench, put_with("mine", &BLIND));
    let (theirs, _) =
        Record::causal(None, &Context::new(), dot(5), Some(b"theirs"), None, usize::MAX).unwrap();
    bench.peer(2, their_write(1, cart(), theirs.clone()));
    assert_eq!(bench.sent(), []);
    bench.sync();
    assert!(matches!(bench.sent()[..], [(2, Body::WriteReply { .. })]));
    assert_eq!(texts(&bench.store[&cart()], 0), ["theirs", "mine"]);
    // A duplicate write changes nothing and is acknowledged immediately.
    bench.peer(2, their_write(2, cart(), theirs));
    assert_eq!((bench.log.len(), bench.sent().len()), (0, 1));
    bench.assert_idle();
}

#[test]
fn only_fresh_versions_are_checked_for_clock_drift() {
    let mut bench = Bench::node(1);
    let (far, near) = (dot(60_000), Dot { actor: ActorId(98), ..dot(5) });
    let (old, _) =
        Record::causal(None, &Context::new(), far, Some(b"far"), None, usize::MAX).unwrap();
    let (both, _) =
        Record::causal(Some(&old), &Context::new(), near, Some(b"near"), None, usize::MAX).unwrap();
    bench.peer(2, their_write(1, cart(), old.clone()));
    assert!(matches!(bench.sent()[..], [(2, Body::Refused { .. })]));
    assert!(matches!(bench.reports()[..], [Report::ClockDrift { .. }]));
    // Repairs of old versions are accepted.
    bench.peer(
        2,
        Body::Write {
            op: their_op(2),
            key: cart(),
            record: old,
            minted: None,
            fallback_for: None,
            relay: Vec::new(),
        },
    );
    bench.sync();
    assert!(matches!(bench.sent()[..], [(2, Body::WriteReply { .. })]));
    assert_eq!(bench.reports(), []);
    bench.peer(
        2,
        Body::Write {
            op: their_op(3),
            key: cart(),
            record: both,
            minted: Some(near.time),
            fallback_for: None,
            relay: Vec::new(),
        },
    );
    bench.sync();
    assert!(matches!(bench.sent()[..], [(2, Body::WriteReply { .. })]));
    // A version from the future neither blocks other writes nor prevents its replacement.
    let (values, seen) = read(&mut bench);
    assert_eq!(values, ["far", "near"]);
    let minted = write(&mut bench, put_with("new", &seen));
    assert!(minted.time < at(1000), "the clock does not advance beyond the drift limit");
    assert_eq!(read(&mut bench).0, ["new"]);
    bench.assert_idle();
}

#[test]
fn a_record_of_the_other_mode_is_rejected() {
    let mut bench = Bench::node(1);
    let (causal, _) =
        Record::causal(None, &Context::new(), dot(0), Some(b"v"), None, usize::MAX).unwrap();
    for (key, record) in [(cart(), record(0, "v")), (key("k"), causal)] {
        bench.peer(2, their_write(1, key, record));
        assert!(matches!(bench.sent()[..], [(2, Body::Refused { .. })]));
    }
    bench.assert_idle();
}

#[test]
fn a_read_merges_the_siblings_of_all_responses() {
    let mut bench = Bench::node(1);
    write(&mut bench, put_with("mine", &BLIND));
    bench.ask_in(CARTS, with_fallbacks(get("k", Level::Two)));
    let (nodes, op) = bench.asked();
    let (theirs, _) =
        Record::causal(None, &Context::new(), dot(5), Some(b"theirs"), None, usize::MAX).unwrap();
    bench.peer(nodes[0], Body::ReadReply { op, record: Some(theirs) });
    let ClientResponse::Value { record, replicas, context, .. } = bench.reply() else {
        panic!("expected a value")
    };
    assert_eq!(texts(&record.unwrap(), 0), ["theirs", "mine"]);
    assert_eq!((replicas.answered, replicas.agreed), (2, 0), "neither holds both");
    let seen = context::open(&SECRET, &cart(), &context).unwrap();
    assert_eq!(seen.len(), 2);
    let repairs = bench.sent();
    assert!(matches!(
        &repairs[..],
        [(_, Body::Write { record, minted: None, .. })] if record.versions().count() == 2
    ));
    assert_eq!(bench.log.len(), 1, "both replicas are repaired");
    bench.sync();
    bench.assert_idle();
}

#[test]
fn a_context_stays_bounded_as_writers_change() {
    let mut stored: Option<Record> = None;
    let mut pruned = 0;
    for incarnation in 0..1000 {
        let dot =
            Dot { actor: ActorId(1000 + incarnation), ..dot(i64::try_from(incarnation).unwrap()) };
        let seen = stored.as_ref().map_or_default(Record::context);
        let (record, gone) =
            Record::causal(stored.as_ref(), &seen, dot, Some(b"v"), None, usize::MAX).unwrap();
        assert!(record.context().len() <= kvorum_record::CONTEXT_ENTRIES + 1);
        pruned += gone.len();
        stored = Some(record);
    }
    assert_eq!(pruned, 1000 - 1 - kvorum_record::CONTEXT_ENTRIES);
}

#[test]
fn pruning_is_reported() {
    let mut bench = Bench::node(1);
    let mut stored: Option<Record> = None;
    for incarnation in 0..40 {
        let dot =
            Dot { actor: ActorId(1000 + incarnation), ..dot(i64::try_from(incarnation).unwrap()) };
        let seen = stored.as_ref().map_or_default(Record::context);
        stored = Some(
            Record::causal(stored.as_ref(), &seen, dot, Some(b"v"), None, usize::MAX).unwrap().0,
        );
    }
    bench.store.insert(cart(), stored.unwrap());
    let (_, seen) = read(&mut bench);
    write(&mut bench, put_with("new", &seen));
    // The record had kept 32 of the 39 earlier context entries.
    let discards = vec![Dot { actor: ActorId(1007), ..dot(7) }];
    assert_eq!(bench.reports(), [Report::Pruned { key: cart(), discards }], "the oldest one");
}

#[test]
fn after_a_clock_correction_writes_use_the_right_time_and_hide_no_version() {
    const AHEAD: u64 = 3_600_000;
    let mut bench = Bench::node(1);
    bench.now.unix_ms += AHEAD;
    let ahead = write(&mut bench, put_with("ahead", &BLIND));
    bench.now.unix_ms -= AHEAD;
    let mended = write(&mut bench, put_with("mended", &BLIND));
    assert_eq!(mended.time, at(0), "peers accept this timestamp");
    assert_ne!(mended.actor, ahead.actor, "the old actor has used a later timestamp");
    let mut values = read(&mut bench).0;
    values.sort();
    assert_eq!(values, ["ahead", "mended"]);
    bench.ask(put("other", "v", Level::One));
    assert_eq!(bench.log.back().unwrap().2.dot(), Dot { time: at(0).next(), actor: ahead.actor });
}
