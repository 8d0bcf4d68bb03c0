//! Writes whose id a node has issued.

use kvorum_quorum::Level;
use kvorum_record::ActorId;

use crate::shard::tests::bench::*;
use crate::{Attempt, Body, ClientOperation, ClientRequest, ClientResponse, Issue, Op};

const PEER_OP: Op = Op::UNNAMED;

fn issued_by(process: u64) -> ClientRequest {
    let mut operation = put("k", "v", Level::Quorum);
    let ClientOperation::Put { attempt, .. } = &mut operation else { unreachable!() };
    *attempt = Some(Attempt { id: 7, retried_after_ms: Some(0), first_asked: None });
    let issue = Some(Box::new(Issue { process: ActorId(process), at_ms: 500 }));
    ClientRequest { issue, ..request(operation, ms(1000)) }
}

fn forwarded(bench: &mut Bench) -> (u64, Op, ClientRequest) {
    match &bench.sent()[..] {
        [(to, Body::Forward { op, request })] => (*to, *op, (**request).clone()),
        other => panic!("{other:?}"),
    }
}

fn is_retry(request: &ClientRequest) -> bool {
    request.operation.attempt().unwrap().retried_after_ms.is_some()
}

#[test]
fn a_replica_takes_the_write_to_its_issuer_and_returns_the_response() {
    let mut bench = Bench::node(1);
    bench.request(issued_by(4));
    let (to, op, sent) = forwarded(&mut bench);
    assert_eq!((to, is_retry(&sent), sent.issue), (4, true, issued_by(4).issue));
    let response =
        ClientResponse::Failed(crate::RequestError::new(crate::FailureKind::Overloaded, "busy"));
    bench.peer(4, Body::ForwardReply { op, response: response.clone() });
    assert_eq!(bench.reply(), response);
}

#[test]
fn an_issuer_without_the_key_starts_the_write_for_only_one_copy() {
    let mut bench = Bench::node(4);
    for (peer, expects_retry) in [(1, false), (2, true), (1, true)] {
        bench.peer(peer, Body::Forward { op: PEER_OP, request: Box::new(issued_by(4)) });
        let (_, _, sent) = forwarded(&mut bench);
        assert_eq!((is_retry(&sent), sent.issue), (expects_retry, None));
    }
}

#[test]
fn a_write_whose_issuer_is_silent_is_indeterminate() {
    let mut bench = Bench::node(1);
    bench.request(issued_by(4));
    forwarded(&mut bench);
    bench.wait(ms(1100));
    assert_eq!(failure(&bench.reply()).kind, crate::FailureKind::Indeterminate);
    assert_eq!(bench.log.len(), 0);
}

#[test]
fn a_write_whose_issuer_has_ended_is_only_confirmed() {
    let mut bench = Bench::node(1);
    bench.request(issued_by(99));
    assert_eq!(bench.replies(), []);
    let (to, op) = bench.asked();
    bench.peer(to[0], Body::ReadReply { op, record: None });
    assert!(failure(&bench.reply()).message.contains("found no trace"));
    assert_eq!(bench.log.len(), 0);
}
