//! Forwarding from a node that is not a replica, and coordinating forwarded requests.

use bytes::Bytes;
use kvorum_cluster::Report;
use kvorum_quorum::Level;
use kvorum_record::NodeId;

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::{Attempt, Body, ClientOperation, ClientResponse, FailureKind, Op, Replicas};

fn an_answer() -> ClientResponse {
    ClientResponse::Value {
        record: None,
        context: Bytes::new(),
        as_of_ms: 0,
        replicas: Replicas::default(),
    }
}

/// A non-replica that has forwarded `operation`, with the recipient and operation id.
fn forwarded(operation: ClientOperation) -> (Bench, u64, Op) {
    let mut bench = Bench::node(4);
    bench.ask(operation);
    let (to, op) = bench.asked();
    assert_eq!(to.len(), 1);
    (bench, to[0], op)
}

#[test]
fn a_request_is_forwarded_to_one_replica_and_its_response_returned() {
    for operation in
        [get("k", Level::Quorum), put("k", "v", Level::Quorum), delete("k", Level::Quorum)]
    {
        let mut bench = Bench::node(4);
        let request = bench.ask(operation.clone());
        let mut sent = bench.sent();
        let Some((node, Body::Forward { op, request: sent_request })) = sent.pop() else {
            panic!("{sent:?}")
        };
        assert_eq!(sent, [], "to one only");
        assert_eq!(sent_request.operation, operation);
        assert!(
            sent_request.timeout < ms(1000) && sent_request.timeout > ms(900),
            "{:?}",
            sent_request.timeout
        );
        let other = node % 3 + 1;
        bench.peer(other, Body::ForwardReply { op, response: an_answer() });
        assert_eq!(bench.replies(), [], "that node was not the recipient");
        bench.peer(node, Body::ForwardReply { op, response: an_answer() });
        bench.peer(node, Body::ForwardReply { op, response: an_answer() });
        assert_eq!(bench.replies(), [(request, an_answer())]);
        bench.wait(ms(2000));
        bench.assert_idle();
    }
}

#[test]
fn an_unsent_request_tries_each_replica_in_turn() {
    for operation in [get("k", Level::Quorum), put("k", "v", Level::Quorum)] {
        let (mut bench, first, op) = forwarded(strict(operation));
        let mut asked = vec![first];
        for _ in 0..2 {
            bench.handle(ShardInput::Unsent { to: NodeId(*asked.last().unwrap()), op });
            asked.extend(bench.asked().0);
        }
        asked.sort_unstable();
        assert_eq!(asked, [1, 2, 3]);
        bench.handle(ShardInput::Unsent { to: NodeId(1), op });
        bench.handle(ShardInput::Unsent { to: NodeId(2), op });
        bench.handle(ShardInput::Unsent { to: NodeId(3), op });
        assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
        assert_eq!(bench.reports().len(), 3);
        bench.assert_idle();
    }
}

#[test]
fn a_lost_write_is_indeterminate_and_a_lost_read_is_retried_elsewhere() {
    type Lose = fn(&mut Bench, u64);
    let ways: [Lose; 2] = [
        |bench, node| bench.handle(ShardInput::PeerLost(NodeId(node))),
        |bench, node| bench.down(&[node]),
    ];
    for lose in ways {
        for operation in [put("k", "v", Level::Quorum), delete("k", Level::Quorum)] {
            let (mut bench, node, _) = forwarded(operation);
            lose(&mut bench, node % 3 + 1);
            assert_eq!(bench.replies(), []);
            lose(&mut bench, node);
            assert_eq!(failure(&bench.reply()).kind, FailureKind::Indeterminate);
            bench.assert_idle();
        }
        let (mut bench, node, op) = forwarded(get("k", Level::Quorum));
        lose(&mut bench, node);
        let (to, again) = bench.asked();
        assert_ne!(to, [node]);
        assert_eq!(again, op);
        bench.peer(to[0], Body::ForwardReply { op, response: an_answer() });
        assert_eq!(bench.reply(), an_answer());
        bench.assert_idle();
    }
}

#[test]
fn a_timeout_is_indeterminate_only_for_writes() {
    for (operation, kind) in [
        (get("k", Level::Quorum), FailureKind::TimedOut),
        (put("k", "v", Level::Quorum), FailureKind::Indeterminate),
    ] {
        let (mut bench, node, _) = forwarded(operation);
        bench.wait(ms(990));
        assert_eq!(bench.replies(), []);
        bench.wait(ms(20));
        assert_eq!(failure(&bench.reply()).kind, kind);
        // A read has gone to each replica in turn.
        let asked = bench.sent().into_iter().map(|(other, _)| other).chain([node]);
        let mut failed: Vec<_> = asked.map(|node| Report::PeerFailed(NodeId(node))).collect();
        assert_eq!(failed.len(), if kind == FailureKind::TimedOut { 3 } else { 1 });
        failed.rotate_right(1);
        assert_eq!(bench.reports(), failed);
        bench.assert_idle();
    }
}

#[test]
fn a_rejected_request_tries_the_next_replica_and_returns_the_last_error() {
    let mut bench = Bench::node(5);
    bench.ask(put("k", "v", Level::Quorum));
    let reject = |op, why: &str| {
        let failure = crate::RequestError::new(FailureKind::Rejected, why);
        Body::ForwardReply { op, response: ClientResponse::Failed(failure) }
    };
    let mut asked = Vec::new();
    for why in ["its clock", "its disk", "its name"] {
        let (nodes, op) = bench.asked();
        assert_eq!((nodes.len(), bench.replies().len()), (1, 0));
        asked.extend(&nodes);
        bench.peer(nodes[0], reject(op, why));
    }
    asked.sort_unstable();
    assert_eq!((asked, failure(&bench.reply()).message.as_str()), (vec![1, 2, 3], "its name"));
    bench.assert_idle();
}

#[test]
fn an_overload_error_is_passed_to_the_client() {
    let (mut bench, node, op) = forwarded(put("k", "v", Level::Quorum));
    bench.reject(node, op);
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Overloaded);
    bench.assert_idle();
}

#[test]
fn a_request_is_forwarded_once_and_not_again() {
    let mut bench = Bench::node(4);
    let request = request(put("k", "v", Level::One), ms(500));
    bench.peer(5, Body::Forward { op: their_op(1), request: request.into() });
    let sent = bench.sent();
    let [(5, Body::ForwardReply { op, response })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!((*op, failure(response).kind), (their_op(1), FailureKind::Rejected));
    bench.assert_idle();
}

#[test]
fn a_replica_coordinates_for_the_node_that_forwarded() {
    let mut bench = Bench::node(1);
    let request = request(put("k", "v", Level::Quorum), ms(500));
    bench.peer(4, Body::Forward { op: their_op(1), request: request.into() });
    let (to, op) = bench.asked();
    assert_eq!(to, [2, 3]);
    let newest = bench.log[0].2.dot();
    bench.sync();
    bench.peer(3, Body::WriteReply { op, newest });
    let sent = bench.sent();
    let [(4, Body::ForwardReply { op, response })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(*op, their_op(1));
    assert_eq!(written(response).1.answered, 2);
    bench.assert_idle();
}

#[test]
fn with_no_replica_up_a_request_is_rejected() {
    let mut bench = Bench::new(Setup { me: 4, down: vec![1, 2, 3], ..Setup::default() });
    bench.ask(strict(put("k", "v", Level::One)));
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Rejected);
    assert!(
        failure(&reply).message.contains("n1, n2 and n3 are down. Start one"),
        "{}",
        failure(&reply).message
    );
    bench.assert_idle();
}

#[test]
fn a_write_rejected_for_overload_can_be_retried() {
    let mut operation = put("k", "v", Level::Quorum);
    if let ClientOperation::Put { attempt, .. } = &mut operation {
        *attempt = Some(Attempt { id: 7, retried_after_ms: None, first_asked: None });
    }
    let (mut bench, node, op) = forwarded(operation.clone());
    bench.reject(node, op);
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Overloaded);
    bench.ask(operation);
    assert_eq!(bench.asked().0.len(), 1, "the write had certainly not started");
}

#[test]
fn a_replica_with_a_stalled_disk_is_not_chosen_to_coordinate() {
    let mut bench = Bench::node(4);
    let mut view = kvorum_cluster::View::clone(bench.shard.view());
    view.conditions.stalled_disks = [NodeId(1), NodeId(3)].into();
    bench.handle(ShardInput::View(view.into()));
    for _ in 0..3 {
        bench.ask(put("k", "v", Level::Quorum));
        assert_eq!(bench.asked().0, [2]);
    }
}
