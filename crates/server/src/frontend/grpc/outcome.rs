//! Adds `kvorum-outcome: rejected` to rejections on the client port that do not have it, including
//! those that the gRPC library generates before a handler runs.

use bytes::Bytes;
use http_body_util::BodyExt;
use kvorum_wire::OUTCOME_HEADER;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderValue, Response};
use tonic::{Code, Status};

/// Marks the status of a response, whether it is in the headers or in the trailers.
pub(crate) fn mark_rejection(mut response: Response<Body>) -> Response<Body> {
    if response.headers().contains_key(Status::GRPC_STATUS) {
        mark(response.headers_mut(), true);
        return response;
    }
    response.map(|body| {
        Body::new(body.map_frame::<_, Bytes>(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                mark(trailers, false);
            }
            frame
        }))
    })
}

fn mark(headers: &mut HeaderMap, is_before_response: bool) {
    let Some(code) = headers.get(Status::GRPC_STATUS) else { return };
    let is_rejection = match Code::from_bytes(code.as_bytes()) {
        Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::ResourceExhausted
        | Code::Unimplemented => true,
        Code::Unavailable => is_before_response,
        _ => false,
    };
    if is_rejection {
        headers.entry(OUTCOME_HEADER).or_insert(HeaderValue::from_static("rejected"));
    }
}
