use tonic::Code;

use super::*;
use crate::v1;

fn decode<M: Limited>(message: &M) -> Result<M, Status> {
    M::decode_limited(message.encode_to_vec().into())
}

fn assert_rejected<M: Limited>(result: Result<M, Status>, field: &str) {
    let status = result.err().expect("the message exceeds a limit");
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    assert!(status.message().contains(field), "{status}");
    assert_eq!(status.metadata().get(OUTCOME_HEADER).unwrap(), "rejected");
}

#[test]
fn a_field_may_reach_its_limit_but_not_exceed_it() {
    let batch = |count| v1::BatchGetRequest { gets: vec![Default::default(); count] };
    assert_eq!(decode(&batch(1000)).unwrap(), batch(1000));
    assert_rejected(decode(&batch(1001)), "BatchGetRequest.gets");
    let ring = |bytes| v1::RingRequest { key: Some(vec![0; bytes].into()), ..Default::default() };
    assert_eq!(decode(&ring(4096)).unwrap(), ring(4096));
    assert_rejected(decode(&ring(4097)), "RingRequest.key");
}

#[test]
fn nested_and_packed_elements_are_summed_over_the_message() {
    let frames = |counts: [usize; 2]| {
        let frames = counts.map(|count| {
            let fetch = v1::Fetch { parts: vec![300; count], ..Default::default() };
            v1::Frame {
                message: Some(v1::frame::Message::Fetch(Box::new(fetch))),
                ..Default::default()
            }
        });
        v1::Frames { frames: frames.into(), ..Default::default() }
    };
    assert!(decode(&frames([1 << 19, 1 << 19])).is_ok());
    assert_rejected(decode(&frames([1 << 19, (1 << 19) + 1])), "Fetch.parts");
}

#[test]
fn a_message_field_that_is_sent_in_pieces_is_counted_as_one() {
    let leave = v1::LeaveNodes { names: vec![String::new()], ..Default::default() };
    let change = Some(v1::change_nodes_request::Change::Leave(leave));
    let piece = v1::ChangeNodesRequest { change, ..Default::default() }.encode_to_vec();
    let merged = v1::ChangeNodesRequest::decode_limited(piece.repeat(4097).into());
    assert_rejected(merged, "LeaveNodes.names");
}

#[test]
fn unknown_fields_are_skipped_and_responses_have_no_limits() {
    let newer = Bytes::from_static(b"\x78\x01\x7a\x01x\x7b\x7c\x0a\x00");
    assert_eq!(v1::BatchGetRequest::decode_limited(newer).unwrap().gets.len(), 1);
    assert!(decode(&v1::BatchGetResponse { results: vec![Default::default(); 2000] }).is_ok());
}
