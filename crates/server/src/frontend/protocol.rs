//! Serves a protocol from another crate: a task for each connection on its shard thread.

use std::sync::Arc;

use kvorum_frontend::arrival::StallWatch;
use kvorum_frontend::{PortSettings, Service};
use tokio::sync::{mpsc, watch};

use crate::api::data;
use crate::net::accept::{Accepted, Rejections};
use crate::net::input::AdjustedInput;
use crate::runtime::usage::Port;

#[derive(Clone)]
pub(crate) struct RunningProtocol {
    pub(crate) service: Arc<dyn Service>,
    pub(crate) settings: PortSettings,
    pub(crate) port: Port,
    pub(crate) rejections: Arc<Rejections>,
}

/// Serves the connections of one shard thread. Returns when the node is stopping and all of them
/// have ended.
pub(crate) async fn serve(
    protocol: RunningProtocol,
    shard: usize,
    mut connections: mpsc::Receiver<Accepted>,
    stalls: Arc<StallWatch>,
    mut stopped: watch::Receiver<bool>,
) {
    // Each connection holds a receiver until it has ended.
    let (open_connections, is_open) = watch::channel(());
    let meter = data::meter(protocol.port);
    loop {
        let accepted = tokio::select! {
            _ = stopped.wait_for(|stopped| *stopped) => break,
            accepted = connections.recv() => accepted,
        };
        let Some(accepted) = accepted else { break };
        let listen = accepted.listener;
        let is_open = is_open.clone();
        accepted.metered(&meter).spawn(&stalls, |mut socket, remote, backlog| {
            if !protocol.settings.drains_itself {
                socket = AdjustedInput::until_stopped(socket, stopped.clone());
            }
            let serving = protocol.service.serve(kvorum_frontend::Accepted {
                socket,
                remote,
                backlog,
                listen,
                shard,
            });
            async move {
                serving.await;
                drop(is_open);
            }
        });
    }
    drop((connections, is_open));
    open_connections.closed().await;
}
