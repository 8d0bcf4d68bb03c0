//! Keyspace settings, and requests to keyspaces that do not exist.

use bytes::Bytes;
use kvorum_quorum::Level;
use kvorum_record::{KeyspaceId, Record, StoredKey, context};
use kvorum_ring::PartitionId;

use super::bench::*;
use crate::{Body, ClientOperation, FailureKind};

fn put_for(ttl_ms: Option<u64>) -> ClientOperation {
    let bytes = Bytes::from_static;
    ClientOperation::Put {
        key: bytes(b"k"),
        value: bytes(b"v"),
        ttl_ms,
        expires_at_ms: None,
        level: None,
        context: Bytes::new(),
        consistency: None,
        attempt: None,
        copy: None,
    }
}

fn expiry(bench: &mut Bench, keyspace: KeyspaceId, ttl_ms: Option<u64>) -> Option<u64> {
    bench.ask_in(keyspace, put_for(ttl_ms));
    let stored: &Record = &bench.log.back().unwrap().2;
    let expires_at_ms = stored.versions().next().unwrap().expires_at_ms;
    bench.sync();
    expires_at_ms.map(|at| at - bench.now.unix_ms)
}

#[test]
fn the_ttl_comes_from_the_write_or_keyspace_and_is_not_inherited() {
    let mut bench = Bench::node(1);
    assert_eq!(expiry(&mut bench, CODES, None), Some(100));
    assert_eq!(expiry(&mut bench, CODES, Some(7)), Some(7));
    assert_eq!(expiry(&mut bench, CODES, Some(0)), None, "0 overrides the keyspace's TTL");
    assert_eq!(expiry(&mut bench, kvorum_cluster::DEFAULT_KEYSPACE, Some(7)), Some(7));
    assert_eq!(
        expiry(&mut bench, kvorum_cluster::DEFAULT_KEYSPACE, None),
        None,
        "a later write is not bound by an earlier one"
    );
    let mut restored = put_for(Some(7));
    if let ClientOperation::Put { expires_at_ms, .. } = &mut restored {
        *expires_at_ms = Some(4_102_444_800_000);
    }
    bench.ask_in(CODES, restored);
    let stored = bench.log.back().unwrap().2.versions().next().unwrap().expires_at_ms;
    assert_eq!(stored, Some(4_102_444_800_000), "an explicit expiry overrides the TTL");
}

#[test]
fn a_level_below_the_keyspace_minimum_is_rejected() {
    let mut bench = Bench::node(1);
    for operation in [get("k", Level::One), put("k", "v", Level::One), delete("k", Level::One)] {
        bench.ask_in(CODES, operation);
        let reply = bench.reply();
        assert_eq!(failure(&reply).kind, FailureKind::Invalid);
        assert!(failure(&reply).message.contains("requires at least 2"), "{reply:?}");
    }
    bench.ask_in(CODES, get("k", Level::Two));
    assert_eq!(bench.asked().0.len(), 1, "this node and one more");
}

#[test]
fn requests_to_a_missing_keyspace_are_rejected() {
    let mut bench = Bench::node(1);
    for (keyspace, kind) in
        [(DROPPED, FailureKind::Invalid), (UNKNOWN_KEYSPACE, FailureKind::Rejected)]
    {
        bench.ask_in(keyspace, get("k", Level::One));
        assert_eq!(failure(&bench.reply()).kind, kind);
        let key = StoredKey::new(keyspace, PartitionId(0), b"k");
        bench.peer(2, their_write(1, key, record(0, "v")));
        let sent = bench.sent();
        let [(2, Body::Refused { failure, .. })] = &sent[..] else { panic!("{sent:?}") };
        assert_eq!(failure.kind, kind);
    }
    bench.assert_idle();
}

#[test]
fn a_write_exceeds_the_versions_in_its_context_despite_clock_skew() {
    let mut bench = Bench::node(1);
    // Another node's clock is ahead, within the limit, and this node has not seen its timestamp.
    let seen = context::seal(&SECRET, &key("k"), &record(400, "theirs").context());
    let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"mine"));
    bench.ask(ClientOperation::Put {
        key,
        value,
        ttl_ms: None,
        expires_at_ms: None,
        level: Some(Level::One),
        context: seen,
        consistency: None,
        attempt: None,
        copy: None,
    });
    bench.sync();
    assert!(written(&bench.reply()).0 > dot(400));
}
