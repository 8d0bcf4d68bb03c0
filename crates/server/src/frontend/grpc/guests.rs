//! Hands the HTTP/2 requests that are not gRPC calls to their protocols.

use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::{Request, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt as _;
use kvorum_frontend::Http2Guest;
use tonic::body::Body;
use tower::{BoxError, Service};

use crate::net::accept::ConnectionInfo;

#[derive(Clone)]
pub(super) struct WithGuests<S> {
    pub(super) grpc: S,
    pub(super) guests: Arc<[Arc<dyn Http2Guest>]>,
}

impl<S, B> Service<Request<Body>> for WithGuests<S>
where
    S: Service<Request<Body>, Response = Response<B>, Future: Send + 'static>,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.grpc.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let guest = self.guests.iter().find(|guest| guest.claims(request.uri(), request.headers()));
        let Some(guest) = guest else {
            let response = self.grpc.call(request);
            return Box::pin(async move { Ok(response.await?.map(Body::new)) });
        };
        let ConnectionInfo { remote, backlog, .. } =
            request.extensions_mut().remove().expect("every request arrives on a `Connection`");
        let request = request.map(|body| body.map_err(BoxError::from).boxed_unsync());
        let response = Arc::clone(guest).respond(request, remote, backlog);
        Box::pin(async move { Ok(response.await.map(Body::new)) })
    }
}
