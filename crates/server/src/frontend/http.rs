//! The HTTP port: `/livez`, `/readyz`, `/metrics` and the console. Their requests are small, so
//! connections are limited in number, duration and size, which also keeps unwanted clients cheap.

pub(crate) mod console;
mod lease;
mod listener;
pub(crate) mod metrics;
mod rules;
pub(crate) mod standby;

use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::get;
use axum::{Extension, Router};
use tokio::net::TcpListener;
use tokio::sync::watch;

use self::metrics::queues::QueueReader;
use crate::frontend::http::console::Console;
use crate::frontend::http::listener::Connection;
use crate::frontend::http::metrics::{Format, Metrics, Sources};
use crate::host::descriptors::Bound;
use crate::net::handshake::Opener;
use crate::net::wrong_port::WrongPort;
use crate::runtime::control_loop::Snapshot;
use crate::runtime::readiness;
use crate::storage::disk_space::DiskSpace;

/// Serves probes, scrapes and the console until it is dropped.
pub(crate) async fn serve(
    (listener, opener): (TcpListener, Opener),
    descriptors: Bound,
    sources: Sources,
    console: Console,
    stopped: watch::Receiver<bool>,
    wrong_port: WrongPort,
) {
    let (snapshot, disk_space) = (sources.snapshot.clone(), Arc::clone(&sources.disk_space));
    let gate = Arc::clone(&sources.gate);
    let metrics = Arc::new(Metrics::new(sources));
    let router = router(snapshot, stopped, disk_space, metrics, console.queue_reader());
    let listener = listener::Bounded::new(listener, opener, descriptors);
    let router = rules::enforce(router, gate).merge(console.into_router());
    let router = wrong_port.explain(router, "HTTP");
    let _ = axum::serve(listener, router.into_make_service_with_connect_info::<Connection>()).await;
}

fn router(
    snapshot: watch::Receiver<Snapshot>,
    stopped: watch::Receiver<bool>,
    disk_space: Arc<DiskSpace>,
    metrics: Arc<Metrics>,
    queues: QueueReader,
) -> Router {
    let ready = move |uri: Uri| async move {
        let snapshot = snapshot.borrow();
        let is_ready = snapshot.passes_probes();
        let needs_quorum = uri.query().is_some_and(|it| it.split('&').any(|it| it == "quorum"));
        if *stopped.borrow() {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready: the node is stopping\n".to_owned())
        } else if is_ready && needs_quorum && !snapshot.view.reaches_most_quorums() {
            let why = "not ready: this node reaches too few replicas for a quorum\n";
            (StatusCode::SERVICE_UNAVAILABLE, why.to_owned())
        } else {
            // A node with a full disk is ready, so that load balancers keep routing here: reads are
            // served, and rejected writes are retried elsewhere.
            let code = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            (code, readiness::describe(&snapshot, &disk_space) + "\n")
        }
    };
    let metrics = move |Extension(principal), uri: Uri, headers: HeaderMap| async move {
        let format = Format::negotiate(&headers);
        let named = queues.text(principal, &headers, uri.query().unwrap_or_default()).await;
        named.map(|named| ([(CONTENT_TYPE, format.content_type())], named + &metrics.text(format)))
    };
    Router::new()
        .route("/livez", get(alive))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
}

async fn alive() -> &'static str {
    "alive\n"
}
