//! `floors serve`: runs one server until it is stopped. `echo.rs` and `quorum.rs` implement the two
//! kinds.

mod echo;
mod links;
mod quorum;
mod waiters;

use std::io;

use anyhow::{Context, Result, bail};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, LocalOptions};

use crate::args::ServeArgs;

/// The size of the receive buffer.
pub(crate) const RECEIVE_BYTES: usize = 64 * 1024;

/// Uses one thread, because hops between threads only add cost when several processes share the
/// machine.
pub(crate) fn serve(args: &ServeArgs) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.context("cannot start")?.block_on(async {
        tokio::select! {
            served = serve_until_stopped(args) => served,
            () = stdin_ended(), if args.stop_with_stdin => Ok(()),
        }
    })
}

async fn serve_until_stopped(args: &ServeArgs) -> Result<()> {
    let clients = listen(args.listen).await?;
    match (args.peer_listen, args.peers.as_slice()) {
        (None, []) => {
            ready(&clients)?;
            echo::serve(clients).await.context("cannot accept clients")
        }
        (Some(peer_listen), peers @ [_, _]) => {
            let acknowledger = listen(peer_listen).await?;
            let links =
                quorum::join(acknowledger, peers).await.context("cannot reach the peers")?;
            ready(&clients)?;
            quorum::serve(clients, links).await.context("cannot accept clients")
        }
        (_, peers) => bail!("--peers needs two addresses, but has {}", peers.len()),
    }
}

async fn listen(address: std::net::SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))
}

fn ready(clients: &TcpListener) -> io::Result<()> {
    println!("ready client={}", clients.local_addr()?);
    Ok(())
}

async fn stdin_ended() {
    let mut stdin = tokio::io::stdin();
    let mut ignored = [0; 64];
    while stdin.read(&mut ignored).await.is_ok_and(|read| read > 0) {}
}
