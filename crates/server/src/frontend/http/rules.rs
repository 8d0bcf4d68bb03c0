//! What each HTTP route requires. A route without a rule is denied. The console has its own table.

use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use kvorum_frontend::{Refusal, RefusalKind, Right};

use crate::api::{Action, Gate};
use crate::frontend::credentials::{self, AUTHORIZATION};
use crate::frontend::http::listener::Connection;

enum Rule {
    /// Served to everyone, with or without TLS. Credentials are ignored.
    Public,
    Requires(Action<'static>),
}

fn rule(path: &str) -> Option<Rule> {
    match path {
        "/livez" | "/readyz" => Some(Rule::Public),
        "/metrics" => Some(Rule::Requires(Action::new("metrics", Right::Monitor))),
        _ => None,
    }
}

/// Applies the rules to all routes of `router`.
pub(super) fn enforce(router: Router, gate: Arc<Gate>) -> Router {
    router.route_layer(from_fn_with_state(gate, check))
}

async fn check(
    State(gate): State<Arc<Gate>>,
    ConnectInfo(Connection { remote, .. }): ConnectInfo<Connection>,
    mut request: Request,
    next: Next,
) -> Response {
    match rule(request.uri().path()) {
        Some(Rule::Public) => {}
        Some(Rule::Requires(action)) => {
            let headers = request.headers().get_all(AUTHORIZATION).into_iter();
            let admitted =
                credentials::admit(&gate, &remote, headers.map(HeaderValue::as_bytes), action);
            match admitted {
                Ok(principal) => drop(request.extensions_mut().insert(principal)),
                Err(refusal) => return refuse(refusal),
            }
        }
        None => {
            let message = "permission denied: no rule allows this path\n";
            return (StatusCode::FORBIDDEN, message).into_response();
        }
    }
    next.run(request).await
}

fn refuse(Refusal { kind, message }: Refusal) -> Response {
    let body = message + "\n";
    match kind {
        RefusalKind::Unauthenticated | RefusalKind::Protected => {
            (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], body).into_response()
        }
        RefusalKind::PermissionDenied => (StatusCode::FORBIDDEN, body).into_response(),
        RefusalKind::NotReady => (StatusCode::SERVICE_UNAVAILABLE, body).into_response(),
        RefusalKind::RateLimited { .. } => (StatusCode::TOO_MANY_REQUESTS, body).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use kvorum_cluster::View;
    use kvorum_record::NodeId;
    use tokio::sync::watch;
    use tower::ServiceExt as _;

    use super::*;
    use crate::frontend::http::lease::Lease;
    use crate::host::clock::Clock;
    use crate::runtime::control_loop::Snapshot;
    use kvorum_frontend::remote::Remote;

    #[tokio::test]
    async fn a_route_without_a_rule_is_denied_even_in_an_open_cluster() {
        let view = View::new(NodeId(1), None, None, Arc::default(), Default::default(), "dc", None);
        let (_, snapshot) = watch::channel(Snapshot::initial(&Arc::new(view)));
        let router = Router::new().route("/metrics", get("")).route("/new", get(""));
        let router = enforce(
            router,
            Gate::new(
                snapshot,
                Clock::start(),
                Default::default(),
                false,
                crate::api::Observer::detached(),
            ),
        );
        for (path, status) in [("/metrics", 200), ("/new", 403), ("/missing", 404)] {
            let remote = Remote::detached(None, false, None);
            let remote = ConnectInfo(Connection { remote, lease: Lease::start() });
            let request = Request::get(path).extension(remote).body(Body::empty()).unwrap();
            assert_eq!(router.clone().oneshot(request).await.unwrap().status(), status, "{path}");
        }
    }
}
