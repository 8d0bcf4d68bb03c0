//! Expired requests are not executed.

use core::time::Duration;

use kvorum_cluster::{DEFAULT_KEYSPACE, StoreError};
use kvorum_quorum::Level;
use kvorum_record::{KeyRange, NodeId, PeerShard, ShardIndex};

use super::bench::*;
use crate::shard::{ShardEffect, ShardInput};
use crate::{Body, Lane, PeerMessage};

fn from_peer(until: Duration, message: Body) -> ShardInput {
    ShardInput::Peer {
        from: PeerShard { node: NodeId(2), shard: ShardIndex(0) },
        row: ROW,
        until,
        message: PeerMessage::new(message),
    }
}

fn read() -> Body {
    Body::Read { op: their_op(1), key: key("k"), known: None, fallback_for: None }
}

fn scan() -> Body {
    let range = KeyRange::of_partition(DEFAULT_KEYSPACE, PARTITION, b"", None);
    Body::Scan {
        op: their_op(1),
        range,
        limit_bytes: 1000,
        is_streaming: false,
        order: None,
        skips_as_of_ms: None,
    }
}

fn forward() -> Body {
    Body::Forward { op: their_op(1), request: request(put("k", "v", Level::One), ms(100)).into() }
}

#[test]
fn an_expired_peer_request_is_not_started() {
    let mut bench = Bench::node(1);
    bench.wait(ms(50));
    let now = bench.now.elapsed;
    for message in [read(), scan(), forward()] {
        bench.handle(from_peer(now, message.clone()));
        assert_eq!((bench.log.len(), bench.shard.operations()), (0, 0), "{message:?}");
        assert_eq!(bench.sent(), []);
        bench.handle(from_peer(now + ms(1), message.clone()));
        bench.sync();
        assert!(!bench.sent().is_empty(), "{message:?} has not expired");
    }
}

#[test]
fn engine_reads_carry_the_deadline_and_may_be_skipped() {
    let mut bench = Bench::node(1);
    bench.hold_reads = true;
    let until = bench.now.elapsed + ms(20);
    for message in [read(), scan()] {
        bench.handle(from_peer(until, message));
        let (reported, given_up) = match bench.held.pop_front() {
            Some(ShardEffect::Load { op, until, .. }) => {
                (until, ShardInput::Loaded { op, result: Err(StoreError::TooLate) })
            }
            Some(ShardEffect::Scan { op, until, .. }) => {
                (until, ShardInput::Scanned { op, result: Err(StoreError::TooLate) })
            }
            other => panic!("{other:?} is not a read"),
        };
        assert_eq!(reported, until);
        bench.handle(given_up);
        // An expired request gets no response.
        bench.assert_idle();
    }
}

#[test]
fn reads_inherit_the_client_deadline_and_writes_have_none() {
    let mut bench = Bench::node(1);
    let mut asked = |operation| {
        let mut effects = Vec::new();
        let input = ShardInput::Client {
            from: crate::ClientRef { session: 1, request: 1 },
            request: request(operation, ms(300)),
        };
        bench.shard.step(bench.now, input, &mut effects);
        let until = effects.iter().filter_map(|effect| match effect {
            ShardEffect::Send { lane: Lane::Requests, until, .. }
            | ShardEffect::Load { until, .. } => Some(*until),
            _ => None,
        });
        let until: Vec<Duration> = until.collect();
        assert!(!until.is_empty());
        until.into_iter().map(|until| until.checked_sub(bench.now.elapsed)).collect::<Vec<_>>()
    };
    assert!(asked(get("k", Level::All)).iter().all(|left| *left == Some(ms(300))));
    let writes = asked(put("k", "v", Level::All));
    assert!(
        writes.iter().all(|left| left.is_some_and(|left| left > Duration::from_secs(1 << 40))),
        "{writes:?}"
    );
}
