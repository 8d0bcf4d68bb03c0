//! What a client is told that has taken the peer port or the HTTP port for the one it wants: which
//! this is, and which serves clients. Their ports lie side by side, so that happens.

use axum::Router;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Response, StatusCode};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// With this header the text of a status is ours, and not that of some other server that does not
/// know the call.
const HEADER: &str = "kvorum-wrong-port";

/// Where clients should have gone.
#[derive(Clone, Debug)]
pub(crate) struct WrongPort {
    pub(crate) node: String,
    pub(crate) clients: String,
}

impl WrongPort {
    /// Answers every gRPC call that the router does not know, on the port that is called so.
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
