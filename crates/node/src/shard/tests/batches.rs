//! Requests share messages, but each keeps its own checks, deadline and outcome.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{DEFAULT_KEYSPACE, StoreError};
use kvorum_quorum::Level;
use kvorum_record::{NodeId, PeerShard, RowVersion, ShardIndex, StoredKey};
use kvorum_ring::PartitionId;

use crate::message::batch::{Kind, Requests};
use crate::shard::tests::bench::*;
use crate::{Body, ClientResponse, FailureKind, PeerMessage, ShardInput};

fn batching(setup: Setup) -> Bench {
    let mut bench = Bench::new(setup);
    bench.holds_batches = true;
    bench
}

/// A coordinator and the only other replica.
fn pair() -> [Bench; 2] {
    [1, 2].map(|me| batching(Setup { me, replicas: 2, ..Setup::default() }))
}

/// Starts puts of the keys `1` to `count`, which need all replicas.
fn start_puts(bench: &mut Bench, count: u64) {
    for number in 1..=count {
        bench.ask(put(&number.to_string(), "v", Level::All));
    }
}

/// Syncs a node, and delivers and returns its messages.
fn deliver(from: &mut Bench, to: &mut Bench) -> Vec<Body> {
    from.sync();
    let messages: Vec<_> = from.flushed().into_iter().map(|(_, message)| message).collect();
    messages.iter().for_each(|message| to.peer(from.view_spec.me, message.clone()));
    messages
}

/// Takes the replies, and returns the numbers of the successful writes.
fn acknowledged(bench: &mut Bench) -> Vec<u64> {
    let mut replies = bench.replies();
    replies.retain(|(_, reply)| matches!(reply, ClientResponse::Written { .. }));
    replies.into_iter().map(|(number, _)| number).collect()
}

fn writes(entries: impl IntoIterator<Item = (StoredKey, RowVersion)>) -> Body {
    let mut requests = Requests::new(Kind::Write);
    for (key, row) in entries {
        requests.push(key.partition(), row, Duration::MAX, &their_write(0, key, record(0, "v")));
    }
    Body::Batch { op: their_op(1).to_batch(), requests: requests.finish().0 }
}

/// A response to [`writes`] from node 2.
fn response(acknowledged: u64) -> (u64, Body) {
    (2, Body::BatchReply { op: their_op(1).to_batch(), acknowledged, others: Bytes::new() })
}

#[test]
fn up_to_64_puts_share_one_message_per_peer_and_one_response() {
    for (count, messages) in [(1, 1), (64, 1), (65, 2)] {
        let mut coordinator = batching(Setup::default());
        start_puts(&mut coordinator, count);
        coordinator.sync();
        let sent = coordinator.flushed();
        assert_eq!(sent.len(), 2 * messages);
        for (me, batch) in sent {
            let mut replica = batching(Setup { me, ..Setup::default() });
            replica.peer(1, batch);
            assert_eq!(replica.flushed(), [], "nothing is durable");
            let responses = deliver(&mut replica, &mut coordinator);
            assert!(
                matches!(&responses[..], [Body::BatchReply { others, .. }] if others.is_empty())
            );
        }
        assert_eq!(acknowledged(&mut coordinator), Vec::from_iter(1..=count));
        coordinator.assert_idle();
    }
}

#[test]
fn a_rejected_or_slow_key_does_not_hold_up_the_rest() {
    let [coordinator, replica] = &mut pair();
    replica.hold_reads = true;
    start_puts(coordinator, 3);
    deliver(coordinator, replica);
    // The first request has the id of the whole batch.
    replica.fail_load(StoreError::Corruption("bad block".into()));
    deliver(replica, coordinator);
    assert_eq!(failure(&coordinator.reply()).kind, FailureKind::Indeterminate);
    replica.held.swap(0, 1);
    for number in [3, 2] {
        replica.release();
        deliver(replica, coordinator);
        assert_eq!(acknowledged(coordinator), [number]);
    }
}

#[test]
fn each_request_is_checked_against_its_own_replica_set_version() {
    let mut replica = batching(Setup::default());
    replica.peer(
        2,
        writes([("a", 1), ("b", 0), ("c", 2)].map(|(name, row)| (key(name), RowVersion(row)))),
    );
    replica.sync();
    let outdated = Body::ReplicaSetChanged { op: their_op(1).to_batch().request_at(1) };
    assert_eq!(replica.flushed(), [(2, outdated), response(0b001)]);
    replica.update_view(|view| view.row = RowVersion(2));
    replica.sync();
    assert_eq!(replica.flushed(), [response(0b100)]);
}

#[test]
fn only_the_put_that_lost_to_a_newer_version_is_repeated() {
    let [coordinator, replica] = &mut pair();
    replica.store.insert(key("2"), record(100, "newer"));
    start_puts(coordinator, 3);
    for numbers in [&[1, 3][..], &[2]] {
        deliver(coordinator, replica);
        assert_eq!(deliver(replica, coordinator).len(), 1);
        assert_eq!(acknowledged(coordinator), numbers);
    }
    assert_eq!(value_of(&replica.store[&key("2")]).unwrap(), "v");
}

#[test]
fn large_records_travel_alone() {
    let [coordinator, replica] = &mut pair();
    let large = "v".repeat(1 << 13);
    coordinator.ask(put("k", &large, Level::All));
    assert!(matches!(deliver(coordinator, replica)[..], [Body::Write { .. }]));
    deliver(replica, coordinator);
    assert_eq!(acknowledged(coordinator), [1]);

    coordinator.store.clear();
    coordinator.ask(get("k", Level::All));
    assert!(matches!(deliver(coordinator, replica)[..], [Body::Batch { .. }]));
    assert!(matches!(deliver(replica, coordinator)[..], [Body::ReadReply { .. }]));
    coordinator.sync();
    assert_eq!(value(&coordinator.reply()).0.unwrap(), large);
}

#[test]
fn each_request_keeps_its_deadline_on_the_receivers_clock() {
    let [coordinator, replica] = &mut pair();
    for timeout_ms in [100, 900, 500] {
        coordinator.ask_for(get("k", Level::All), ms(timeout_ms));
    }
    let message = PeerMessage::new(coordinator.flushed().remove(0).1);
    let from = PeerShard { node: NodeId(1), shard: ShardIndex(0) };
    replica.wait(ms(60_000));
    // The batch has taken 100 ms.
    let until = replica.now.elapsed + ms(800);
    replica.handle(ShardInput::Peer { from, row: RowVersion::default(), until, message });
    deliver(replica, coordinator);
    let answered: Vec<_> = coordinator.replies().into_iter().map(|(number, _)| number).collect();
    assert_eq!(answered, [2, 3]);
}

#[test]
fn an_unsent_batch_fails_all_its_requests_at_once() {
    let [coordinator, _] = &mut pair();
    start_puts(coordinator, 3);
    coordinator.sync();
    let op = coordinator.flushed()[0].1.op();
    coordinator.handle(ShardInput::Unsent { to: NodeId(2), op });
    let kinds: Vec<_> =
        coordinator.replies().iter().map(|(_, reply)| failure(reply).kind).collect();
    assert_eq!(kinds, [FailureKind::Indeterminate; 3]);
}

#[test]
fn a_repeated_or_malformed_response_acknowledges_nothing() {
    let [coordinator, replica] = &mut pair();
    start_puts(coordinator, 2);
    deliver(coordinator, replica);
    let repeated = deliver(replica, coordinator).remove(0);
    assert_eq!(acknowledged(coordinator), [1, 2]);

    start_puts(coordinator, 2);
    let op = deliver(coordinator, replica)[0].op();
    assert_eq!(op.slot, repeated.op().slot);
    coordinator.peer(2, repeated);
    for others in [&[0; 3][..], &[0; 32], &[255; 32], &[0, 9, 0, 0]] {
        let others = Bytes::copy_from_slice(others);
        coordinator.peer(2, Body::BatchReply { op, acknowledged: !0b11, others });
    }
    assert_eq!(coordinator.replies(), []);
    deliver(replica, coordinator);
    assert_eq!(acknowledged(coordinator), [3, 4]);
}

#[test]
fn a_malformed_request_is_neither_stored_nor_acknowledged() {
    let Body::Batch { op, requests } = writes([(key("a"), ROW), (key("b"), ROW)]) else {
        unreachable!()
    };
    let mut replica = batching(Setup::default());
    replica.peer(2, Body::Batch { op, requests: [&[255], &requests[1..]].concat().into() });
    assert!(matches!(
        replica.flushed()[..],
        [(2, Body::Refused { .. }), (2, Body::Refused { .. })]
    ));
    replica.peer(2, Body::Batch { op, requests: requests.slice(..requests.len() - 1) });
    replica.sync();
    assert_eq!((replica.flushed(), replica.store.len()), (vec![response(0b01)], 1));
}

#[test]
fn only_abandoned_batches_are_forgotten() {
    let [coordinator, replica] = &mut pair();
    start_puts(coordinator, 1);
    deliver(coordinator, replica);
    for _ in 0..200 {
        coordinator.ask_for(get("k", Level::All), ms(1));
        let (batch, _) = coordinator.flushed()[0].1.op().in_batch().unwrap();
        assert!(batch.slot < 100, "slots are reused");
        coordinator.wait(ms(1));
    }
    deliver(replica, coordinator);
    assert_eq!(acknowledged(coordinator), [1]);
}

#[test]
fn each_shard_of_the_receiver_serves_only_its_partitions() {
    let entry = |partition| (StoredKey::new(DEFAULT_KEYSPACE, PartitionId(partition), b"k"), ROW);
    let batch = writes([1, 2, 5].map(entry));
    assert_eq!(PeerMessage::new(batch.clone()).batch_shards(4), [1, 2].map(ShardIndex));
    for (index, positions) in [(1, 0b101), (2, 0b010)] {
        let layout = Some(all_on_the_third(8));
        let mut shard = batching(Setup { me: 3, layout, shard: (index, 4), ..Setup::default() });
        shard.peer(2, batch.clone());
        shard.sync();
        assert_eq!(shard.flushed(), [response(positions)]);
    }
}
