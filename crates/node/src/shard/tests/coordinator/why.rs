//! The replica query of `why`. The hint query is tested in `why_hints.rs`.

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_quorum::Level;
use kvorum_record::{NodeId, Record};

use crate::shard::tests::bench::*;
use crate::{Body, ClientOperation, ClientResponse, Explanation, Op};

pub(in crate::shard::tests) fn why() -> ClientOperation {
    ClientOperation::Why { key: Bytes::from_static(b"k") }
}

/// The recipients and operation ids of the replica query and the hint query.
pub(in crate::shard::tests) fn questions(bench: &mut Bench) -> ((Vec<u64>, Op), (Vec<u64>, Op)) {
    let sent = bench.sent();
    let of = |sort: fn(&Body) -> bool| {
        let asked: Vec<_> = sent.iter().filter(|(_, message)| sort(message)).collect();
        let op = asked.first().expect("a request was sent").1.op();
        assert!(asked.iter().all(|(_, message)| message.op() == op), "{asked:?}");
        (asked.iter().map(|(node, _)| *node).collect::<Vec<_>>(), op)
    };
    let reads = of(|message| matches!(message, Body::Read { known: None, fallback_for: None, .. }));
    let hints = of(|message| matches!(message, Body::ReadHints { .. }));
    assert_eq!(sent.len(), reads.0.len() + hints.0.len(), "{sent:?}");
    assert_ne!(reads.1, hints.1);
    (reads, hints)
}

/// Responds from `nodes` that they have no hints.
pub(in crate::shard::tests) fn keep_nothing(bench: &mut Bench, nodes: &[u64], op: Op) {
    for node in nodes {
        bench.peer(*node, Body::HintsReply { op, hints: Vec::new() });
    }
}

/// Takes the only reply.
pub(in crate::shard::tests) fn explanation(bench: &mut Bench) -> Explanation {
    match bench.reply() {
        ClientResponse::Why(explanation) => explanation,
        other => panic!("expected an explanation, not {other:?}"),
    }
}

fn held(explanation: &Explanation) -> Vec<(u64, Result<Option<Record>, String>)> {
    explanation.replicas.iter().map(|replica| (replica.node.0, replica.held.clone())).collect()
}

#[test]
fn every_replica_is_queried_and_listed() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(0, "mine"));
    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    assert_eq!(nodes, [2, 3]);
    keep_nothing(&mut bench, &members, hints);
    bench.peer(2, Body::ReadReply { op, record: None });
    assert_eq!(bench.replies(), [], "one replica has not responded");
    bench.reject(3, op);
    let expected =
        vec![(1, Ok(Some(record(0, "mine")))), (2, Ok(None)), (3, Err("busy".to_owned()))];
    let explanation = explanation(&mut bench);
    assert_eq!(held(&explanation), expected);
    assert_eq!(
        (explanation.silent, explanation.unasked),
        (vec![], 0),
        "node 3 rejected only the replica query"
    );
    bench.assert_idle();
}

#[test]
fn an_unresponsive_replica_does_not_block_the_other_results() {
    let mut bench = Bench::new(Setup { down: vec![3], ..Setup::default() });
    bench.hold_reads = true;
    bench.ask_for(why(), ms(6000));
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    assert_eq!(nodes, [2, 3], "replicas that are down are queried too");
    bench.fail_load(StoreError::Io("gone".to_owned()));
    bench.hold_reads = false;
    bench.release();
    keep_nothing(&mut bench, &members, hints);
    bench.peer(2, Body::ReadReply { op, record: Some(record(0, "theirs")) });
    bench.wait(ms(2900));
    assert_eq!(bench.replies(), []);
    bench.wait(ms(200));
    let explanation = held(&explanation(&mut bench));
    assert!(explanation[0].1.as_ref().unwrap_err().contains("gone"), "{explanation:?}");
    assert_eq!(explanation[1].1, Ok(Some(record(0, "theirs"))));
    assert!(explanation[2].1.as_ref().unwrap_err().contains("in time"), "{explanation:?}");
    bench.assert_idle();
}

#[test]
fn pending_writes_are_awaited_and_a_non_replica_can_coordinate() {
    let mut bench = Bench::node(1);
    bench.ask(put("k", "v", Level::One));
    bench.sent();
    bench.ask(why());
    let ((_, op), (members, hints)) = questions(&mut bench);
    keep_nothing(&mut bench, &members, hints);
    bench.peer(2, Body::ReadReply { op, record: None });
    bench.peer(3, Body::ReadReply { op, record: None });
    assert_eq!(bench.replies().len(), 0);
    bench.sync();
    assert_eq!(bench.replies().len(), 2);

    let mut outsider = Bench::node(5);
    outsider.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut outsider);
    assert_eq!((nodes.len(), members.len()), (3, 4));
    keep_nothing(&mut outsider, &members, hints);
    for node in nodes {
        outsider.peer(node, Body::ReadReply { op, record: None });
    }
    let explanation = explanation(&mut outsider);
    assert!(
        explanation.replicas.iter().all(|replica| replica.node != NodeId(5)),
        "{explanation:?}"
    );
    assert_eq!(explanation.silent, []);
    outsider.assert_idle();
}
