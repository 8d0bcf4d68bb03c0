//! The web console: its static files at `/`, and the read-only JSON under `/api/` that they poll.
//! Who may see what is decided in `api`. The JSON serves these pages, and is not a stable
//! interface.

mod assets;
mod causes;
mod cluster;
mod encode;
mod error;
mod guard;
mod hosts;
mod key;
mod keys;
mod large;
mod partitions;
mod query;
mod ranges;
mod shards;
mod shared;
mod value;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use kvorum_config::{Config, ConsoleMode, ConsoleSettings};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use self::cluster::Overviews;
use self::error::{ApiError, ErrorKind};
pub(crate) use self::hosts::Hosts;
use self::query::Query;
use self::shards::Shards;
use self::shared::Shared;
use super::listener::Connection;
use super::metrics::queues::QueueReader;
use crate::api::admin::{NodeHandle, Viewer};
use crate::api::{Action, Method};
use crate::frontend::credentials::{self, AUTHORIZATION};

/// The timeout of a request to the store, so that a page appears within two seconds while replicas
/// do not respond.
const STORE_TIMEOUT: Duration = Duration::from_millis(1400);
/// The time after which a node whose own threads are stalled says so.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) struct Console {
    node: Arc<NodeHandle>,
    mode: ConsoleMode,
    hosts: Arc<Hosts>,
    shards: Shards,
    overviews: Overviews,
    partitions: Shared<Bytes>,
}

#[derive(Clone, Copy)]
enum Endpoint {
    WhoAmI,
    Cluster,
    Partitions,
    Latency,
    HotKeys,
    BigKeys,
    Clients,
    Disk,
    Ranges,
    Key,
    Trace,
    Value,
    Keys,
}

/// Each path under `/api/`, and what it requires.
const ENDPOINTS: [(&str, Endpoint, Action<'static>); 13] = [
    ("whoami", Endpoint::WhoAmI, Viewer::IDENTIFY),
    ("cluster", Endpoint::Cluster, Viewer::MONITOR),
    ("partitions", Endpoint::Partitions, Viewer::MONITOR),
    ("latency", Endpoint::Latency, Viewer::MONITOR),
    ("hotkeys", Endpoint::HotKeys, Viewer::MONITOR),
    ("bigkeys", Endpoint::BigKeys, Viewer::MONITOR),
    ("clients", Endpoint::Clients, Viewer::MONITOR),
    ("disk", Endpoint::Disk, Viewer::MONITOR),
    ("ranges", Endpoint::Ranges, Viewer::MONITOR),
    ("key", Endpoint::Key, Viewer::BROWSE),
    ("trace", Endpoint::Trace, Viewer::BROWSE),
    ("value", Endpoint::Value, Viewer::BROWSE),
    ("keys", Endpoint::Keys, Viewer::BROWSE),
];

impl Console {
    /// `shards` are the runtimes of the shard threads.
    pub(crate) fn new(
        node: Arc<NodeHandle>,
        config: &Config,
        settings: &ConsoleSettings,
        shards: Vec<Handle>,
    ) -> Self {
        Self {
            node,
            mode: settings.mode,
            hosts: Arc::new(Hosts::of(config, settings)),
            shards: Shards::new(shards),
            overviews: Overviews::default(),
            partitions: Shared::default(),
        }
    }

    /// For the metrics of queues, which also need a shard thread.
    pub(super) fn queue_reader(&self) -> QueueReader {
        QueueReader {
            node: Arc::clone(&self.node),
            shard: self.shards.first(),
            mode: self.mode,
            hosts: Arc::clone(&self.hosts),
        }
    }

    /// Has no routes if the console is off.
    pub(super) fn into_router(self) -> Router {
        if self.mode == ConsoleMode::Off {
            return Router::new();
        }
        let guard = from_fn_with_state(Arc::clone(&self.hosts), guard::check);
        let api = Router::new().route("/api/{name}", get(serve)).with_state(Arc::new(self));
        api.merge(assets::router()).route_layer(guard)
    }

    async fn answer(&self, connection: &Connection, request: &Parts) -> Result<Response, ApiError> {
        let name = request.uri.path().strip_prefix("/api/");
        let Some((_, endpoint, action)) = ENDPOINTS.into_iter().find(|it| name == Some(it.0))
        else {
            return Err(ApiError::new(ErrorKind::NotFound, "the console has no such endpoint"));
        };
        let viewer = self.admit(connection, request, action)?;
        let query = Query::new(request.uri.query());
        let document = match endpoint {
            Endpoint::WhoAmI => to_bytes(&self.who_am_i(&viewer, connection)),
            Endpoint::Cluster => {
                self.overviews.get(&self.node, &self.shards, &viewer, query).await?
            }
            Endpoint::Partitions => self.partitions.get(partitions::build(viewer.admin())).await?,
            Endpoint::Latency => causes::latency(&viewer, query).await?,
            Endpoint::HotKeys => causes::hot_keys(&viewer).await?,
            Endpoint::BigKeys => causes::big_keys(&self.shards, viewer).await?,
            Endpoint::Clients => causes::clients(&viewer).await?,
            Endpoint::Disk => causes::disk(&viewer, query).await?,
            Endpoint::Ranges => ranges::ranges(&self.shards, &viewer, query).await?,
            Endpoint::Key => key::describe(&self.shards, &viewer, query).await?,
            Endpoint::Trace => to_bytes(&key::trace(&self.shards, &viewer, query).await?),
            Endpoint::Keys => to_bytes(&keys::page(&self.shards, &viewer, query).await?),
            Endpoint::Value => {
                return value::download(&self.shards, &viewer, query, &connection.lease).await;
            }
        };
        Ok(json_response(document))
    }

    fn admit(
        &self,
        Connection { remote, .. }: &Connection,
        request: &Parts,
        action: Action<'_>,
    ) -> Result<Viewer, ApiError> {
        let headers = request.headers.get_all(AUTHORIZATION).into_iter();
        let gate = &self.node.gate;
        match credentials::admit(gate, remote, headers.map(HeaderValue::as_bytes), action) {
            Ok(principal) => Ok(Viewer::new(Arc::clone(&self.node), principal, self.mode)),
            // The page must not ask for a token, which would be sent in the clear and refused.
            Err(_) if gate.requires_tls() && !remote.is_encrypted() => Err(ApiError::new(
                ErrorKind::TlsRequired,
                "this cluster requires TLS; open the console with https:// instead of http://",
            )),
            Err(refusal) => Err(refusal.into()),
        }
    }

    fn who_am_i(&self, viewer: &Viewer, connection: &Connection) -> Value {
        let view = viewer.admin().view();
        let names = view.catalog.keyspaces().iter().map(|keyspace| &*keyspace.name);
        json!({
            "node": self.node.name,
            "client": view.members.get(&view.me).map(|member| &*member.client),
            "version": kvorum_wire::RELEASE,
            "console": if self.mode == ConsoleMode::Data { "data" } else { "status" },
            "user": viewer.principal().user_name().map(|name| &**name),
            "auth": match viewer.principal().method() {
                Method::Anonymous => "none",
                Method::Token => "token",
                Method::Certificate => "certificate",
                Method::ClusterKey => "cluster_key",
            },
            "monitor": viewer.may_monitor(),
            "readable": names.filter(|name| viewer.may_read(name)).collect::<Vec<_>>(),
            "has_users": view.catalog.security().users().any(|user| !user.is_anonymous()),
            "tls": connection.remote.is_encrypted(),
        })
    }
}

async fn serve(
    State(console): State<Arc<Console>>,
    ConnectInfo(connection): ConnectInfo<Connection>,
    request: Request,
) -> Response {
    let (request, _) = request.into_parts();
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, console.answer(&connection, &request)).await;
    let stalled = "this node is too busy to answer; try again, or open another node's console";
    let answer = answer.unwrap_or_else(|_| Err(ApiError::new(ErrorKind::Unavailable, stalled)));
    ([(CACHE_CONTROL, "no-store")], answer).into_response()
}

fn to_bytes(document: &Value) -> Bytes {
    document.to_string().into()
}

fn json_response(document: Bytes) -> Response {
    ([(CONTENT_TYPE, "application/json")], document).into_response()
}

/// Builds a document that can be large on another thread, because this one accepts all connections.
async fn render(build: impl FnOnce() -> Value + Send + 'static) -> Result<Bytes, ApiError> {
    let rendered = tokio::task::spawn_blocking(move || to_bytes(&build())).await;
    rendered.map_err(|_| ApiError::stopping())
}
