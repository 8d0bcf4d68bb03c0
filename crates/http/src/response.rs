//! Responses, with the headers that keep a stored value from running in a browser.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt as _};
use http::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, IntoHeaderName,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use kvorum_frontend::HttpBody;
use kvorum_frontend::memory::{Allowance, Download};
use kvorum_frontend::remote::Remote;
use serde::Serialize;

pub(crate) const BYTES: &str = "application/octet-stream";
pub(crate) const JSON: &str = "application/json";
pub(crate) const EVENTS: &str = "text/event-stream";
pub(crate) const TEXT: &str = "text/plain";
const NO_STORE: &str = "no-store";
/// A whole body of up to this size is covered by the charge of its connection or stream.
const UNCOUNTED_BYTES: usize = 1 << 10;

/// No content type comes from a client. With these, a browser does not guess one, runs nothing if
/// it shows the body anyway, and lets no other site embed it. No proxy may serve a stale copy.
static CONFINEMENT: [(HeaderName, HeaderValue); 4] = [
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'")),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        HeaderValue::from_static("same-origin"),
    ),
    (CACHE_CONTROL, HeaderValue::from_static(NO_STORE)),
];

pub(crate) struct Answer {
    status: StatusCode,
    headers: HeaderMap,
    payload: Payload,
}

enum Payload {
    None,
    Whole(Bytes),
    Stream(BoxStream<'static, Bytes>),
}

impl Answer {
    pub(crate) fn empty(status: StatusCode) -> Self {
        Self { status, headers: HeaderMap::new(), payload: Payload::None }
    }

    /// It has the `Cache-Control` of the response that it stands for (RFC 9110, section 15.4.5).
    pub(crate) fn not_modified() -> Self {
        Self::empty(StatusCode::NOT_MODIFIED).header(CACHE_CONTROL, NO_STORE)
    }

    pub(crate) fn value(value: Bytes) -> Self {
        Self::with_content(StatusCode::OK, BYTES, Payload::Whole(value))
    }

    pub(crate) fn text(text: String) -> Self {
        Self::with_content(StatusCode::OK, TEXT, Payload::Whole(text.into()))
    }

    pub(crate) fn json(status: StatusCode, document: &impl Serialize) -> Self {
        let mut line = serde_json::to_vec(document).expect("all keys of objects are strings");
        line.push(b'\n');
        line.shrink_to_fit();
        Self::with_content(status, JSON, Payload::Whole(line.into()))
    }

    pub(crate) fn events(chunks: BoxStream<'static, Bytes>) -> Self {
        // nginx would otherwise hold events back until its buffer is full.
        Self::with_content(StatusCode::OK, EVENTS, Payload::Stream(chunks))
            .header("x-accel-buffering", "no")
    }

    fn with_content(status: StatusCode, content_type: &'static str, payload: Payload) -> Self {
        let mut headers = HeaderMap::with_capacity(2 * CONFINEMENT.len());
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        for (name, value) in &CONFINEMENT {
            headers.insert(name, value.clone());
        }
        Self { status, headers, payload }
    }

    pub(crate) fn header(mut self, name: impl IntoHeaderName, value: impl Display) -> Self {
        let value = value.to_string().try_into().expect("no header holds a client's text");
        self.headers.insert(name, value);
        self
    }

    /// Counts the body until it is sent.
    pub(crate) fn counted(mut self, allowance: &Arc<Allowance>, remote: &Remote) -> Self {
        self.payload = match self.payload {
            Payload::Whole(body) if body.len() > UNCOUNTED_BYTES => {
                Payload::Whole(Download::hold(allowance, remote, body))
            }
            Payload::Stream(chunks) => {
                let (allowance, remote) = (Arc::clone(allowance), remote.clone());
                let hold = move |chunk| Download::hold(&allowance, &remote, chunk);
                Payload::Stream(chunks.map(hold).boxed())
            }
            other => other,
        };
        self
    }

    /// The response to the method `HEAD`.
    pub(crate) fn into_head(mut self) -> Response<HttpBody> {
        if let Payload::Whole(bytes) = &self.payload {
            self.headers.insert(CONTENT_LENGTH, bytes.len().into());
        }
        self.payload = Payload::None;
        self.into_response()
    }

    pub(crate) fn into_response(self) -> Response<HttpBody> {
        let mut response = Response::new(match self.payload {
            Payload::None => HttpBody::default(),
            Payload::Whole(bytes) => Full::new(bytes).map_err(Into::into).boxed_unsync(),
            Payload::Stream(chunks) => {
                StreamBody::new(chunks.map(|chunk| Ok(Frame::data(chunk)))).boxed_unsync()
            }
        });
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}
