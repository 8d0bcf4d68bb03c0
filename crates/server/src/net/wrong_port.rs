//! The error for a client that connects to the peer or HTTP port by mistake, which is easy because
//! the ports are adjacent. It names that port and the client address.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::IntoResponse;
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
    /// Responds to every request that the router does not handle. `port` is the port's name.
    pub(crate) fn explain(self, router: Router, port: &'static str) -> Router {
        router.fallback(move |uri: Uri, headers: HeaderMap| {
            let speaks_grpc = headers
                .get(CONTENT_TYPE)
                .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
            let answer = if speaks_grpc {
                self.status(port).into_http()
            } else if uri.path().starts_with("/v1/") {
                // A client of the HTTP API would take a 404 for a missing key.
                (StatusCode::MISDIRECTED_REQUEST, self.message(port) + "\n").into_response()
            } else {
                StatusCode::NOT_FOUND.into_response()
            };
            async { answer }
        })
    }

    fn message(&self, port: &str) -> String {
        format!("this is the {port} port of {}; clients use {}", self.node, self.clients)
    }

    fn status(&self, port: &'static str) -> Status {
        let mut status = Status::unimplemented(self.message(port));
        status.metadata_mut().insert(HEADER, MetadataValue::from_static(port));
        status
    }
}
