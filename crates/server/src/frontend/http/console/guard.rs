//! What applies to every request for the console: the check of `Host`, the headers that confine the
//! page in the browser, and the lifetime of the connection.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{CONNECTION, HOST};
use axum::http::{HeaderName, HeaderValue, StatusCode, Version};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::hosts::Hosts;
use crate::frontend::http::listener::Connection;

/// The time to build and send a response.
const RESPONSE_TIME: Duration = Duration::from_secs(15);

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
];

pub(super) async fn check(
    State(hosts): State<Arc<Hosts>>,
    ConnectInfo(Connection { lease, .. }): ConnectInfo<Connection>,
    request: Request,
    next: Next,
) -> Response {
    // The limit on connections bounds the responses in memory only if each has one at a time.
    if request.version() >= Version::HTTP_2 {
        let why = "the console is served over HTTP/1.1 only\n";
        return (StatusCode::HTTP_VERSION_NOT_SUPPORTED, why).into_response();
    }
    lease.extend(RESPONSE_TIME);
    // Only browsers need the check, and they always send the header.
    let checked = request.headers().get_all(HOST).into_iter().try_for_each(|it| hosts.check(it));
    let mut response = match checked {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    if lease.is_half_spent() {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
