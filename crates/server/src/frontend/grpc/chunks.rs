//! Streams whose messages reach the transport in small parts. The encoder of `tonic` would take
//! each whole, and keep a buffer of the largest one for as long as the stream lasts.

use std::sync::{Arc, Mutex};

use axum::http;
use bytes::{BufMut, Bytes};
use futures_util::{Stream, StreamExt, future, stream};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use kvorum_frontend::lock;
use prost::Message;
use tonic::body::Body;
use tonic::{Response, Status};

use crate::net::outbox::ResponseStream;

/// An extension of a response must be `Clone` and `Sync`.
#[derive(Clone)]
struct Chunks(Arc<Mutex<Option<ResponseStream<Frame<Bytes>>>>>);

/// Appends a message as gRPC frames it: uncompressed, and after its length.
pub(super) fn append(message: &impl Message, out: &mut Vec<u8>) {
    let length = message.encoded_len();
    out.reserve(1 + size_of::<u32>() + length);
    out.put_u8(0);
    out.put_u32(length.try_into().expect("the limit of a transaction is far lower"));
    message.encode(out).expect("a vector grows");
}

/// A response with these parts of messages of type `T`. An error ends it.
pub(super) fn respond<T: Send + 'static>(
    chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Response<ResponseStream<T>> {
    let failure = Arc::new(Mutex::new(None));
    let frames = chunks.scan(Arc::clone(&failure), |failure, chunk| {
        future::ready(match chunk {
            Ok(bytes) => Some(Ok(Frame::data(bytes))),
            Err(status) => {
                *lock(failure) = Some(status);
                None
            }
        })
    });
    // `tonic` polls its own stream after the last chunk, and makes the trailers from it.
    let end = stream::iter(std::iter::from_fn(move || lock(&failure).take().map(Err)));
    let mut response = Response::new(Box::pin(end) as ResponseStream<T>);
    response.extensions_mut().insert(Chunks(Arc::new(Mutex::new(Some(Box::pin(frames))))));
    response
}

/// Puts the chunks of such a response into its body.
pub(super) fn insert(mut response: http::Response<Body>) -> http::Response<Body> {
    let chunks = response.extensions_mut().remove::<Chunks>();
    let Some(frames) = chunks.and_then(|chunks| lock(&chunks.0).take()) else { return response };
    response.map(|end| Body::new(StreamBody::new(frames.chain(BodyStream::new(end)))))
}
