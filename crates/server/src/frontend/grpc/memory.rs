//! Counts each gRPC call against the node's memory: the call itself until it ends, its request
//! until it is answered, and its responses until their last bytes are sent.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::Frame;
use http_body_util::BodyExt as _;
use kvorum_frontend::lock;
use kvorum_frontend::memory::{Allowance, Charge, Download, Share};
use kvorum_wire::MAX_REQUEST_BYTES;
use kvorum_wire::limits::rejected;
use tonic::body::Body;
use tonic::{Request, Response, Status};
use tower::Service;

use super::{MAX_LOOKUP, chunks};
use crate::net::accept::ConnectionInfo;
use crate::net::grpc_messages::GrpcMessages;

/// The task of a call, its state in the transport, and the buffers of its codec.
const CALL_BYTES: usize = 16 << 10;
/// A connection with more calls than this leaves a part of the memory to the others.
const MODEST_CALLS: usize = 4;
/// A response of up to this size is covered by the charge of its call.
const UNCOUNTED_BYTES: usize = 1 << 10;

#[derive(Clone)]
pub(super) struct Metered<S> {
    pub(super) inner: S,
    pub(super) allowance: Arc<Allowance>,
}

/// The memory of one call. It is an extension of the request.
#[derive(Clone)]
pub(super) struct CallMemory(Arc<Mutex<State>>);

struct State {
    call: Charge,
    /// The count of the connection's calls, which includes this one.
    calls: Arc<AtomicUsize>,
    messages: Option<GrpcMessages>,
    /// The largest message so far, and how long the last has waited for its memory.
    request: Option<Charge>,
    waited: Duration,
    /// The reply from which the response is about to be encoded.
    reply: Option<Download>,
}

impl Drop for State {
    fn drop(&mut self) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

impl CallMemory {
    pub(super) fn of<T>(request: &Request<T>) -> &Self {
        request.extensions().get().expect("every call passes through `Metered`")
    }

    pub(super) fn waited(&self) -> Duration {
        lock(&self.0).waited
    }

    /// For a handler that reads the messages of its call itself.
    pub(super) fn take_messages(&self) -> GrpcMessages {
        lock(&self.0).messages.take().expect("the request's body has not been read")
    }

    /// For a call that stays open, and counts among the connections instead.
    pub(super) fn release(&self) {
        lock(&self.0).call.set(0);
    }

    /// Keeps the reply counted until `message`, which shares its bytes, has been encoded.
    pub(super) fn respond<T>(&self, message: T, mut unread: Option<Download>) -> Response<T> {
        if let Some(unread) = &mut unread {
            unread.offer();
        }
        lock(&self.0).reply = unread;
        Response::new(message)
    }
}

impl<S> Service<http::Request<Body>> for Metered<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Future: Send + 'static>,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (mut head, body) = request.into_parts();
        let connection = head.extensions.get().expect("every call arrives on a `Connection`");
        let ConnectionInfo { remote, calls, .. } = connection;
        let (remote, calls) = (remote.clone(), Arc::clone(calls));
        let headers: usize = head.headers.values().map(http::HeaderValue::len).sum();
        let is_modest = calls.load(Ordering::Relaxed) < MODEST_CALLS;
        let share = if is_modest { Share::All } else { Share::ThreeQuarters };
        let Some(call) = Charge::try_new(&self.allowance, CALL_BYTES + headers, share) else {
            let why = "too many calls are in flight for the node's --memory; try again, make fewer \
                       at a time, or use another node";
            let refusal = rejected(Status::resource_exhausted(why)).into_http();
            return Box::pin(async { Ok(refusal) });
        };
        calls.fetch_add(1, Ordering::Relaxed);
        // Health and reflection need no credentials, so they must not get much memory.
        let is_lookup = head.uri.path().starts_with("/grpc.");
        let limit_bytes = if is_lookup { MAX_LOOKUP } else { MAX_REQUEST_BYTES };
        let memory = CallMemory(Arc::new(Mutex::new(State {
            call,
            calls,
            messages: Some(GrpcMessages::new(body, limit_bytes, &self.allowance)),
            request: None,
            waited: Duration::ZERO,
            reply: None,
        })));
        head.extensions.insert(memory.clone());
        let body = Body::new(RequestBody(memory.clone()));
        let response = self.inner.call(http::Request::from_parts(head, body));
        let allowance = Arc::clone(&self.allowance);
        Box::pin(async move {
            let response = chunks::insert(response.await?);
            lock(&memory.0).request = None;
            // The transport takes a whole frame at once, however little of it the client reads.
            let mut total = 0;
            let mut hold = move |bytes: Bytes| {
                total += bytes.len();
                lock(&memory.0).reply = None;
                if total <= UNCOUNTED_BYTES {
                    return bytes;
                }
                Download::hold(&allowance, &remote, bytes)
            };
            Ok(response.map(|body| Body::new(body.map_frame(move |it| it.map_data(&mut hold)))))
        })
    }
}

/// Yields each message of a request whole, once it has its memory.
struct RequestBody(CallMemory);

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let state = &mut *lock(&self.0.0);
        let Some(messages) = &mut state.messages else { return Poll::Ready(None) };
        match ready!(messages.poll_next(cx)) {
            Ok(Some(received)) => {
                let bytes = |charge: &Option<Charge>| charge.as_ref().map(Charge::bytes);
                if bytes(&received.charge) > bytes(&state.request) {
                    state.request = received.charge;
                }
                state.waited = received.waited;
                Poll::Ready(Some(Ok(Frame::data(received.frame))))
            }
            end => {
                state.messages = None;
                Poll::Ready(end.err().map(Err))
            }
        }
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        // The transport then discards whatever else the client sends.
        lock(&self.0.0).messages = None;
    }
}
