//! A proxy for a node's client port, which holds a command at a chosen point.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};

use crate::harness::{Node, block_on, wait_for};

/// Relays traffic until it sees a marker in either direction. It holds the marker, and all that
/// follows in that direction, until it is opened. Stops when it is dropped.
pub(crate) struct Gate {
    pub(crate) address: String,
    state: Arc<State>,
    _running: oneshot::Sender<()>,
}

struct State {
    marker: Vec<u8>,
    is_reached: watch::Sender<bool>,
    is_open: watch::Sender<bool>,
}

impl Gate {
    pub(crate) fn start(node: &Node, marker: &str) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(State {
            marker: marker.into(),
            is_reached: watch::Sender::new(false),
            is_open: watch::Sender::new(false),
        });
        let accepting = accept(listener, node.client.clone(), Arc::clone(&state));
        let (running, dropped) = oneshot::channel();
        std::thread::spawn(move || {
            block_on(async {
                tokio::spawn(accepting);
                dropped.await
            })
        });
        Self { address, state, _running: running }
    }

    pub(crate) fn wait_until_reached(&self) {
        wait_for("the marker reaches the gate", || self.state.is_reached.borrow().then_some(()));
    }

    pub(crate) fn open(&self) {
        self.state.is_open.send_replace(true);
    }
}

async fn accept(listener: std::net::TcpListener, node: String, state: Arc<State>) {
    let listener = TcpListener::from_std(listener).unwrap();
    while let Ok((client, _)) = listener.accept().await {
        let (from_client, to_client) = client.into_split();
        let (from_node, to_node) = TcpStream::connect(&node).await.unwrap().into_split();
        tokio::spawn(pump(from_client, to_node, Arc::clone(&state)));
        tokio::spawn(pump(from_node, to_client, Arc::clone(&state)));
    }
}

async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    state: Arc<State>,
) -> io::Result<()> {
    to.as_ref().set_nodelay(true)?;
    let mut buffer = vec![0; 64 << 10];
    let mut recent = Vec::new();
    while let length @ 1.. = from.read(&mut buffer).await? {
        // The marker may span two reads.
        recent.drain(..recent.len().saturating_sub(state.marker.len()));
        recent.extend_from_slice(&buffer[..length]);
        if recent.windows(state.marker.len()).any(|window| window == state.marker) {
            state.is_reached.send_replace(true);
            state.is_open.subscribe().wait_for(|is_open| *is_open).await.unwrap();
        }
        to.write_all(&buffer[..length]).await?;
    }
    Ok(())
}
