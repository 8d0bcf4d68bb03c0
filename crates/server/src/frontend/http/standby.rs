//! The HTTP port of a node whose store is not open: the probes, and the two metrics that say so.
//! No credential is required, because the metrics tell no more than `/readyz` does.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::listener::Bounded;
use super::metrics::{Format, Metrics};
use crate::host::descriptors::Bound;
use crate::net::handshake::Opener;

/// Serves until it is dropped. `failure` has the error of the latest attempt to open the store.
pub(crate) async fn serve(
    listener: TcpListener,
    opener: Opener,
    descriptors: Bound,
    failure: watch::Receiver<Option<String>>,
) {
    let failure_for_metrics = failure.clone();
    let metrics = move |headers: HeaderMap| async move {
        let format = Format::negotiate(&headers);
        let metrics = Metrics::without_store(failure_for_metrics.borrow().is_some());
        ([(CONTENT_TYPE, format.content_type())], metrics.text(format))
    };
    let not_ready = move || async move {
        let why = match &*failure.borrow() {
            Some(error) => format!("not ready: the node cannot open its store: {error}\n"),
            None => "not ready: the node is opening its store\n".to_owned(),
        };
        (StatusCode::SERVICE_UNAVAILABLE, why)
    };
    let router = Router::new()
        .route("/livez", get(super::alive))
        .route("/metrics", get(metrics))
        // `/readyz`, and the console.
        .fallback(not_ready);
    let _ = axum::serve(Bounded::new(listener, opener, descriptors), router).await;
}
