//! Replica set changes during requests.

use kvorum_cluster::{Consistency, Report, StoreError};
use kvorum_quorum::Level;
use kvorum_record::{KeyRange, NodeId, RowVersion};

use super::bench::*;
use crate::message::strong::{KeyRequest, Leadership};
use crate::shard::ShardInput;
use crate::{Body, FailureKind, Op};

const NEWER: RowVersion = RowVersion(2);

impl Bench {
    /// Marks `nodes` as recovering, under a new replica set version.
    fn lost(&mut self, nodes: &[u64]) {
        self.update_view(|view_spec| {
            (view_spec.recovering, view_spec.row) = (nodes.to_vec(), NEWER);
        });
    }
}

fn read(slot: u32) -> Body {
    Body::Read { op: their_op(slot), key: key("k"), known: None, fallback_for: None }
}

#[test]
fn a_request_with_an_older_version_is_ignored_and_its_sender_notified() {
    let mut bench = Bench::node(1);
    bench.lost(&[]);
    for message in [their_write(1, key("k"), record(0, "v")), read(1)] {
        bench.peer_with_version(2, ROW, message);
        let changed = Body::ReplicaSetChanged { op: their_op(1) };
        assert_eq!(bench.sent(), [(2, changed)]);
    }
    assert_eq!(bench.log.len(), 0);
    bench.assert_idle();
}

#[test]
fn a_request_with_a_newer_version_is_parked_until_this_node_catches_up() {
    let mut bench = Bench::node(1);
    bench.peer_with_version(2, NEWER, their_write(1, key("k"), record(0, "v")));
    bench.peer_with_version(3, NEWER, read(2));
    assert_eq!(bench.reports(), [Report::RowChanged { known_by: NodeId(2) }], "reported only once");
    assert_eq!((bench.sent(), bench.log.len()), (vec![], 0));
    bench.lost(&[]);
    bench.sync();
    let sent = bench.sent();
    assert!(
        matches!(sent[..], [(3, Body::ReadReply { .. }), (2, Body::WriteReply { .. })]),
        "{sent:?}"
    );
}

#[test]
fn strong_requests_are_served_only_under_their_version() {
    let op = their_op(1);
    for message in [
        Body::StrongKey { op, key: key("k"), request: KeyRequest::Vote },
        Body::Leadership { op, partition: PARTITION, request: Leadership::Probe },
    ] {
        let mut bench = Bench::node(1);
        bench.peer_with_version(2, NEWER, message.clone());
        assert_eq!((bench.sent(), bench.shard.parked.len()), (vec![], 1));
        bench.lost(&[]);
        assert!(matches!(&bench.sent()[..], [(2, response)] if response.op() == op));
        bench.peer_with_version(2, ROW, message);
        assert_eq!(bench.sent(), [(2, Body::ReplicaSetChanged { op })]);
    }
}

#[test]
fn a_proposal_needs_a_strong_keyspace() {
    for id in [kvorum_cluster::DEFAULT_KEYSPACE, DROPPED, UNKNOWN_KEYSPACE] {
        let mut bench = Bench::node(1);
        let request = KeyRequest::Accept(record(0, "v"));
        let message = Body::StrongKey { op: their_op(1), key: key("k").under(id), request };
        bench.peer_with_version(2, ROW, message);
        let sent = bench.sent();
        let [(2, Body::Refused { failure, .. })] = &sent[..] else { panic!("{sent:?}") };
        assert!(failure.message.contains("keyspace"), "{failure}");
    }
}

#[test]
fn parked_requests_are_bounded() {
    let mut bench = Bench::node(1);
    for slot in 0..1024 {
        bench.peer_with_version(2, NEWER, read(slot));
    }
    assert_eq!(bench.sent(), []);
    bench.peer_with_version(2, NEWER, read(2000));
    let sent = bench.sent();
    let [(2, Body::Refused { op, failure })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!((*op, failure.kind), (their_op(2000), FailureKind::Overloaded));
}

#[test]
fn a_parked_request_is_rejected_after_a_timeout() {
    let mut bench = Bench::node(1);
    bench.peer_with_version(2, NEWER, their_write(1, key("k"), record(0, "v")));
    bench.wait(ms(5010));
    let sent = bench.sent();
    let [(2, Body::Refused { failure, .. })] = &sent[..] else { panic!("{sent:?}") };
    assert!(
        failure.message.contains("n1 has not received the latest cluster state yet"),
        "{failure}"
    );
    bench.lost(&[]);
    assert_eq!((bench.sent(), bench.log.len()), (vec![], 0));
}

#[test]
fn a_write_is_not_sent_again_where_the_log_has_failed() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Two));
    bench.asked();
    bench.handle(ShardInput::LogFailed(StoreError::Io("gone".into())));
    bench.lost(&[3]);
    let response = bench.reply();
    assert_eq!(failure(&response).kind, FailureKind::Indeterminate);
    assert_eq!(bench.sent(), []);
}

#[test]
fn an_acknowledgement_from_before_a_disk_loss_does_not_count() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::All));
    let (nodes, op) = bench.asked();
    assert_eq!(nodes, [2, 3]);
    bench.sync();
    let record = bench.store[&key("k")].clone();
    bench.acknowledge(3, op, &record);
    bench.lost(&[3]);
    let sent = bench.sent();
    let again = sent.iter().map(|(node, message)| match message {
        Body::Write { op: again, record: sent, .. } => {
            assert!(*again != op && *sent == record, "the same record under a new operation id");
            (*node, *again)
        }
        other => panic!("{other:?}"),
    });
    let again: Vec<(u64, Op)> = again.collect();
    bench.acknowledge(2, op, &record);
    bench.acknowledge(2, again[0].1, &record);
    assert_eq!(bench.replies(), [], "node 3 has lost its copy");
    bench.acknowledge(3, again[0].1, &record);
    written(&bench.reply());
}

#[test]
fn a_record_that_is_sent_again_replaces_nothing_newer_here() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Two));
    bench.asked();
    bench.sync();
    bench.peer(2, their_write(1, key("k"), record(100, "newer")));
    bench.sync();
    bench.sent();
    bench.lost(&[3]);
    bench.sync();
    assert_eq!(bench.store[&key("k")], record(100, "newer"));
    let (_, op) = bench.asked();
    bench.acknowledge(2, op, &record(100, "newer"));
    bench.sent();
}

/// Two writes wait for one load of their key. The first changes nothing, which completes its quorum
/// and makes it mint again. It must not start another load while the second has yet to append.
#[test]
fn a_write_that_mints_again_after_a_shared_load_does_not_overtake_the_other_waiters() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::Two));
    bench.asked();
    bench.sync();
    bench.hold_reads = true;
    bench.lost(&[]);
    let (_, op) = bench.asked();
    bench.acknowledge(2, op, &record(100, "newer"));
    let theirs = record(200, "theirs");
    bench.peer(3, their_write(1, key("k"), theirs.clone()));
    assert_eq!((bench.held.len(), bench.log.len()), (1, 0), "both writes wait for one load");

    bench.release();
    assert_eq!(bench.held.len(), 0, "the overlay has the base of the second attempt");
    let (_, op) = bench.asked();
    bench.sync();
    assert_eq!(bench.sent(), [(3, Body::WriteReply { op: their_op(1), newest: theirs.dot() })]);
    let mine = bench.store[&key("k")].clone();
    assert!(mine.dot() > theirs.dot());
    bench.acknowledge(2, op, &mine);
    assert_eq!(written(&bench.reply()).0, mine.dot());
}

#[test]
fn a_write_that_cannot_be_sent_again_may_have_taken_effect() {
    let mut bench = Bench::node(1);
    let ask = crate::ClientOperation::Put {
        key: "k".into(),
        value: "v".into(),
        ttl_ms: None,
        expires_at_ms: None,
        level: Some(Level::Quorum),
        consistency: Some(Consistency::Strict),
        attempt: None,
        context: bytes::Bytes::new(),
        copy: None,
    };
    bench.ask(ask.clone());
    bench.asked();
    bench.lost(&[2, 3]);
    let response = bench.reply();
    assert_eq!(failure(&response).kind, FailureKind::Indeterminate);
    assert!(failure(&response).message.contains("n2 and n3 are recovering"), "{response:?}");
    bench.ask(ask);
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected, "this write was never sent");
}

#[test]
fn a_completed_write_is_not_resent() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::One));
    bench.asked();
    bench.sync();
    written(&bench.reply());
    bench.lost(&[3]);
    assert_eq!(bench.sent(), []);
}

#[test]
fn a_write_waiting_for_its_base_is_not_stored_after_a_replica_set_change() {
    let mut bench = Bench::node(1);
    bench.hold_reads = true;
    bench.peer(2, their_write(1, key("k"), record(0, "v")));
    bench.lost(&[3]);
    bench.release();
    let changed = Body::ReplicaSetChanged { op: their_op(1) };
    assert_eq!((bench.sent(), bench.log.len()), (vec![(2, changed)], 0));
}

#[test]
fn a_resync_sees_every_acknowledged_write() {
    let mut bench = Bench::node(1);
    bench.peer(2, their_write(1, key("k"), record(0, "v")));
    bench.lost(&[3]);
    let range = KeyRange::of_partition(key("k").keyspace(), PARTITION, &[], None);
    let scan = Body::Scan {
        op: their_op(2),
        range,
        limit_bytes: 1000,
        is_streaming: true,
        order: None,
        skips_as_of_ms: None,
    };
    bench.peer(3, scan);
    assert_eq!(bench.sent(), [], "the scan waits for the pending write");
    bench.sync();
    let sent = bench.sent();
    let found = |message: &Body| matches!(message, Body::ScanReply { rows, .. } if rows.len() == 1);
    assert!(sent.iter().any(|(to, message)| *to == 3 && found(message)), "{sent:?}");
}

#[test]
fn a_read_restarts_with_readable_replicas() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(0, "v"));
    bench.ask(get("k", Level::Two));
    let (nodes, op) = bench.asked();
    assert_eq!(nodes, [2]);
    bench.lost(&[2]);
    let (nodes, again) = bench.asked();
    assert_eq!(nodes, [3]);
    bench.peer(3, Body::ReadReply { op, record: None });
    assert_eq!(bench.replies(), []);
    bench.peer(3, Body::ReadSame { op: again });
    bench.peer(3, Body::ReadReply { op: again, record: Some(record(0, "v")) });
    assert_eq!(value(&bench.reply()).0.as_deref(), Some(&b"v"[..]));
}

/// A write may exist only on nodes 1, 2 and 3.
#[test]
fn a_quorum_is_a_majority_of_all_replicas_not_of_the_readable_ones() {
    let setup = || Setup { me: 4, replicas: 5, recovering: vec![1, 2], ..Setup::default() };
    let mut bench = Bench::new(setup());
    bench.store.insert(key("k"), record(0, "v"));
    bench.ask(get("k", Level::Quorum));
    let (mut nodes, op) = bench.asked();
    nodes.sort_unstable();
    assert_eq!(nodes, [3, 5]);
    bench.peer(5, Body::ReadReply { op, record: Some(record(0, "v")) });
    assert_eq!(bench.replies(), [], "two of the three readable replicas are not enough");
    bench.peer(3, Body::ReadReply { op, record: Some(record(0, "v")) });
    assert_eq!(value(&bench.reply()).0.as_deref(), Some(&b"v"[..]));

    let mut bench = Bench::new(Setup { down: vec![3], ..setup() });
    bench.ask(get("k", Level::Quorum));
    bench.peer(5, Body::ReadReply { op, record: None });
    bench.wait(ms(2000));
    assert!(matches!(bench.reply(), crate::ClientResponse::Failed(_)));
}

#[test]
fn a_log_failure_rejects_all_waiting_requests() {
    let mut bench = Bench::node(1);
    bench.peer(2, their_write(1, key("k"), record(0, "v")));
    let range = KeyRange::of_partition(key("k").keyspace(), PARTITION, &[], None);
    let scan = Body::Scan {
        op: their_op(2),
        range,
        limit_bytes: 1000,
        is_streaming: true,
        order: None,
        skips_as_of_ms: None,
    };
    bench.peer(3, scan);
    bench.handle(ShardInput::LogFailed(StoreError::Io("gone".into())));
    let sent = bench.sent();
    assert!(sent.iter().all(|(_, message)| matches!(message, Body::Refused { .. })), "{sent:?}");
    assert_eq!(sent.len(), 2);
}
