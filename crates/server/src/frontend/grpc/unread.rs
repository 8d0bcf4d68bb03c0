//! Keeps a response counted as unread until its last byte has been sent.

use std::sync::Arc;

use axum::http;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use tonic::Response;
use tonic::body::Body;

use super::chunks;
use crate::api::data::Unread;

#[derive(Clone)]
struct Count(Arc<Unread>);

pub(super) fn counted<T>(message: T, unread: Unread) -> Response<T> {
    let mut response = Response::new(message);
    response.extensions_mut().insert(Count(Arc::new(unread)));
    response
}

/// Ties the count to the body's buffers: the transport takes the whole body at once, however little
/// of it the client reads.
pub(super) fn count_until_sent(response: http::Response<Body>) -> http::Response<Body> {
    let (mut parts, body) = chunks::insert(response).into_parts();
    let Some(count) = parts.extensions.remove::<Count>() else {
        return http::Response::from_parts(parts, body);
    };
    let body = body.map_frame(move |frame| {
        frame.map_data(|bytes: Bytes| {
            Bytes::from_owner(Chunk { bytes, _unread: Arc::clone(&count.0) })
        })
    });
    http::Response::from_parts(parts, Body::new(body))
}

/// A part of a body. The transport drops it once it is sent.
struct Chunk {
    bytes: Bytes,
    _unread: Arc<Unread>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
