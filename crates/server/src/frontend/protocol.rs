//! Starts a task for each Redis connection that is handed to a shard thread.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use super::connection;
use super::server::Server;
use crate::api::data;
use crate::net::accept::Accepted;
use crate::net::arrival::StallWatch;
use crate::runtime::usage::Port;

/// Serves the Redis connections of one shard thread. Returns when the node is stopping and all of
/// them have ended.
pub(crate) async fn serve(
    mut connections: mpsc::Receiver<Accepted>,
    stalls: Arc<StallWatch>,
    server: Arc<Server>,
) {
    // Each connection holds a receiver until it has ended.
    let (open_connections, is_open) = watch::channel(());
    let mut stopped = server.node.stopped.clone();
    let meter = data::meter(Port::Redis);
    loop {
        let accepted = tokio::select! {
            _ = stopped.wait_for(|stopped| *stopped) => break,
            accepted = connections.recv() => accepted,
        };
        let Some(accepted) = accepted else { break };
        let (server, is_open) = (Arc::clone(&server), is_open.clone());
        let port = server.settings.port_at(accepted.local);
        accepted.metered(&meter).spawn(&stalls, move |socket, remote, backlog| async move {
            connection::serve(socket, remote, backlog, server, port).await;
            drop(is_open);
        });
    }
    drop((connections, is_open));
    open_connections.closed().await;
}
