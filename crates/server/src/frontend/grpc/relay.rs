//! Calls about a single node, which name their member in [`MEMBER_HEADER`]. Any node takes them, so
//! that an operator needs only one address. This is the client port's side; `member.rs` serves
//! the calls that arrive from other nodes.

pub(in crate::frontend) mod member;
mod voucher;

use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::header::{CONTENT_TYPE, TE};
use axum::http::{HeaderMap, HeaderValue, Request, Response};
use futures_util::future::BoxFuture;
use kvorum_wire::MEMBER_HEADER;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower::Service;

use super::status::of_refusal;
use crate::api::Principal;
use crate::api::admin::NodeHandle;
use crate::peer::relay::{PATH_PREFIX, RelayClient};

/// The methods that may be relayed. The others are served by any node, and some of them need a
/// shard's thread.
const METHODS: [&str; 9] = [
    "/kvorum.v1.Admin/Hints",
    "/kvorum.v1.Maintenance/ChooseHistory",
    "/kvorum.v1.Maintenance/Compact",
    "/kvorum.v1.Maintenance/ListCopies",
    "/kvorum.v1.Maintenance/ReadCopy",
    "/kvorum.v1.Maintenance/Repair",
    "/kvorum.v1.Maintenance/Verify",
    "/kvorum.v1.Security/Status",
    "/kvorum.v1.Security/WhoAmI",
];

/// Relays the calls that name another member. It must follow the layer that admits the client.
#[derive(Clone)]
pub(super) struct Relaying<S> {
    pub(super) grpc: S,
    pub(super) node: Arc<NodeHandle>,
    pub(super) client: Arc<RelayClient>,
}

impl<S> Service<Request<Body>> for Relaying<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.grpc.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some(header) = request.headers().get(MEMBER_HEADER).cloned() else {
            return Box::pin(self.grpc.call(request));
        };
        let name = match member_name(&header) {
            Ok(name) => name,
            Err(status) => return Box::pin(async { Ok(status.into_http()) }),
        };
        if name == self.node.name {
            let response = self.grpc.call(request);
            return Box::pin(async move {
                let mut response = response.await?;
                response.headers_mut().insert(MEMBER_HEADER, header);
                Ok(response)
            });
        }
        let view = Arc::clone(&self.node.snapshot.borrow().view);
        let client = Arc::clone(&self.client);
        Box::pin(async move {
            let response = match for_peer(request, header) {
                Ok(request) => client.send(&view, &name, request).await,
                Err(status) => Err(status),
            };
            Ok(response.unwrap_or_else(Status::into_http))
        })
    }
}

/// Builds the call to the member. None of the client's other headers is copied, so a client cannot
/// vouch for itself, and its token stays on this node.
fn for_peer(request: Request<Body>, member: HeaderValue) -> Result<Request<Body>, Status> {
    let path = request.uri().path();
    check_method(path)?;
    let uri = format!("{PATH_PREFIX}{path}");
    let principal = request.extensions().get::<Principal>().expect("no such method is public");
    let voucher = principal.voucher().map_err(of_refusal)?;

    let relayed = Request::post(uri)
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers")
        .header(MEMBER_HEADER, member);
    let mut relayed = relayed.body(request.into_body()).expect("the path and headers are valid");
    relayed.headers_mut().extend(voucher::encode(&voucher).into_headers());
    Ok(relayed)
}

fn check_method(path: &str) -> Result<(), Status> {
    if METHODS.contains(&path) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("this method is not relayed; omit {MEMBER_HEADER}")))
}

fn member_name(header: &HeaderValue) -> Result<String, Status> {
    let mut headers = HeaderMap::new();
    headers.insert(MEMBER_HEADER, header.clone());
    let metadata = MetadataMap::from_headers(headers);
    let bytes = metadata.get_bin(MEMBER_HEADER).and_then(|value| value.to_bytes().ok());
    let name = bytes.and_then(|bytes| String::from_utf8(bytes.into()).ok());
    name.filter(|name| kvorum_config::is_name(name)).ok_or_else(|| {
        Status::invalid_argument(format!("{MEMBER_HEADER} must be a member's name, in base64"))
    })
}
