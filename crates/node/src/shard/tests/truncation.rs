//! Requests that race with a truncation, and size limits per keyspace.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{Catalog, DEFAULT_KEYSPACE, KeyspaceChange};
use kvorum_quorum::Level;
use kvorum_record::KeyspaceId;

use super::bench::*;
use crate::{Attempt, Body, ClientOperation, ClientResponse, FailureKind};

fn truncated(catalog: &Catalog) -> Arc<Catalog> {
    let names = vec!["default".into(), "carts".into()];
    Arc::new(catalog.apply(&KeyspaceChange::Truncate { names }).unwrap().0)
}

fn truncate(bench: &mut Bench) {
    bench.update_view(|view| view.catalog = truncated(&view.catalog));
}

fn write(bench: &mut Bench, keyspace: KeyspaceId, operation: ClientOperation) {
    bench.ask_in(keyspace, operation);
    bench.sync();
    written(&bench.reply());
    bench.sent();
}

/// The values of the key `k` on this node, newest first, and their context.
fn read(bench: &mut Bench, keyspace: KeyspaceId) -> (Vec<Bytes>, Bytes) {
    bench.ask_in(keyspace, get("k", Level::One));
    let ClientResponse::Value { record, context, .. } = bench.reply() else {
        panic!("expected a value")
    };
    (
        record.iter().flat_map(kvorum_record::Record::versions).filter_map(|it| it.value).collect(),
        context,
    )
}

#[test]
fn a_replica_refuses_an_old_storage_id_and_parks_a_new_one() {
    let mut bench = Bench::node(1);
    let fresh = key("k").under(truncated(&catalog()).storage_id(DEFAULT_KEYSPACE).unwrap());
    bench.peer(2, their_write(1, fresh, record(0, "early")));
    assert!(bench.sent().is_empty() && bench.log.is_empty());
    truncate(&mut bench);
    bench.sync();
    assert!(matches!(&bench.sent()[..], [(2, Body::WriteReply { .. })]));

    bench.peer(2, their_write(2, key("k"), record(0, "late")));
    let old = Body::Read { op: their_op(3), key: key("k"), known: None, fallback_for: None };
    bench.peer(2, old);
    let sent = bench.sent();
    assert!(matches!(
        &sent[..],
        [(2, Body::ReplicaSetChanged { .. }), (2, Body::ReplicaSetChanged { .. })]
    ));
    assert_eq!(read(&mut bench, DEFAULT_KEYSPACE).0, ["early"]);
}

#[test]
fn a_read_in_flight_starts_again() {
    let mut bench = Bench::node(1);
    write(&mut bench, DEFAULT_KEYSPACE, put("k", "old", Level::One));
    bench.ask(get("k", Level::Quorum));
    let (_, before) = bench.asked();
    truncate(&mut bench);
    let (nodes, op) = bench.asked();
    bench.peer(nodes[0], Body::ReadReply { op: before, record: Some(record(0, "old")) });
    bench.peer(nodes[0], Body::ReadReply { op, record: None });
    assert_eq!(value(&bench.reply()).0, None);
    bench.assert_idle();
}

#[test]
fn a_write_in_flight_starts_again_without_old_siblings() {
    let mut bench = Bench::node(1);
    write(&mut bench, CARTS, put("k", "old", Level::One));
    let mut racing = put("k", "racing", Level::Quorum);
    if let ClientOperation::Put { attempt, .. } = &mut racing {
        *attempt = Some(Attempt { id: 7, retried_after_ms: None, first_asked: None });
    }
    bench.ask_in(CARTS, racing);
    bench.sent();
    truncate(&mut bench);
    bench.sync();
    let (nodes, op) = bench.asked();
    bench.peer(nodes[0], Body::WriteReply { op, newest: dot(-1000) });
    written(&bench.reply());
    assert_eq!(read(&mut bench, CARTS).0, ["racing"]);
}

#[test]
fn a_context_from_before_a_truncation_replaces_nothing() {
    let mut bench = Bench::node(1);
    for _ in 0..2 {
        write(&mut bench, CARTS, put("k", "old", Level::One));
        let (_, old) = read(&mut bench, CARTS);
        truncate(&mut bench);
        write(&mut bench, CARTS, put("k", "first", Level::One));
        let mut second = put("k", "second", Level::One);
        if let ClientOperation::Put { context, .. } = &mut second {
            *context = old;
        }
        write(&mut bench, CARTS, second);
        assert_eq!(read(&mut bench, CARTS).0, ["second", "first"]);
    }
}

#[test]
fn a_size_limit_applies_to_new_writes_in_one_keyspace() {
    let mut bench = Bench::node(1);
    let limit = |bench: &mut Bench, bytes| {
        let catalog = Catalog::clone(&catalog()).with_pair_bytes([(CARTS, bytes)]).unwrap();
        bench.update_view(|view| view.catalog = Arc::new(catalog));
    };
    let largest = "v".repeat((1 << 20) - 1);
    limit(&mut bench, 1 << 20);
    for _ in 0..2 {
        write(&mut bench, CARTS, put("k", &largest, Level::One));
    }
    limit(&mut bench, 1 << 10);
    assert_eq!(read(&mut bench, CARTS).0.len(), 2);
    for (keyspace, bytes, name) in [(CARTS, 1024, "carts"), (DEFAULT_KEYSPACE, 10_240, "default")] {
        bench.ask_in(keyspace, put("k", &largest[..bytes], Level::One));
        let reply = bench.reply();
        assert_eq!(failure(&reply).kind, FailureKind::Invalid);
        assert!(failure(&reply).message.contains(&format!("alter {name} --max-pair")), "{reply:?}");
    }
}
