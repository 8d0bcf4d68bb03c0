//! The packed form of requests and responses.

use core::time::Duration;

use bytes::Bytes;
use kvorum_record::{KeyspaceId, StoredKey};
use kvorum_register::Term;
use kvorum_ring::PartitionId;

use super::{ROW, received, samples};
use crate::message::batch::{self, Kind, Requests, Responses};
use crate::message::strong::KeyRequest;
use crate::{Attempt, Body, ClientOperation, Op};

const LOCKS: KeyspaceId = KeyspaceId(2);
const SECOND: Duration = Duration::from_secs(1);

/// The sample messages, each followed by its closest form that can be packed.
fn bodies() -> impl Iterator<Item = Body> {
    let all = (0..16).flat_map(|seed| [samples::ordinary(seed), samples::typed(seed, LOCKS)]);
    all.flatten().chain([confirm(1)]).flat_map(|mut body| {
        if let Body::Forward { request, .. } = &mut body
            && let ClientOperation::Command(command) = &mut request.operation
        {
            command.key = Bytes::from_static(b"k");
            request.timeout = Duration::MAX;
        }
        let sample = body.clone();
        match &mut body {
            Body::Write { fallback_for, relay, .. } => {
                *fallback_for = None;
                relay.clear();
            }
            Body::Read { fallback_for, .. } => *fallback_for = None,
            Body::Forward { request, .. } => {
                if let ClientOperation::Command(command) = &mut request.operation {
                    command.attempt =
                        Some(Attempt { id: 7, retried_after_ms: None, first_asked: None });
                }
            }
            _ => {}
        }
        [sample, body]
    })
}

fn confirm(round: u64) -> Body {
    let key = StoredKey::new(LOCKS, PartitionId(9), &[0]);
    Body::StrongKey { op: Op::UNNAMED, key, request: KeyRequest::Confirm(Term::new(1, round, 0)) }
}

fn pack_request(request: &Body) -> Option<Bytes> {
    let mut requests = Requests::new(Kind::of(request)?);
    requests.push(PartitionId(9), ROW, SECOND, request);
    Some(requests.finish().0)
}

fn unpack_requests(packed: &Bytes, op: Op) -> Vec<Body> {
    let timely = batch::entries(packed).filter(|entry| entry.until(packed, SECOND) == SECOND);
    timely.filter_map(|entry| entry.unpack(packed, op)).collect()
}

/// `None` if the response travels alone, or takes only a bit.
fn pack_response(response: &Body) -> Option<Bytes> {
    let mut responses = Responses::default();
    responses.push(0, response);
    match responses.finish(response.op())? {
        Body::BatchReply { acknowledged: 0, others, .. } => Some(others),
        _ => None,
    }
}

#[test]
fn every_kind_of_request_and_form_of_response_round_trips() {
    let mut kinds = [false; 6];
    let mut forms = [false; 5];
    for body in bodies() {
        let op = body.op();
        let message = if let Some(requests) = pack_request(&body) {
            kinds[usize::from(requests[0])] = true;
            assert_eq!(unpack_requests(&requests, op), [body]);
            Body::Batch { op, requests }
        } else if let Some(others) = pack_response(&body) {
            forms[usize::from(others[1])] = true;
            assert_eq!(batch::responses(op, &others).collect::<Vec<_>>(), [body]);
            Body::BatchReply { op, acknowledged: 1 << 63, others }
        } else {
            continue;
        };
        assert_eq!(received(&message), message);
    }
    assert_eq!((kinds, forms), ([true; 6], [true; 5]));
    assert_eq!(received(&confirm(1)), confirm(1));
}

#[test]
fn truncated_bytes_yield_nothing_and_corrupt_ones_do_not_panic() {
    for body in bodies().take(300).chain([confirm(1)]) {
        let Some(packed) = pack_request(&body).or_else(|| pack_response(&body)) else { continue };
        let count = |packed: Bytes| {
            if body.is_request() {
                unpack_requests(&packed, body.op()).len()
            } else {
                batch::responses(body.op(), &packed).count()
            }
        };
        for at in 0..packed.len() {
            assert_eq!(count(packed.slice(..at)), 0, "{at} bytes of {body:?}");
            for byte in [0, 1, 2, 3, 4, 5, 64, 255] {
                let mut corrupt = packed.to_vec();
                corrupt[at] = byte;
                count(corrupt.into());
            }
        }
    }
}

#[test]
fn only_equal_confirmations_share_a_position() {
    let mut requests = Requests::new(Kind::Confirm);
    let push = |round| requests.push(PartitionId(9), ROW, SECOND, &confirm(round));
    assert_eq!([1, 2, 1, 2, 3].map(push), [0, 1, 0, 1, 2]);
    assert_eq!(unpack_requests(&requests.finish().0, Op::UNNAMED), [1, 2, 3].map(confirm));
}
