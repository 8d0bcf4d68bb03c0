//! The thread that samples this node's statistics and gathers those of the cluster.

use std::net::SocketAddr;
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use super::server::ServerError;
use super::shard_thread::runtime;
use crate::runtime::monitor::{Queries, Sources};

pub(crate) struct MonitorThread {
    thread: JoinHandle<()>,
    /// Dropping it ends the thread.
    stop: oneshot::Sender<()>,
}

impl MonitorThread {
    pub(crate) fn start(queries: Queries, sources: Sources) -> Result<Self, ServerError> {
        const NAME: &str = "kvorum-monitor";
        let (runtime, (stop, stopping)) = (runtime(NAME)?, oneshot::channel());
        let run = move || {
            runtime.block_on(async {
                tokio::select! {
                    () = queries.serve(sources) => {}
                    _ = stopping => {}
                }
            });
            // A name lookup that hangs must not delay the node's shutdown.
            runtime.shutdown_background();
        };
        let thread = std::thread::Builder::new()
            .name(NAME.to_owned())
            .spawn(run)
            .map_err(|error| ServerError::System { what: "a thread", why: error.to_string() })?;
        Ok(Self { thread, stop })
    }

    /// Queries that are under way fail.
    pub(crate) async fn stop(self) {
        drop(self.stop);
        let _ = tokio::task::spawn_blocking(move || self.thread.join()).await;
    }
}

/// The address at which clients reach a port: with a wildcard host replaced by that of `client`,
/// the advertised client address.
pub(crate) fn reachable_address(bound: SocketAddr, client: &str) -> String {
    match client.rsplit_once(':') {
        Some((host, _)) if bound.ip().is_unspecified() => format!("{host}:{}", bound.port()),
        _ => bound.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wildcard_host_is_replaced() {
        let of = |bound: &str, client| reachable_address(bound.parse().unwrap(), client);
        assert_eq!(of("0.0.0.0:7402", "db1.example:7400"), "db1.example:7402");
        assert_eq!(of("[::]:7402", "[fd00::1]:7400"), "[fd00::1]:7402");
        assert_eq!(of("127.0.0.1:7402", "db1.example:7400"), "127.0.0.1:7402");
    }
}
