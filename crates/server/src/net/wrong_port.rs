//! The error for a client that connects to the peer or HTTP port by mistake, which is easy because
//! the ports are adjacent. It names that port and the client address.

use axum::Router;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Response, StatusCode};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// Marks the status as Kvorum's own, as opposed to one from another server that does not implement
/// the call.
const HEADER: &str = "kvorum-wrong-port";

/// The node's name and its client address.
#[derive(Clone, Debug)]
pub(crate) struct WrongPort {
    pub(crate) node: String,
    pub(crate) clients: String,
}

impl WrongPort {
    /// Responds to every gRPC call that the router does not handle. `port` is the port's name.
    pub(crate) fn explain(self, router: Router, port: &'static str) -> Router {
        router.fallback(move |headers: HeaderMap| {
            let speaks_grpc = headers
                .get(CONTENT_TYPE)
                .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
            let answer = if speaks_grpc { self.status(port).into_http() } else { not_found() };
            async { answer }
        })
    }

    fn status(&self, port: &'static str) -> Status {
        let WrongPort { node, clients } = self;
        let mut status = Status::unimplemented(format!(
            "this is the {port} port of {node}; clients use {clients}"
        ));
        status.metadata_mut().insert(HEADER, MetadataValue::from_static(port));
        status
    }
}

fn not_found() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}
